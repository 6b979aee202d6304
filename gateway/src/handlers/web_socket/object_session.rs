//! Serves one WebSocket of an object. Each message of the client is a call, and the client gets what the object emits for it.

use std::future::poll_fn;
use std::sync::Arc;

use axum::extract::ws::{CloseFrame, Message, close_code};
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use tokio::task::JoinSet;

use super::client_socket::{ClientSocket, Disconnected, credentials_revoked};
use super::object_connection::{ConnectionEvent, ObjectConnection};
use super::object_events::{self, StreamEnded};
use crate::event_stream::hubs::{EventBody, heartbeat_interval};
use crate::http::api_error::{ApiError, public};

type Call = BoxFuture<'static, Result<(), ApiError>>;
/// The call in progress, if there is one. The gateway reads the next message after it, so that calls run in order. It is a task,
/// because it must end and free its place also while the client does not read.
type CurrentCall = JoinSet<Result<(), ApiError>>;

/// Serves the socket until one side closes it. `events` are those of the object.
pub(super) async fn serve(
    connection: ObjectConnection,
    mut events: EventBody,
    mut socket: ClientSocket,
) {
    let connection = Arc::new(connection);
    let connected = call(&connection, ConnectionEvent::Connect).await;
    let is_rejected =
        matches!(&connected, Err(error) if error.problem().kind() == Code::FunctionError);
    let mut current_call = CurrentCall::new();
    let end = match connected {
        Ok(()) => exchange(&connection, &mut events, &mut socket, &mut current_call).await,
        Err(error) => Ok(close_frame(error.problem())),
    };
    // the client has sent this message before the connection ended
    while current_call.join_next().await.is_some() {}
    match end {
        Ok(reason) => socket.close(reason).await,
        Err(Disconnected) => drop(socket),
    }
    if is_rejected {
        return; // the object has stored nothing about the connection
    }
    if let Err(error) = call(&connection, ConnectionEvent::Close).await {
        // No warning: a class could cause one for each connection.
        tracing::debug!(problem = %error.problem(), "an object does not know that a client has left");
    }
}

/// Exchanges messages until the connection has to end. Returns why the gateway closes it.
async fn exchange(
    connection: &Arc<ObjectConnection>,
    events: &mut EventBody,
    socket: &mut ClientSocket,
    current_call: &mut CurrentCall,
) -> Result<CloseFrame, Disconnected> {
    let mut pings = heartbeat_interval();
    loop {
        tokio::select! {
            received = socket.receive(), if current_call.is_empty() => {
                let event = match socket.accept(received).await? {
                    Message::Text(text) => ConnectionEvent::Text(text),
                    Message::Binary(bytes) => ConnectionEvent::Binary(bytes),
                    // the WebSocket answers pings, and ends after a close
                    Message::Ping(_) | Message::Pong(_) | Message::Close(_) => continue,
                };
                current_call.spawn(call(connection, event));
            }
            Some(result) = current_call.join_next(), if !current_call.is_empty() => {
                let result = result.map_err(|_| Disconnected)?; // it panicked
                if let Err(error) = result {
                    return Ok(close_frame(error.problem()));
                }
            }
            chunk = next_chunk(events) => {
                let Some(chunk) = chunk else { return Err(Disconnected) };
                let mut messages = match object_events::messages(&chunk, &connection.id) {
                    Ok(messages) => messages,
                    Err(ended) => return Ok(end_of_events(connection, ended)),
                };
                let close = messages.pop_if(|last| matches!(last, Message::Close(_)));
                socket.send_all(messages).await?;
                if let Some(Message::Close(Some(reason))) = close {
                    return Ok(reason);
                }
            }
            _ = pings.tick() => {
                if let Some(reason) = socket.ping(&connection.client, current_call.is_empty()).await? {
                    return Ok(reason);
                }
            }
        }
    }
}

/// Calls the method for `event`. Boxed, so that a connection without a call uses little memory.
fn call(connection: &Arc<ObjectConnection>, event: ConnectionEvent) -> Call {
    let connection = connection.clone();
    async move { connection.call(&event).await }.boxed()
}

/// Waits for the next part of the object's event stream. It also ends the stream when the gateway shuts down. Cancel safe.
async fn next_chunk(events: &mut EventBody) -> Option<Bytes> {
    poll_fn(move |cx| events.poll_next(cx)).await
}

/// Why the end of the object's events ends the connection.
fn end_of_events(connection: &ObjectConnection, ended: StreamEnded) -> CloseFrame {
    if connection.client.is_authenticated() {
        CloseFrame {
            code: close_code::AWAY,
            reason: ended.reason.into(),
        }
    } else {
        credentials_revoked()
    }
}

/// Why a failed call ends the connection: the error that the method returned, or the code of the problem.
fn close_frame(problem: &Problem) -> CloseFrame {
    match problem.kind() {
        Code::FunctionError => object_events::closed_by_object(&problem.error),
        Code::Unauthenticated => credentials_revoked(),
        code => CloseFrame {
            code: close_code::ERROR,
            reason: public(code).as_str().into(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::object_events::REASON_BYTES_MAX;
    use super::*;

    #[test]
    fn reason_of_the_end_is_the_methods_error_or_the_code() {
        let frame = |code, error: &str| {
            let frame = close_frame(&Problem {
                error: error.into(),
                ..Problem::new(code, "detail")
            });
            (frame.code, frame.reason.to_string())
        };
        assert_eq!(
            frame(Code::FunctionError, "\"the room is full\""),
            (1008, "the room is full".into())
        );
        assert_eq!(
            frame(Code::FunctionError, "{\"a\":1}"),
            (1008, "{\"a\":1}".into())
        );
        assert_eq!(frame(Code::Trap, ""), (1011, "trap".into()));
        assert_eq!(frame(Code::Unauthenticated, "").0, 1008);
        let long = |bytes: usize| frame(Code::FunctionError, &"x".repeat(bytes)).1.len();
        assert_eq!(
            (long(REASON_BYTES_MAX), long(REASON_BYTES_MAX + 1)),
            (REASON_BYTES_MAX, REASON_BYTES_MAX)
        );
    }
}

//! Serves one WebSocket of an object. Each message of the client is a call, and the client gets
//! what the object emits for it.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::ws::{Message, close_code};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use oprc_types::error::{Code, Problem};
use tokio::task::JoinSet;

use super::client_socket::{ClientSocket, Ending};
use super::object_connection::{ConnectionEvent, ObjectConnection};
use super::object_events;
use crate::error::{Result, public};
use crate::events::{Item, Subscription, heartbeat_interval};

/// The call in progress, if there is one. The gateway reads the next message after it, so that
/// calls run in order. It is a task, because it must end and free its permits also while the client
/// does not read.
type CurrentCall = JoinSet<Result<()>>;

/// Serves the socket until one side closes it. `events` are those of the object; they also end when
/// the gateway shuts down.
pub(super) async fn serve(
    connection: ObjectConnection,
    mut events: Subscription,
    mut socket: ClientSocket,
) {
    let connection = Arc::new(connection);
    let connected = call(&connection, ConnectionEvent::Connect).await;
    let is_rejected =
        matches!(&connected, Err(error) if error.problem().kind() == Code::FunctionError);
    let mut current_call = CurrentCall::new();
    let Err(ending) = match connected {
        Ok(()) => exchange(&connection, &mut events, &mut socket, &mut current_call).await,
        Err(error) => Err(ending_of(error.problem())),
    };
    // the client has sent this message before the connection ended
    while current_call.join_next().await.is_some() {}
    socket.close(ending).await;
    if is_rejected {
        return; // the object has stored nothing about the connection
    }
    if let Err(error) = call(&connection, ConnectionEvent::Close).await {
        // No warning: a class could cause one for each connection.
        tracing::debug!(problem = %error.problem(), "an object does not know that a client has left");
    }
}

/// Exchanges messages until the connection has to end.
async fn exchange(
    connection: &Arc<ObjectConnection>,
    events: &mut Subscription,
    socket: &mut ClientSocket,
    current_call: &mut CurrentCall,
) -> Result<Infallible, Ending> {
    let mut pings = heartbeat_interval();
    loop {
        tokio::select! {
            message = socket.receive(), if current_call.is_empty() => {
                let event = match message? {
                    Message::Text(text) => ConnectionEvent::Text(text),
                    binary => ConnectionEvent::Binary(binary.into_data()),
                };
                current_call.spawn(call(connection, event));
            }
            Some(result) = current_call.join_next() => {
                let result = result.map_err(|_| Ending::Disconnected)?; // it panicked
                result.map_err(|error| ending_of(error.problem()))?;
            }
            Some(item) = events.next() => forward(connection, item, socket).await?,
            _ = pings.tick() => socket.ping(&connection.client.context, current_call.is_empty()).await?,
        }
    }
}

/// Calls the method for `event`. Boxed, so that a connection without a call uses little memory.
fn call(
    connection: &Arc<ObjectConnection>,
    event: ConnectionEvent,
) -> BoxFuture<'static, Result<()>> {
    let connection = connection.clone();
    async move { connection.call(&event).await }.boxed()
}

/// Sends the messages of a commit. Missing events end the connection, like the end of the events.
async fn forward(
    connection: &ObjectConnection,
    item: Item,
    socket: &mut ClientSocket,
) -> Result<(), Ending> {
    let reason = match item {
        Item::Commit(commit) => {
            let event = &commit.event;
            let (messages, ending) =
                object_events::messages(&event.emitted, event.task.as_ref(), &connection.id);
            socket.send(messages).await?;
            return ending.map_or(Ok(()), Err);
        }
        // The connection has missed nothing since its start, and a new one would find the same gap.
        Item::Gap(gap) if !gap.tasks.is_empty() => {
            let notices: Vec<_> = gap
                .tasks
                .iter()
                .map(object_events::incomplete_output)
                .collect();
            return socket.send(notices).await;
        }
        Item::Gap(gap) => gap.reason.as_str(),
        Item::End(end) => end.reason(),
        Item::Opened(_) | Item::Heartbeat(_) | Item::Result(_) => return Ok(()),
    };
    Err(match connection.client.context.present_caller() {
        Ok(_) => Ending::close(close_code::AWAY, reason),
        Err(_) => Ending::credentials_revoked(),
    })
}

/// Why a failed call ends the connection: the error that the method returned, or the code of the
/// problem.
fn ending_of(problem: &Problem) -> Ending {
    match problem.kind() {
        Code::FunctionError => object_events::closed_by_object(&problem.error),
        Code::Unauthenticated => Ending::credentials_revoked(),
        code => Ending::close(close_code::ERROR, public(code).as_str()),
    }
}

#[cfg(test)]
mod tests {
    use super::object_events::REASON_BYTES_MAX;
    use super::*;

    #[test]
    fn reason_of_the_end_is_the_methods_error_or_the_code() {
        let frame = |code, error: &str| {
            let Ending::Close(frame) = ending_of(&Problem {
                error: error.into(),
                ..Problem::new(code, "detail")
            }) else {
                panic!("the client gets no reason")
            };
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

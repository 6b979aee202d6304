//! Serves a WebSocket that carries a single connection: its frames are the connection's messages.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::ws::{Message, close_code};
use futures::StreamExt as _;
use futures::future::OptionFuture;
use oprc_telemetry::trace::TraceParent;
use oprc_types::error::{Code, Problem};

use super::client_socket::{ClientSocket, Ending};
use super::connection::{Data, End, Handled, Input, Output, Outputs};
use super::requests::Client;
use crate::error::public;
use crate::events::heartbeat_interval;
use crate::spans::socket_span;

/// Size of the reason in a close frame (RFC 6455, 5.5).
const REASON_BYTES_MAX: usize = 123;

/// Serves the socket until one side closes it. The outputs also end when the gateway shuts down.
pub(super) async fn serve(
    client: Arc<Client>,
    input: Input,
    outputs: Outputs,
    mut socket: ClientSocket,
) {
    let Err(ending) = exchange(&client, input, outputs, &mut socket).await;
    socket.close(ending).await;
}

/// Exchanges messages until the connection has to end.
async fn exchange(
    client: &Client,
    input: Input,
    mut outputs: Outputs,
    socket: &mut ClientSocket,
) -> Result<Infallible, Ending> {
    let mut pings = heartbeat_interval();
    // The gateway reads the next message after the call of this one.
    let mut current: Option<Handled> = None;
    loop {
        let is_reading = current.is_none();
        tokio::select! {
            message = socket.receive(), if is_reading => {
                let data = match message? {
                    Message::Text(text) => Data::Text(text),
                    binary => Data::Binary(binary.into_data()),
                };
                current = Some(input.send(data, socket_span(TraceParent::Absent, "send")));
            }
            Some(_) = OptionFuture::from(current.as_mut()) => current = None,
            Some(batch) = outputs.next() => forward(client, batch, socket).await?,
            _ = pings.tick() => socket.ping(&client.context, is_reading).await?,
        }
    }
}

async fn forward(
    client: &Client,
    batch: Vec<Output>,
    socket: &mut ClientSocket,
) -> Result<(), Ending> {
    let mut messages = Vec::new();
    let mut result = Ok(());
    for output in batch {
        match output {
            Output::Opened(_) => {}
            Output::Message(Data::Text(text)) => messages.push(Message::Text(text)),
            Output::Message(Data::Binary(bytes)) => messages.push(Message::Binary(bytes)),
            Output::End(end) => result = Err(ending(client, end)),
        }
    }
    socket.send(messages).await?;
    result
}

fn ending(client: &Client, end: End) -> Ending {
    match end {
        End::Closed(reason) => closed_by_object(&reason),
        End::Deleted => Ending::close(close_code::NORMAL, "deleted"),
        End::Interrupted(_) if client.context.present_caller().is_err() => {
            Ending::credentials_revoked()
        }
        End::Interrupted(reason) => Ending::close(close_code::AWAY, reason),
        End::Failed(error) => {
            let error = client.failed(error);
            ending_of(error.problem(), error.redacted_id())
        }
    }
}

/// Why a failed call ends the connection: the error that the method returned, without the quotes of
/// a JSON string, or the code of the problem with the `id` of its cause in the logs.
fn ending_of(problem: &Problem, id: Option<&str>) -> Ending {
    match problem.kind() {
        Code::FunctionError => {
            let text = serde_json::from_str::<String>(&problem.error);
            closed_by_object(text.as_ref().unwrap_or(&problem.error))
        }
        Code::Unauthenticated => Ending::credentials_revoked(),
        Code::Denied => Ending::close(close_code::POLICY, Code::Denied.as_str()),
        code => {
            let code = public(code).as_str();
            let reason = id.map_or_else(|| code.to_owned(), |id| format!("{code} {id}"));
            let end = reason.floor_char_boundary(REASON_BYTES_MAX);
            Ending::close(close_code::ERROR, &reason[..end])
        }
    }
}

fn closed_by_object(reason: &str) -> Ending {
    let end = reason.floor_char_boundary(REASON_BYTES_MAX);
    Ending::close(close_code::POLICY, &reason[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_follows_the_code() {
        let ending = ending_of(&Problem::new(Code::Trap, "detail"), Some("7"));
        assert!(matches!(ending, Ending::Close(frame) if frame.reason.as_str() == "trap 7"));
    }

    #[test]
    fn reason_of_the_end_is_the_methods_error_or_the_code() {
        let frame = |code, error: &str| {
            let problem = Problem {
                error: error.into(),
                ..Problem::new(code, "detail")
            };
            let Ending::Close(frame) = ending_of(&problem, None) else {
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

//! Connections to objects as streams of a WebSocket: the requests `connect` and `send`.

use std::collections::HashMap;
use std::sync::Arc;

use futures::stream::{self, FuturesUnordered, StreamExt as _};
use oprc_telemetry::trace::Span;
use oprc_types::access::Action;
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::client_message::{ConnectRequest, SendRequest};
use super::connection::{self, Data, End, Handled, Inbox, Input, Output};
use super::requests::Client;
use super::server_message;
use super::streams::{Messages, StreamMessage, Streams};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::events::Hubs;
use crate::limits::Load;
use crate::spans::traced;

/// The sending sides of the connections of one WebSocket, by the ids of their streams.
#[derive(Default)]
pub(super) struct ConnectionStreams {
    inputs: HashMap<String, Input>,
    /// The messages that have not run yet. They count as requests of the WebSocket.
    pub(super) pending: FuturesUnordered<Handled>,
}

impl ConnectionStreams {
    /// Opens a connection as one of `streams`.
    ///
    /// # Errors
    /// Those of [`Streams::open`].
    pub(super) fn connect(
        &mut self,
        streams: &mut Streams,
        client: Arc<Client>,
        hubs: Arc<Hubs>,
        id: String,
        request: ConnectRequest,
        span: Span,
    ) -> Result<()> {
        let (input, inbox) = connection::channel();
        let opening = open(client, hubs, id.clone(), request, inbox);
        streams.open(&id, traced(span, opening))?;
        self.inputs.retain(|id, _| streams.contains(id));
        self.inputs.insert(id, input);
        Ok(())
    }

    /// Queues a message for the object of a connection.
    ///
    /// # Errors
    /// `not-found` if none of `streams` is a connection with this id.
    pub(super) fn send(
        &mut self,
        streams: &Streams,
        id: &str,
        request: SendRequest,
        span: Span,
    ) -> Result<()> {
        let Some(input) = self.inputs.get(id).filter(|_| streams.contains(id)) else {
            let detail = format!("there is no open connection {id:?}");
            return Err(ApiError::new(Code::NotFound, detail).hint("use the id of a `connect`"));
        };
        let data = match request {
            SendRequest::Text(text) => Data::Text(text.into()),
            SendRequest::Bytes(bytes) => Data::Binary(bytes.into()),
        };
        self.pending.push(input.send(data, span));
        Ok(())
    }
}

async fn open(
    client: Arc<Client>,
    hubs: Arc<Hubs>,
    id: String,
    request: ConnectRequest,
    inbox: Inbox,
) -> Result<Messages> {
    let ConnectRequest { class, object } = request;
    let opening = async {
        let deadline = Deadline::default_from(Instant::now());
        let (context, _permit) = client.admit(Load::Stream, Action::Call, &class, deadline)?;
        connection::open(client.clone(), &context, &hubs, &class, &object, inbox).await
    };
    let outputs = opening
        .await
        .map_err(|error| client.failed(error.on("connect", format!("{class}/{object}"))))?;
    let messages = outputs
        .flat_map(stream::iter)
        .map(move |output| message(&client, &id, output));
    Ok(messages.boxed())
}

fn message(client: &Client, id: &str, output: Output) -> StreamMessage {
    let event = |name, data: Value| server_message::event(id, name, None, Some(&data.to_string()));
    match output {
        Output::Opened(connection) => StreamMessage::Next(event(
            "open",
            json!({ "connection": connection.to_string() }),
        )),
        Output::Message(data) => StreamMessage::Next(event("message", data.json())),
        Output::End(end) => StreamMessage::Last(match end {
            End::Closed(detail) => event("end", json!({ "reason": "closed", "detail": detail })),
            End::Deleted => event("end", json!({ "reason": "deleted" })),
            End::Interrupted(reason) => event("end", json!({ "reason": reason })),
            End::Failed(error) => server_message::error(Some(id), &client.failed(error)),
        }),
    }
}

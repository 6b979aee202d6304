//! Serves one WebSocket until the client leaves or the gateway shuts down.

use std::collections::HashSet;
use std::sync::Arc;

use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, close_code};
use bytes::Bytes;
use futures::FutureExt as _;
use oprc_types::error::{Code, Execution};
use tokio::task::JoinSet;

use super::client_message::{ClientMessage, ClientRequest, SubscribeRequest};
use super::client_socket::{ClientSocket, Disconnected, credentials_revoked};
use super::reply::Reply;
use super::requests::Client;
use super::server_message;
use super::subscriptions::Subscriptions;
use crate::admission::CallerShare;
use crate::event_stream::hubs::{EventBody, heartbeat_interval};
use crate::http::api_error::ApiError;
use crate::response_buffer::ConnectionBuffer;

/// Subscriptions of one WebSocket; one more is `overloaded`.
const SUBSCRIPTIONS_MAX: usize = 256;
/// Requests in progress. Beyond it, the gateway reads no further messages until one is complete.
const REQUESTS_MAX: usize = 64;

/// A request that is complete.
enum Completed {
    Reply(Reply),
    Subscribed(String, Result<EventBody, ApiError>),
}

/// The state of one WebSocket.
pub(super) struct Session {
    client: Arc<Client>,
    subscriptions: Subscriptions,
    /// Ids of subscriptions that are being opened.
    opening: HashSet<String>,
    /// Tasks, because calls must end and free their places also while the client does not read.
    requests: JoinSet<Completed>,
    /// Results that the client has not read.
    unsent: Arc<ConnectionBuffer>,
    _permit: CallerShare,
}

impl Session {
    pub(super) fn new(client: Client, permit: CallerShare) -> Self {
        Self {
            unsent: ConnectionBuffer::new(&client.state.admission.response_memory),
            client: Arc::new(client),
            subscriptions: Subscriptions::default(),
            opening: HashSet::new(),
            requests: JoinSet::new(),
            _permit: permit,
        }
    }

    /// Serves the socket until one side closes it.
    pub(super) async fn run(mut self, mut socket: ClientSocket) {
        let unsent = self.unsent.clone();
        let served = tokio::select! {
            served = self.serve(&mut socket) => served,
            // memory is short, and the client reads slowly
            () = unsent.must_close() => return,
        };
        if let Ok(reason) = served {
            socket.close(reason).await;
        }
    }

    /// Returns when the gateway shuts down or the credentials are no longer valid, and the requests in progress are
    /// complete.
    async fn serve(&mut self, socket: &mut ClientSocket) -> Result<CloseFrame, Disconnected> {
        let shutdown = self.client.state.shutdown.clone();
        let mut pings = heartbeat_interval();
        let closing = loop {
            tokio::select! {
                received = socket.receive(), if self.requests.len() < REQUESTS_MAX => {
                    let message = socket.accept(received).await?;
                    if let Some(reply) = self.begin(message) {
                        send(socket, reply.into()).await?;
                    }
                }
                Some(completed) = self.requests.join_next(), if !self.requests.is_empty() => {
                    let completed = completed.map_err(|_| Disconnected)?; // it panicked
                    if let Some(reply) = self.complete(completed) {
                        send(socket, reply).await?;
                    }
                }
                (id, chunk) = self.subscriptions.next() => {
                    if let Some(reason) = send_events(socket, &self.client, &id, &chunk).await? {
                        break reason;
                    }
                }
                _ = pings.tick() => {
                    let is_reading = self.requests.len() < REQUESTS_MAX;
                    if let Some(reason) = socket.ping(&self.client, is_reading).await? {
                        break reason;
                    }
                }
                () = shutdown.cancelled() => break shutting_down(),
            }
        };
        while let Some(completed) = self.requests.join_next().await {
            if let Some(reply) = self.complete(completed.map_err(|_| Disconnected)?) {
                send(socket, reply).await?;
            }
        }
        Ok(closing)
    }

    /// Begins the request in a message. Returns the reply if there already is one.
    fn begin(&mut self, message: Message) -> Option<String> {
        let text = match message {
            Message::Text(text) => Bytes::from(text),
            Message::Binary(_) => {
                let error = ApiError::invalid("binary messages are not supported")
                    .hint("send JSON as text");
                return Some(server_message::error(None, &error.on("read", "message")));
            }
            // the WebSocket answers pings, and ends after a close
            Message::Ping(_) | Message::Pong(_) | Message::Close(_) => return None,
        };
        let ClientMessage { id, request } = ClientMessage::parse(&text);
        let started =
            request.and_then(|request| self.start(id.clone().unwrap_or_default(), request));
        match started {
            Ok(reply) => reply,
            Err(error) => Some(server_message::error(
                id.as_deref(),
                &error.on("read", "message"),
            )),
        }
    }

    fn start(&mut self, id: String, request: ClientRequest) -> Result<Option<String>, ApiError> {
        match request {
            ClientRequest::Subscribe(request) => self.subscribe(id, request)?,
            ClientRequest::Unsubscribe => return self.unsubscribe(&id).map(Some),
            ClientRequest::Call(request) => {
                let client = self.client.clone();
                let unsent = self.unsent.clone();
                let call = async move {
                    let text = client.call(&id, &request).await;
                    let caller = client.caller.shared_name();
                    Completed::Reply(Reply::counted(&id, text, &unsent, caller.as_ref()))
                };
                self.requests.spawn(call.boxed());
            }
        }
        Ok(None)
    }

    fn subscribe(&mut self, id: String, request: SubscribeRequest) -> Result<(), ApiError> {
        if self.subscriptions.contains(&id) || self.opening.contains(&id) {
            let detail = format!("there already is a subscription {id:?}");
            return Err(ApiError::new(Code::Conflict, detail)
                .hint("choose another id, or unsubscribe first"));
        }
        if self.subscriptions.len() + self.opening.len() >= SUBSCRIPTIONS_MAX {
            let detail =
                format!("the WebSocket has {SUBSCRIPTIONS_MAX} subscriptions, which is its limit");
            return Err(ApiError::new(Code::Overloaded, detail).execution(Execution::NotRun));
        }
        self.opening.insert(id.clone());
        let client = self.client.clone();
        let subscribe = async move {
            let stream = client.subscribe(request).await;
            Completed::Subscribed(id, stream)
        };
        self.requests.spawn(subscribe.boxed());
        Ok(())
    }

    fn unsubscribe(&mut self, id: &str) -> Result<String, ApiError> {
        if self.subscriptions.remove(id) {
            return Ok(server_message::unsubscribed(id));
        }
        Err(ApiError::new(
            Code::NotFound,
            format!("there is no open subscription {id:?}"),
        )
        .hint("a subscription is open when its first event has arrived"))
    }

    /// Returns the reply of a complete request. A new subscription has none: its events follow.
    fn complete(&mut self, completed: Completed) -> Option<Reply> {
        match completed {
            Completed::Reply(reply) => Some(reply),
            Completed::Subscribed(id, stream) => {
                self.opening.remove(&id);
                match stream {
                    Ok(stream) => {
                        self.subscriptions.add(id, stream);
                        None
                    }
                    Err(error) => Some(server_message::error(Some(&id), &error).into()),
                }
            }
        }
    }
}

/// Sends the events in a chunk of the subscription `id`. Returns the reason to close the socket if one arises between two
/// of them, because a slow client can take long for each.
async fn send_events(
    socket: &mut ClientSocket,
    client: &Client,
    id: &str,
    chunk: &[u8],
) -> Result<Option<CloseFrame>, Disconnected> {
    for (index, message) in server_message::events(id, chunk).enumerate() {
        if index > 0 && client.state.shutdown.is_cancelled() {
            return Ok(Some(shutting_down()));
        }
        if index > 0 && !client.is_authenticated() {
            return Ok(Some(credentials_revoked()));
        }
        send(socket, message.into()).await?;
    }
    Ok(None)
}

fn shutting_down() -> CloseFrame {
    CloseFrame {
        code: close_code::AWAY,
        reason: Utf8Bytes::from_static("the gateway is shutting down"),
    }
}

async fn send(socket: &mut ClientSocket, reply: Reply) -> Result<(), Disconnected> {
    let Reply { text, memory } = reply;
    let sent = socket.send(Message::Text(text)).await;
    drop(memory);
    sent
}

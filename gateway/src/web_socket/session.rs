//! Serves a WebSocket for many subscriptions and calls, until the client leaves or the gateway
//! shuts down.

use std::collections::HashSet;
use std::convert::Infallible;
use std::mem;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::ws::{Message, close_code};
use futures::stream::SelectAll;
use futures::{Stream, StreamExt as _};
use oprc_types::error::Code;
use tokio::task::JoinSet;

use super::client_message::{ClientMessage, ClientRequest, SubscribeRequest};
use super::client_socket::{ClientSocket, Ending};
use super::requests::Client;
use super::server_message;
use crate::error::{ApiError, Result};
use crate::events::{Hubs, Item, Subscription, heartbeat_interval};

/// Subscriptions of one WebSocket; one more is `overloaded`.
const SUBSCRIPTIONS_MAX: usize = 256;
/// Requests in progress, or whose replies are not sent yet. Beyond it, the gateway reads no further
/// messages.
const REQUESTS_MAX: usize = 64;

/// A request that is complete.
enum Completed {
    Reply(String),
    Subscribed(String, Result<Subscription>),
}

/// A subscription whose items have the id that the client has chosen for it.
struct Named(String, Subscription);

impl Stream for Named {
    type Item = (String, Item);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let polled = self.1.poll_next_unpin(cx);
        polled.map(|item| Some((self.0.clone(), item?)))
    }
}

/// The state of one WebSocket.
pub(super) struct Session {
    client: Arc<Client>,
    hubs: Arc<Hubs>,
    subscriptions: SelectAll<Named>,
    /// The ids of the subscriptions, and of those that are being opened.
    ids: HashSet<String>,
    /// Tasks, because requests must end and free their permits also while the client does not read.
    requests: JoinSet<Completed>,
}

impl Session {
    pub(super) fn new(client: Client, hubs: Arc<Hubs>) -> Self {
        Self {
            client: Arc::new(client),
            hubs,
            subscriptions: SelectAll::new(),
            ids: HashSet::new(),
            requests: JoinSet::new(),
        }
    }

    /// Serves the socket until one side closes it. If the gateway does, the client first gets the
    /// replies to its requests.
    pub(super) async fn run(mut self, mut socket: ClientSocket) {
        let Err(ending) = self.exchange(&mut socket).await;
        while matches!(ending, Ending::Close(_))
            && let Some(Ok(completed)) = self.requests.join_next().await
        {
            let reply = self.complete(completed);
            if socket.send(reply.map(Message::text)).await.is_err() {
                return;
            }
        }
        socket.close(ending).await;
    }

    /// Exchanges messages until the connection has to end.
    async fn exchange(&mut self, socket: &mut ClientSocket) -> Result<Infallible, Ending> {
        let client = self.client.clone();
        let mut pings = heartbeat_interval();
        loop {
            let is_reading = self.requests.len() < REQUESTS_MAX;
            let reply = tokio::select! {
                message = socket.receive(), if is_reading => self.begin(&message?),
                // an error means that the task has panicked
                Some(completed) = self.requests.join_next() => self.complete(completed.map_err(|_| Ending::Disconnected)?),
                Some((id, item)) = self.subscriptions.next() => {
                    if matches!(item, Item::End(_)) {
                        self.remove(&id);
                    }
                    server_message::item(&id, &item)
                }
                _ = pings.tick() => {
                    socket.ping(&client.context, is_reading).await?;
                    None
                }
                () = client.context.state.shutdown.cancelled() => {
                    return Err(Ending::close(close_code::AWAY, "the gateway is shutting down"));
                }
            };
            socket.send(reply.map(Message::text)).await?;
        }
    }

    /// Begins the request in a message. Returns the reply if there already is one.
    fn begin(&mut self, message: &Message) -> Option<String> {
        let ClientMessage { id, request } = if let Message::Text(text) = message {
            ClientMessage::parse(text.as_bytes())
        } else {
            let error = ApiError::invalid("binary messages are not supported");
            ClientMessage {
                id: None,
                request: Err(error.hint("send JSON as text")),
            }
        };
        let started =
            request.and_then(|request| self.start(id.clone().unwrap_or_default(), request));
        started.unwrap_or_else(|error| {
            Some(server_message::error(
                id.as_deref(),
                &error.on("read", "message"),
            ))
        })
    }

    fn start(&mut self, id: String, request: ClientRequest) -> Result<Option<String>> {
        match request {
            ClientRequest::Subscribe(request) => self.subscribe(id, request)?,
            ClientRequest::Unsubscribe if self.remove(&id) => {
                return Ok(Some(server_message::unsubscribed(&id)));
            }
            ClientRequest::Unsubscribe => {
                let error = ApiError::new(
                    Code::NotFound,
                    format!("there is no open subscription {id:?}"),
                );
                return Err(error.hint("a subscription is open when its first event has arrived"));
            }
            ClientRequest::Call(request) => {
                let client = self.client.clone();
                self.requests.spawn(async move {
                    let result = client.call(&id, &request).await;
                    let failed = |error| server_message::error(Some(&id), &error);
                    Completed::Reply(result.unwrap_or_else(failed))
                });
            }
        }
        Ok(None)
    }

    fn subscribe(&mut self, id: String, request: SubscribeRequest) -> Result<()> {
        if self.ids.contains(&id) {
            let detail = format!("there already is a subscription {id:?}");
            return Err(ApiError::new(Code::Conflict, detail)
                .hint("choose another id, or unsubscribe first"));
        }
        if self.ids.len() >= SUBSCRIPTIONS_MAX {
            let detail =
                format!("the WebSocket has {SUBSCRIPTIONS_MAX} subscriptions, which is its limit");
            return Err(ApiError::overloaded(detail));
        }
        self.ids.insert(id.clone());
        let client = self.client.clone();
        let hubs = self.hubs.clone();
        let subscribe =
            async move { Completed::Subscribed(id, client.subscribe(&hubs, request).await) };
        self.requests.spawn(subscribe);
        Ok(())
    }

    /// Ends a subscription. Returns whether an open one has this id.
    fn remove(&mut self, id: &str) -> bool {
        let before = self.subscriptions.len();
        let all = mem::take(&mut self.subscriptions).into_iter();
        self.subscriptions = all.filter(|named| named.0 != id).collect();
        self.subscriptions.len() < before && self.ids.remove(id)
    }

    /// Returns the reply of a complete request. A new subscription has none: its events follow.
    fn complete(&mut self, completed: Completed) -> Option<String> {
        match completed {
            Completed::Reply(reply) => Some(reply),
            Completed::Subscribed(id, Ok(subscription)) => {
                self.subscriptions.push(Named(id, subscription));
                None
            }
            Completed::Subscribed(id, Err(error)) => {
                self.ids.remove(&id);
                Some(server_message::error(Some(&id), &error))
            }
        }
    }
}

//! Serves a WebSocket for many subscriptions and calls, until the client leaves or the gateway
//! shuts down.

use std::convert::Infallible;
use std::iter::{from_fn, once};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{Message, close_code};
use futures::StreamExt as _;
use oprc_telemetry::trace::{Span, TraceParent};
use oprc_types::error::Code;
use oprc_types::future::yield_to_ready_tasks;
use tokio::task::{JoinError, JoinSet};
use tokio::time::sleep;

use super::call_order::CallOrder;
use super::client_message::{CallRequest, ClientMessage, ClientRequest};
use super::client_socket::{ClientSocket, Ending};
use super::connection_streams::ConnectionStreams;
use super::describe::describe;
use super::live_method::{self, LiveValues};
use super::requests::Client;
use super::streams::Streams;
use super::{output, server_message, workflows};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::events::{Hubs, heartbeat_interval};
use crate::limits::Load;
use crate::live::SharedRuns;
use crate::spans::{socket_span, traced};

/// Requests in progress, or whose replies are not sent yet. Beyond it, the gateway reads no further
/// messages.
const REQUESTS_MAX: usize = 64;
/// A rejected request counts among those for this long. So a client that sends too much is no
/// longer read, which costs less than rejecting all of it.
const REJECTION_PAUSE: Duration = Duration::from_millis(100);

/// The state of one WebSocket.
pub(super) struct Session {
    client: Arc<Client>,
    hubs: Arc<Hubs>,
    shared_runs: Arc<SharedRuns>,
    streams: Streams,
    live_values: Arc<LiveValues>,
    order: CallOrder,
    connections: ConnectionStreams,
    /// Tasks, because requests must end and free their permits also while the client does not read.
    requests: JoinSet<String>,
}

impl Session {
    pub(super) fn new(client: Arc<Client>, hubs: Arc<Hubs>, shared_runs: Arc<SharedRuns>) -> Self {
        Self {
            streams: Streams::new(client.context.state.limits.streams.units_max()),
            client,
            hubs,
            shared_runs,
            live_values: Arc::default(),
            order: CallOrder::default(),
            connections: ConnectionStreams::default(),
            requests: JoinSet::new(),
        }
    }

    /// Serves the socket until one side closes it. If the gateway does, the client first gets the
    /// replies to its requests.
    pub(super) async fn run(mut self, mut socket: ClientSocket) {
        let Err(ending) = self.exchange(&mut socket).await;
        while matches!(ending, Ending::Close(_))
            && let Some(Ok(reply)) = self.requests.join_next().await
        {
            if socket.send([Message::text(reply)]).await.is_err() {
                return;
            }
        }
        socket.close(ending).await;
    }

    /// Exchanges messages until the connection has to end.
    async fn exchange(&mut self, socket: &mut ClientSocket) -> Result<Infallible, Ending> {
        let client = self.client.clone();
        let mut pings = heartbeat_interval();
        let mut shutdown = pin!(client.context.state.shutdown.cancelled());
        loop {
            let is_reading = self.requests.len() + self.connections.pending.len() < REQUESTS_MAX;
            let reply = tokio::select! {
                message = socket.receive(), if is_reading => self.begin(&message?),
                Some(first) = self.requests.join_next() => {
                    socket.send(self.ready_replies(first).await?).await?;
                    None
                }
                message = self.streams.next() => message,
                Some(_) = self.connections.pending.next() => None,
                _ = pings.tick() => {
                    socket.ping(&client.context, is_reading).await?;
                    None
                }
                () = &mut shutdown => {
                    return Err(Ending::close(close_code::AWAY, "the gateway is shutting down"));
                }
            };
            if let Some(reply) = reply {
                socket.send([Message::text(reply)]).await?;
            }
        }
    }

    /// Returns the `first` reply and all others that are ready, for one write.
    ///
    /// Calls that commit together end in a row, and the scheduler runs this task right after the
    /// first of them. So it lets the others end too. It waits for no call that is still at work.
    async fn ready_replies(
        &mut self,
        first: Result<String, JoinError>,
    ) -> Result<Vec<Message>, Ending> {
        if !self.requests.is_empty() {
            yield_to_ready_tasks().await;
        }

        let others = from_fn(|| self.requests.try_join_next());
        // an error means that the task has panicked
        let replies: Result<Vec<_>, _> = once(first).chain(others).collect();
        let replies = replies.map_err(|_| Ending::Disconnected)?;
        // A reply can promise that the results of live methods have arrived.
        let earlier = self.streams.waiting().into_iter();
        Ok(earlier.chain(replies).map(Message::text).collect())
    }

    /// Begins the request in a message. Returns the reply if there already is one.
    fn begin(&mut self, message: &Message) -> Option<String> {
        let ClientMessage {
            id,
            request,
            parent,
        } = if let Message::Text(text) = message {
            ClientMessage::parse(text.as_bytes())
        } else {
            let error = ApiError::invalid("binary messages are not supported");
            ClientMessage {
                id: None,
                request: Err(error.hint("send JSON as text")),
                parent: TraceParent::Absent,
            }
        };
        let started = request.and_then(|request| {
            let span = request.traced_name().map(|name| socket_span(parent, name));
            self.start(
                id.clone().unwrap_or_default(),
                request,
                span.unwrap_or_default(),
            )
        });
        started.unwrap_or_else(|error| {
            Some(server_message::error(
                id.as_deref(),
                &error.on("read", "message"),
            ))
        })
    }

    /// The `span` of a stream ends when the stream is open.
    fn start(&mut self, id: String, request: ClientRequest, span: Span) -> Result<Option<String>> {
        let client = self.client.clone();
        let hubs = self.hubs.clone();
        match request {
            ClientRequest::Subscribe(request) => {
                let opening = client.subscribe(hubs, id.clone(), request);
                self.streams.open(&id, traced(span, opening))?;
            }
            ClientRequest::Live(request) => {
                let sources = (hubs, self.shared_runs.clone());
                let shown = self.live_values.add();
                let opening = live_method::subscribe(client, sources, id.clone(), request, shown);
                self.streams.open(&id, traced(span, opening))?;
            }
            ClientRequest::Sync => {
                let live_values = self.live_values.clone();
                self.answer(id.clone(), span, async move {
                    // It asks partitions for their events, so it counts like a call.
                    let Context { state, caller, .. } = &client.context;
                    drop(state.limits.admit_request(caller, Load::Call)?);
                    live_values.sync(state).await;
                    Ok(server_message::time(&id))
                });
            }
            ClientRequest::Unsubscribe if self.streams.close(&id) => {
                return Ok(Some(server_message::unsubscribed(&id)));
            }
            ClientRequest::Unsubscribe => {
                let detail = format!("there is no open subscription {id:?}");
                return Err(ApiError::new(Code::NotFound, detail));
            }
            ClientRequest::Output(request) => {
                let opening = output::open(client, hubs, id.clone(), request);
                self.streams.open(&id, traced(span, opening))?;
            }
            ClientRequest::Call(request) => self.call(id, request, span),
            ClientRequest::Describe(request) => {
                self.answer(id.clone(), span, async move {
                    describe(&client, &id, &request).await
                });
            }
            ClientRequest::Wait(call) => {
                let waiting = workflows::wait(client, id.clone(), call);
                self.streams.open(&id, traced(span, waiting))?;
            }
            ClientRequest::Cancel(call) => {
                self.answer(id.clone(), span, async move {
                    workflows::cancel(&client, &id, &call).await
                });
            }
            ClientRequest::Connect(request) => {
                self.connections
                    .connect(&mut self.streams, client, hubs, id, request, span)?;
            }
            ClientRequest::Send(request) => {
                self.connections.send(&self.streams, &id, request, span)?;
            }
            ClientRequest::Token(token) => {
                self.answer(
                    id.clone(),
                    span,
                    async move { client.renew(&id, token).await },
                );
            }
            ClientRequest::Ping => return Ok(Some(server_message::time(&id))),
        }
        Ok(None)
    }

    fn call(&mut self, id: String, request: CallRequest, span: Span) {
        let client = self.client.clone();
        let position = self.order.add(&id, request.after.as_deref());
        let live_values = request.is_synced.then(|| self.live_values.clone());
        self.answer(id.clone(), span, async move {
            let reply = client.call(&id, &request, position).await?;
            if let Some(live_values) = live_values {
                Box::pin(live_values.sync(&client.context.state)).await;
            }
            Ok(reply)
        });
    }

    /// Runs a request that has a single reply.
    fn answer(
        &mut self,
        id: String,
        span: Span,
        reply: impl Future<Output = Result<String>> + Send + 'static,
    ) {
        // boxed, because the task would contain the future twice, and be copied several times
        let reply = Box::pin(reply);
        self.requests.spawn(async move {
            let reply = match traced(span.clone(), reply).await {
                Ok(reply) => reply,
                Err(error) => {
                    if error.problem().kind() == Code::Overloaded {
                        Box::pin(sleep(REJECTION_PAUSE)).await;
                    }
                    server_message::error(Some(&id), &error)
                }
            };
            server_message::with_span(reply, &span)
        });
    }
}

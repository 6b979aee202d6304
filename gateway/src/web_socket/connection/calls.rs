//! The calls of one connection, in order: its admission, each message of the client, and its close.
//! They are a task, so they end and free their permits also if the client stops reading or leaves.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_telemetry::trace::{Span, TraceParent};
use oprc_types::access::CONNECT_METHOD;
use oprc_types::catalog::{CallTarget, SocketMethods};
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use oprc_types::wire::{
    CloseConnection, ConnectionCall, ConnectionId, ConnectionStep, Consistency, Invoked,
};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::notices::Data;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result, retry_after_ms};
use crate::held_connections::HeldConnection;
use crate::http::IdempotencyKey;
use crate::limits::RequestPermit;
use crate::operations::call::MethodAddress;
use crate::spans::{socket_span, traced};
use crate::web_socket::requests::Client;

/// Completes when a message has run, or never will. A WebSocket reads on only while few of these
/// are pending, which bounds the [`Inbox`].
pub(crate) type Handled = oneshot::Receiver<()>;
/// The messages of a client that wait for their calls.
pub(crate) type Inbox = mpsc::UnboundedReceiver<Queued>;
/// A message with its span, and the other end of its [`Handled`].
type Queued = (Data, Span, oneshot::Sender<()>);

/// Takes the messages of a client, also before its connection is open.
pub(crate) struct Input(mpsc::UnboundedSender<Queued>);

/// Returns both ends of the queue for a new connection.
pub(crate) fn channel() -> (Input, Inbox) {
    let (sender, inbox) = mpsc::unbounded_channel();
    (Input(sender), inbox)
}

impl Input {
    /// Queues a message. It is dropped if the connection has ended, whose outputs say why.
    pub(crate) fn send(&self, data: Data, span: Span) -> Handled {
        let (pending, handled) = oneshot::channel();
        drop(self.0.send((data, span, pending)));
        handled
    }
}

/// A connection that its object has admitted.
pub(super) struct Admitted {
    pub(super) id: ConnectionId,
    /// That of the object after the admission; 0 if it had no fields.
    pub(super) incarnation: u64,
    /// The error of a message. Closing or dropping this closes the connection.
    pub(super) failure: oneshot::Receiver<ApiError>,
}

/// Makes the calls of a connection.
pub(super) struct Calls {
    client: Arc<Client>,
    class: ClassName,
    /// After a purge, the next class with this name has not accepted the client.
    class_id: ClassId,
    object: ObjectId,
    held: HeldConnection,
}

impl Calls {
    pub(super) fn new(
        client: Arc<Client>,
        class: ClassName,
        class_id: ClassId,
        object: ObjectId,
    ) -> Self {
        Self {
            held: client.context.state.connections.add(),
            client,
            class,
            class_id,
            object,
        }
    }

    /// Starts the task, and waits for the admission.
    ///
    /// # Errors
    /// Those of `on_connect`. If it has taken effect nevertheless, its lease ends the connection.
    pub(super) async fn start(self, inbox: Inbox) -> Result<Admitted> {
        let (decided, decision) = oneshot::channel();
        let state = self.client.context.state.clone();
        state.spawn(self.run(inbox, Span::current(), decided));
        let stopped = |_| ApiError::new(Code::Unavailable, "the gateway is shutting down");
        decision.await.map_err(stopped)?
    }

    /// The calls are boxed, so that an idle connection uses little memory. `opening` is the span of
    /// the request that waits for the admission.
    async fn run(
        self,
        mut inbox: Inbox,
        opening: Span,
        decided: oneshot::Sender<Result<Admitted>>,
    ) {
        let incarnation = match Box::pin(opening.within(self.connect())).await {
            Ok(invoked) => invoked.incarnation,
            Err(error) => return drop(decided.send(Err(error))),
        };
        drop(opening);
        let (mut failed, failure) = oneshot::channel();
        drop(decided.send(Ok(Admitted {
            id: self.held.id,
            incarnation,
            failure,
        })));

        loop {
            let next = tokio::select! {
                biased;
                () = failed.closed() => {
                    // What the client has sent before the end still runs.
                    inbox.close();
                    inbox.recv().await
                }
                next = inbox.recv() => next,
            };
            let Some((data, span, _pending)) = next else {
                break;
            };
            if let Err(error) = Box::pin(traced(span, self.receive(&data))).await {
                drop(failed.send(error));
                break;
            }
        }
        drop(inbox);
        Box::pin(self.close()).await;
    }

    async fn connect(&self) -> Result<Invoked> {
        let method = self.method(|socket| socket.connect.as_deref())?;
        let method = method.map_or_else(|| MethodName::parse(CONNECT_METHOD), Ok)?;
        self.call(ConnectionStep::Open, &method, json!({})).await
    }

    async fn receive(&self, data: &Data) -> Result<Invoked> {
        let Some(method) = self.method(|socket| socket.message.as_deref())? else {
            let detail = "the class accepts no messages from its connections";
            return Err(ApiError::new(Code::NotFound, detail)
                .hint("add on_message to [class.socket] in the manifest"));
        };
        self.call(ConnectionStep::Message, &method, data.json())
            .await
    }

    /// Asks the object to close the connection. This needs neither credentials nor a permit. If it
    /// fails, the object's leader does the same when the lease is over.
    async fn close(&self) {
        let request = |_| CloseConnection {
            class: self.class.to_string(),
            class_id: self.class_id,
            object: self.object.to_string(),
            id: self.held.id,
        };
        let target = Target::Object(&self.class, &self.object);
        let deadline = Deadline::default_from(Instant::now()).at;
        let state = &self.client.context.state;
        let call = state.call(target, deadline, Idempotency::Idempotent, request);
        if let Err(error) = traced(socket_span(TraceParent::Absent, "close"), call).await {
            tracing::debug!(problem = %error.problem(), "a connection ends with its lease");
        }
    }

    /// A method of the version of the class that serves the object now.
    fn method(&self, select: fn(&SocketMethods) -> Option<&str>) -> Result<Option<MethodName>> {
        let view = self.client.context.state.catalog();
        let class = view.class(self.class.as_str());
        let class = class.map(|class| class.serving(CallTarget::Object(&self.object)));
        let name = class.and_then(|class| select(class.settings.socket.as_ref()?));
        Ok(name.map(MethodName::parse).transpose()?)
    }

    /// Calls a method with the id of the connection and these further arguments. While the gateway
    /// or the class is overloaded, the call waits and is tried again, until its deadline.
    async fn call(
        &self,
        step: ConnectionStep,
        method: &MethodName,
        mut arguments: Value,
    ) -> Result<Invoked> {
        let address = MethodAddress {
            class: &self.class,
            object: Some(&self.object),
            method,
        };
        arguments["connection"] = self.held.id.to_string().into();
        let payload = Bytes::from(arguments.to_string());
        let socket = Some((self.class_id, ConnectionCall::new(self.held.id, step)));
        let deadline = Deadline::default_from(Instant::now());
        let invocation = IdempotencyKey::generate().invocation;

        loop {
            let id = IdempotencyKey {
                invocation: invocation.clone(),
                from_client: false,
            };
            let attempt = async {
                let (context, _permit) = self.admit(step, &payload, deadline)?;
                let request = self.client.invocation(&context, address, &payload, id);
                request
                    .run_any_method(method, Some(Consistency::Linearizable), socket)
                    .await
            };
            let error = match attempt.await {
                Ok(invoked) => return Ok(invoked),
                Err(error) => error,
            };
            let retry_at = retry_after_ms(error.problem())
                .map(|ms| Instant::now() + Duration::from_millis(ms));
            match retry_at.filter(|at| *at < deadline.at) {
                Some(at) => sleep_until(at).await,
                None => return Err(error.on("invoke", address)),
            }
        }
    }

    /// Checks the credentials again. The admission has the permit of the request that waits for it.
    fn admit(
        &self,
        step: ConnectionStep,
        payload: &Bytes,
        deadline: Deadline,
    ) -> Result<(Context, Option<RequestPermit>)> {
        if step == ConnectionStep::Message {
            let (context, permit) = self.client.admit_call(&self.class, payload, deadline)?;
            return Ok((context, Some(permit)));
        }
        let context = Context {
            caller: self.client.context.present_caller()?,
            deadline,
            ..self.client.context.clone()
        };
        Ok((context, None))
    }
}

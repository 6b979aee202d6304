//! Answers queries of Zenoh clients, each in a task of its own.
//!
//! Zenoh's callback never blocks. Clients know nothing of our flow control, so a reply can wait in
//! Zenoh, on a blocking thread. A client that keeps one waiting for half a second loses its link.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use zenoh::bytes::{Encoding, ZBytes};
use zenoh::query::{Query, Queryable};
use zenoh::{Session, Wait as _};

use crate::error::MeshError;
use crate::mesh::Mesh;
use crate::node::mesh_node::deadline_passed;
use crate::transport::session::Declaration;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{DEADLINE_MS_MAX, REQUEST_BYTES_MAX};

/// Concurrent queries; one more is `overloaded`.
const QUERIES_MAX: usize = 2_048;
/// Concurrent replies that reject a query. Beyond it, a query gets no reply.
const REJECTIONS_MAX: usize = 1_024;
/// Size of a query's attachment; more is `invalid`.
const ATTACHMENT_BYTES_MAX: usize = 48 * 1024;
/// How long a handler may take. Its own deadline is earlier, so this only catches errors.
const REPLY_MS_MAX: u64 = DEADLINE_MS_MAX + 5_000;

/// A query of a Zenoh client.
#[derive(Debug, Clone)]
pub struct ClientQuery {
    /// The key expression without the prefix of the cluster. It may contain wildcards.
    pub key: String,
    /// The text after `?` in the selector.
    pub parameters: String,
    /// The payload.
    pub payload: Bytes,
    /// The declared encoding of the payload; may be empty.
    pub encoding: String,
    /// The attachment.
    pub attachment: Bytes,
}

/// The reply to a query.
#[derive(Debug)]
pub enum ClientReply {
    /// The query succeeded.
    Success {
        /// The result.
        payload: Bytes,
        /// The encoding of the result; `None` if there is no result.
        encoding: Option<&'static str>,
        /// The attachment.
        attachment: Vec<u8>,
    },
    /// The query failed, with this problem document.
    Error(Vec<u8>),
}

/// Answers queries.
pub trait QueryHandler: Send + Sync + 'static {
    /// Answers one query. Runs in a task of its own, and may be dropped.
    fn handle(&self, question: ClientQuery) -> BoxFuture<'static, ClientReply>;

    /// Creates the reply to a query that is not handled. Must not block.
    fn reject(&self, key: &str, problem: Problem) -> ClientReply;
}

/// Answers queries until it is dropped.
pub struct QueryServer {
    receiver: Arc<QueryReceiver>,
    /// The receiver has a weak reference to it: the session owns the receiver, and the handler may
    /// own the session.
    _handler: Arc<dyn QueryHandler>,
}

impl Mesh {
    /// Answers queries on keys that match `key`. Several processes may do so, and one of them
    /// answers each query.
    ///
    /// # Errors
    /// [`MeshError::Declare`] or [`MeshError::Closed`].
    pub async fn serve_queries(
        &self,
        key: &str,
        handler: Arc<dyn QueryHandler>,
    ) -> Result<QueryServer, MeshError> {
        let receiver = Arc::new(QueryReceiver {
            key: key.to_owned(),
            handler: Arc::downgrade(&handler),
            permits: Arc::new(Semaphore::new(QUERIES_MAX)),
            rejection_permits: Arc::new(Semaphore::new(REJECTIONS_MAX)),
            tasks: TaskTracker::new(),
            aborted: CancellationToken::new(),
            runtime: Handle::current(),
            status: Mutex::new(ServingStatus::Serving(None)),
        });
        if let Some(session) = self.session() {
            let receiver = receiver.clone();
            let declare = move |session| -> BoxFuture<'static, _> {
                Box::pin(QueryReceiver::declare(receiver.clone(), session))
            };
            session.declare(Box::new(declare)).await?;
        }
        Ok(QueryServer {
            receiver,
            _handler: handler,
        })
    }
}

impl QueryServer {
    /// Accepts no more queries. Zenoh then sends them to other processes.
    pub fn stop(&self) {
        let previous = std::mem::replace(&mut *self.receiver.status.lock(), ServingStatus::Stopped);
        self.receiver.tasks.close();
        drop(previous); // outside the lock, because undeclaring may wait for Zenoh
    }

    /// Waits until all accepted queries are answered.
    pub async fn drained(&self) {
        self.receiver.tasks.wait().await;
    }

    /// Drops the running queries. Their clients get no reply.
    pub fn abort(&self) {
        self.receiver.aborted.cancel();
    }
}

impl Drop for QueryServer {
    fn drop(&mut self) {
        self.stop();
        self.abort();
    }
}

/// Receives the queries of the session.
struct QueryReceiver {
    key: String,
    handler: Weak<dyn QueryHandler>,
    permits: Arc<Semaphore>,
    rejection_permits: Arc<Semaphore>,
    tasks: TaskTracker,
    aborted: CancellationToken,
    runtime: Handle,
    status: Mutex<ServingStatus>,
}

/// Whether queries are accepted.
enum ServingStatus {
    /// The declaration on the current session.
    Serving(Option<Queryable<()>>),
    /// None are accepted any longer, also on later sessions.
    Stopped,
}

impl QueryReceiver {
    async fn declare(self: Arc<Self>, session: Session) -> Result<Declaration, MeshError> {
        let guard: Declaration = Box::new(UndeclareGuard(self.clone()));
        if matches!(*self.status.lock(), ServingStatus::Stopped) {
            return Ok(guard);
        }
        // a weak reference, because the receiver owns the queryable, which owns the callback
        let receiver = Arc::downgrade(&self);
        let receive = move |query: Query| {
            if let Some(receiver) = receiver.upgrade() {
                receiver.receive(query);
            }
        };
        let queryable = session
            .declare_queryable(self.key.clone())
            .complete(true)
            .callback(receive)
            .await;
        let queryable = queryable.map_err(|source| MeshError::Declare {
            key: self.key.clone(),
            source,
        })?;
        let unused = match &mut *self.status.lock() {
            ServingStatus::Serving(current) => current.replace(queryable),
            ServingStatus::Stopped => Some(queryable), // stopped meanwhile
        };
        drop(unused); // outside the lock, because undeclaring may wait for Zenoh
        Ok(guard)
    }

    fn receive(&self, query: Query) {
        let Some(handler) = self.handler.upgrade() else {
            return;
        };
        match self.admit(&query) {
            Ok(permit) => self.run(query, handler, permit),
            Err(problem) => {
                let Ok(permit) = self.rejection_permits.clone().try_acquire_owned() else {
                    return;
                };
                let reply = handler.reject(query.key_expr().as_str(), problem);
                self.tasks
                    .spawn_on(send(query, reply, permit), &self.runtime);
            }
        }
    }

    fn admit(&self, query: &Query) -> Result<OwnedSemaphorePermit, Problem> {
        let payload = query.payload().map_or(0, ZBytes::len);
        let attachment = query.attachment().map_or(0, ZBytes::len);
        let problem = if self.tasks.is_closed() {
            Problem::new(Code::Unavailable, "the server is stopping")
        } else if payload > REQUEST_BYTES_MAX {
            let detail =
                format!("the payload has {payload} bytes; the limit is {REQUEST_BYTES_MAX}");
            Problem::new(Code::PayloadTooLarge, detail)
        } else if attachment > ATTACHMENT_BYTES_MAX {
            let detail = format!(
                "the attachment has {attachment} bytes; the limit is {ATTACHMENT_BYTES_MAX}"
            );
            Problem::new(Code::Invalid, detail)
        } else if let Ok(permit) = self.permits.clone().try_acquire_owned() {
            return Ok(permit);
        } else {
            Problem::new(Code::Overloaded, "too many queries from the mesh").retry_after_ms(100)
        };
        Err(problem.with_execution(Execution::NotRun))
    }

    fn run(&self, query: Query, handler: Arc<dyn QueryHandler>, permit: OwnedSemaphorePermit) {
        let client_query = ClientQuery::from_zenoh(&query);
        let key = client_query.key.clone();
        let reply = timeout(
            Duration::from_millis(REPLY_MS_MAX),
            handler.handle(client_query),
        );
        // a panic of the handler still leads to a reply
        let reply = AssertUnwindSafe(reply).catch_unwind();
        let aborted = self.aborted.clone();
        let task = async move {
            let reply = match aborted.run_until_cancelled_owned(reply).await {
                None => return,
                Some(Ok(Ok(reply))) => reply,
                Some(Ok(Err(_))) => handler.reject(&key, deadline_passed()),
                Some(Err(_)) => handler.reject(&key, panicked()),
            };
            drop(handler);
            send(query, reply, permit).await;
        };
        self.tasks.spawn_on(task, &self.runtime);
    }
}

/// Removes the declaration when the session is replaced.
struct UndeclareGuard(Arc<QueryReceiver>);

impl Drop for UndeclareGuard {
    fn drop(&mut self) {
        let queryable = match &mut *self.0.status.lock() {
            ServingStatus::Serving(current) => current.take(),
            ServingStatus::Stopped => None,
        };
        drop(queryable); // outside the lock, because undeclaring may wait for Zenoh
    }
}

fn panicked() -> Problem {
    let problem = Problem::new(Code::Internal, "the server panicked; its log has details");
    problem.with_execution(Execution::Unknown)
}

/// Sends a reply from a blocking thread.
async fn send(query: Query, reply: ClientReply, permit: OwnedSemaphorePermit) {
    let sending = spawn_blocking(move || {
        let sent = match reply {
            ClientReply::Success {
                payload,
                encoding,
                attachment,
            } => query
                .reply(query.key_expr().clone(), payload)
                .encoding(encoding.map(Encoding::from).unwrap_or_default())
                .attachment(attachment)
                .wait(),
            ClientReply::Error(document) => query
                .reply_err(document)
                .encoding("application/problem+json")
                .wait(),
        };
        if let Err(error) = sent {
            tracing::debug!(key = query.key_expr().as_str(), %error, "a reply to a query was lost");
        }
        drop(query); // sends the end of the replies, which may block too
        drop(permit);
    });
    if let Err(error) = sending.await {
        tracing::warn!(%error, "a reply to a query was lost");
    }
}

impl ClientQuery {
    fn from_zenoh(query: &Query) -> Self {
        let bytes = |bytes: Option<&ZBytes>| {
            bytes.map_or_else(Bytes::new, |bytes| bytes.to_bytes().into_owned().into())
        };
        Self {
            key: query.key_expr().as_str().to_owned(),
            parameters: query.parameters().as_str().to_owned(),
            payload: bytes(query.payload()),
            encoding: query
                .encoding()
                .map(ToString::to_string)
                .unwrap_or_default(),
            attachment: bytes(query.attachment()),
        }
    }
}

#[cfg(test)]
#[path = "client_queries_tests.rs"]
mod tests;

//! The serving side of a mesh call: decodes requests, runs each in a task of its own, and sends the reply.
//! Zenoh's callback never blocks.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::node::mesh_node::{MeshNode, deadline_passed};
use crate::node::reply_route::ReplyRoute;
use crate::operation_handler::OperationHandler;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::backlogs::Recipient;
use crate::transport::frame::FrameSender;
use crate::transport::owner::Owner;
use oprc_telemetry::trace::Span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{Answer, Op, Request, UNKNOWN_OPERATION, VERSION};

/// Concurrent requests of one owner; one more is `overloaded`. Nested calls have a limit of their own with
/// the same value, because the requests that wait for them must not keep them out.
const REQUESTS_MAX: usize = 8_192;
/// Concurrent requests for streams and waiting clients; one more is `overloaded`. Clients and HTTP handlers decide how long
/// these last, so they must not keep other requests out. By default a gateway sends up to 4,096 for event streams.
const POLLS_MAX: usize = 32_768;

/// Receives the requests of other processes.
#[derive(Clone)]
pub(crate) struct RequestServer {
    node: Weak<MeshNode>, // weakly: the session owns the callbacks and `MeshNode` owns the session
    handler: Arc<dyn OperationHandler>,
    permits: RequestPermits,
    /// Running requests, by the caller's inbox and correlation id.
    running: Arc<RunningRequests>,
    runtime: tokio::runtime::Handle,
}

/// The limits of concurrent requests, by their kind.
#[derive(Clone, Default)]
struct RequestPermits {
    general: Arc<Mutex<RequestCounts>>,
    nested: Arc<Mutex<RequestCounts>>,
    polls: Arc<Mutex<RequestCounts>>,
}

/// The running requests of one kind.
#[derive(Default)]
struct RequestCounts {
    all: usize,
    by_owner: HashMap<Owner, usize>,
    /// The owners and depths of the nested calls that run beyond their share.
    beyond_share: HashSet<(Owner, usize)>,
}

/// Counts a request until it is dropped.
struct RequestPermit {
    counts: Arc<Mutex<RequestCounts>>,
    owner: Owner,
    /// Its depth in [`RequestCounts::beyond_share`].
    reserved_depth: Option<usize>,
}

impl RequestPermits {
    /// A permit for `op`; `None` if its owner has its share of the requests of this kind.
    fn try_acquire(&self, op: Option<&Op>, owner: Owner) -> Option<RequestPermit> {
        let depth = op.and_then(Op::call).map_or(0, |call| call.chain.len());
        let (counts, max) = match op {
            // A turn waits for these.
            _ if depth > 0 => (&self.nested, REQUESTS_MAX),
            Some(Op::Transaction(_) | Op::AwaitObject(_)) => (&self.nested, REQUESTS_MAX),
            Some(Op::ReadEvents(_) | Op::ReadResponse(_) | Op::WriteUpload(_)) => {
                (&self.polls, POLLS_MAX)
            }
            Some(Op::ReadLogs(read)) if read.wait_ms > 0 => (&self.polls, POLLS_MAX),
            Some(Op::ReadInvocation(read)) if read.wait_ms > 0 => (&self.polls, POLLS_MAX),
            _ => (&self.general, REQUESTS_MAX),
        };
        let mut running = counts.lock();
        let own = running.by_owner.get(&owner).copied().unwrap_or_default();
        // The requests of other owners count half. So no owner can keep the others out.
        let is_full = own.midpoint(running.all) >= max;
        // One call of each owner and depth gets in anyway. So the deepest call runs, and its callers go on.
        if is_full && (depth == 0 || !running.beyond_share.insert((owner, depth))) {
            return None;
        }
        running.by_owner.insert(owner, own + 1);
        running.all += 1;
        Some(RequestPermit {
            counts: counts.clone(),
            owner,
            reserved_depth: is_full.then_some(depth),
        })
    }
}

impl Drop for RequestPermit {
    fn drop(&mut self) {
        let mut running = self.counts.lock();
        running.all -= 1;
        if let Some(depth) = self.reserved_depth {
            running.beyond_share.remove(&(self.owner, depth));
        }
        if let Entry::Occupied(mut own) = running.by_owner.entry(self.owner) {
            *own.get_mut() -= 1;
            if *own.get() == 0 {
                own.remove();
            }
        }
    }
}

/// The caller's inbox and the correlation id.
type RequestKey = (String, u64);
type RunningRequests = Mutex<HashMap<RequestKey, CancellationToken>>;

/// Registers a running request for cancellation.
struct RequestGuard {
    running: Arc<RunningRequests>,
    key: RequestKey,
    cancellation: CancellationToken,
}

impl RequestGuard {
    fn register(running: &Arc<RunningRequests>, key: RequestKey) -> Self {
        let cancellation = CancellationToken::new();
        running.lock().insert(key.clone(), cancellation.clone());
        Self {
            running: running.clone(),
            key,
            cancellation,
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.running.lock().remove(&self.key);
    }
}

tokio::task_local! {
    /// The request that the task serves.
    static CURRENT_REQUEST: Arc<RequestGuard>;
}

/// Returns a future that completes when the caller cancels the request that this task serves, even after the reply.
///
/// A cancellation can cross the reply. The caller then never learns of what the operation has left running for it.
/// The same holds if the send queue rejects the reply, so the future completes then too.
/// Neither can happen to a call within one process, for which the future never completes.
pub fn request_cancelled() -> impl Future<Output = ()> + Send + 'static {
    let request = CURRENT_REQUEST.try_with(Arc::clone).ok();
    async move {
        match request {
            Some(request) => request.cancellation.cancelled().await,
            None => pending().await,
        }
    }
}

impl RequestServer {
    pub(crate) fn new(node: Weak<MeshNode>, handler: Arc<dyn OperationHandler>) -> Self {
        Self {
            node,
            handler,
            permits: RequestPermits::default(),
            running: Arc::default(),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    /// Receives one encoded request. Malformed ones are dropped: without a correlation id, there is no way to
    /// answer.
    pub(crate) fn accept(&self, sender: FrameSender, message: Bytes) {
        let Some(node) = self.node.upgrade() else {
            return;
        };
        let bytes = message.len();
        let request = match Request::decode(message) {
            Ok(request) if request.cancelled => {
                return self.cancel(&(request.reply_to, request.correlation));
            }
            Ok(request) => request,
            Err(error) => return tracing::warn!(%error, bytes, "dropped a malformed request"),
        };
        let owner = Owner::of(request.op.as_ref(), &node.directory.catalog());
        let timeout = Duration::from_millis(request.timeout_ms);
        let reply_route = ReplyRoute {
            owner,
            recipient: Recipient {
                caller: request.caller,
                deadline: std::time::Instant::now().checked_add(timeout),
            },
            peer_route: PeerRoute::from_router(sender.router),
            inbox: request.reply_to,
            correlation: request.correlation,
        };
        if node.shutdown.is_cancelled() {
            let problem = Problem::new(Code::Unavailable, "the host is stopping")
                .with_execution(Execution::NotRun);
            reply_route.reply(&node, Err(problem));
            return;
        }
        let Some(permit) = self.permits.try_acquire(request.op.as_ref(), owner) else {
            let problem = Problem::new(Code::Overloaded, "too many requests from the mesh")
                .with_execution(Execution::NotRun)
                .retry_after_ms(100);
            reply_route.reply(&node, Err(problem));
            return;
        };
        let key = (reply_route.inbox.clone(), reply_route.correlation);
        let guard = Arc::new(RequestGuard::register(&self.running, key));
        let handler = self.handler.clone();
        let span = Span::from_wire(request.trace.as_ref());
        let tasks = node.tasks.clone();
        let task = async move {
            let work = run(&*handler, request.version, request.op, request.timeout_ms);
            // a panic of the handler still leads to a reply
            let work = AssertUnwindSafe(span.within(work)).catch_unwind();
            let work = CURRENT_REQUEST.scope(guard.clone(), work);
            if let Some(result) = guard.cancellation.run_until_cancelled(work).await
                && !reply_route.reply(&node, result.unwrap_or_else(|_| Err(panicked())))
            {
                // the caller never learns of what the operation has left running for it
                guard.cancellation.cancel();
            }
            drop(guard);
            drop(permit);
        };
        tasks.spawn_on(task, &self.runtime);
    }

    /// Cancels a request whose caller no longer waits.
    fn cancel(&self, key: &RequestKey) {
        if let Some(cancellation) = self.running.lock().get(key) {
            cancellation.cancel();
        }
    }
}

async fn run(
    handler: &dyn OperationHandler,
    version: u32,
    op: Option<Op>,
    timeout_ms: u64,
) -> Result<Answer, Problem> {
    if version > VERSION {
        let detail =
            format!("the request has mesh version {version}; this host supports {VERSION}");
        return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun));
    }
    let Some(op) = op else {
        return Err(no_operation());
    };
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.min(op.timeout_ms_max()));
    timeout_at(deadline, handler.handle(op, deadline))
        .await
        .unwrap_or_else(|_| Err(deadline_passed()))
}

fn no_operation() -> Problem {
    let problem = Problem::new(Code::Invalid, UNKNOWN_OPERATION);
    problem.with_execution(Execution::NotRun)
}

fn panicked() -> Problem {
    Problem::new(Code::Internal, "the host panicked; its log has details")
        .with_execution(Execution::Unknown)
}

#[cfg(test)]
mod tests {
    use oprc_types::wire::{
        Empty, Invoke, ReadEvents, ReadInvocation, ReadLogs, ReadResponse, WaitingCaller,
        WriteUpload,
    };

    use super::*;

    #[test]
    fn request_can_be_cancelled_after_its_reply_while_a_future_waits_for_that() {
        let running = Arc::<RunningRequests>::default();
        let key = ("inbox".to_owned(), 1);
        let guard = Arc::new(RequestGuard::register(&running, key.clone()));
        let mut cancelled = Box::pin(CURRENT_REQUEST.sync_scope(guard, request_cancelled));
        assert!(cancelled.as_mut().now_or_never().is_none());
        running.lock()[&key].cancel();
        assert!(cancelled.now_or_never().is_some());
        assert!(running.lock().is_empty());
        assert!(request_cancelled().now_or_never().is_none());
    }

    #[test]
    fn polls_and_other_requests_do_not_keep_each_other_out() {
        let status = Op::ReadStatus(Empty {});
        for poll in [
            Op::ReadEvents(ReadEvents::default()),
            Op::ReadResponse(ReadResponse::default()),
            Op::WriteUpload(WriteUpload::default()),
            Op::ReadLogs(ReadLogs {
                wait_ms: 1,
                ..ReadLogs::default()
            }),
            Op::ReadInvocation(ReadInvocation {
                wait_ms: 1,
                ..ReadInvocation::default()
            }),
        ] {
            let permits = RequestPermits::default();
            let take_all = |op| {
                std::iter::from_fn(|| permits.try_acquire(Some(op), Owner::NONE))
                    .collect::<Vec<_>>()
            };
            let polls = take_all(&poll);
            let others = take_all(&status);
            assert_eq!((polls.len(), others.len()), (POLLS_MAX, REQUESTS_MAX));
        }
    }

    #[test]
    fn waiting_nested_calls_keep_out_neither_other_owners_nor_deeper_calls() {
        let permits = RequestPermits::default();
        let take_all = |owner, depth| {
            let op = Op::Invoke(Invoke {
                chain: vec![WaitingCaller::default(); depth],
                ..Invoke::default()
            });
            std::iter::from_fn(|| permits.try_acquire(Some(&op), Owner(owner))).collect::<Vec<_>>()
        };
        let waiting = take_all(1, 1);
        assert_eq!(waiting.len(), REQUESTS_MAX + 1);
        assert_eq!(take_all(1, 2).len(), 1);
        let others = take_all(2, 1);
        assert_eq!(others.len(), REQUESTS_MAX / 2 + 1);
        let deeper = [take_all(1, 2), take_all(1, 3), take_all(2, 2)];
        assert_eq!(deeper.each_ref().map(Vec::len), [1; 3]);
        drop((waiting, others, deeper));
        assert!(permits.nested.lock().by_owner.is_empty());
    }
}

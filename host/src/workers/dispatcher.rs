//! Brings waiting runs and free workers together, and passes each request of a worker to its run.

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_mesh::{
    ClientQuery, ClientReply, ExternalFunction, Mesh, MeshError, QueryHandler, QueryServer,
};
use oprc_pool::Pool;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_wasm::CallContext;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

use super::protocol::{self, EMPTY, RunKey, Verb};
use super::queues::{Position, Queues, Urgency};

/// How often all workers of a function hear that its runs wait.
const NOTICE_INTERVAL: Duration = Duration::from_millis(100);
/// How often a run looks whether it still has a worker. A lease counts these checks, and not the
/// time, so that a pause of this host is not taken for one of the worker.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Checks without a request after which a worker without its token is lost: 3 s, in which it can
/// connect again.
const CHECKS_WITHOUT_TOKEN: u32 = 6;
/// The same with its token: 60 s. Zenoh's own threads keep the token, also while a computation
/// keeps an interpreter from sending heartbeats.
const CHECKS_WITH_TOKEN: u32 = 120;
/// Calls that wait for workers while their callers wait. Half of them can be of one class.
const WAITING_CALLS_MAX: usize = 2_048;
/// A call does not wait in this part of its caller's time, so that the caller learns that it has
/// not run.
const REPLY_DIVISOR: u32 = 8;
/// Requests that wait for their run. A worker has one at a time, and its repetitions.
const REQUESTS_PER_RUN_MAX: usize = 4;
const RETRY_AFTER_MS: u64 = 1_000;

/// The runs of this host that need workers. Clones refer to the same runs.
#[derive(Clone)]
pub(crate) struct Dispatcher(Arc<Shared>);

struct Shared {
    mesh: Mesh,
    host: NodeId,
    /// A [`Lease`] locks it when it is dropped, so none may be dropped under this lock.
    state: Mutex<State>,
    /// The leases of background work. An entry is `None` once its run has begun.
    reserved: Mutex<HashMap<WorkKey, Option<Lease>>>,
    waiting_calls: Pool,
    queued: Notify,
}

/// A function, and the id of an invocation of it.
type WorkKey = (ExternalFunction, String);

#[derive(Default)]
struct State {
    waiting: Queues<oneshot::Sender<Lease>>,
    leases: HashMap<RunKey, LeaseEntry>,
    /// The notices of new runs that each worker has got since its last `take`.
    unanswered: HashMap<String, usize>,
}

struct LeaseEntry {
    requests: mpsc::Sender<Request>,
    /// The checks since the worker's last request.
    silent_checks: u32,
}

/// The right of one worker to act for one run. Dropping it ends that right.
pub(super) struct Lease {
    dispatcher: Dispatcher,
    pub(super) key: RunKey,
    pub(super) requests: mpsc::Receiver<Request>,
}

/// A request of a worker for its run.
pub(super) struct Request {
    pub(super) body: RequestBody,
    pub(super) reply: oneshot::Sender<Result<Bytes, Problem>>,
}

pub(super) enum RequestBody {
    /// `more` says whether further runs wait for the worker.
    Take {
        more: bool,
    },
    Report(Bytes),
    /// The mesh has refused a report, so the worker gives the run up.
    Refused(Box<Problem>),
}

/// Keeps a worker for the run of one invocation, until it is dropped.
pub(crate) struct ReservedWorker<'a> {
    dispatcher: &'a Dispatcher,
    work: WorkKey,
}

/// Takes a run out of its queue when it is dropped.
struct Queued<'a> {
    state: &'a Mutex<State>,
    function: &'a ExternalFunction,
    position: Position,
}

impl Dispatcher {
    pub(crate) fn new(mesh: Mesh, host: NodeId) -> Self {
        Self(Arc::new(Shared {
            mesh,
            host,
            state: Mutex::default(),
            reserved: Mutex::default(),
            waiting_calls: Pool::new(WAITING_CALLS_MAX),
            queued: Notify::new(),
        }))
    }

    /// Answers the requests of workers until the result is dropped.
    pub(crate) async fn serve(&self) -> Result<QueryServer, MeshError> {
        let key = protocol::requests_key(self.0.host);
        self.0
            .mesh
            .serve_queries(&key, Arc::new(self.clone()))
            .await
    }

    /// Notifies all workers whose runs wait, again and again. That covers lost notices, and workers
    /// that are new, full or frozen. It never returns.
    pub(crate) async fn repeat_notices(self) {
        loop {
            if self.waiting_runs() == 0 {
                self.0.queued.notified().await;
            }
            sleep(NOTICE_INTERVAL).await;

            let mut workers = self.0.mesh.workers();
            {
                let mut state = self.0.state.lock();
                let is_alive = |id: &String| workers.iter().any(|worker| worker.id == *id);
                state.unanswered.retain(|id, _| is_alive(id));
                workers.retain(|worker| state.has_runs_of(&worker.functions));
            }
            for worker in workers {
                self.0.mesh.notify_worker(&worker.id, self.0.host);
            }
        }
    }

    pub(crate) fn waiting_runs(&self) -> usize {
        self.0.state.lock().waiting.count()
    }

    pub(crate) fn leased_runs(&self) -> usize {
        self.0.state.lock().leases.len()
    }

    /// Checks that this host sees a worker of `function`.
    ///
    /// # Errors
    /// `no-worker`
    pub(crate) fn check_served(&self, function: &ExternalFunction) -> Result<(), Problem> {
        if !self.0.mesh.workers_of(function).is_empty() {
            return Ok(());
        }
        let (class, name) = function;
        let detail = format!("no worker serves {class}.{name}");
        let hint = format!(
            "start a worker for it; if one runs, check its names, and that it reaches host {}",
            self.0.host
        );
        Err(Problem::not_run(Code::NoWorker, detail)
            .hint(hint)
            .retry_after_ms(RETRY_AFTER_MS))
    }

    /// Waits without a limit until a worker is free, and keeps it for the run of `invocation`. The
    /// caller bounds the number of such waits.
    pub(crate) async fn reserve(
        &self,
        function: &ExternalFunction,
        invocation: String,
    ) -> ReservedWorker<'_> {
        let lease = self.wait(function, Urgency::Background).await;
        let work = (function.clone(), invocation);
        self.0.reserved.lock().insert(work.clone(), Some(lease));
        ReservedWorker {
            dispatcher: self,
            work,
        }
    }

    /// Whether [`Self::reserve`] has found a worker for an invocation that has not ended.
    pub(crate) fn is_reserved(&self, function: &ExternalFunction, invocation: String) -> bool {
        let work = (function.clone(), invocation);
        self.0.reserved.lock().contains_key(&work)
    }

    /// Returns the lease of a call: the reserved one, or that of the next free worker.
    ///
    /// # Errors
    /// `no-worker`; `overloaded` if too many calls wait, or no worker is free in time.
    pub(super) async fn lease(&self, call: &CallContext) -> Result<Lease, Problem> {
        let function = (call.class.clone(), call.method.clone());
        let work = (function.clone(), call.invocation.to_string());
        let reserved = self.0.reserved.lock().get_mut(&work).and_then(Option::take);
        if let Some(lease) = reserved {
            return Ok(lease);
        }

        let _slot = self.0.waiting_calls.take(&call.class).map_err(|limit| {
            let problem = limit.problem("calls that wait for workers");
            problem.retry_after_ms(RETRY_AFTER_MS)
        })?;
        let time_left = call.deadline.saturating_duration_since(Instant::now());
        let until = call.deadline - time_left / REPLY_DIVISOR;

        // The first check comes after a pause, in which the token of a new worker can arrive.
        let mut lease = pin!(self.wait(&function, Urgency::Caller));
        loop {
            tokio::select! {
                biased;
                lease = &mut lease => return Ok(lease),
                () = sleep_until(until.min(Instant::now() + CHECK_INTERVAL)) => {}
            }
            self.check_served(&function)?;
            if Instant::now() >= until {
                return Err(all_busy(&function));
            }
        }
    }

    /// Queues a run, and waits until a worker takes it.
    async fn wait(&self, function: &ExternalFunction, urgency: Urgency) -> Lease {
        let state = &self.0.state;
        loop {
            let (sender, lease) = oneshot::channel();
            let position = state.lock().waiting.push(function.clone(), urgency, sender);
            let _queued = Queued {
                state,
                function,
                position,
            };
            self.0.queued.notify_one();

            let workers = self.0.mesh.workers_of(function);
            let chosen = state.lock().choose(workers, position);
            if let Some(worker) = chosen {
                self.0.mesh.notify_worker(&worker, self.0.host);
            }
            if let Ok(lease) = lease.await {
                return lease;
            }
        }
    }

    /// Waits until the worker of a run is lost, and returns the problem of the run.
    pub(super) async fn until_lost(&self, key: &RunKey) -> Problem {
        loop {
            sleep(CHECK_INTERVAL).await;
            let silent_checks = self.0.state.lock().count_silence(key);
            let has_token = !self.0.mesh.functions_of(&key.worker).is_empty();
            if let Some(reason) = loss(silent_checks, has_token) {
                let detail = format!("the worker {} {reason}", key.worker);
                return Problem::new(Code::WorkerLost, detail).with_execution(Execution::Unknown);
            }
        }
    }

    /// Answers a request of a worker.
    pub(super) async fn answer(&self, key: &str, payload: Bytes) -> Result<Bytes, Problem> {
        let (key, verb) = protocol::parse_key(key)?;
        let reply = match verb {
            Verb::Take => {
                protocol::check_version(&payload)?;
                return self
                    .take(&key, &self.0.mesh.functions_of(&key.worker))
                    .await;
            }
            Verb::Heartbeat => self.renew(&key).map(|_| Ok(EMPTY.into())),
            Verb::Report => self.ask(&key, RequestBody::Report(payload)).await,
        };
        reply.unwrap_or_else(|| {
            let detail = "the run is over: it has ended, was cancelled, or was taken for lost";
            Err(Problem::new(Code::NotFound, detail))
        })
    }

    /// Gives a worker the first run of the functions that it serves, or the one that it has got
    /// under this key. A run can end before it has answered, and the worker then gets the next one.
    pub(super) async fn take(
        &self,
        key: &RunKey,
        served: &BTreeSet<ExternalFunction>,
    ) -> Result<Bytes, Problem> {
        while self.grant(key, served) {
            let more = self.0.state.lock().has_runs_of(served);
            if let Some(reply) = self.ask(key, RequestBody::Take { more }).await {
                return reply;
            }
        }
        Ok(EMPTY.into())
    }

    /// Creates the lease with this key, unless it exists. Returns `false` if no run waits for it.
    fn grant(&self, key: &RunKey, served: &BTreeSet<ExternalFunction>) -> bool {
        let mut state = self.0.state.lock();
        state.unanswered.remove(&key.worker);
        if state.leases.contains_key(key) {
            return true;
        }
        let Some(run) = state.waiting.pop(served) else {
            return false;
        };

        let (sender, requests) = mpsc::channel(REQUESTS_PER_RUN_MAX);
        let entry = LeaseEntry {
            requests: sender,
            silent_checks: 0,
        };
        state.leases.insert(key.clone(), entry);
        drop(state);

        drop(run.send(Lease {
            dispatcher: self.clone(),
            key: key.clone(),
            requests,
        }));
        true
    }

    /// Renews a lease, and returns the way to its run. `None` if that is over.
    fn renew(&self, key: &RunKey) -> Option<mpsc::Sender<Request>> {
        let mut state = self.0.state.lock();
        let entry = state.leases.get_mut(key)?;
        entry.silent_checks = 0;
        Some(entry.requests.clone())
    }

    /// Passes a request to its run, and returns the reply. `None` if the run ends without one.
    async fn ask(&self, key: &RunKey, body: RequestBody) -> Option<Result<Bytes, Problem>> {
        let (reply, replied) = oneshot::channel();
        let sent = self.renew(key)?.try_send(Request { body, reply });
        if matches!(sent, Err(mpsc::error::TrySendError::Full(_))) {
            let detail = "earlier requests of the run are not answered yet";
            return Some(Err(Problem::not_run(Code::Overloaded, detail)));
        }
        sent.ok()?;
        replied.await.ok()
    }
}

impl State {
    fn has_runs_of(&self, served: &BTreeSet<ExternalFunction>) -> bool {
        let mut functions = self.waiting.functions();
        functions.any(|function| served.contains(function))
    }

    /// Chooses the worker that hears first of a new run. The workers take turns, but one that has
    /// left more notices unanswered is probably full or frozen.
    fn choose(&mut self, mut workers: Vec<String>, (_, arrival): Position) -> Option<String> {
        let first = (arrival as usize).checked_rem(workers.len())?;
        workers.rotate_left(first);

        let unanswered = |worker: &String| self.unanswered.get(worker).copied();
        let chosen = workers.into_iter().min_by_key(unanswered)?;
        *self.unanswered.entry(chosen.clone()).or_default() += 1;
        Some(chosen)
    }

    /// Counts a check of a lease, and returns their number since its last request.
    fn count_silence(&mut self, key: &RunKey) -> u32 {
        self.leases.get_mut(key).map_or(0, |entry| {
            entry.silent_checks += 1;
            entry.silent_checks
        })
    }
}

/// Why a worker counts as lost, if it does.
pub(super) fn loss(silent_checks: u32, has_token: bool) -> Option<&'static str> {
    if has_token {
        (silent_checks > CHECKS_WITH_TOKEN).then_some("has sent no heartbeat for a minute")
    } else {
        (silent_checks > CHECKS_WITHOUT_TOKEN).then_some("has left the mesh during the run")
    }
}

fn all_busy((class, name): &ExternalFunction) -> Problem {
    let detail = format!("no worker of {class}.{name} became free before the deadline");
    Problem::not_run(Code::Overloaded, detail)
        .hint("start more workers, or give them more capacity")
        .retry_after_ms(RETRY_AFTER_MS)
}

impl QueryHandler for Dispatcher {
    fn handle(&self, question: ClientQuery) -> BoxFuture<'static, ClientReply> {
        let dispatcher = self.clone();
        Box::pin(async move {
            protocol::reply(dispatcher.answer(&question.key, question.payload).await)
        })
    }

    fn reject(&self, key: &str, problem: Problem) -> ClientReply {
        if problem.kind() == Code::PayloadTooLarge
            && let Ok((key, _)) = protocol::parse_key(key)
            && let Some(requests) = self.renew(&key)
        {
            let (reply, _) = oneshot::channel();
            let body = RequestBody::Refused(Box::new(problem.clone()));
            drop(requests.try_send(Request { body, reply })); // otherwise the lease expires
        }
        protocol::reply(Err(problem))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.dispatcher.0.state.lock().leases.remove(&self.key);
    }
}

impl Drop for ReservedWorker<'_> {
    fn drop(&mut self) {
        self.dispatcher.0.reserved.lock().remove(&self.work);
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.state
            .lock()
            .waiting
            .remove(self.function, self.position);
    }
}

//! Orders the work of classes, so that a backlog waits here and not in Tokio's run queue, where it
//! would delay all other tasks.
//!
//! Work is divided into steps, and each step belongs to a [`Flow`]. The processor time is shared
//! equally among classes, within a class among its [kinds of work](Work), and for calls among their
//! callers and then their objects. [`flow_tree`] decides the order.
//!
//! One task releases the steps, a short round at a time. The task yields after each round, so the
//! next round begins when the threads have run the released steps and polled the network. Nothing
//! waits for a released step. So a step may wait for other steps, or never run at all.
//!
//! Raft, the network and the calls of cheap methods bypass the queue. So does the only flow of a
//! class while no step waits, and so do messages and queries while no client calls.

mod flow_tree;

use std::future::poll_fn;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use oprc_types::id::{ClassName, MethodName};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tokio::time::Instant;

use self::flow_tree::{FlowTree, Level, NodeId};

/// The work that a round releases for each thread. Other tasks wait for about this time.
const ROUND_MIN: Duration = Duration::from_micros(200);
/// A round grows up to this while the threads are busy with tasks that bypass the queue. The queue
/// then gets as much time as these tasks, so a flood of cheap calls cannot starve messages.
const ROUND_MAX: Duration = Duration::from_millis(4);
/// Messages and queries queue only for this time after the call of a client. Otherwise hundreds of
/// deliveries run together, and their commits share log entries, which takes less processor time.
const CLIENT_TIME: Duration = Duration::from_secs(2);

/// What a flow of a class does.
#[derive(Debug, Clone, Copy)]
pub enum Work<'a> {
    /// Delivers messages and timers.
    Messages,
    /// Reads many rows for a query.
    Queries,
    /// Starts a costly method for a client, and runs it until it first waits.
    Start(&'a MethodName, Call),
    /// Continues a guest that has used up its first time slice.
    Continue(Call),
    /// The same for the recovery of a turn. Behind new calls, it could exceed its time in each
    /// attempt.
    Recover(Call),
}

/// The place of a call among the other calls of its kind.
#[derive(Debug, Clone, Copy)]
pub struct Call {
    /// The [`flow_key`] of its caller.
    pub(crate) caller: u64,
    /// The [`flow_key`] of its object.
    pub(crate) object: u64,
    /// How many of these calls run at a time. With all of them in progress, each would end late
    /// under overload.
    pub(crate) running_max: usize,
}

/// The queue of one host. Clones refer to the same queue.
#[derive(Clone)]
pub struct FairQueue(Arc<Shared>);

struct Shared {
    threads: u32,
    state: Mutex<State>,
    /// The cost of all finished steps, in nanoseconds.
    charged: AtomicU64,
    /// Whether a client has called since [`State::client_seen`].
    has_client: AtomicBool,
}

struct State {
    tree: FlowTree<WaitingStep>,
    /// Whether a [`Releaser`] exists.
    is_releasing: bool,
    /// When a step has last found [`Shared::has_client`] set.
    client_seen: Option<Instant>,
}

struct WaitingStep {
    flow: Flow,
    release: oneshot::Sender<Step>,
}

/// Steps that share one part of the time. Clones refer to the same flow.
#[derive(Clone)]
pub struct Flow(Arc<OpenFlow>);

/// Its drop locks the state, so no [`Flow`] may be dropped under that lock.
struct OpenFlow {
    queue: FairQueue,
    node: NodeId,
    /// The runtime of requests. A step can end on a thread of lower priority.
    runtime: Handle,
    /// See [`CLIENT_TIME`].
    queues_for_clients: bool,
}

/// A step that runs. Dropping it charges `cost` to its flow.
pub(crate) struct Step {
    flow: Flow,
    pub(crate) cost: Duration,
}

/// The number that tells a name from others in the queue. Two names with the same number would
/// only share their time.
pub fn flow_key(name: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name)
}

impl FairQueue {
    /// Creates the queue of a runtime with this number of threads.
    pub(crate) fn new(threads: usize) -> Self {
        let state = State {
            tree: FlowTree::new(),
            is_releasing: false,
            client_seen: None,
        };
        Self(Arc::new(Shared {
            threads: threads as u32,
            state: Mutex::new(state),
            charged: AtomicU64::new(0),
            has_client: AtomicBool::new(false),
        }))
    }

    /// Notes that a client waits for a call, a read or a write, so that messages and queries queue.
    pub fn note_client(&self) {
        // Most calls only read the flag, so its cache line stays shared among the processors.
        if !self.0.has_client.load(Ordering::Relaxed) {
            self.0.has_client.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a client has called within [`CLIENT_TIME`].
    fn has_clients(&self, state: &mut State) -> bool {
        let seen = &mut state.client_seen;
        if self.0.has_client.swap(false, Ordering::Relaxed) {
            *seen = Some(Instant::now());
        }
        seen.is_some_and(|seen| seen.elapsed() < CLIENT_TIME)
    }

    /// Opens a flow, on the runtime of requests. It shares its time with the open flows that have
    /// the same arguments.
    pub fn flow(&self, class: &ClassName, work: Work<'_>) -> Flow {
        let level = |key| Level {
            key,
            running_max: usize::MAX,
        };
        let class = level(flow_key(class));
        let of_call = |key, call: Call| {
            let running_max = call.running_max;
            [
                class,
                Level { key, running_max },
                level(call.caller),
                level(call.object),
            ]
        };
        let path: &[Level] = match work {
            Work::Messages => &[class, level(0)],
            Work::Queries => &[class, level(1)],
            Work::Continue(call) => &of_call(2, call),
            Work::Recover(call) => &of_call(3, call),
            Work::Start(method, call) => &of_call(flow_key(method), call),
        };
        let node = self.0.state.lock().tree.open(path);
        Flow(Arc::new(OpenFlow {
            queue: self.clone(),
            node,
            runtime: Handle::current(),
            queues_for_clients: matches!(work, Work::Messages | Work::Queries),
        }))
    }
}

impl OpenFlow {
    /// Unlocks the state, and starts the release of its steps if that is necessary.
    fn release_steps(&self, mut state: MutexGuard<'_, State>) {
        if state.is_releasing || !state.tree.has_ready() {
            return;
        }
        state.is_releasing = true;
        drop(state);
        let releaser = Releaser {
            queue: self.queue.clone(),
            has_ended: false,
        };
        self.runtime.spawn(releaser.run());
    }
}

impl Flow {
    /// Waits until the next step of the flow may run.
    pub(crate) async fn step(&self) -> Step {
        let OpenFlow { queue, node, .. } = &*self.0;
        loop {
            let released = {
                let mut state = queue.0.state.lock();
                let is_alone = !state.is_releasing && state.tree.is_uncontended(*node);
                if is_alone || (self.0.queues_for_clients && !queue.has_clients(&mut state)) {
                    state.tree.start(*node);
                    return Step::new(self.clone());
                }
                let (release, released) = oneshot::channel();
                let flow = self.clone();
                state.tree.push(*node, WaitingStep { flow, release });
                self.0.release_steps(state);
                released
            };
            if let Ok(step) = released.await {
                return step;
            }
        }
    }

    /// Runs each poll of `work` as a step. Long work must yield about twice a millisecond.
    pub async fn run<F: Future>(&self, mut work: Pin<&mut F>) -> F::Output {
        let mut next_step = pin!(self.step());
        poll_fn(|cx| {
            let Poll::Ready(mut step) = next_step.as_mut().poll(cx) else {
                return Poll::Pending;
            };
            // A new future is not polled, and so not queued, before `work` wakes this task.
            next_step.set(self.step());
            let begun = Instant::now();
            let polled = work.as_mut().poll(cx);
            step.cost = begun.elapsed();
            polled
        })
        .await
    }
}

impl Drop for OpenFlow {
    fn drop(&mut self) {
        self.queue.0.state.lock().tree.close(self.node);
    }
}

impl Step {
    fn new(flow: Flow) -> Self {
        let cost = Duration::ZERO;
        Self { flow, cost }
    }
}

impl Drop for Step {
    fn drop(&mut self) {
        let OpenFlow { queue, node, .. } = &*self.flow.0;
        let cost = self.cost.as_nanos() as u64;
        queue.0.charged.fetch_add(cost, Ordering::Relaxed);
        let mut state = queue.0.state.lock();
        state.tree.finish(*node, cost);
        self.flow.0.release_steps(state);
    }
}

/// The task that releases steps.
struct Releaser {
    queue: FairQueue,
    has_ended: bool,
}

impl Releaser {
    /// Runs until a round begins without a ready step.
    async fn run(mut self) {
        let shared = self.queue.0.clone();
        let charged = || Duration::from_nanos(shared.charged.load(Ordering::Relaxed));
        let mut round = ROUND_MIN;
        while !self.end_if_idle() {
            self.release(round);
            let (begun, charged_before) = (Instant::now(), charged());
            yield_now().await;
            let of_steps = charged().saturating_sub(charged_before);
            round = (begun.elapsed().saturating_sub(of_steps)).clamp(ROUND_MIN, ROUND_MAX);
        }
    }

    fn end_if_idle(&mut self) -> bool {
        let mut state = self.queue.0.state.lock();
        state.is_releasing = state.tree.has_ready();
        self.has_ended = !state.is_releasing;
        self.has_ended
    }

    /// Releases steps that will probably keep each thread busy for `time`.
    fn release(&self, time: Duration) {
        let mut released = Duration::ZERO;
        while released < time * self.queue.0.threads {
            let next = self.queue.0.state.lock().tree.pop();
            let Some((WaitingStep { flow, release }, cost)) = next else {
                return;
            };
            // The step of a task that no longer waits ends here, without a cost.
            drop(release.send(Step::new(flow)));
            // However long a step is, it occupies only one thread.
            released += cost.map_or(time, Duration::from_nanos).min(time);
        }
    }
}

impl Drop for Releaser {
    /// If the runtime of this task has stopped, the flow of another runtime starts the next task.
    fn drop(&mut self) {
        if !self.has_ended {
            self.queue.0.state.lock().is_releasing = false;
        }
    }
}

#[cfg(test)]
mod tests;

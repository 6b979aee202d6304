//! The calls and tasks that run on the leader of a group. The end of the term interrupts them, and
//! the next leader would repeat their requests to other systems. So each planned handover (a stop,
//! a drain, a split or a rebalancing) lets them finish first.
//!
//! | phase | the leader waits for | a new call |
//! | --- | --- | --- |
//! | open | nothing | is awaited by a later handover |
//! | waiting | the calls that ran when the handover began | the same |
//! | closed | all awaited calls | is awaited only if its deadline does not prolong the wait |
//! | transferring | the next leader | is not awaited |
//!
//! The waiting phase keeps one long call from stopping the other objects of its group. The closed
//! phase ends the handover of a group whose calls always overlap.
//!
//! A call that is not awaited still runs, so reads and plain writes continue in all phases. But its
//! first effect outside its object interrupts it, and so does the transfer. Its caller then gets a
//! [`Problem::handover`], and sends the call again. A new task waits while the group is closed.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_types::error::Problem;
use oprc_types::handover::HANDOVER_WAIT_MS_MAX;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long one phase waits. Only tasks can run for longer.
const PHASE_MAX: Duration = Duration::from_millis(HANDOVER_WAIT_MS_MAX);
/// How often a handover looks at the calls. They do not signal their end, so that a call costs
/// little while the group is open.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// How often a new task checks whether the group is open again.
const TASK_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest and the longest pause of a refused call.
const RETRY_MIN: Duration = Duration::from_millis(20);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// How long an interrupted call waits for the transfer before it runs again. The handover may have
/// been abandoned.
const TRANSFER_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long tasks defer a move that only balances the load. It is their default time limit.
const DEFERRAL_MAX: Duration = Duration::from_mins(15);

/// The awaited calls and tasks of one group on this host.
#[derive(Default)]
pub(crate) struct RunningCalls {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// By their numbers, which are given in the order of admission.
    calls: HashMap<u64, Call>,
    next_number: u64,
    /// Alive while a [`ClosedGroup`] exists.
    closure: Weak<Handover>,
    /// Set when the host stops although it still leads the group.
    stop: Option<Handover>,
    deferred_since: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Call {
    /// No handover waits for the call after this time. `None` for a task that no handover has
    /// waited for yet.
    deadline: Option<Instant>,
    is_task: bool,
}

/// A call or task that each planned handover waits for, until this is dropped.
pub struct AwaitedCall {
    state: Arc<Mutex<State>>,
    number: u64,
}

/// The handover that does not wait for a call.
#[derive(Clone)]
pub struct Handover {
    closed_at: Instant,
    /// Cancelled when the transfer begins.
    transfer: CancellationToken,
    /// Interrupts the run of the call. It is a child of `transfer`.
    interruption: CancellationToken,
}

/// Keeps a group closed until it is dropped. Concurrent handovers of a group share the closure.
pub(crate) struct ClosedGroup {
    _closure: Arc<Handover>,
}

impl RunningCalls {
    /// Admits a call that ends by `deadline`. `is_nested` says that another call waits for it.
    ///
    /// # Errors
    /// The handover that will not wait for the call.
    pub(crate) fn register_call(
        &self,
        deadline: Instant,
        is_nested: bool,
    ) -> Result<AwaitedCall, Handover> {
        let mut state = self.state.lock();
        // No other host will serve a nested call, so its caller could not finish without it.
        if let Some(stop) = state.stop.as_ref().filter(|_| !is_nested) {
            return Err(stop.for_call());
        }
        // This rule admits the nested calls of the awaited calls of this group, because their
        // deadlines are earlier.
        if let Some(closure) = state.closure.upgrade()
            && !state.calls.values().any(|it| it.deadline >= Some(deadline))
        {
            // A call that begins during the transfer has little to lose, so it is not interrupted.
            let is_late = closure.transfer.is_cancelled();
            return Err(if is_late {
                Handover::new()
            } else {
                closure.for_call()
            });
        }
        Ok(self.add(&mut state, Some(deadline), false))
    }

    /// Waits until the group is open, and admits a task.
    pub(crate) async fn admit_task(&self) -> AwaitedCall {
        loop {
            if let Some(task) = self.try_admit_task() {
                return task;
            }
            sleep(TASK_INTERVAL).await;
        }
    }

    fn try_admit_task(&self) -> Option<AwaitedCall> {
        let mut state = self.state.lock();
        let is_open = state.stop.is_none() && state.closure.strong_count() == 0;
        is_open.then(|| self.add(&mut state, None, true))
    }

    fn add(&self, state: &mut State, deadline: Option<Instant>, is_task: bool) -> AwaitedCall {
        let number = state.next_number;
        state.next_number += 1;
        state.calls.insert(number, Call { deadline, is_task });
        AwaitedCall {
            state: self.state.clone(),
            number,
        }
    }

    /// Whether no awaited call or task runs.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().calls.is_empty()
    }

    pub(crate) fn task_count(&self) -> usize {
        self.state.lock().task_count()
    }

    /// Lets the running calls finish, and closes the group for a transfer of its leadership. Takes
    /// up to twice [`PHASE_MAX`].
    pub(crate) async fn finish(&self) -> ClosedGroup {
        let first_new = self.state.lock().begin_handover();
        self.wait_for(|number, _| number < first_new).await;

        let closure = self.close();
        self.wait_for(|_, _| true).await;
        closure.transfer.cancel();

        let tasks = self.task_count();
        if tasks > 0 {
            tracing::warn!(tasks, "unfinished tasks will run again on the next leader");
        }
        ClosedGroup { _closure: closure }
    }

    fn close(&self) -> Arc<Handover> {
        let mut state = self.state.lock();
        let known = state.closure.upgrade();
        let closure = known.unwrap_or_else(|| Arc::new(Handover::new()));
        state.closure = Arc::downgrade(&closure);
        closure
    }

    /// Waits for the tasks that run now, and leaves the group open. This is for an unhealthy
    /// leader, whose calls may be stalled.
    pub(crate) async fn finish_tasks(&self) {
        let first_new = self.state.lock().begin_handover();
        self.wait_for(|number, call| call.is_task && number < first_new)
            .await;
    }

    /// Closes the group for good, because this host stops and no other host takes over. The future
    /// waits for the running calls. It does not wait for tasks, because the service is down
    /// meanwhile.
    pub(crate) fn stop(&self) -> impl Future<Output = ()> {
        self.state.lock().stop = Some(Handover::new());
        self.wait_for(|_, call| !call.is_task)
    }

    /// Waits until the selected calls have ended or passed their deadlines, for up to
    /// [`PHASE_MAX`].
    async fn wait_for(&self, is_selected: impl Fn(u64, Call) -> bool) {
        let end = Instant::now() + PHASE_MAX;
        // The next phase does not wait for these tasks again, and a closed group admits no call
        // that could outlast this phase.
        for call in self.state.lock().calls.values_mut() {
            call.deadline = Some(call.deadline.map_or(end, |own| own.min(end)));
        }
        let is_waiting = || {
            let now = Instant::now();
            let state = self.state.lock();
            let mut due = state.calls.iter().filter(|(_, it)| it.deadline > Some(now));
            now < end && due.any(|(number, call)| is_selected(*number, *call))
        };
        while is_waiting() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Whether a move that is due, but not urgent, should be tried again later, because tasks run.
    /// [`DEFERRAL_MAX`] counts from the first `true`.
    pub(crate) fn defer_move(&self) -> bool {
        let mut state = self.state.lock();
        let first = state.deferred_since.unwrap_or_else(Instant::now);
        let defers = state.task_count() > 0 && first.elapsed() < DEFERRAL_MAX;
        state.deferred_since = defers.then_some(first);
        defers
    }
}

impl State {
    /// Lets each task have a whole phase, even if an abandoned handover has waited for it before.
    /// Returns the number of the next call.
    fn begin_handover(&mut self) -> u64 {
        for task in self.calls.values_mut().filter(|call| call.is_task) {
            task.deadline = None;
        }
        self.next_number
    }

    fn task_count(&self) -> usize {
        self.calls.values().filter(|call| call.is_task).count()
    }
}

impl Drop for AwaitedCall {
    fn drop(&mut self) {
        self.state.lock().calls.remove(&self.number);
    }
}

impl Handover {
    fn new() -> Self {
        Self {
            closed_at: Instant::now(),
            transfer: CancellationToken::new(),
            interruption: CancellationToken::new(),
        }
    }

    fn for_call(&self) -> Self {
        Self {
            interruption: self.transfer.child_token(),
            ..self.clone()
        }
    }

    /// The error of a call that must wait for the next leader. Its pause grows with the duration of
    /// the handover.
    pub fn refusal(&self) -> Problem {
        Problem::handover((self.closed_at.elapsed() / 4).clamp(RETRY_MIN, RETRY_MAX))
    }

    /// Interrupts the run of the call, because it is about to have an effect.
    pub fn interrupt(&self) {
        self.interruption.cancel();
    }

    /// Drives the `run` of a call, which has proposed no commit.
    ///
    /// # Errors
    /// The `handover`, if it has interrupted the run. The caller must drop the run.
    pub async fn drive<F: Future>(
        handover: Option<Self>,
        run: Pin<&mut F>,
    ) -> Result<F::Output, Self> {
        let Some(handover) = handover else {
            return Ok(run.await);
        };
        let output = Box::pin(handover.interruption.run_until_cancelled(run)).await;
        output.ok_or(handover)
    }

    /// Waits for the transfer, so that an interrupted call is seldom interrupted again. Then
    /// returns the error of the call, well before its `deadline`.
    pub async fn hold_back(self, deadline: Instant) -> Problem {
        let left = deadline.saturating_duration_since(Instant::now());
        let wait = self
            .closed_at
            .elapsed()
            .min(TRANSFER_WAIT_MAX)
            .min(left / 2);
        let _ = timeout(wait, self.transfer.cancelled()).await; // either way the call is refused
        Problem::handover(RETRY_MIN)
    }
}

#[cfg(test)]
#[path = "running_calls_tests.rs"]
mod tests;

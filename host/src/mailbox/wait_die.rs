//! Keeps turns from waiting for each other: which one aborts if the turn of an object calls others
//! itself.
//!
//! A nested call waits in the mailbox of its object while its own caller keeps another object. If
//! the turn before it calls others too, the two may wait for each other, directly or in a larger
//! circle. So a nested call only waits for a turn that is younger than its own root and can still
//! abort. Otherwise the call is rejected with `yield`, and its caller aborts and retries (wait-die,
//! Rosenkrantz, Stearns and Lewis 1978). If that caller is called itself, so does its own caller,
//! up to the root: all of them keep objects. A caller that cannot abort always waits.
//!
//! A transaction counts as calling others only from its first wait on: see
//! [`crate::atomic::transaction_scope::TransactionScope::run`].
//!
//! The turn before may have become unable to abort without this host's knowledge, because a call of
//! it has had effects. Therefore no call that can abort waits for one turn longer than
//! [`WAIT_MAX`].
//!
//! [`crate::executor::reservation`] says when a turn that aborted is retried.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::OptionFuture;
use oprc_types::error::{BusyObject, Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::TurnAge;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

/// How long a call that can abort waits for one turn that calls others.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(2);

/// The turn that runs on an object, while it calls others.
#[derive(Default)]
pub(crate) struct CallingTurn {
    caller: Mutex<Option<Caller>>,
    /// A turn has called others since the object has a mailbox. Those that wait probably will, too.
    has_called: AtomicBool,
    changed: Notify,
    interrupted: Notify,
}

#[derive(Clone, Copy)]
struct Caller {
    /// The id of the turn's lock. 0 for a transaction, and for a call that the object is reserved
    /// for.
    lock: u64,
    age: TurnAge,
    /// Nothing that it called has taken effect, so it can abort.
    can_yield: bool,
    /// When it first called others.
    since: Instant,
}

impl Caller {
    fn precedes(&self, waiting: TurnAge, now: Instant) -> bool {
        !self.can_yield || self.age < waiting || now >= self.overdue_at()
    }

    fn overdue_at(&self) -> Instant {
        self.since + WAIT_MAX
    }
}

impl CallingTurn {
    /// The turn calls others from now on. `lock` is the id of its lock, and 0 if it has none.
    pub(crate) fn set(&self, lock: u64, age: TurnAge, can_yield: bool) {
        let mut caller = self.caller.lock();
        let known = caller.filter(|caller| caller.lock == lock);
        let since = known.map_or_else(Instant::now, |caller| caller.since);
        *caller = Some(Caller {
            lock,
            age,
            can_yield,
            since,
        });
        drop(caller);
        self.has_called.store(true, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// The transaction that has locked the object waits for something. Only the first call wakes
    /// those that wait for the object.
    pub(crate) fn set_for_transaction(&self, age: TurnAge) {
        if !self.is_calling() {
            self.set(0, age, true);
        }
    }

    /// The turn of the object has ended.
    pub(crate) fn clear(&self) {
        *self.caller.lock() = None;
    }

    /// The turn with this lock no longer calls others. The next turn may have begun, and is not
    /// concerned.
    pub(crate) fn clear_lock(&self, lock: u64) {
        self.caller.lock().take_if(|caller| caller.lock == lock);
    }

    /// Whether the turn calls others.
    pub(crate) fn is_calling(&self) -> bool {
        self.caller.lock().is_some()
    }

    /// Whether turns of the object have called others lately.
    pub(super) fn has_called(&self) -> bool {
        self.has_called.load(Ordering::Relaxed)
    }

    /// Ends the run of the turn, because an operator changes its lock.
    pub(crate) fn interrupt(&self) {
        self.interrupted.notify_waiters();
    }

    /// Runs the turn of the object. `None` if an operator has interrupted it. The caller pins
    /// `turn`, which is large: this future would otherwise store it twice.
    pub(crate) async fn run<T>(&self, turn: Pin<&mut impl Future<Output = T>>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.interrupted.notified() => None,
            ended = turn => Some(ended),
        }
    }

    /// Whether a nested call whose root has the age `waiting` must not wait for this turn, if it
    /// can abort.
    pub(super) fn precedes(&self, waiting: TurnAge) -> bool {
        self.caller
            .lock()
            .is_some_and(|caller| caller.precedes(waiting, Instant::now()))
    }

    /// Waits for `turn`, on behalf of a nested call whose root has the age `waiting`. `None` if the
    /// caller can only wait.
    ///
    /// # Errors
    /// `yield` if the call must not wait any longer.
    pub(crate) async fn wait_behind<T>(
        &self,
        waiting: Option<TurnAge>,
        turn: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        let Some(waiting) = waiting else {
            return Ok(turn.await);
        };
        let mut turn = pin!(turn);
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable(); // before the look, so that no change after it is missed
            let caller = *self.caller.lock();
            if caller.is_some_and(|caller| caller.precedes(waiting, Instant::now())) {
                return Err(must_yield());
            }

            let overdue = caller.map(|caller| caller.overdue_at());
            tokio::select! {
                biased;
                done = &mut turn => return Ok(done),
                () = changed => {}
                Some(()) = OptionFuture::from(overdue.map(sleep_until)) => {}
            }
        }
    }
}

/// The problem of a nested call that must not wait. [`name_busy_object`] adds the object.
pub(crate) fn must_yield() -> Problem {
    Problem::not_run(Code::Yield, "the object waits for calls of another turn")
}

/// Adds to a `yield` which object is busy, unless it is known: that may be an object further down
/// in the chain of calls.
pub(crate) fn name_busy_object(
    mut problem: Problem,
    class: &ClassName,
    object: &ObjectId,
) -> Problem {
    if problem.kind() == Code::Yield && problem.busy.is_none() {
        problem.busy = Some(Box::new(BusyObject {
            object: object.as_str().to_owned(),
            class: class.as_str().to_owned(),
        }));
    }
    problem
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::pending;

    use futures::FutureExt as _;

    use super::*;

    fn age(begun_ms: u64) -> TurnAge {
        TurnAge {
            begun_ms,
            number: 0,
        }
    }

    #[tokio::test]
    async fn call_waits_only_for_younger_turns_that_can_yield() {
        let turn = CallingTurn::default();
        let waits = |turn: &CallingTurn, waiting| {
            turn.wait_behind(waiting, pending::<()>())
                .now_or_never()
                .is_none()
        };
        assert!(waits(&turn, Some(age(5))), "the turn calls nobody");
        turn.set(1, age(7), true);
        assert!(waits(&turn, Some(age(5))));
        assert!(!waits(&turn, Some(age(9))));
        turn.set(1, age(7), false);
        assert!(
            !waits(&turn, Some(age(5))),
            "it cannot restart, so the call must"
        );
        assert!(waits(&turn, None), "neither can restart");
        turn.clear();
        assert!(waits(&turn, Some(age(9))));
    }

    #[tokio::test]
    async fn end_of_a_turn_does_not_concern_the_next_one() {
        let turn = CallingTurn::default();
        turn.set(1, age(7), true);
        turn.clear();
        turn.set(2, age(8), true);
        turn.clear_lock(1);
        assert!(turn.is_calling() && turn.precedes(age(9)));
        turn.clear_lock(2);
        assert!(!turn.is_calling() && turn.has_called());
    }

    #[tokio::test]
    async fn interrupted_run_ends_and_the_next_one_begins() {
        let turn = CallingTurn::default();
        let endless = pin!(pending::<()>());
        let mut run = Box::pin(turn.run(endless));
        assert!((&mut run).now_or_never().is_none());
        turn.interrupt();
        assert_eq!(run.await, None);
        assert_eq!(turn.run(pin!(async { 1 })).await, Some(1));
    }

    #[tokio::test]
    async fn waiting_call_yields_when_the_turn_before_it_begins_to_call() {
        let turn = CallingTurn::default();
        let mut call = Box::pin(turn.wait_behind(Some(age(9)), pending::<()>()));
        assert!((&mut call).now_or_never().is_none());
        turn.set(1, age(7), true);
        assert_eq!(call.await.unwrap_err().kind(), Code::Yield);
    }

    #[test]
    fn call_waits_for_one_turn_up_to_a_limit() {
        let since = Instant::now();
        let caller = Caller {
            lock: 1,
            age: age(7),
            can_yield: true,
            since,
        };
        assert!(!caller.precedes(age(5), since + WAIT_MAX - Duration::from_nanos(1)));
        assert!(caller.precedes(age(5), since + WAIT_MAX));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_call_yields_to_a_turn_that_takes_too_long() {
        let turn = CallingTurn::default();
        turn.set(1, age(7), true);
        let yielded = turn.wait_behind(Some(age(5)), pending::<()>()).await;
        assert_eq!(yielded.unwrap_err().kind(), Code::Yield);
    }

    #[test]
    fn busy_object_is_the_innermost_one() {
        let [outer, inner] = ["outer", "inner"].map(|id| ObjectId::parse(id).unwrap());
        let class = ClassName::parse("C").unwrap();
        let problem = name_busy_object(
            name_busy_object(must_yield(), &class, &inner),
            &class,
            &outer,
        );
        assert_eq!(problem.busy.unwrap().object, "inner");
        let other = name_busy_object(Problem::new(Code::Unavailable, "x"), &class, &outer);
        assert_eq!(other.busy, None);
    }
}

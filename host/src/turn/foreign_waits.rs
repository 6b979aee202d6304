//! Finds out whether a run has no outcome because of a class of another owner.
//!
//! Such a run is repeated, but the other owner must not keep the object or its delivery queue in this way. So the run's problem
//! names that class in [`Problem::busy`], also for the callers of the run. After [`FOREIGN_WAIT_MAX`], such a problem ends a held
//! turn or a message.

use std::time::Duration;

use oprc_types::error::{BusyObject, Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::WALL_MS;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::problems::given_up;
use super::run_result::is_unfinished;

/// How long a turn or message runs again without progress because of classes that others own. The first and the last run are not
/// included. With them, one that only waits ends within about two minutes.
pub(crate) const FOREIGN_WAIT_MAX: Duration = Duration::from_mins(1);
// A called method can use all of its time.
const _: () = assert!(FOREIGN_WAIT_MAX.as_secs() * 1_000 >= WALL_MS.cap);

/// The calls and reads of one run in classes of other owners.
#[derive(Default)]
pub(super) struct ForeignWaits(Mutex<Waits>);

#[derive(Default)]
struct Waits {
    last: Option<ClassName>,
    unreadable: Option<ClassName>,
    unanswered: u32,
    answers: u64,
    total: Duration,
}

impl ForeignWaits {
    /// Waits for a call or read in `class`. Its error must end the run.
    pub(super) async fn wait<T>(
        &self,
        class: &ClassName,
        answer: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        {
            let mut waits = self.0.lock();
            waits.last = Some(class.clone());
            waits.unanswered += 1; // before the wait: the run may be dropped in it
        }
        let begun = Instant::now();
        let answer = answer.await;
        let mut waits = self.0.lock();
        waits.total += begun.elapsed();
        waits.unanswered -= u32::from(answer.is_ok());
        waits.answers += u64::from(answer.is_ok());
        answer
    }

    /// Records that a read in `class` has failed, which ends the run.
    pub(super) fn set_unreadable(&self, class: &ClassName) {
        self.0.lock().unreadable = Some(class.clone());
    }

    /// The class whose failed read has ended the run.
    pub(super) fn unreadable_class(&self) -> Option<ClassName> {
        self.0.lock().unreadable.clone()
    }

    /// Counts a read that the journal has answered. An earlier run may have waited for it.
    pub(super) fn add_recorded_answer(&self) {
        self.0.lock().answers += 1;
    }

    /// The number of answers so far.
    pub(super) fn answers(&self) -> u64 {
        self.0.lock().answers
    }

    /// The class that has not answered, or whose answers took half of the run's time, `wall`.
    pub(super) fn awaited_class(&self, wall: Duration) -> Option<ClassName> {
        let waits = self.0.lock();
        let is_cause = waits.unanswered > 0 || waits.total >= wall / 2;
        waits.last.clone().filter(|_| is_cause)
    }
}

/// Names a class of another owner as the cause of `problem`.
pub(crate) fn caused_by(problem: Problem, class: &str) -> Problem {
    Problem {
        busy: Some(Box::new(BusyObject::of_class(class))),
        ..problem
    }
}

/// The failure of a run with effects whose read in `class` has failed. The owner of that class can make a read fail at any time, by
/// changing its `callers` or indexes or by removing it. So the turn runs again, as if the class had not answered.
pub(super) fn read_failed(problem: Problem, class: &ClassName) -> Problem {
    if is_unfinished(&problem) {
        return problem;
    }
    let detail = format!("{class} could not be read: {}", problem.detail);
    let timeout = Problem::new(Code::CallTimeout, detail).hint(problem.hint);
    caused_by(timeout, class.as_str())
}

/// The class of another owner that has caused `problem`, if there is one.
pub(crate) fn foreign_cause(problem: &Problem) -> Option<&str> {
    let busy = problem.busy.as_ref()?;
    (problem.kind() != Code::Yield).then_some(busy.class.as_str())
}

/// Adds the `steps` of a run to a problem with a [`foreign_cause`], before those of the callee that the run has waited for.
pub(super) fn with_progress(mut problem: Problem, steps: u64) -> Problem {
    if foreign_cause(&problem).is_some()
        && let Some(busy) = &mut problem.busy
    {
        busy.progress.insert(0, steps);
    }
    problem
}

/// How far a run and its callees have got: see [`with_progress`]. A run that gets further has a greater value.
pub(super) fn progress_of(problem: &Problem) -> Vec<u64> {
    let busy = problem.busy.as_ref();
    busy.map(|busy| busy.progress.clone()).unwrap_or_default()
}

/// When a wait for another owner ends in a run that ends at `deadline`. The run keeps some time to tell its caller the cause.
pub(super) fn wait_deadline(deadline: Instant) -> Instant {
    deadline - deadline.saturating_duration_since(Instant::now()) / 8
}

/// The failure of a turn or message that waits no longer for `class`. It is not a result for the guest, which takes every failed
/// call as one that has written nothing.
pub(crate) fn waited_too_long(class: &str) -> Problem {
    given_up(&format!(
        "{class} belongs to another owner and has not answered in time; a call of it may still take effect"
    ))
    .hint("check the called object; to wait for such calls, set on_stuck = \"hold\" in the manifest")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn class_is_the_cause_if_it_fails_or_is_awaited_or_uses_the_time() {
        let class = ClassName::parse("Pay").unwrap();
        let after = |answer: Option<Result<(), Problem>>, wall| {
            let waits = ForeignWaits::default();
            match answer {
                Some(answer) => waits.wait(&class, ready(answer)).now_or_never(),
                None => waits.wait(&class, pending()).now_or_never(),
            };
            waits.awaited_class(wall).is_some()
        };
        let failed = Err(Problem::new(Code::CallTimeout, "x"));
        assert!(after(Some(failed), Duration::MAX));
        assert!(after(None, Duration::MAX));
        assert!(after(Some(Ok(())), Duration::ZERO));
        assert!(!after(Some(Ok(())), Duration::MAX));
    }
}

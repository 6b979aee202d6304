//! What the earlier attempts of a turn add to its failure.

use oprc_types::error::{Code, Problem};
use tokio::time::Instant;

use super::foreign_waits::caused_by;
use super::run_result::after_external_effects;

/// What a turn remembers of its attempts.
pub(super) struct AttemptHistory {
    begun: Instant,
    /// One of them had external effects.
    pub(super) had_effects: bool,
    /// See [`Self::repeat_after`], with its time.
    foreign_class: Option<(String, Instant)>,
}

impl AttemptHistory {
    pub(super) fn begin() -> Self {
        Self {
            begun: Instant::now(),
            had_effects: false,
            foreign_class: None,
        }
    }

    /// Notes that the turn runs again. `foreign_class` is a class of another owner that the last attempt has called or waited for.
    /// That owner can make each attempt fail.
    pub(super) fn repeat_after(&mut self, foreign_class: Option<String>) {
        self.foreign_class = foreign_class.map(|class| (class, Instant::now()));
    }

    /// Completes the failure of the turn. If the turn has run out of attempts or time, this names the other owner as the cause,
    /// unless most of the time has passed after its last part in the turn.
    pub(super) fn explain(&self, mut problem: Problem) -> Problem {
        if let Some((class, at)) = &self.foreign_class
            && at.elapsed() <= *at - self.begun
            && problem.busy.is_none()
            && matches!(
                problem.kind(),
                Code::Unavailable | Code::Deadline | Code::CallTimeout
            )
        {
            problem = caused_by(problem, class);
        }
        if self.had_effects {
            problem = after_external_effects(problem);
        }
        problem
    }
}

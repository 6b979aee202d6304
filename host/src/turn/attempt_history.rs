//! What the earlier attempts of a turn add to its failure.

use oprc_types::error::{Code, Problem};

use super::foreign_waits::caused_by;
use super::run_result::after_external_effects;

/// What a turn remembers of its attempts.
#[derive(Default)]
pub(super) struct AttemptHistory {
    /// One of them had external effects.
    pub(super) had_effects: bool,
    /// A class of another owner that the last repeated attempt has called or waited for. That owner can make each attempt fail.
    pub(super) foreign_class: Option<String>,
}

impl AttemptHistory {
    /// Completes the failure of the turn. If the turn has run out of attempts or time, this names the other owner as the cause.
    pub(super) fn explain(&self, mut problem: Problem) -> Problem {
        if let Some(class) = &self.foreign_class
            && problem.busy.is_none()
            && matches!(problem.kind(), Code::Unavailable | Code::Deadline)
        {
            problem = caused_by(problem, class);
        }
        if self.had_effects {
            problem = after_external_effects(problem);
        }
        problem
    }
}

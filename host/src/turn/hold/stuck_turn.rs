//! Decides from the result of a run whether further runs can finish its held turn.

use oprc_types::error::{Code, Problem};

use super::turn_hold::TurnHold;
use crate::turn::run_result::took_too_long;

impl TurnHold {
    /// Checks that a run which succeeded got every answer that an earlier run got. Otherwise it is not the same turn.
    ///
    /// # Errors
    /// `nondeterministic-rerun`, and the failure of the run itself.
    pub(in crate::turn) fn check_repeated<T>(
        &self,
        result: Result<T, Problem>,
    ) -> Result<T, Problem> {
        let value = result?;
        if self.journal().is_repeated() {
            return Ok(value);
        }
        let detail = "an earlier run of this turn asked others something that this run did not ask";
        Err(Problem::new(Code::NondeterministicRerun, detail))
    }

    /// Whether a run that ended with this result is the last one of the turn: it took too long in its last attempt.
    pub(in crate::turn) fn is_last_run<T>(&self, result: &Result<T, Problem>) -> bool {
        result.as_ref().is_err_and(took_too_long) && self.is_last_attempt
    }

    /// Whether a run that ended with this result shows that each further run would end alike.
    pub(in crate::turn) fn is_stuck<T>(&self, result: &Result<T, Problem>) -> bool {
        let is_other_turn = result
            .as_ref()
            .is_err_and(|problem| problem.kind() == Code::NondeterministicRerun);
        self.id().is_some() && (is_other_turn || self.is_last_run(result))
    }

    /// Whether the host has ended the turn with this result: it is stuck, its class was purged, or one of its messages is refused.
    pub(in crate::turn) fn is_given_up<T>(&self, result: &Result<T, Problem>) -> bool {
        self.is_stuck(result)
            || result
                .as_ref()
                .is_err_and(|problem| matches!(problem.kind(), Code::Conflict | Code::Denied))
    }
}

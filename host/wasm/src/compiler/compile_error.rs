//! Why a compilation has no result.

use oprc_types::error::Problem;
use serde::{Deserialize, Serialize};

/// Why there is no machine code.
#[derive(Debug, PartialEq)]
pub(super) enum CompileError {
    /// The compilation ended for this reason. The next one would end the same way, so the host remembers it.
    GivenUp(GiveUpReason),
    /// Any other problem.
    Problem(Problem),
}

/// Why a compilation ended without a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum GiveUpReason {
    /// It exceeded its processor time.
    CpuTime,
    /// It exceeded its memory.
    Memory,
    /// The machine code exceeds its limit.
    CodeSize,
    /// The compiler crashed.
    Crash,
    /// The machine was too busy, or the system ended the compiler. A later compilation can succeed.
    Interrupted,
}

impl From<Problem> for CompileError {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

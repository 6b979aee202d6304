//! The problems of a turn for which the host has no room.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB;

use crate::fairness::ShareReached;

/// When a rejected caller may retry.
const RETRY_AFTER_MS: u64 = 50;

/// The problem for a turn whose class has its share of the places.
pub(super) fn no_place(reached: &ShareReached) -> Problem {
    reached
        .problem("running functions")
        .retry_after_ms(RETRY_AFTER_MS)
}

/// The problem for a turn whose class has its share of the memory for guests.
pub(super) fn no_memory(reached: &ShareReached) -> Problem {
    let ShareReached { holder, held, max } = reached;
    busy(&format!(
        "{holder} uses its fair share of the memory for running functions on this host: {} of {} MiB",
        held / MIB,
        max / MIB
    ))
}

/// The problem for a component of `bytes` that the host cannot load, because components with calls use the memory.
pub(super) fn no_memory_to_load(reached: &ShareReached, bytes: usize) -> Problem {
    let ShareReached { holder, max, .. } = reached;
    busy(&format!(
        "{holder} needs {} MiB for its component, which exceeds its fair share of the {} MiB for loaded components on this host",
        bytes.div_ceil(MIB),
        max / MIB
    ))
}

pub(super) fn busy(detail: &str) -> Problem {
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(RETRY_AFTER_MS)
}

//! The problems of a turn for which the host has no room.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB;

use crate::limits::LimitReached;

/// When a rejected caller may retry.
const RETRY_AFTER_MS: u64 = 50;

/// The problem for a component of `bytes` that the host cannot load, because components with calls use the memory.
pub(crate) fn no_memory_to_load(reached: &LimitReached, bytes: usize) -> Problem {
    let LimitReached { class, max, .. } = reached;
    busy(&format!(
        "class {class} needs {} MiB for its component, which exceeds its quota of the {} MiB for loaded components on this host",
        bytes.div_ceil(MIB),
        max / MIB
    ))
}

pub(crate) fn busy(detail: &str) -> Problem {
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(RETRY_AFTER_MS)
}

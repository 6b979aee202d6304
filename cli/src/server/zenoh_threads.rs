//! The threads of Zenoh. Only an environment variable configures them.
//!
//! Zenoh polls a socket in the runtime that opened it: `acc` for accepted connections, `net` for
//! the others. It reads the socket in the runtime `rx`. So by default each message wakes up to
//! three threads before it reaches ours, and one blocked `acc` thread stops all accepted links.
//! Here `rx` does the work of all three.

use std::num::NonZero;

pub(crate) const VARIABLE: &str = "ZENOH_RUNTIME";

/// As many threads as Zenoh has for the three runtimes.
const THREADS_MIN: usize = 4;
/// Receiving takes less than a quarter of the processor time of a busy process.
const PROCESSORS_PER_THREAD: usize = 4;

/// The value for [`VARIABLE`]; `None` if the user has set one.
pub(crate) fn default_value() -> Option<String> {
    if std::env::var_os(VARIABLE).is_some() {
        return None;
    }
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    let threads = THREADS_MIN.max(processors / PROCESSORS_PER_THREAD);
    Some(format!(
        "(rx:(worker_threads:{threads}),acc:(handover:rx),net:(handover:rx))"
    ))
}

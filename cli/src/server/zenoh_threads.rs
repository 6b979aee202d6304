//! The threads of Zenoh. Only an environment variable configures them.
//!
//! Zenoh polls a socket in the runtime that opened it: `acc` for accepted connections, `net` for
//! the others. It reads the socket in the runtime `rx`. So by default each message wakes up to
//! three threads before it reaches ours, and one blocked `acc` thread stops all accepted links.
//! Here `rx` does the work of all three.
//!
//! `tx` keeps its own threads. A thread of `rx` can block until `tx` has written, and the
//! keep-alive messages of all links must leave in the meantime.

use std::num::NonZero;

pub(crate) const VARIABLE: &str = "ZENOH_RUNTIME";

/// As many threads as Zenoh has for the three runtimes. A thread can block while a link is
/// congested.
const THREADS_MIN: usize = 4;
/// Receiving takes less than a quarter of the processor time of a busy process.
const PROCESSORS_PER_THREAD: usize = 4;
/// Closing a congested link blocks one thread of `tx` for each congested priority, for up to 5 s:
/// see `docs/internals/upstream.md`. Log entries and calls can both be congested, so two such links
/// leave one thread for all others.
const SEND_THREADS: usize = 5;

/// The value for [`VARIABLE`]; `None` if the user has set one.
pub(crate) fn default_value() -> Option<String> {
    if std::env::var_os(VARIABLE).is_some() {
        return None;
    }
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    let threads = THREADS_MIN.max(processors / PROCESSORS_PER_THREAD);
    Some(format!(
        "(rx:(worker_threads:{threads}),tx:(worker_threads:{SEND_THREADS}),acc:(handover:rx),net:(handover:rx))"
    ))
}

//! The logs of this process, and the traces of a server.

mod failure_log;
pub(crate) mod logging;
pub(crate) mod trace_flags;
pub(crate) mod traces;
mod zenoh_log;

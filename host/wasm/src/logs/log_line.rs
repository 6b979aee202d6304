//! A line that a guest wrote, and the turn that wrote it.

use std::sync::Arc;

use oprc_types::wire::{LogLine, LogStream};

/// Memory that a line takes besides its text and the names that a caller chooses: its record, and the rest of its [`LogSource`].
pub(super) const OVERHEAD_BYTES: usize = 256;

/// The turn that wrote a line. All lines of a turn share one value.
///
/// It outlives the turn and the class, so it must refer to nothing that [`GuestLogLine::bytes`] does not count.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogSource {
    /// The class.
    pub class: String,
    /// Its number. A class that is deployed after a purge has the same name and a higher number.
    pub class_id: u64,
    /// The object; empty for a function.
    pub object: String,
    /// The method or function.
    pub method: String,
    /// The id of the invocation.
    pub invocation: String,
    /// The id of the trace; empty if the turn is not traced.
    pub(crate) trace_id: String,
}

/// A stored line.
#[derive(Debug, Clone)]
pub(super) struct GuestLogLine {
    /// When the guest wrote it, in microseconds since the Unix epoch.
    pub(super) time_us: u64,
    pub(super) source: Arc<LogSource>,
    pub(super) stream: LogStream,
    pub(super) text: String,
}

impl GuestLogLine {
    /// Memory that the line takes, in bytes. Each line counts its source, because it may be the only line of its turn.
    pub(super) fn bytes(&self) -> usize {
        let source = &self.source;
        let names = source.object.len() + source.method.len() + source.invocation.len();
        self.text.len() + names + OVERHEAD_BYTES
    }

    /// Returns whether the line comes from `object`. `None` matches every line.
    pub(super) fn matches_object(&self, object: Option<&str>) -> bool {
        object.is_none_or(|object| self.source.object == object)
    }

    /// Converts the line to its wire format.
    pub(super) fn to_wire(&self) -> LogLine {
        let LogSource {
            object,
            method,
            invocation,
            trace_id,
            ..
        } = &*self.source;
        LogLine {
            time_us: self.time_us,
            object: object.clone(),
            method: method.clone(),
            invocation: invocation.clone(),
            stream: self.stream as i32,
            trace: trace_id.clone(),
            text: self.text.clone(),
        }
    }
}

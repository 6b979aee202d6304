//! A line that a guest wrote, and the turn that wrote it.

use std::sync::Arc;

use oprc_types::catalog::ClassAccess;
use oprc_types::wire::{LogLine, LogStream};

/// Memory that a line takes besides its text: its record, and its part of the shared [`LogSource`].
pub(super) const OVERHEAD_BYTES: usize = 256;

/// The turn that wrote a line. All lines of a turn share one value.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogSource {
    /// The class.
    pub(crate) class: String,
    /// Its number. A class that is deployed after a purge has the same name and a higher number.
    pub(crate) class_id: u64,
    /// The access rules of the class, which tell its owner.
    pub(crate) access: Arc<ClassAccess>,
    /// The object; empty for a function.
    pub(crate) object: String,
    /// The method or function.
    pub(crate) method: String,
    /// The id of the invocation.
    pub(crate) invocation: String,
    /// The id of the trace; empty if the turn is not traced.
    pub(crate) trace_id: String,
}

impl LogSource {
    /// Identifies the owner of the class: the patterns of the classes that its deployer can deploy. `None` if these are all.
    pub(super) fn owner(&self) -> Option<&[String]> {
        Some(&self.access.team_classes()?.patterns)
    }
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
    /// Memory that the line takes, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.text.len() + OVERHEAD_BYTES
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

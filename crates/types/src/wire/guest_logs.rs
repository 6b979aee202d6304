//! Output of guests, which hosts keep for a while.

use crate::id::ClassId;

/// Reads the output of a class's guests on one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadLogs {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// Only lines of this object.
    #[prost(string, optional, tag = "2")]
    pub object: Option<String>,
    /// Return lines after this number, oldest first. Absent: return the newest lines.
    #[prost(uint64, optional, tag = "3")]
    pub after: Option<u64>,
    /// Maximum number of newest lines.
    #[prost(uint32, tag = "4")]
    pub tail: u32,
    /// How long to wait for a line if there is none after the number.
    #[prost(uint64, tag = "5")]
    pub wait_ms: u64,
    /// The number of the class, or 0 if it is unknown. Lines of earlier classes with this name are
    /// not returned.
    #[prost(message, required, tag = "6")]
    pub class_id: ClassId,
}

/// The result of [`ReadLogs`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct LogPage {
    /// Oldest first. A page is limited in size, so there may be more lines.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<LogLine>,
    /// All requested lines up to this number are in `items`, except those in a gap. The next read
    /// continues after it.
    #[prost(uint64, tag = "2")]
    pub read_up_to: u64,
    /// Some lines between the requested number and the items are no longer stored.
    #[prost(bool, tag = "3")]
    pub gap: bool,
}

/// A line of output.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LogLine {
    /// When it was written, in microseconds since the Unix epoch, by the host's clock.
    #[prost(uint64, tag = "1")]
    pub time_us: u64,
    /// The id of the object, or of a task's owner; empty for another function.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The method or function.
    #[prost(string, tag = "3")]
    pub method: String,
    /// The id of the call.
    #[prost(string, tag = "4")]
    pub invocation: String,
    /// The stream that it was written to.
    #[prost(enumeration = "LogStream", tag = "5")]
    pub stream: i32,
    /// The trace id as 32 hexadecimal digits; empty if the call was not traced.
    #[prost(string, tag = "6")]
    pub trace: String,
    /// The line without its line break.
    #[prost(string, tag = "7")]
    pub text: String,
    /// The stack, if the host reports a trap; otherwise empty.
    #[prost(string, tag = "8")]
    pub backtrace: String,
}

/// The source of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum LogStream {
    /// The guest's standard output.
    Stdout = 0,
    /// The guest's standard error.
    Stderr = 1,
    /// The host, which reports why a run failed.
    Host = 2,
}

impl LogStream {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stdout => "stdout",
            Self::Stderr => "stderr",
            Self::Host => "host",
        }
    }
}

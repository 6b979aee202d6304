//! The calls of a class in the last hour, as one host has measured them.

use super::class_storage::ClassStorage;

/// Reads what a host has measured of the calls of a class.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadStatistics {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
}

/// The calls of a class's methods on one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ClassStatistics {
    /// One for each method that was called, ordered by name.
    #[prost(message, repeated, tag = "1")]
    pub methods: Vec<MethodStatistics>,
    /// What the class stores on this host.
    #[prost(message, optional, tag = "2")]
    pub storage: Option<ClassStorage>,
}

/// The calls of one method.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MethodStatistics {
    /// The method.
    #[prost(string, tag = "1")]
    pub method: String,
    /// The intervals with calls, oldest first.
    #[prost(message, repeated, tag = "2")]
    pub intervals: Vec<CallInterval>,
}

/// The calls of one method within [`crate::limits::STATISTICS_INTERVAL_MS`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct CallInterval {
    /// The beginning, in milliseconds since the Unix epoch. Intervals of all hosts begin at the
    /// same times.
    #[prost(uint64, tag = "1")]
    pub start_ms: u64,
    /// The number of calls by duration, in ascending order. Every call is in one of them.
    #[prost(message, repeated, tag = "2")]
    pub durations: Vec<DurationCount>,
    /// The number of failed calls by error.
    #[prost(message, repeated, tag = "3")]
    pub errors: Vec<ErrorCount>,
}

/// The number of calls in one range of durations.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DurationCount {
    /// The longest duration of the range in nanoseconds; `u64::MAX` for the last range.
    #[prost(uint64, tag = "1")]
    pub up_to_ns: u64,
    /// The number of calls.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// The number of calls that ended with one error.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ErrorCount {
    /// The error, a [`crate::error::Code`].
    #[prost(enumeration = "crate::error::Code", tag = "1")]
    pub code: i32,
    /// The number of calls.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

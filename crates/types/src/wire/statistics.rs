//! The calls of a class in the last hour, as one host has measured them.

use super::class_storage::ClassStorage;
use crate::error::Code;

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

impl CallInterval {
    /// The number of calls, without the attempts that the platform has repeated by itself.
    pub fn calls(&self) -> u64 {
        let attempts: u64 = self.durations.iter().map(|it| it.count).sum();
        let repeated = self.errors.iter().filter(|error| error.is_repeated());
        attempts.saturating_sub(repeated.map(|error| error.count).sum())
    }

    /// The errors with which these calls have ended.
    pub fn failures(&self) -> impl Iterator<Item = &ErrorCount> {
        self.errors.iter().filter(|error| !error.is_repeated())
    }

    /// Those of [`Self::failures`] that the class or the platform has caused. The others are
    /// answers, such as a method's own error or a denial.
    pub fn faults(&self) -> impl Iterator<Item = &ErrorCount> {
        let is_fault = |code: Code| code.http_status() >= 500 || code == Code::Overloaded;
        self.failures().filter(move |error| is_fault(error.code()))
    }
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

impl ErrorCount {
    /// Whether the error only makes the sender try again, as after the change of a leader.
    fn is_repeated(self) -> bool {
        matches!(
            self.code(),
            Code::NotLeader | Code::StaleClass | Code::Yield | Code::NeedsCaller
        )
    }
}

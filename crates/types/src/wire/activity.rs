//! A summary of all classes on one host: their stopped work, and their calls in the last hour.

use super::statistics::{ErrorCount, MethodStatistics};
use crate::id::PartitionId;

/// Reads the [`HostActivity`] of a host.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadActivity {}

/// What the classes do on one host.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HostActivity {
    /// The partitions that the host leads.
    #[prost(message, repeated, tag = "1")]
    pub partitions: Vec<PartitionId>,
    /// One for each class with stopped work in these partitions.
    #[prost(message, repeated, tag = "2")]
    pub stopped: Vec<StoppedWork>,
    /// One for each method that the host has run in the last hour.
    #[prost(message, repeated, tag = "3")]
    pub calls: Vec<RecentCalls>,
}

/// The work of a class that waits for an operator.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoppedWork {
    /// The name of the class. One that is not deployed can have dead letters.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The number of paused workflows.
    #[prost(uint64, tag = "2")]
    pub paused_workflows: u64,
    /// The number of paused turns, each of which keeps its object locked.
    #[prost(uint64, tag = "3")]
    pub paused_locks: u64,
    /// The number of dead letters.
    #[prost(uint64, tag = "4")]
    pub dead_letters: u64,
    /// A count has ended at its bound, so there is more.
    #[prost(bool, tag = "5")]
    pub more: bool,
}

/// The calls of one method in the last hour.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RecentCalls {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The method.
    #[prost(string, tag = "2")]
    pub method: String,
    /// The number of calls.
    #[prost(uint64, tag = "3")]
    pub calls: u64,
    /// The number of faults by error. See [`super::CallInterval::faults`].
    #[prost(message, repeated, tag = "4")]
    pub faults: Vec<ErrorCount>,
    /// The beginning of the last interval with a fault, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "5")]
    pub last_fault_ms: u64,
}

impl RecentCalls {
    /// Adds up the intervals of a method.
    pub fn new(class: &str, statistics: MethodStatistics) -> Self {
        let mut total = Self {
            class: class.to_owned(),
            method: statistics.method,
            ..Self::default()
        };
        for interval in &statistics.intervals {
            total.calls += interval.calls();
            for fault in interval.faults() {
                total.last_fault_ms = interval.start_ms;
                match total.faults.iter_mut().find(|it| it.code == fault.code) {
                    Some(same) => same.count += fault.count,
                    None => total.faults.push(*fault),
                }
            }
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Code;
    use crate::wire::statistics::{CallInterval, DurationCount};

    fn errors(code: Code, count: u64) -> ErrorCount {
        ErrorCount {
            code: code as i32,
            count,
        }
    }

    #[test]
    fn answers_and_repeated_attempts_are_no_faults() {
        let interval = |start_ms, code| CallInterval {
            start_ms,
            durations: vec![DurationCount {
                up_to_ns: 1,
                count: 10,
            }],
            errors: vec![errors(code, 2)],
        };
        let statistics = MethodStatistics {
            method: "pay".to_owned(),
            intervals: vec![
                interval(1, Code::Trap),
                interval(2, Code::Trap),
                interval(3, Code::FunctionError),
                interval(4, Code::NotLeader),
            ],
        };

        let total = RecentCalls::new("Order", statistics);
        assert_eq!(total.calls, 38);
        assert_eq!(total.faults, [errors(Code::Trap, 4)]);
        assert_eq!(total.last_fault_ms, 2);
    }
}

//! Task groups. The tasks that one call with an idempotency key has started are a group, whose
//! output its caller may read.

use crate::error::Problem;
use crate::id::{ClassId, PartitionId};

/// Where the output of a group is in the event log. The outcome of the call stores this.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TaskGroup {
    /// A random number, which the group's tasks and events have too.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// All events of the group follow the one with this number.
    #[prost(uint64, tag = "2")]
    pub after: u64,
    /// The method that has started the tasks. Its caller gets their output while `authorize` agrees
    /// to this method.
    #[prost(string, tag = "3")]
    pub method: String,
}

/// How the tasks of a group have ended.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GroupEnd {
    /// The greatest reason of any of them.
    #[prost(enumeration = "GroupEndReason", tag = "1")]
    pub reason: i32,
    /// The first failure, with [`GroupEndReason::Failed`].
    #[prost(message, optional, boxed, tag = "2")]
    pub problem: Option<Box<Problem>>,
}

/// Why a task of a group has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum GroupEndReason {
    /// It has returned.
    Finished = 0,
    /// It was cancelled, or replaced by another one with its key.
    Cancelled = 1,
    /// Its last attempt has failed.
    Failed = 2,
    /// Its object was deleted.
    Deleted = 3,
}

impl GroupEnd {
    /// An end without a problem.
    pub fn of(reason: GroupEndReason) -> Self {
        Self {
            reason: reason as i32,
            problem: None,
        }
    }

    /// A failure.
    pub fn failed(problem: Problem) -> Self {
        Self {
            reason: GroupEndReason::Failed as i32,
            problem: Some(Box::new(problem)),
        }
    }
}

impl GroupEndReason {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Finished => "finished",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
            Self::Deleted => "deleted",
        }
    }
}

/// Finds the task output of a finished call.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FindOutput {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The id of the call.
    #[prost(string, tag = "3")]
    pub invocation: String,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "4")]
    pub revision: u64,
}

/// The result of [`FindOutput`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct FoundOutput {
    /// The number of the class.
    #[prost(message, required, tag = "1")]
    pub class: ClassId,
    /// The partition of the object.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// A group whose last event is in the log, or still to come. Absent if there is no output.
    #[prost(message, optional, tag = "3")]
    pub group: Option<TaskGroup>,
    /// Why there is no group.
    #[prost(message, required, tag = "4")]
    pub end: GroupEnd,
}

//! What operators see of unfinished tasks and workflows, and their cancellation.

use bytes::Bytes;

use super::dead_letters::DeadLetterId;
use super::jobs::{JobKind, StepKind};
use crate::error::Problem;
use crate::id::PartitionId;

/// Lists one page of the tasks or workflows of an object, or of a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListJobs {
    /// Which jobs to list.
    #[prost(enumeration = "JobKind", tag = "1")]
    pub kind: i32,
    /// The name of the class.
    #[prost(string, tag = "2")]
    pub class: String,
    /// The id of the object.
    #[prost(string, optional, tag = "3")]
    pub object: Option<String>,
    /// The partition, if there is no object.
    #[prost(message, required, tag = "4")]
    pub partition: PartitionId,
    /// Only jobs after this [`Job::position`]; empty for the first page.
    #[prost(bytes = "bytes", tag = "5")]
    pub after: Bytes,
    /// Maximum number of items.
    #[prost(uint32, tag = "6")]
    pub limit: u32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
}

/// A page of jobs.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobPage {
    /// Ordered by position.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Job>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// Names the job to read or to cancel.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobRequest {
    /// Its kind.
    #[prost(enumeration = "JobKind", tag = "1")]
    pub kind: i32,
    /// The name of the class.
    #[prost(string, tag = "2")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "3")]
    pub object: String,
    /// The key of the task, or the id of the workflow.
    #[prost(string, tag = "4")]
    pub name: String,
    /// A cancelled workflow ends without another run of its code.
    #[prost(bool, tag = "5")]
    pub force: bool,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "6")]
    pub revision: u64,
}

/// An unfinished task or workflow. Times are in milliseconds since the Unix epoch.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Job {
    /// Its position in a listing. Only the host interprets it.
    #[prost(bytes = "bytes", tag = "1")]
    pub position: Bytes,
    /// The id of its object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The key of a task, or the id of a workflow.
    #[prost(string, tag = "3")]
    pub name: String,
    /// The function or method.
    #[prost(string, tag = "4")]
    pub method: String,
    /// Its state.
    #[prost(enumeration = "JobState", tag = "5")]
    pub state: i32,
    /// When it was started.
    #[prost(uint64, tag = "6")]
    pub started_ms: u64,
    /// When it runs again at the latest, if it waits for a time.
    #[prost(uint64, optional, tag = "7")]
    pub due_ms: Option<u64>,
    /// The runs of a task that have begun.
    #[prost(uint32, tag = "8")]
    pub attempts: u32,
    /// The first step that a workflow waits for; empty before its first wait.
    #[prost(string, tag = "9")]
    pub step: String,
    /// The workflow is cancelled, and has not ended yet.
    #[prost(bool, tag = "10")]
    pub is_cancelled: bool,
    /// Why its last run has failed.
    #[prost(message, optional, tag = "11")]
    pub problem: Option<Problem>,
    /// The dead letter that the workflow has become.
    #[prost(message, optional, tag = "12")]
    pub dead: Option<DeadLetterId>,
    /// Its partition.
    #[prost(message, required, tag = "13")]
    pub partition: PartitionId,
}

/// What a [`Job`] is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum JobState {
    /// A task has not begun, or a workflow has not committed a turn.
    Pending = 0,
    /// It runs, or is due to.
    Running = 1,
    /// A workflow waits for the end of a step.
    Waiting = 2,
    /// Its last run has failed, and it waits for the next one.
    Retrying = 3,
    /// A workflow has used up its attempts.
    DeadLetter = 4,
}

impl JobState {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Retrying => "retrying",
            Self::DeadLetter => "dead-letter",
        }
    }
}

/// Reads a workflow with its steps.
#[derive(Debug, Clone)]
pub struct ReadWorkflow(pub JobRequest);

impl From<ReadWorkflow> for JobRequest {
    fn from(request: ReadWorkflow) -> Self {
        request.0
    }
}

/// Cancels a task or a workflow.
#[derive(Debug, Clone)]
pub struct CancelJob(pub JobRequest);

impl From<CancelJob> for JobRequest {
    fn from(request: CancelJob) -> Self {
        request.0
    }
}

/// A workflow with its history.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Timeline {
    /// The workflow.
    #[prost(message, required, tag = "1")]
    pub job: Job,
    /// In the order in which they have begun.
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<TimelineStep>,
    /// The first signals that no step has taken.
    #[prost(message, repeated, tag = "3")]
    pub signals: Vec<KeptSignal>,
    /// The partition's time.
    #[prost(uint64, tag = "4")]
    pub now_ms: u64,
}

/// A step of a [`Timeline`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TimelineStep {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its kind.
    #[prost(enumeration = "StepKind", tag = "2")]
    pub kind: i32,
    /// The callee, or the name of the signal; otherwise empty.
    #[prost(string, tag = "3")]
    pub target: String,
    /// When it began.
    #[prost(uint64, tag = "4")]
    pub begun_ms: u64,
    /// When it ended.
    #[prost(uint64, optional, tag = "5")]
    pub ended_ms: Option<u64>,
    /// The end of a sleep, or the timeout of a signal.
    #[prost(uint64, optional, tag = "6")]
    pub due_ms: Option<u64>,
    /// The [`super::Failure::code`], if it has failed.
    #[prost(string, optional, tag = "7")]
    pub code: Option<String>,
    /// The beginning of its value or its failure.
    #[prost(string, tag = "8")]
    pub outcome: String,
}

/// A signal that has come before its step.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct KeptSignal {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// When it came.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// The beginning of its payload.
    #[prost(string, tag = "3")]
    pub payload: String,
}

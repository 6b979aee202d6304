//! Jobs: the tasks and workflows of objects.

use bytes::Bytes;

use crate::error::Problem;

/// The kinds of jobs. The numbers are part of keys on disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum JobKind {
    /// A function that runs beside its object.
    Task = 0,
    /// A method that runs in several turns.
    Workflow = 1,
}

impl JobKind {
    /// The name in JSON documents and in messages.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Task => "task",
            Self::Workflow => "workflow",
        }
    }
}

/// One run of a task.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TaskRun {
    /// The name of the task within its object.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The number of the run, from 1.
    #[prost(uint32, tag = "2")]
    pub attempt: u32,
}

/// What a step of a workflow does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum StepKind {
    /// It changes the workflow's own object.
    Local = 0,
    /// It calls a method.
    Call = 1,
    /// It runs a task.
    Task = 2,
    /// It waits for a time.
    Sleep = 3,
    /// It waits for a signal.
    Signal = 4,
}

impl StepKind {
    /// The name in JSON documents and in the SDKs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Local => "step",
            Self::Call => "call",
            Self::Task => "task",
            Self::Sleep => "sleep",
            Self::Signal => "signal",
        }
    }
}

/// How a task, a request or a step has ended.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Outcome {
    /// Decides which of the other fields is set.
    #[prost(enumeration = "OutcomeKind", tag = "1")]
    pub kind: i32,
    /// The result; empty if there is none.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// The failure.
    #[prost(message, optional, boxed, tag = "3")]
    pub problem: Option<Box<Problem>>,
}

/// The cases of an [`Outcome`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum OutcomeKind {
    /// It has a value.
    Returned = 0,
    /// It has a problem.
    Failed = 1,
    /// It was cancelled, or its workflow has abandoned it.
    Cancelled = 2,
    /// A step has not ended in time.
    TimedOut = 3,
    /// An attempt of a step has a problem, and another one could repeat its effects.
    Stuck = 4,
}

impl Outcome {
    /// An outcome without a value or a problem.
    pub fn of(kind: OutcomeKind) -> Self {
        Self {
            kind: kind as i32,
            ..Self::default()
        }
    }

    /// A success.
    pub fn returned(value: Bytes) -> Self {
        Self {
            value,
            ..Self::of(OutcomeKind::Returned)
        }
    }

    /// A failure.
    pub fn failed(problem: Problem) -> Self {
        Self {
            problem: Some(Box::new(problem)),
            ..Self::of(OutcomeKind::Failed)
        }
    }

    /// The record `failure` of the WIT package; `None` after a success.
    pub fn failure(&self) -> Option<Failure<'_>> {
        let problem = self.problem.as_deref();
        let detail_or = |default| problem.map_or(default, |problem| problem.detail.as_str());
        let (code, detail, error) = match (self.kind(), problem) {
            (OutcomeKind::Cancelled, _) => ("cancelled", detail_or("it was cancelled"), ""),
            (OutcomeKind::TimedOut, _) => ("timeout", detail_or("it has not ended in time"), ""),
            (_, Some(problem)) => (problem.kind().as_str(), &*problem.detail, &*problem.error),
            (_, None) => return None,
        };
        Some(Failure {
            code,
            detail,
            error: Some(error).filter(|error| !error.is_empty()),
        })
    }
}

/// Why an [`Outcome`] has no value, as guests see it.
#[derive(Debug, serde::Serialize)]
pub struct Failure<'a> {
    /// `cancelled`, `timeout`, or the code of the problem.
    pub code: &'static str,
    /// A description for people.
    pub detail: &'a str,
    /// The method's own error, as JSON text.
    pub error: Option<&'a str>,
}

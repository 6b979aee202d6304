//! The records of jobs, which are tasks and workflows. Tags never change.

use bytes::Bytes;
use oprc_types::id::ClassId;
use oprc_types::wire::{JobKind, Outcome, StepKind};

/// Counted for each entry of a journal besides its encoding, for its key.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// Identifies a job within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobAddress<'a> {
    /// The number of the class.
    pub class: ClassId,
    /// Its kind.
    pub kind: JobKind,
    /// The id of the object that it belongs to.
    pub object: &'a str,
    /// The key of a task, or the id of a workflow.
    pub name: &'a str,
}

/// The key of the task that a step of a workflow runs.
pub fn step_task_key(workflow: &str, step: &str) -> String {
    format!("{workflow}/{step}")
}

/// One event in the life of a workflow. Its turns append the starts and ends of steps; the
/// partition appends the inputs.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JournalEntry {
    /// When it happened, by the partition's clock.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// The name of the step or of the signal.
    #[prost(string, tag = "2")]
    pub name: String,
    /// `None` if this build does not know the event.
    #[prost(oneof = "JournalEvent", tags = "3, 4, 5, 6, 7")]
    pub event: Option<JournalEvent>,
}

impl JournalEntry {
    /// The approximate size on a disk.
    pub fn bytes(&self) -> u64 {
        prost::Message::encoded_len(self) as u64 + ENTRY_OVERHEAD_BYTES
    }
}

/// The content of a [`JournalEntry`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum JournalEvent {
    /// A step has begun.
    #[prost(message, tag = "3")]
    Begun(StepStart),
    /// A step has ended.
    #[prost(message, tag = "4")]
    Ended(StepEnd),
    /// An input: the reply to the call or task of a step.
    #[prost(message, tag = "5")]
    Reply(Outcome),
    /// An input: a signal, with its payload.
    #[prost(bytes, tag = "6")]
    Signal(Bytes),
    /// An input: the workflow is cancelled. With `true`, its code must not run again.
    #[prost(bool, tag = "7")]
    Cancel(bool),
}

/// What a step does.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StepStart {
    /// Its kind.
    #[prost(enumeration = "StepKind", tag = "1")]
    pub kind: i32,
    /// The callee, such as `Stock/apple.reserve`, or the name of the signal.
    #[prost(string, tag = "2")]
    pub target: String,
    /// The end of a sleep, or the timeout of a signal.
    #[prost(uint64, optional, tag = "3")]
    pub due_ms: Option<u64>,
    /// The revision of the class whose code has begun it.
    #[prost(uint64, tag = "4")]
    pub revision: u64,
}

/// How a step has ended: with an input, or with an outcome of its own.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StepEnd {
    /// The position of the input in the journal.
    #[prost(uint64, optional, tag = "1")]
    pub input: Option<u64>,
    /// Set if there is no input.
    #[prost(message, optional, tag = "2")]
    pub outcome: Option<Outcome>,
}

/// The progress of a workflow in one turn, and the condition that resumes it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Suspension {
    /// The number of the class that has run. The sender of the message may not have known it.
    #[prost(message, required, tag = "1")]
    pub class: ClassId,
    /// The length of the journal that the turn has read. If it is longer by now, the workflow runs
    /// again at once.
    #[prost(uint64, tag = "2")]
    pub read_entries: u64,
    /// The entries to append.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<JournalEntry>,
    /// The first time at which a step is due.
    #[prost(uint64, optional, tag = "4")]
    pub due_ms: Option<u64>,
    /// The name of the first step that it waits for.
    #[prost(string, tag = "6")]
    pub step: String,
}

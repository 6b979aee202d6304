//! The records of jobs, which are tasks and workflows. Tags never change.

use bytes::Bytes;
use oprc_types::error::Problem;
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
    /// The name of the step that begins, of the signal, or of the patch.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The number of the step that the event is about, from 1; otherwise 0. A workflow uses no
    /// number twice, even if it continues as new.
    #[prost(uint64, tag = "8")]
    pub step: u64,
    /// `None` if this build does not know the event.
    #[prost(oneof = "JournalEvent", tags = "3, 4, 5, 6, 7, 9, 10, 11, 12, 13")]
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
    /// An input: the reply to an attempt of a call or task.
    #[prost(message, tag = "5")]
    Reply(Outcome),
    /// An input: a signal, with its payload.
    #[prost(bytes, tag = "6")]
    Signal(Bytes),
    /// An input: the workflow is cancelled. With `true`, its code must not run again.
    #[prost(bool, tag = "7")]
    Cancel(bool),
    /// An input: an operator asks for the next attempt of all failed steps.
    #[prost(message, tag = "9")]
    Retry(()),
    /// The method has begun, for the first time or as new.
    #[prost(message, tag = "10")]
    Started(RunStart),
    /// An attempt of a call or task is sent.
    #[prost(message, tag = "11")]
    Sent(SentAttempt),
    /// The cancellation of that attempt is sent.
    #[prost(message, tag = "12")]
    Stopping(()),
    /// Whether the workflow takes the new path of a patch.
    #[prost(bool, tag = "13")]
    Patched(bool),
}

/// The beginning of a workflow's method.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunStart {
    /// Its random numbers are derived from this.
    #[prost(bytes = "bytes", tag = "1")]
    pub seed: Bytes,
    /// If it continues as new: its payload, instead of that of its message.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub payload: Option<Bytes>,
    /// The number of steps before it has continued as new.
    #[prost(uint64, tag = "3")]
    pub earlier_steps: u64,
}

/// An attempt of a call or task.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SentAttempt {
    /// Its number, from 1.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// The attempts before the last retry by an operator, which no longer count for the limit.
    #[prost(uint32, tag = "2")]
    pub uncounted: u32,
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
    /// A digest of the arguments of a call or task.
    #[prost(fixed64, tag = "5")]
    pub arguments: u64,
    /// The class that a call is for. Its cancellation goes there, also without a run of the code.
    #[prost(string, tag = "6")]
    pub class: String,
    /// The object that it is for.
    #[prost(string, tag = "7")]
    pub object: String,
}

/// How a step has ended: with an input, or with an outcome of its own.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StepEnd {
    /// The position of the input in the journal.
    #[prost(uint64, optional, tag = "1")]
    pub input: Option<u64>,
    /// Set if there is no input, or if that is a cancellation which a later step gets too.
    #[prost(message, optional, tag = "2")]
    pub outcome: Option<Outcome>,
}

/// What a turn of a workflow has done to its journal, and what the workflow waits for.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Progress {
    /// The number of the class that has run. The sender of the message may not have known it.
    #[prost(message, required, tag = "1")]
    pub class: ClassId,
    /// The position after the last entry that the turn has read. If there are further ones by now,
    /// the workflow runs again at once.
    #[prost(uint64, tag = "2")]
    pub read_until: u64,
    /// The entries to append.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<JournalEntry>,
    /// The positions of entries to delete. The others keep theirs. A turn that deletes entries also
    /// appends one.
    #[prost(uint64, repeated, tag = "5")]
    pub obsolete: Vec<u64>,
    /// The first time at which a step or an attempt is due.
    #[prost(uint64, optional, tag = "4")]
    pub due_ms: Option<u64>,
    /// The name of the step of `failure`, or else of the first step that it waits for.
    #[prost(string, tag = "6")]
    pub step: String,
    /// Set if it waits for a step that has had a failed attempt. A paused step comes first.
    #[prost(message, optional, tag = "7")]
    pub failure: Option<StepFailure>,
    /// Set in the last turn.
    #[prost(message, optional, tag = "8")]
    pub end: Option<WorkflowEnd>,
}

/// The failed attempts of a step.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StepFailure {
    /// Their number.
    #[prost(uint32, tag = "1")]
    pub attempts: u32,
    /// The error of the last one.
    #[prost(message, required, tag = "2")]
    pub problem: Problem,
    /// When the next one is due, or has begun. `None` if the step is paused.
    #[prost(uint64, optional, tag = "3")]
    pub retry_at_ms: Option<u64>,
    /// It is paused because another attempt could repeat effects.
    #[prost(bool, tag = "4")]
    pub has_effects: bool,
}

/// How a workflow has ended.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkflowEnd {
    /// Without the result. All kinds but `Returned` have the problem that a client gets.
    #[prost(message, required, tag = "1")]
    pub outcome: Outcome,
    /// The positions of the signals and the cancellation that the turn has read, and no step has
    /// taken.
    #[prost(uint64, repeated, tag = "2")]
    pub signals: Vec<u64>,
    /// How long its record and its journal are kept.
    #[prost(uint64, tag = "3")]
    pub retention_ms: u64,
    /// The names of the signals that its steps have waited for.
    #[prost(string, repeated, tag = "4")]
    pub awaited_signals: Vec<String>,
    /// A cancellation has ended it, or one of its steps.
    #[prost(bool, tag = "5")]
    pub has_got_cancellation: bool,
}

//! The work of a class as operators see it: all that waits, runs, or has failed.
//!
//! A [`WorkFilter`] selects items. [`ListWork`] returns them, and [`ChangeWork`] applies a verb to
//! them. Times are in milliseconds since the Unix epoch.

use bytes::Bytes;

use super::calls::WaitingCaller;
use super::jobs::StepKind;
use super::turn_effects::TurnEffects;
use crate::error::Problem;
use crate::id::PartitionId;

/// What an item of work is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum WorkKind {
    /// A workflow.
    Workflow = 0,
    /// A task.
    Task = 1,
    /// A message that is due.
    Message = 2,
    /// An asynchronous call, a released synchronous one, or the stored outcome of any call.
    Call = 3,
    /// A durable turn, which has locked its object.
    Lock = 4,
    /// A message with a name that is not due yet, or the next call of a schedule.
    Timer = 5,
    /// A turn in the mailbox of an object. It may run another item.
    Turn = 6,
}

impl WorkKind {
    /// All values.
    pub const ALL: [Self; 7] = [
        Self::Workflow,
        Self::Task,
        Self::Message,
        Self::Call,
        Self::Lock,
        Self::Timer,
        Self::Turn,
    ];

    /// The name in the REST API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Workflow => "workflow",
            Self::Task => "task",
            Self::Message => "message",
            Self::Call => "call",
            Self::Lock => "lock",
            Self::Timer => "timer",
            Self::Turn => "turn",
        }
    }
}

/// What happens with an item of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum WorkState {
    /// It waits for its turn.
    Pending = 0,
    /// It runs, or is due to.
    Running = 1,
    /// It waits for a time, or for the end of a step.
    Waiting = 2,
    /// An attempt has failed, and another one follows.
    Retrying = 3,
    /// It keeps its progress, and waits for an operator.
    Paused = 4,
    /// It was given up, and is stored until an operator retries or purges it.
    DeadLetter = 5,
    /// It has ended with an error.
    Failed = 6,
    /// It has ended with a result.
    Done = 7,
    /// A cancellation has ended it.
    Cancelled = 8,
}

impl WorkState {
    /// All values.
    pub const ALL: [Self; 9] = [
        Self::Pending,
        Self::Running,
        Self::Waiting,
        Self::Retrying,
        Self::Paused,
        Self::DeadLetter,
        Self::Failed,
        Self::Done,
        Self::Cancelled,
    ];

    /// The name in the REST API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Running => "running",
            Self::Waiting => "waiting",
            Self::Retrying => "retrying",
            Self::Paused => "paused",
            Self::DeadLetter => "dead-letter",
            Self::Failed => "failed",
            Self::Done => "done",
            Self::Cancelled => "cancelled",
        }
    }
}

/// What an operator can do with an item of work.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum WorkVerb {
    /// Begin its next attempt now.
    Retry = 0,
    /// End it before it is finished.
    Cancel = 1,
    /// Delete what is stored of it.
    Purge = 2,
}

impl WorkVerb {
    /// The name in the REST API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Cancel => "cancel",
            Self::Purge => "purge",
        }
    }
}

/// Selects the items of a class that meet all conditions.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkFilter {
    /// The name of the class. Messages can wait for one that is not deployed.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of an object.
    #[prost(string, optional, tag = "2")]
    pub object: Option<String>,
    /// Empty for all.
    #[prost(enumeration = "WorkKind", repeated, tag = "3")]
    pub kinds: Vec<i32>,
    /// See [`Self::has_state`].
    #[prost(enumeration = "WorkState", repeated, tag = "4")]
    pub states: Vec<i32>,
    /// Empty for all.
    #[prost(string, repeated, tag = "5")]
    pub ids: Vec<String>,
    /// See [`super::Invoke::revision`]; 0 if the class is not deployed.
    #[prost(uint64, tag = "6")]
    pub revision: u64,
}

impl WorkFilter {
    /// Whether items of this kind can match.
    pub fn has_kind(&self, kind: WorkKind) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&(kind as i32))
    }

    /// Whether items in this state can match. Those that are done or cancelled need no attention,
    /// so they match only if the filter names their state or their id.
    pub fn has_state(&self, state: WorkState) -> bool {
        if self.states.is_empty() {
            return !self.ids.is_empty()
                || !matches!(state, WorkState::Done | WorkState::Cancelled);
        }
        self.states.contains(&(state as i32))
    }

    /// Whether the filter selects this item of its class.
    pub fn matches(&self, work: &Work) -> bool {
        self.has_kind(work.kind())
            && self.has_state(work.state())
            && (self.object.is_none() || self.object == work.object)
            && (self.ids.is_empty() || self.ids.contains(&work.id))
    }
}

/// Lists one page of the work in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListWork {
    /// The items to list.
    #[prost(message, required, tag = "1")]
    pub filter: WorkFilter,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Only items after this [`Work::position`]; empty for the first page.
    #[prost(bytes = "bytes", tag = "3")]
    pub after: Bytes,
    /// Maximum number of items.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
    /// Also read the timelines of workflows and the effects of locks.
    #[prost(bool, tag = "5")]
    pub has_details: bool,
}

/// A page of work. It is empty only at the end of the listing.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkPage {
    /// Ordered by position.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Work>,
    /// There may be more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
}

/// Applies a verb to the selected items in one partition that permit it.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(clippy::struct_excessive_bools, reason = "the options of the verbs")]
pub struct ChangeWork {
    /// The items to change.
    #[prost(message, required, tag = "1")]
    pub filter: WorkFilter,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// What to do.
    #[prost(enumeration = "WorkVerb", tag = "3")]
    pub verb: i32,
    /// A cancellation ends a workflow without running its code, and may release a lock.
    #[prost(bool, tag = "4")]
    pub force: bool,
    /// A retried lock continues with the newest code of the class.
    #[prost(bool, tag = "5")]
    pub uses_latest: bool,
    /// A retried lock may make calls again whose outcomes the called objects no longer store.
    #[prost(bool, tag = "6")]
    pub repeats_calls: bool,
    /// A purge deletes all that waits in the queues of the class, instead of selected items.
    #[prost(bool, tag = "7")]
    pub empties_queues: bool,
}

/// The result of [`ChangeWork`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkChanged {
    /// The number of changed items.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Why the verb does not apply to an item that the filter names by its id.
    #[prost(string, optional, tag = "2")]
    pub refusal: Option<String>,
    /// The verbs that apply to that item.
    #[prost(enumeration = "WorkVerb", repeated, tag = "3")]
    pub verbs: Vec<i32>,
}

/// An item of work.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Work {
    /// Its position in a listing. Only the host interprets it.
    #[prost(bytes = "bytes", tag = "1")]
    pub position: Bytes,
    /// Identifies it among the items of its kind and object.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Its kind.
    #[prost(enumeration = "WorkKind", tag = "3")]
    pub kind: i32,
    /// Its state.
    #[prost(enumeration = "WorkState", tag = "4")]
    pub state: i32,
    /// The verbs that apply to it now.
    #[prost(enumeration = "WorkVerb", repeated, tag = "5")]
    pub verbs: Vec<i32>,
    /// The object that it belongs to; absent for a function.
    #[prost(string, optional, tag = "6")]
    pub object: Option<String>,
    /// Absent for a write, and for a stored outcome.
    #[prost(string, optional, tag = "7")]
    pub method: Option<String>,
    /// The invocation id of a call, message or turn; otherwise empty.
    #[prost(string, tag = "8")]
    pub invocation: String,
    /// The authenticated client, if it is known apart from `invocation`; otherwise empty.
    #[prost(string, tag = "9")]
    pub caller: String,
    /// The sender of a message, or the caller of a nested call.
    #[prost(message, optional, tag = "10")]
    pub sender: Option<WaitingCaller>,
    /// Whom a timer calls.
    #[prost(message, optional, tag = "11")]
    pub receiver: Option<WaitingCaller>,
    /// A trigger has sent it.
    #[prost(bool, tag = "12")]
    pub triggered: bool,
    /// When it was sent, reached the mailbox, or locked its object.
    #[prost(uint64, optional, tag = "13")]
    pub since_ms: Option<u64>,
    /// Its failed attempts. For a task, those that have begun.
    #[prost(uint32, tag = "14")]
    pub attempts: u32,
    /// Its last error.
    #[prost(message, optional, tag = "15")]
    pub problem: Option<Problem>,
    /// Its next attempt, or the time that it waits for.
    #[prost(uint64, optional, tag = "16")]
    pub due_ms: Option<u64>,
    /// When it ended, or became a dead letter.
    #[prost(uint64, optional, tag = "17")]
    pub ended_ms: Option<u64>,
    /// When its record is deleted.
    #[prost(uint64, optional, tag = "18")]
    pub expires_ms: Option<u64>,
    /// The step that a workflow waits for, or that a task runs; otherwise empty.
    #[prost(string, tag = "19")]
    pub step: String,
    /// The workflow has got a cancellation.
    #[prost(bool, tag = "20")]
    pub is_cancelled: bool,
    /// It has ended before that could interrupt a step.
    #[prost(bool, tag = "40")]
    pub is_cancellation_late: bool,
    /// The arguments of a dead letter.
    #[prost(bytes = "bytes", optional, tag = "21")]
    pub payload: Option<Bytes>,
    /// The effects of a lock, or of the dead letter of a released one.
    #[prost(message, optional, tag = "22")]
    pub effects: Option<TurnEffects>,
    /// The version of the class whose code a lock runs.
    #[prost(uint64, optional, tag = "23")]
    pub class_version: Option<u64>,
    /// The version of the object after the call of a stored outcome.
    #[prost(uint64, optional, tag = "24")]
    pub version: Option<u64>,
    /// The history of a workflow.
    #[prost(message, optional, tag = "25")]
    pub timeline: Option<Timeline>,
}

/// The history of a workflow.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Timeline {
    /// In the order in which they have begun.
    #[prost(message, repeated, tag = "1")]
    pub steps: Vec<TimelineStep>,
    /// The first signals that no step has taken.
    #[prost(message, repeated, tag = "2")]
    pub signals: Vec<KeptSignal>,
    /// The partition's time.
    #[prost(uint64, tag = "3")]
    pub now_ms: u64,
}

/// A step of a [`Timeline`].
#[derive(Clone, PartialEq, prost::Message)]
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
    /// The attempts of a call or task.
    #[prost(uint32, tag = "9")]
    pub attempts: u32,
    /// The code and the beginning of the detail of its last failed attempt.
    #[prost(message, optional, tag = "10")]
    pub problem: Option<Problem>,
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

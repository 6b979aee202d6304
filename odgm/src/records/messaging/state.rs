//! The records of messages in a partition's state. Their keys are in [`crate::messaging::keys`].
//! Tags never change.

use std::collections::BTreeMap;
use std::iter;
use std::ops::RangeInclusive;

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{GroupEnd, Outcome, OutcomeKind, TurnEffects};

use super::jobs::StepFailure;
use super::message::{Message, OutgoingMessage, ReadyKey};

/// A message that is not due yet.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TimerRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) outgoing: OutgoingMessage,
    /// The number of the sender's class.
    #[prost(message, required, tag = "2")]
    pub(crate) class: ClassId,
}

/// Number and size of the messages of one object that are not due yet, or wait because a turn has
/// locked the object.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TimerTotals {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub timers: u64,
    /// Their size, as [`OutgoingMessage::bytes`] counts it.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// The messages to one partition: those that it has not accepted yet have the numbers after
/// `trimmed`, up to `last`, except for `skipped`. Numbers count from 1 and are never reused.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct OutboxRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) trimmed: u64,
    /// Numbers that a recovery has skipped while messages before them were stored, in order.
    #[prost(message, repeated, tag = "3")]
    pub(crate) skipped: Vec<SkippedNumbers>,
}

/// Numbers that no message has, because messages that were lost may have had them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SkippedNumbers {
    /// The number before the first of them.
    #[prost(uint64, tag = "1")]
    pub(crate) after: u64,
    /// The last of them.
    #[prost(uint64, tag = "2")]
    pub(crate) through: u64,
}

impl OutboxRecord {
    /// Returns the number of the next message, which is higher than `after`.
    pub(crate) fn take_number(&mut self, after: u64) -> u64 {
        if self.last < after {
            if self.trimmed == self.last {
                self.trimmed = after;
            } else {
                self.skipped.push(SkippedNumbers {
                    after: self.last,
                    through: after,
                });
            }
            self.last = after;
        }
        self.last += 1;
        self.last
    }

    /// Removes the messages up to number `through`.
    pub(crate) fn trim(&mut self, through: u64) {
        self.trimmed = through.max(self.trimmed);
        while let Some(skipped) = self
            .skipped
            .first()
            .filter(|skipped| skipped.after <= self.trimmed)
        {
            self.trimmed = skipped.through.max(self.trimmed);
            self.skipped.remove(0);
        }
    }

    /// The numbers of the stored messages up to `through`.
    pub(crate) fn numbers(&self, through: u64) -> impl Iterator<Item = u64> {
        self.ranges()
            .flatten()
            .take_while(move |number| *number <= through)
    }

    /// The first stored messages after number `after` whose numbers have no gap.
    pub(crate) fn next_range(&self, after: u64) -> Option<RangeInclusive<u64>> {
        let rest =
            |range: RangeInclusive<u64>| after.saturating_add(1).max(*range.start())..=*range.end();
        self.ranges().map(rest).find(|range| !range.is_empty())
    }

    /// The number of stored messages.
    pub(crate) fn depth(&self) -> u64 {
        self.ranges()
            .map(|range| (range.end() + 1).saturating_sub(*range.start()))
            .sum()
    }

    /// The numbers of the stored messages.
    fn ranges(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        let after =
            iter::once(self.trimmed).chain(self.skipped.iter().map(|skipped| skipped.through));
        let last = self
            .skipped
            .iter()
            .map(|skipped| skipped.after)
            .chain([self.last]);
        after.zip(last).map(|(after, last)| after + 1..=last)
    }
}

/// A delivery queue that is not empty. Its messages have the numbers from `head` to before `next`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct QueueRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) head: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) next: u64,
}

/// The first message of a delivery queue, which may run.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ReadyRecord {
    /// The queue's name, as in keys.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) queue: Vec<u8>,
    /// The message's number in the queue.
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
    /// Number of failed attempts.
    #[prost(uint32, tag = "3")]
    pub(crate) attempts: u32,
    /// See [`crate::ReadyMessage::waiting_since_ms`].
    #[prost(uint64, optional, tag = "4")]
    pub(crate) waiting_since_ms: Option<u64>,
    /// See [`crate::ReadyMessage::lost_runs`].
    #[prost(uint32, tag = "5")]
    pub(crate) lost_runs: u32,
    /// The key of the message's [`JobRecord`], if the message has the queue to itself.
    #[prost(bytes = "vec", optional, tag = "6")]
    pub(crate) job: Option<Vec<u8>>,
    /// An [`InvocationFailure`] is stored under the id of the message.
    #[prost(bool, tag = "7")]
    pub(crate) has_failure: bool,
    /// See [`crate::ReadyEntry::function`].
    #[prost(string, optional, tag = "8")]
    pub(crate) function: Option<String>,
}

/// An unfinished task or workflow, or a workflow that has ended recently.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobRecord {
    /// The id of its object.
    #[prost(string, tag = "1")]
    pub object: String,
    /// The key of a task, or the id of a workflow.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The function or method.
    #[prost(string, tag = "3")]
    pub method: String,
    /// When its message was sent.
    #[prost(uint64, tag = "4")]
    pub sent_ms: u64,
    /// The key under which its message is ready. `None` before the first turn of a workflow has
    /// ended, and after the last.
    #[prost(message, optional, tag = "5")]
    pub ready: Option<ReadyKey>,
    /// The runs of a task that have begun, with those of earlier attempts of its step.
    #[prost(uint32, tag = "6")]
    pub runs: u32,
    /// Set if its last run has failed.
    #[prost(message, optional, tag = "14")]
    pub own_failure: Option<StepFailure>,
    /// The failed attempts of the step that a workflow waits for.
    #[prost(message, optional, tag = "15")]
    pub step_failure: Option<StepFailure>,
    /// The size of a workflow's journal.
    #[prost(uint64, tag = "10")]
    pub bytes: u64,
    /// The name of the first step that it waits for. For the task of a workflow, the name of its
    /// step.
    #[prost(string, tag = "12")]
    pub step: String,
    /// Its journal has a cancellation.
    #[prost(bool, tag = "13")]
    pub is_cancelled: bool,
    /// Set if the workflow has ended.
    #[prost(message, optional, tag = "16")]
    pub end: Option<JobEnd>,
    /// A cancellation or a retry has come while a turn may have been running. If that turn fails,
    /// the next one follows at once.
    #[prost(bool, tag = "17")]
    pub has_new_request: bool,
    /// By step, the runs of a workflow's failed tasks that have had more runs than attempts.
    #[prost(btree_map = "uint64, uint32", tag = "18")]
    pub task_runs: BTreeMap<u64, u32>,
    /// The turn that has started the task has deleted its object, so no deletion stops it.
    #[prost(bool, tag = "19")]
    pub outlives_object: bool,
}

impl JobRecord {
    /// What keeps it from going on: the failure of its last run, or else that of a step.
    pub fn failure(&self) -> Option<&StepFailure> {
        self.own_failure.as_ref().or(self.step_failure.as_ref())
    }

    /// Whether its failure gets no further attempt unless an operator asks for one.
    pub fn is_paused(&self) -> bool {
        self.failure()
            .is_some_and(|failure| failure.retry_at_ms.is_none())
    }
}

/// A group with unfinished tasks.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct GroupRecord {
    /// Their number.
    #[prost(uint32, tag = "1")]
    pub(crate) unfinished: u32,
    /// How the others have ended.
    #[prost(message, required, tag = "2")]
    pub(crate) end: GroupEnd,
}

/// The end of a workflow.
#[derive(Clone, PartialEq, prost::Message)]
pub struct JobEnd {
    /// When it happened, by the partition's clock.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Without the result.
    #[prost(message, required, tag = "2")]
    pub outcome: Outcome,
    /// Has the time at which the record and the journal are deleted.
    #[prost(message, required, tag = "3")]
    pub expiry: ReadyKey,
    /// It was cancelled, but has ended before that could interrupt a step.
    #[prost(bool, tag = "4")]
    pub is_cancellation_late: bool,
}

impl JobEnd {
    /// The state under which the workflow is listed.
    pub fn state(&self) -> EndState {
        match self.outcome.kind() {
            OutcomeKind::Returned => EndState::Done,
            OutcomeKind::Cancelled => EndState::Cancelled,
            OutcomeKind::Failed | OutcomeKind::TimedOut | OutcomeKind::Stuck => EndState::Failed,
        }
    }
}

/// How a workflow has ended. The numbers are part of keys on disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EndState {
    /// It has returned a result.
    Done = 0,
    /// It has ended with an error.
    Failed = 1,
    /// A cancellation has ended it.
    Cancelled = 2,
}

impl EndState {
    /// All states.
    pub const ALL: [Self; 3] = [Self::Done, Self::Failed, Self::Cancelled];
}

/// Names a workflow: the child of a step, or one that expires.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct JobReference {
    /// The key of its [`JobRecord`].
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) job: Vec<u8>,
    #[prost(message, required, tag = "2")]
    pub(crate) class: ClassId,
}

/// An accepted asynchronous call without an outcome. Its message is in a delivery queue or among
/// the dead letters.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PendingInvocation {
    /// Distinguishes the call from another one with the same id.
    #[prost(bytes = "bytes", tag = "1")]
    pub fingerprint: Bytes,
    /// The id of its message. A call that is forwarded from another partition can have the same
    /// invocation id.
    #[prost(string, tag = "2")]
    pub(crate) message: String,
    /// Its dead letter without the arguments, if the call has used up its attempts. Otherwise it
    /// waits for its turn or runs.
    #[prost(message, optional, tag = "3")]
    pub dead: Option<DeadLetterRecord>,
    /// The key of that letter.
    #[prost(message, optional, tag = "4")]
    pub(crate) letter: Option<DeadLetterKey>,
    /// The class of that letter.
    #[prost(string, tag = "5")]
    pub(crate) class: String,
    /// The last failed attempt, if the call waits for another one. A workflow that has begun has
    /// it in its [`JobRecord`] instead.
    #[prost(message, optional, tag = "6")]
    pub failure: Option<InvocationFailure>,
    /// The call must not run, even if its stored outcome has expired. It only waits to leave its
    /// queue.
    #[prost(bool, tag = "7")]
    pub is_cancelled: bool,
    /// The id of the workflow that the call runs, unless it is a dead letter.
    #[prost(string, optional, tag = "8")]
    pub workflow: Option<String>,
    /// The method or function, unless the call is a dead letter.
    #[prost(string, tag = "9")]
    pub method: String,
}

/// Why a message or an asynchronous call waits for another attempt.
#[derive(Clone, PartialEq, prost::Message)]
pub struct InvocationFailure {
    /// The key under which the call is ready.
    #[prost(message, required, tag = "1")]
    pub ready: ReadyKey,
    /// Number of failed attempts.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// The error of the last one.
    #[prost(message, required, tag = "3")]
    pub problem: Problem,
}

/// A message that has used up its attempts, or a released turn.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeadLetterRecord {
    /// The message.
    #[prost(message, required, tag = "1")]
    pub message: Message,
    /// Number of failed attempts.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// The error of the last attempt.
    #[prost(message, required, tag = "3")]
    pub problem: Problem,
    /// When the last attempt failed, by the partition's clock.
    #[prost(uint64, tag = "4")]
    pub failed_at_ms: u64,
    /// Present if a durable turn was released.
    #[prost(message, optional, tag = "5")]
    pub effects: Option<TurnEffects>,
    /// `message` describes a synchronous call or the attempt of a step. It is never delivered.
    #[prost(bool, tag = "6")]
    pub is_synchronous: bool,
}

impl DeadLetterRecord {
    /// Removes the arguments, the sender or caller, the error and the effects, for a reader of an
    /// erased object. What remains can only be purged.
    pub(crate) fn redact(&mut self) {
        let message = std::mem::take(&mut self.message);
        self.message = Message {
            object: message.subject().to_owned(),
            class_number: message.bound_class(),
            class: message.class,
            method: message.method,
            sent_ms: message.sent_ms,
            ..Message::default()
        };
        let detail = "the call has failed, and its object was erased since";
        self.problem = Problem::new(Code::Conflict, detail).public();
        self.effects = None;
        self.is_synchronous = true;
    }
}

/// The dead letters of one object. This is stored while it has any.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ObjectLetters {
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    /// Those with lower keys are erased.
    #[prost(message, required, tag = "2")]
    pub(crate) erased_before: DeadLetterKey,
}

/// Identifies a dead letter within its partition and class.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct DeadLetterKey {
    /// The log position of the entry that created the dead letter.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Distinguishes the dead letters of one entry.
    #[prost(uint32, tag = "2")]
    pub nth: u32,
}

/// Number and size of some messages. The timers of an object are counted like this, and read as
/// [`TimerTotals`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Totals {
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
}

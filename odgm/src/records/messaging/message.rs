//! Messages, and what a commit does with them: it sends some, cancels timers, and settles the
//! message that caused it.
//!
//! These records are stored in logs and databases: fields may be added, and tags never change.

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::text::truncated;
use oprc_types::wire::{Header, JobKind, Outcome, TaskRun, TurnEffects};

use super::connection::{CONNECTION_DUE_MS, Connection, connection_timer};
use super::jobs::{JobAddress, Progress};

/// Approximate size of a message without its content.
const OVERHEAD_BYTES: usize = 64;
/// Longer texts of a problem are cut before a dead letter stores them.
const PROBLEM_TEXT_BYTES_MAX: usize = 4096;

/// The [`Message::incarnation`] of what a turn sends that deletes its object. No object has it.
pub(crate) const DELETED_INCARNATION: u64 = u64::MAX;

/// A durable call of a method or function.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    /// Unique in the cluster; assigned when the sender's commit is applied.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The sender's class; empty for a client's asynchronous call.
    #[prost(string, tag = "2")]
    pub from_class: String,
    /// The sender's object id.
    #[prost(string, tag = "3")]
    pub from_object: String,
    /// The receiver's class.
    #[prost(string, tag = "4")]
    pub class: String,
    /// The receiver's object id; empty for a function.
    #[prost(string, tag = "5")]
    pub object: String,
    /// The method or function to call.
    #[prost(string, tag = "6")]
    pub method: String,
    /// The arguments.
    #[prost(bytes = "bytes", tag = "7")]
    pub payload: Bytes,
    /// The encoding of `payload`: an [`oprc_types::wire::PayloadForm`].
    #[prost(int32, tag = "8")]
    pub form: i32,
    /// Number of triggers in the chain that led to this message, since the last of its `restarts`.
    #[prost(uint32, tag = "9")]
    pub depth: u32,
    /// When it was sent, by the clock of the sender's partition.
    #[prost(uint64, tag = "10")]
    pub sent_ms: u64,
    /// A trigger sent it, not the sender's code.
    #[prost(bool, tag = "11")]
    pub triggered: bool,
    /// Set if the message is a client's asynchronous call.
    #[prost(message, optional, tag = "12")]
    pub async_invocation: Option<AsyncInvocation>,
    /// How often it was retried as a dead letter. Each such retry makes its nested calls under new
    /// ids.
    #[prost(uint32, tag = "13")]
    pub dead_letter_retries: u32,
    /// The sender's span as a W3C `traceparent`; empty if the sender was not traced.
    #[prost(string, tag = "14")]
    pub traceparent: String,
    /// The message was sent with a delay, so its turn begins a new trace.
    #[prost(bool, tag = "15")]
    pub delayed: bool,
    /// The number that the receiver's class had when the message was sent. Absent if no class had
    /// the name.
    #[prost(message, optional, tag = "17")]
    pub class_number: Option<ClassId>,
    /// The number of the sender's class; assigned with the id. Absent for an asynchronous call and
    /// for the run of a schedule.
    #[prost(message, optional, tag = "18")]
    pub sender_number: Option<ClassId>,
    /// For a task, a request, its reply, and a call of the sender itself: the incarnation of the
    /// object that the work comes back to. Absent if that object did not exist yet.
    #[prost(uint64, optional, tag = "40")]
    pub incarnation: Option<u64>,
    /// The id of the [`oprc_types::wire::TaskGroup`] of a task.
    #[prost(fixed64, optional, tag = "41")]
    pub group: Option<u64>,
    /// What it asks for.
    #[prost(enumeration = "MessageKind", tag = "19")]
    pub kind: i32,
    /// The key of a task or of a reply, or the name of a signal. A task without a key has its id as
    /// one.
    #[prost(string, tag = "20")]
    pub key: String,
    /// The id of the workflow that a reply, a signal or a cancellation is for. Without one, a reply
    /// calls `method`, and the others are for all workflows of the object.
    #[prost(string, optional, tag = "21")]
    pub workflow: Option<String>,
    /// Set if the sender gets a reply.
    #[prost(message, optional, boxed, tag = "22")]
    pub reply_to: Option<Box<ReplyAddress>>,
    /// Set if the message is never sent, and only stores a connection of its object.
    #[prost(message, optional, boxed, tag = "30")]
    pub connection: Option<Box<Connection>>,
    /// Set if the message is a reply.
    #[prost(message, optional, tag = "23")]
    pub outcome: Option<Outcome>,
    /// The number of the step of `workflow` that a reply or [`MessageKind::CancelChild`] is about.
    #[prost(uint64, tag = "24")]
    pub step: u64,
    /// Set if the message is sent for a client that `authorize` decides about.
    /// `Feature::NestedAuthorization`.
    #[prost(message, optional, boxed, tag = "50")]
    pub client: Option<Box<MessageClient>>,
}

/// The client of the call that has sent a message. `Feature::NestedAuthorization`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MessageClient {
    /// See [`oprc_types::wire::Invoke::caller`].
    #[prost(string, tag = "1")]
    pub caller: String,
    /// See [`oprc_types::wire::Invoke::claims`].
    #[prost(bytes = "bytes", tag = "2")]
    pub claims: Bytes,
    /// An [`oprc_types::wire::Admission`].
    #[prost(int32, tag = "3")]
    pub admission: i32,
    /// The sender's `allow.as_class` lists the method, so the receiver does not ask `authorize`.
    #[prost(bool, tag = "4")]
    pub is_as_class: bool,
}

/// What a message asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum MessageKind {
    /// One run of a method or function.
    Plain = 0,
    /// A task of the sender.
    Task = 1,
    /// A workflow that has not waited yet.
    Workflow = 2,
    /// A workflow that has committed a turn.
    ResumedWorkflow = 3,
    /// A signal for workflows. This kind and the next ones are not queued: they take effect in the
    /// sender's commit.
    Signal = 4,
    /// The cancellation of a task.
    CancelTask = 5,
    /// The cancellation of workflows, which they can handle.
    CancelWorkflow = 6,
    /// The end of workflows, without another run of their code.
    TerminateWorkflow = 7,
    /// An operator's request for the next attempt of a workflow and of its failed steps.
    RetryWorkflow = 8,
    /// The cancellation of the receiver's workflow that a step of the sender's `workflow` has
    /// started. Unlike the others it is queued behind that call, and takes effect at the latest
    /// when it is consumed.
    CancelChild = 9,
}

impl MessageKind {
    /// Whether it ends a job. No limit refuses that.
    pub fn is_cancellation(self) -> bool {
        matches!(
            self,
            Self::CancelTask | Self::CancelWorkflow | Self::TerminateWorkflow | Self::CancelChild
        )
    }
}

/// Where in its sender the reply to a message goes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplyAddress {
    /// The sender's partition.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// The method to call, unless `workflow` is set.
    #[prost(string, tag = "2")]
    pub method: String,
    /// The workflow that waits.
    #[prost(string, optional, tag = "3")]
    pub workflow: Option<String>,
    /// The key of the request, or the name of the step. Empty for the key of the task.
    #[prost(string, tag = "4")]
    pub key: String,
    /// The number of the step.
    #[prost(uint64, tag = "5")]
    pub step: u64,
    /// The attempts of the step before this message, which is one attempt.
    #[prost(uint32, tag = "6")]
    pub earlier_attempts: u32,
}

impl Message {
    /// The task or workflow that the message runs, if any.
    pub fn job(&self) -> Option<JobAddress<'_>> {
        let (kind, object) = match self.kind() {
            MessageKind::Task => (JobKind::Task, &self.from_object),
            MessageKind::Workflow | MessageKind::ResumedWorkflow => {
                (JobKind::Workflow, &self.object)
            }
            _ => return None,
        };
        let has_key = kind == JobKind::Task && !self.key.is_empty();
        Some(JobAddress {
            class: self.bound_class().unwrap_or(ClassId::NONE),
            kind,
            object,
            name: if has_key { &self.key } else { &self.id },
        })
    }

    /// The id of the workflow and the number of the step that has sent the message, if any.
    pub(crate) fn sending_step(&self) -> Option<(&str, u64)> {
        let reply = self.reply_to.as_ref()?;
        Some((reply.workflow.as_deref()?, reply.step))
    }

    /// If the message is one attempt of a step, the number of attempts before it. A child workflow
    /// that has begun has attempts of its own.
    pub fn earlier_attempts(&self) -> Option<u32> {
        let reply = self.reply_to.as_ref()?;
        let is_attempt = reply.workflow.is_some() && self.kind() != MessageKind::ResumedWorkflow;
        is_attempt.then_some(reply.earlier_attempts)
    }

    /// The id of the call that the message runs as. All attempts of a step have the same one, and
    /// so the same idempotency keys.
    ///
    /// It changes when a dead letter is retried: then the nested calls of earlier attempts do not
    /// answer those of the new ones. A job keeps its id.
    pub fn invocation_id(&self) -> String {
        if let Some(call) = &self.async_invocation {
            return call.invocation.clone();
        }
        match (self.kind(), self.sending_step()) {
            (MessageKind::Plain | MessageKind::Task, Some((workflow, step))) => {
                format!("{workflow}.s{step}")
            }
            (MessageKind::Plain, None) if self.dead_letter_retries > 0 => {
                format!("{}+{}", self.id, self.dead_letter_retries)
            }
            _ => self.id.clone(),
        }
    }

    /// Whether an object has sent it to itself.
    pub fn is_to_sender(&self) -> bool {
        self.class_number == self.sender_number && self.object == self.from_object
    }

    /// The incarnation that the receiver must have. The message is dropped otherwise. A workflow
    /// that has begun needs no check, because a deletion waits for it.
    pub fn receiver_incarnation(&self) -> Option<u64> {
        let comes_back = self.outcome.is_some() || self.is_to_sender();
        self.incarnation
            .filter(|_| comes_back && self.kind() != MessageKind::ResumedWorkflow)
    }

    /// The object that the work belongs to: its receiver, or the owner of a task.
    pub(crate) fn subject(&self) -> &str {
        self.job().map_or(&self.object, |job| job.object)
    }

    /// Whether it has a delivery queue to itself, because it takes long.
    pub(crate) fn has_own_queue(&self) -> bool {
        matches!(
            self.kind(),
            MessageKind::Task | MessageKind::ResumedWorkflow
        )
    }

    /// The number of the only class that may run or read this message. `None` if any class with the
    /// name may.
    pub fn bound_class(&self) -> Option<ClassId> {
        let of_call = self.async_invocation.as_ref().map(|call| call.class);
        of_call.or(self.class_number)
    }

    /// The number of the class whose limits the message counts for. That is its sender, so that a
    /// class that floods another one does not use up the limits of that one. A message without a
    /// sender counts for its receiver.
    pub(crate) fn owner(&self) -> ClassId {
        self.sender_number
            .or(self.bound_class())
            .unwrap_or(ClassId::NONE)
    }

    /// Whether it calls a method or function. The other messages cancel a job, delete an object or
    /// a field, or store a connection.
    pub fn is_call(&self) -> bool {
        !self.deletes_state() && !self.kind().is_cancellation() && self.connection.is_none()
    }

    /// The approximate size, for limits on batches.
    pub fn bytes(&self) -> usize {
        let names = [
            &self.id,
            &self.from_class,
            &self.from_object,
            &self.class,
            &self.object,
            &self.method,
            &self.key,
        ];
        let names = names.iter().map(|name| name.len()).sum::<usize>();
        let async_invocation = self
            .async_invocation
            .as_ref()
            .map_or(0, AsyncInvocation::bytes);
        let outcome = self.outcome.as_ref().map_or(0, prost::Message::encoded_len);
        let connection = self.connection.as_deref().map_or(0, Connection::bytes);
        let client = self
            .client
            .as_deref()
            .map_or(0, prost::Message::encoded_len);
        let content = self.payload.len() + outcome + connection + client;
        content + names + async_invocation + self.traceparent.len() + OVERHEAD_BYTES
    }
}

/// What a client's asynchronous call has in addition to a message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AsyncInvocation {
    /// The number of the receiver's class.
    #[prost(message, required, tag = "1")]
    pub class: ClassId,
    /// The invocation id, unique for the object.
    #[prost(string, tag = "2")]
    pub invocation: String,
    /// Distinguishes the call from another one with the same id.
    #[prost(bytes = "bytes", tag = "3")]
    pub fingerprint: Bytes,
    /// How to store a `list<u8>` result: an [`oprc_types::wire::PayloadForm`].
    #[prost(int32, tag = "4")]
    pub accept: i32,
    /// The caller's name.
    #[prost(string, tag = "5")]
    pub caller: String,
    /// The request headers that the guest may read.
    #[prost(message, repeated, tag = "6")]
    pub headers: Vec<Header>,
    /// See [`oprc_types::wire::Invoke::is_from_outside`].
    #[prost(bool, tag = "8")]
    pub is_from_outside: bool,
    /// See [`oprc_types::wire::Invoke::claims`].
    #[prost(bytes = "bytes", tag = "9")]
    pub claims: Bytes,
    /// An [`oprc_types::wire::Admission`].
    #[prost(int32, tag = "10")]
    pub admission: i32,
    /// The steps and messages of a workflow are sent for the caller: see [`Message::client`].
    /// `Feature::NestedAuthorization`.
    #[prost(bool, tag = "20")]
    pub is_for_client: bool,
}

impl AsyncInvocation {
    fn bytes(&self) -> usize {
        let header = |header: &Header| header.name.len() + header.value.len() + 4;
        self.invocation.len()
            + self.fingerprint.len()
            + self.caller.len()
            + self.claims.len()
            + self.headers.iter().map(header).sum::<usize>()
    }
}

/// A message in the sender's commit.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OutgoingMessage {
    /// The message, without its id.
    #[prost(message, required, tag = "1")]
    pub message: Message,
    /// The receiver's partition. Messages to functions stay in the sender's partition.
    #[prost(message, required, tag = "2")]
    pub to_partition: PartitionId,
    /// Do not deliver it before this time; 0 to deliver it at once.
    #[prost(uint64, tag = "3")]
    pub due_ms: u64,
    /// The timer's name, unique for the sender. A message replaces a waiting timer of the same
    /// name.
    #[prost(string, optional, tag = "4")]
    pub key: Option<String>,
}

impl OutgoingMessage {
    /// The timer that adds a connection to an object.
    pub fn connection(class: &str, object: &str, connection: Connection) -> Self {
        let key = Some(connection_timer(connection.id));
        let message = Message {
            from_object: object.to_owned(),
            class: class.to_owned(),
            object: object.to_owned(),
            connection: Some(Box::new(connection)),
            ..Message::default()
        };
        Self {
            message,
            due_ms: CONNECTION_DUE_MS,
            key,
            ..Self::default()
        }
    }

    /// The approximate size in the log.
    pub fn bytes(&self) -> usize {
        self.message.bytes() + self.key.as_ref().map_or(0, String::len) + 16
    }
}

/// What a commit does in addition to its changes of the object.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct MessageEffects {
    /// Messages to send, in this order.
    pub sends: Vec<OutgoingMessage>,
    /// Names of the object's timers to cancel, before anything is sent.
    pub cancels: Vec<String>,
    /// Settles the message that the turn has processed.
    pub settle: Option<SettleMessage>,
    /// Becomes a dead letter.
    pub released: Option<Box<ReleasedCall>>,
}

/// A synchronous call whose durable turn is released.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReleasedCall {
    /// The call in the form of a message. Its id is the invocation id.
    #[prost(message, required, tag = "1")]
    pub call: Message,
    /// The failure that its caller gets.
    #[prost(message, required, tag = "2")]
    pub problem: Problem,
    /// The effects of the turn.
    #[prost(message, required, tag = "3")]
    pub effects: TurnEffects,
}

impl MessageEffects {
    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.sends.is_empty()
            && self.cancels.is_empty()
            && self.settle.is_none()
            && self.released.is_none()
    }
}

/// Identifies a ready message or a timer within its partition. Keys sort by time, then by log
/// position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct ReadyKey {
    /// The message must not run before this time.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// The log position of the entry that created the key.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Distinguishes the keys of one entry.
    #[prost(uint32, tag = "3")]
    pub nth: u32,
}

impl ReadyKey {
    /// A key after those of all messages and timers.
    pub(crate) const END: Self = Self {
        at_ms: u64::MAX,
        index: u64::MAX,
        nth: u32::MAX,
    };

    /// The least key with this time.
    pub(crate) fn first_at(at_ms: u64) -> Self {
        Self {
            at_ms,
            ..Self::default()
        }
    }

    /// The least key after this one.
    pub(crate) fn successor(self) -> Self {
        Self {
            nth: self.nth + 1,
            ..self
        }
    }
}

/// Decides what happens to a ready message. It is part of the commit of the message's turn.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SettleMessage {
    /// The message. If it is no longer ready, it was settled before, and the whole commit is
    /// rejected.
    #[prost(message, required, tag = "1")]
    pub key: ReadyKey,
    /// What happens to the message.
    #[prost(enumeration = "SettleAction", tag = "2")]
    pub action: i32,
    /// When to run it again, for [`SettleAction::Retry`] and [`SettleAction::Postpone`].
    #[prost(uint64, tag = "3")]
    pub retry_at_ms: u64,
    /// The error of the last attempt.
    #[prost(message, optional, tag = "4")]
    pub problem: Option<Problem>,
    /// The receiver's partition, for [`SettleAction::Forward`].
    #[prost(message, required, tag = "5")]
    pub to_partition: PartitionId,
    /// For [`SettleAction::Dead`], if the message's durable turn is released.
    #[prost(message, optional, tag = "6")]
    pub effects: Option<TurnEffects>,
    /// The new [`crate::ReadyMessage::waiting_since_ms`]. With `None`, a postponed message keeps
    /// its value.
    #[prost(uint64, optional, tag = "7")]
    pub waiting_since_ms: Option<u64>,
    /// The new [`crate::ReadyMessage::lost_runs`], for [`SettleAction::SetLostRuns`].
    #[prost(uint32, tag = "8")]
    pub lost_runs: u32,
    /// The reply, for [`SettleAction::Consumed`] of a message that has run and whose sender gets
    /// one.
    #[prost(message, optional, tag = "9")]
    pub outcome: Option<Outcome>,
    /// For [`SettleAction::Suspend`], and [`SettleAction::Consumed`] of a workflow that has run.
    #[prost(message, optional, boxed, tag = "10")]
    pub progress: Option<Box<Progress>>,
    /// For [`SettleAction::Publish`].
    #[prost(message, optional, tag = "11")]
    pub task: Option<TaskRun>,
    /// The [`Message::group`] of that task.
    #[prost(fixed64, optional, tag = "12")]
    pub group: Option<u64>,
}

impl SettleMessage {
    /// Cuts long texts of the problem.
    pub(crate) fn shortened(self) -> Self {
        Self {
            problem: self.problem.as_ref().map(shortened_problem),
            ..self
        }
    }
}

/// Returns a copy of a problem with its long texts cut, for a dead letter or a waiting call. It has
/// no spare capacity.
///
/// Replicas call this when they apply a release, so all builds must return the same texts.
pub fn shortened_problem(problem: &Problem) -> Problem {
    Problem {
        reads: None,
        detail: shortened_text(&problem.detail),
        error: shortened_text(&problem.error),
        backtrace: shortened_text(&problem.backtrace),
        operation: problem.operation.clone(),
        subject: problem.subject.clone(),
        hint: problem.hint.clone(),
        busy: problem.busy.clone(),
        ..*problem
    }
}

fn shortened_text(text: &str) -> String {
    if text.len() <= PROBLEM_TEXT_BYTES_MAX {
        return text.to_owned();
    }
    [truncated(text, PROBLEM_TEXT_BYTES_MAX).as_str(), " ..."].concat()
}

/// What happens to a settled message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum SettleAction {
    /// The turn took effect. The message is deleted.
    Consumed = 0,
    /// The turn failed. The message runs again later, and the attempt is counted. The attempt of a
    /// step ends instead, and its workflow decides about the next one.
    Retry = 1,
    /// The message has used up its attempts and becomes a dead letter. A workflow that has begun
    /// is paused instead, and so is a step.
    Dead = 2,
    /// The receiver is in another partition. The message is sent there.
    Forward = 3,
    /// The turn could not begin. The message runs again later, and no attempt is counted.
    Postpone = 4,
    /// The message stays ready under its key. Only its number of lost runs changes. Each run of a
    /// task begins with this.
    SetLostRuns = 5,
    /// The turn of a workflow took effect. The message runs again when one of its steps can end.
    Suspend = 6,
    /// Nothing. The commit has output of the message's task, and is rejected if that has ended.
    Publish = 7,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortened_problem_keeps_no_memory_of_long_texts() {
        let with_texts = |text: String| Problem {
            detail: text.clone(),
            error: text.clone(),
            backtrace: text,
            hint: "retry".into(),
            retry_after_ms: 7,
            ..Problem::default()
        };
        let longest = "x".repeat(PROBLEM_TEXT_BYTES_MAX);
        let fitting = with_texts(longest.clone());
        assert_eq!(shortened_problem(&fitting), fitting);
        for excess in [1, 100_000] {
            let short = shortened_problem(&with_texts("x".repeat(longest.len() + excess)));
            assert_eq!(short, with_texts(format!("{longest} ...")));
            for text in [short.detail, short.error, short.backtrace] {
                assert_eq!(text.capacity(), text.len());
            }
        }
    }
}

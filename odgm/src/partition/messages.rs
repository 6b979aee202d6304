//! The messages of a partition, for the tasks that deliver and run them. All changes go through the
//! log.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::limits::MIB;
use oprc_types::wire::{CloseConnection, Emitted, JobKind, TaskRun};
use tokio::time::timeout;

use super::bytes_in_flight::Lane;
use super::commit_work::{MESSAGE_OVERHEAD_BYTES, command_bytes, items_in_step};
use super::group_command::COMMAND_MAX;
use super::handle::Partition;
use super::problems::{not_leader, stopped_while_pending, unconfirmed};
use crate::error::OdgmError;
use crate::events::has_group_end;
use crate::messaging::keys::KeyParts as _;
use crate::messaging::{Messages, ReadyEntry, keys};
use crate::objects::CommittedState as _;
use crate::records::{
    AcceptMessages, Change, ChangeDeadLetters, Commit, CommitOutcome, CommitReply,
    EnqueueInvocation, EnqueueResult, JobAddress, KeyList, Message, MessageKind, MessageOperation,
    MessageReply, OutgoingMessage, PurgeQueues, ReadyKey, Rejection, SettleAction, SettleMessage,
    StoredOutcome,
};

/// Attempts to cancel a call that fails and runs again meanwhile.
const ATTEMPTS_MAX: usize = 16;

/// Size of the dead letters that one entry changes. Every replica decodes them. A single one may be
/// larger.
const DEAD_LETTER_BYTES_PER_ENTRY: usize = MIB;
/// Delivery queues that a purge examines for one entry.
const QUEUES_PER_ENTRY: usize = 1_024;
/// Messages whose back-off one entry ends. Every replica decodes them.
const RETRIES_PER_ENTRY: usize = 16;
/// How far [`Partition::ready_entries`] looks ahead.
pub const READY_HORIZON: Duration = Duration::from_secs(10);

impl Partition {
    /// Whether the outbox has messages for partitions of other grids.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn has_messages_for_other_grids(&self) -> Result<bool, Problem> {
        let view = self.log.catalog.view();
        let grid_of = |partition| view.grid_of(partition).map(|grid| &grid.name);
        let own = grid_of(self.id());
        let receivers = self.messages().outbox_receivers()?;
        Ok(receivers
            .into_iter()
            .any(|partition| grid_of(partition) != own))
    }

    /// Binds a new message to the class that has the receiver's name now, if any. `sender` is the
    /// number of the sender's class.
    pub fn bind_to_receiver(&self, message: &mut Message, sender: ClassId) {
        // The sender's class may have been purged during its turn, so its name no longer identifies
        // it.
        let class = if message.class == message.from_class {
            Some(sender)
        } else {
            let catalog = &self.log.catalog;
            catalog.with(|state| state.class_number(&message.class))
        };
        message.class_number = class.or(message.class_number);
    }

    /// Waits until there may be new messages to run.
    pub async fn wait_for_messages(&self) {
        self.state().message_notify().ready.notified().await;
    }

    /// The partition's time on its leader, in milliseconds since the Unix epoch. Times of messages
    /// must be computed from this one and compared with it, because the clocks of hosts differ.
    pub fn now_ms(&self) -> u64 {
        self.raft().now_ms()
    }

    /// Reads the partition's messages, timers and jobs.
    pub fn messages(&self) -> Messages<'_> {
        Messages(self.state())
    }

    /// Up to `limit` ready messages without their content, ordered by the time from which they may
    /// run. Begins at `from`.
    ///
    /// Those that are due in more than [`READY_HORIZON`] are left out. Each workflow that is woken
    /// before its timeout leaves a tombstone there, which every search would pass.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn ready_entries(
        &self,
        from: ReadyKey,
        limit: usize,
    ) -> Result<Vec<ReadyEntry>, OdgmError> {
        let end = ReadyKey::first_at(self.now_ms() + READY_HORIZON.as_millis() as u64);
        self.messages().ready_entries(from..end, limit)
    }

    /// The connections that were added after the one with the key `after`, oldest first. Each has
    /// its key, and the request that would close it. The default key precedes all.
    ///
    /// # Errors
    /// The database cannot be read.
    pub async fn connections_after(
        &self,
        after: ReadyKey,
    ) -> Result<Vec<(ReadyKey, CloseConnection)>, OdgmError> {
        self.state()
            .run_search(move |state| Messages(state).connections_after(after))
            .await
    }

    /// Settles a message without changing an object. Has no effect if the message was settled
    /// before.
    ///
    /// # Errors
    /// Those of [`Partition::commit`]; `not-leader` if `term` has ended, or the partition has moved
    /// to another group.
    pub async fn settle(&self, term: u64, settle: SettleMessage) -> Result<CommitReply, Problem> {
        let record = Commit {
            term,
            settle: Some(Box::new(settle.shortened())),
            ..Commit::default()
        };
        self.commit_messages(record).await
    }

    /// Cancels a timer of an object. Returns whether there was one of this name.
    ///
    /// # Errors
    /// Those of [`Partition::commit`]; `unavailable` while a turn has locked the object.
    pub async fn cancel_timer(
        &self,
        class: ClassId,
        object: &ObjectId,
        name: &str,
    ) -> Result<bool, Problem> {
        let commit = self.commit_beside(self.leader_term()?, class, object.as_str(), |record| {
            record.cancels = vec![name.to_owned()];
        });
        match commit.await? {
            CommitReply::Committed(_) => Ok(true),
            // The timer does not exist.
            CommitReply::Rejected(Rejection::Base { .. }) => Ok(false),
            _ => Err(busy("a turn that called others holds the object")),
        }
    }

    /// Retries or deletes dead letters, with several entries if they are large. Returns how many
    /// there were.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether the last entry may have taken
    /// effect. Earlier entries have.
    pub async fn change_dead_letters(&self, mut change: ChangeDeadLetters) -> Result<u64, Problem> {
        let mut total = 0;
        while !change.letters.is_empty() {
            let mut count = 0;
            let mut bytes = 0;
            for letter in &change.letters {
                let key = keys::dead_letter(&change.class, *letter);
                let size = self.messages().size(&key)?;
                if count > 0 && bytes + size > DEAD_LETTER_BYTES_PER_ENTRY {
                    break;
                }
                count += 1;
                bytes += size;
            }
            let operation = MessageOperation::ChangeDeadLetters(ChangeDeadLetters {
                class: change.class.clone(),
                letters: change.letters.drain(..count).collect(),
                action: change.action,
            });
            let class = self.class_number(&change.class);
            total += self.run_for_class(class, operation).await?.number()?;
        }
        Ok(total)
    }

    /// Deletes the messages and asynchronous calls that wait for a class, except for those of
    /// locked objects. Returns their number. This ends only when it finds no more, so the caller
    /// needs a deadline.
    ///
    /// # Errors
    /// Those of [`Self::change_dead_letters`].
    pub async fn purge_inbox(&self, name: &ClassName) -> Result<u64, Problem> {
        let class = self.class_number(name.as_str());
        let mut total = 0;
        // An entry can leave a part of a long queue, under another key. So passes repeat until one
        // deletes nothing.
        loop {
            let before = total;
            let mut from = ReadyKey::default();
            loop {
                let search = self.state().run_search(move |state| {
                    Messages(state).ready_entries(from..ReadyKey::END, QUEUES_PER_ENTRY)
                });
                let page = search.await?;
                let Some(last) = page.last() else { break };
                from = last.key.successor();
                let of_class = page.iter().filter(|entry| entry.class == *name);
                let queues: Vec<_> = of_class.map(|entry| entry.key).collect();
                if queues.is_empty() {
                    tokio::task::yield_now().await;
                } else {
                    let purge = MessageOperation::PurgeQueues(PurgeQueues { class, queues });
                    total += self.change_messages(purge).await?;
                }
            }
            if total == before {
                return Ok(total);
            }
        }
    }

    /// The number of the class with this name; 0 if there is none.
    fn class_number(&self, name: &str) -> ClassId {
        self.log
            .catalog
            .with(|state| state.class_number(name))
            .unwrap_or(ClassId::NONE)
    }

    /// Accepts messages from another partition's outbox, if they follow the last accepted one.
    /// Returns the new high-water mark. An empty batch only asks for the mark, after the outcome of
    /// the sender's previous batch.
    ///
    /// A batch keeps its slot if its caller leaves, so the sender need not transfer it again.
    pub(crate) async fn accept_messages(
        self: &Arc<Self>,
        batch: AcceptMessages,
    ) -> Result<u64, Problem> {
        self.check_space()?;
        self.serving_term()?;
        let accept = async {
            let sender_lock = self.senders.lock(batch.from_partition).await;
            // The mark is applied, and therefore committed, even if this host no longer leads.
            let mark = self
                .messages()
                .number(&keys::HIGH_WATER_MARK.partition(batch.from_partition))?;
            if batch.is_covered_by(mark) {
                return self.leader_term().map(|_| mark);
            }
            let partition = self.clone();
            let task = self.log.spawn(async move {
                let _until_outcome = sender_lock;
                partition.accept_in_steps(batch).await
            });
            let result = task.await.ok().flatten();
            result.unwrap_or_else(|| Err(stopped_while_pending(&self.log.poison)))
        };
        timeout(COMMAND_MAX, accept)
            .await
            .unwrap_or_else(|_| Err(unconfirmed()))
    }

    /// Accepts a batch with as many entries as the window of its class demands. Returns the new
    /// high-water mark.
    async fn accept_in_steps(&self, mut batch: AcceptMessages) -> Result<u64, Problem> {
        loop {
            let class = batch.messages.first().map_or(ClassId::NONE, Message::owner);
            let sizes = batch.messages.iter();
            let sizes = sizes.map(|message| message.bytes() + MESSAGE_OVERHEAD_BYTES);
            let count = items_in_step(sizes, self.log.in_flight.step_bytes(class, Lane::Large));
            let rest = AcceptMessages {
                first: batch.first.saturating_add(count as u64),
                messages: batch.messages.split_off(count),
                ..batch
            };
            let reply = self.run_for_class(class, MessageOperation::Accept(batch));
            let mark = reply.await?.number()?;
            // After a gap, the partition would ignore the rest.
            if rest.messages.is_empty() || mark.saturating_add(1) < rest.first {
                return Ok(mark);
            }
            batch = rest;
        }
    }

    /// Runs an operation that replies with the number of changed records, and that has no data of a
    /// class, as background work.
    pub(crate) async fn change_messages(
        &self,
        operation: MessageOperation,
    ) -> Result<u64, Problem> {
        let term = self.leader_term()?;
        let bytes = command_bytes(self.state(), &operation)?;
        let permit = self
            .wait_for_bytes(ClassId::NONE, Lane::Background, bytes)
            .await?;
        self.submit_command(term, operation, bytes, permit)
            .await?
            .number()
    }

    /// Runs an operation when it fits into the bytes that a class may have in flight.
    async fn run_for_class(
        &self,
        class: ClassId,
        operation: MessageOperation,
    ) -> Result<MessageReply, Problem> {
        let term = self.leader_term()?;
        let bytes = command_bytes(self.state(), &operation)?;
        let permit = self
            .wait_for_bytes(class, Lane::of_commit(bytes), bytes)
            .await?;
        // After the wait, so that the entries before this one count.
        match &operation {
            MessageOperation::Enqueue(_) => self.admit_call(class)?,
            MessageOperation::Accept(_) => self.check_space()?,
            _ => {}
        }
        self.submit_command(term, operation, bytes, permit).await
    }

    /// Accepts an asynchronous call. Returns when it is durable. The limits are those of the calls
    /// that wait for the object.
    ///
    /// # Errors
    /// `disk-full`; `overloaded`; `not-leader`, `no-quorum` or `unavailable`, each with whether it
    /// may have taken effect.
    pub async fn enqueue_invocation(
        &self,
        message: Message,
        calls_max: u64,
        bytes_max: u64,
    ) -> Result<EnqueueResult, Problem> {
        let class = message.owner();
        let call = EnqueueInvocation {
            message,
            calls_max,
            bytes_max,
        };
        let operation = MessageOperation::Enqueue(call);
        match self.run_for_class(class, operation).await? {
            MessageReply::Enqueued(result) => Ok(result),
            _ => Err(not_leader(None)),
        }
    }

    /// The stored outcome of a call. `object` is empty for a function.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        self.state().stored_outcome(class, object, invocation)
    }

    /// Settles an asynchronous call that changed nothing, and stores its outcome. If the call has
    /// an outcome already, that one remains.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn settle_invocation(
        &self,
        term: u64,
        settle: SettleMessage,
        class: ClassId,
        object: &str,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<(), Problem> {
        let commit = self.commit_beside(term, class, object, |record| {
            record.invocation = invocation.into();
            record.outcome = Some(outcome.clone());
            record.settle = Some(Box::new(settle.clone()));
        });
        let reply = commit.await?;
        self.finish_outcome(term, Some(settle), reply).await?;
        Ok(())
    }

    /// Stores the outcome of an asynchronous call that is queued or waits for another attempt, so
    /// that it never takes effect. The next call of its queue can run. If the call has an outcome
    /// already, that one remains.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn cancel_invocation(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<(), Problem> {
        for _ in 0..ATTEMPTS_MAX {
            // Without a failed attempt, the call is settled when it is its turn. Its outcome can
            // expire before, so it is marked.
            let failure = self
                .messages()
                .pending_invocation(class, object, invocation)?
                .and_then(|call| call.failure);
            let settle = failure.map(|failure| SettleMessage {
                key: failure.ready,
                ..SettleMessage::default()
            });
            let term = self.leader_term()?;
            let commit = self.commit_beside(term, class, object, |record| {
                record.invocation = invocation.into();
                record.outcome = Some(outcome.clone());
                record.settle = settle.clone().map(Box::new);
                record.cancels_invocation = true;
            });
            let reply = commit.await?;
            if self.finish_outcome(term, settle, reply).await? {
                return Ok(());
            }
        }
        Err(busy(
            "the call has begun too many attempts while it was being cancelled",
        ))
    }

    /// Cancels those of the jobs that are unfinished. With `terminates`, workflows end without
    /// another run of their code.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn cancel_jobs(
        &self,
        jobs: &[JobAddress<'_>],
        terminates: bool,
    ) -> Result<(), Problem> {
        let kind = |job| match job {
            JobKind::Task => MessageKind::CancelTask,
            JobKind::Workflow if terminates => MessageKind::TerminateWorkflow,
            JobKind::Workflow => MessageKind::CancelWorkflow,
        };
        self.send_to_jobs(jobs, kind).await
    }

    /// Lets workflows and their failed steps run now, with all their attempts.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn retry_workflows(&self, workflows: &[JobAddress<'_>]) -> Result<(), Problem> {
        self.send_to_jobs(workflows, |_| MessageKind::RetryWorkflow)
            .await
    }

    /// Ends the back-off of ready messages. Returns how many of them were not due yet.
    ///
    /// # Errors
    /// Those of [`Self::change_dead_letters`].
    pub async fn run_now(&self, keys: Vec<ReadyKey>) -> Result<u64, Problem> {
        let mut total = 0;
        for keys in keys.chunks(RETRIES_PER_ENTRY) {
            let list = KeyList {
                keys: keys.to_vec(),
            };
            total += self.change_messages(MessageOperation::RunNow(list)).await?;
        }
        Ok(total)
    }

    /// Deletes the records and journals of ended workflows. Returns how many there were.
    ///
    /// # Errors
    /// Those of [`Self::change_dead_letters`].
    pub async fn purge_ended_workflows(
        &self,
        workflows: &[JobAddress<'_>],
    ) -> Result<u64, Problem> {
        let mut expiries = Vec::new();
        for workflow in workflows {
            let record = self.messages().ended_workflow(*workflow)?;
            expiries.extend(record.and_then(|job| job.end).map(|end| end.expiry));
        }
        self.forget_workflows(&expiries).await?;
        Ok(expiries.len() as u64)
    }

    /// Deletes the ended workflows with these expiries, with several entries if they are large.
    pub(crate) async fn forget_workflows(&self, mut expiries: &[ReadyKey]) -> Result<(), Problem> {
        while !expiries.is_empty() {
            let keys = expiries.to_vec();
            let forget = MessageOperation::ForgetWorkflows(KeyList { keys });
            let handled = self.change_messages(forget).await?;
            expiries = &expiries[handled as usize..];
        }
        Ok(())
    }

    /// Commits a message without content for each job.
    async fn send_to_jobs(
        &self,
        jobs: &[JobAddress<'_>],
        kind: impl Fn(JobKind) -> MessageKind,
    ) -> Result<(), Problem> {
        let request = |job: &JobAddress<'_>| {
            let message = Message {
                kind: kind(job.kind) as i32,
                class_number: Some(job.class),
                object: job.object.to_owned(),
                key: job.name.to_owned(),
                workflow: Some(job.name.to_owned()),
                ..Message::default()
            };
            OutgoingMessage {
                message,
                ..OutgoingMessage::default()
            }
        };
        let record = Commit {
            term: self.leader_term()?,
            sends: jobs.iter().map(request).collect(),
            ..Commit::default()
        };
        self.commit_messages(record).await.map(drop)
    }

    /// Appends the output of a task to the events of its object. `ready` is the key of its message,
    /// and `term` is that in which the run has begun. So the output of a run that was cancelled or
    /// replaced is dropped.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn publish(
        &self,
        term: u64,
        ready: ReadyKey,
        (class, object): (ClassId, &ObjectId),
        task: &TaskRun,
        group: Option<u64>,
        output: &[Emitted],
    ) -> Result<(), Problem> {
        let commit = self.commit_beside(term, class, object.as_str(), |record| {
            record.emitted = output.to_vec();
            record.settle = Some(Box::new(SettleMessage {
                key: ready,
                action: SettleAction::Publish as i32,
                task: Some(task.clone()),
                group,
                ..SettleMessage::default()
            }));
        });
        match commit.await? {
            CommitReply::Committed(_) | CommitReply::Rejected(Rejection::Settled) => Ok(()),
            _ => Err(not_leader(None)),
        }
    }

    /// Whether the event that ends a group of tasks is still to come, or still in the event log.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn has_task_group(&self, group: u64) -> Result<bool, OdgmError> {
        // In this order: the entry that removes the record appends the event.
        let unfinished = self.messages().get::<()>(&keys::TASK_GROUP.number(group))?;
        Ok(unfinished.is_some() || has_group_end(self.state(), group)?)
    }

    /// Commits a change of messages that concerns no object, so that only `record.term` and the
    /// settled message are checked.
    async fn commit_messages(&self, mut record: Commit) -> Result<CommitReply, Problem> {
        record.change = Change::Keep as i32;
        match self.commit(record).await? {
            CommitReply::Rejected(Rejection::Term { .. }) => Err(not_leader(None)),
            reply => Ok(reply),
        }
    }

    /// Ends a commit of the outcome of a call. A commit that finds another outcome has no effect,
    /// so its message is settled here. Returns `false` if the message was settled before.
    async fn finish_outcome(
        &self,
        term: u64,
        settle: Option<SettleMessage>,
        reply: CommitReply,
    ) -> Result<bool, Problem> {
        match (reply, settle) {
            (CommitReply::Duplicate(_), Some(settle)) => {
                self.settle(term, settle).await.map(|_| true)
            }
            (CommitReply::Rejected(Rejection::Settled), _) => Ok(false),
            (CommitReply::Rejected(_), _) => Err(busy("the turn of this call is not finished yet")),
            _ => Ok(true),
        }
    }
}

impl MessageReply {
    /// The number that an operation has returned.
    fn number(self) -> Result<u64, Problem> {
        match self {
            Self::Done(number) => Ok(number),
            _ => Err(not_leader(None)),
        }
    }
}

/// The request had no effect, and can succeed later.
fn busy(detail: &str) -> Problem {
    Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
}

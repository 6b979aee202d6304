//! The messages of a partition, for the tasks that deliver and run them. All changes go through the log.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{MIB, PAGE_BYTES_MAX};
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::apply::{
    AcceptMessages, ChangeDeadLetters, DeadLetterKey, DeadLetterRecord, Message, MessageCommand,
    MessageOperation, MessageReply, PurgeQueues, ReadyKey, SettleMessage,
};
use super::reads::{ReadyEntry, ReadyMessage};
use super::timer_reads::NamedTimer;
use crate::commit::{Change, CommitReply, Rejection};
use crate::error::OdgmError;
use crate::index::records::IndexChange;
use crate::locks::object_locks::ATTEMPTS_MAX;
use crate::partition::group_command::{COMMAND_MAX, run_command, run_holding};
use crate::partition::handle::Partition;
use crate::partition::problems::{not_leader, stopped_while_pending, unconfirmed};
use crate::purge::records::PurgeClass;
use crate::raft::{Command, Reply};
use crate::state_machine::EntryNumbers;
use crate::storage::records::{
    CommitRecord, PartitionIndexes, PartitionMessages, PartitionPurge, SharedOperation,
};
use crate::storage::{PageRange, RecordPage};

/// Size of the dead letters that one entry changes. Every replica decodes them. A single one may be larger.
const DEAD_LETTER_BYTES_PER_ENTRY: usize = MIB;
/// Delivery queues that a purge examines for one entry.
const QUEUES_PER_ENTRY: usize = 1_024;
/// How far [`Partition::ready_entries`] looks ahead.
pub const READY_HORIZON: Duration = Duration::from_secs(10);

impl Partition {
    /// Whether the outbox has messages for partitions of other grids.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn has_messages_for_other_grids(&self) -> Result<bool, Problem> {
        let view = self.log.catalog.view();
        let grid_of = |group| view.grid_of(group).map(|grid| &grid.name);
        let own = grid_of(self.group());
        let receivers = self.state().outbox_receivers()?;
        Ok(receivers.into_iter().any(|group| grid_of(group) != own))
    }

    /// Binds a new message to the class that has the receiver's name now, if any. `sender` is the number of the sender's class.
    pub fn bind_to_receiver(&self, message: &mut Message, sender: u64) {
        // The sender's class may have been purged during its turn, so its name no longer identifies it.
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

    /// The partition's time on its leader, in milliseconds since the Unix epoch. Times of messages must be
    /// computed from this one and compared with it, because the clocks of hosts differ.
    pub fn now_ms(&self) -> u64 {
        self.raft().now_ms()
    }

    /// The time of the last applied entry that concerned messages. Messages that become ready later have this
    /// time or a later one.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn clock_ms(&self) -> Result<u64, OdgmError> {
        self.state().clock_ms()
    }

    /// Up to `limit` ready messages without their content, ordered by the time from which they may run. Begins at `from`.
    ///
    /// Those that are due in more than [`READY_HORIZON`] are left out. Each workflow that is woken before its timeout leaves a
    /// tombstone there, which every search would pass.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn ready_entries(
        &self,
        from: ReadyKey,
        limit: usize,
    ) -> Result<Vec<ReadyEntry>, OdgmError> {
        let end = ReadyKey::first_at(self.now_ms() + READY_HORIZON.as_millis() as u64);
        self.state().ready_entries_in(from..end, limit)
    }

    /// A ready message; `None` if it was settled.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn ready_message(&self, key: ReadyKey) -> Result<Option<ReadyMessage>, OdgmError> {
        self.state().ready_message(key)
    }

    /// Whether a message is not settled yet. Unlike [`Self::ready_message`], this does not read the message.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn is_message_ready(&self, key: ReadyKey) -> Result<bool, OdgmError> {
        Ok(self.state().ready_record(key)?.is_some())
    }

    /// The number of senders whose messages wait for an object or run on it, up to `limit`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn waiting_senders(
        &self,
        class: &ClassName,
        object: &ObjectId,
        limit: usize,
    ) -> Result<usize, OdgmError> {
        self.state()
            .waiting_senders(class.as_str(), object.as_str(), limit)
    }

    /// A page of the messages that wait for a class or for one of its objects, ordered by delivery queue.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn inbox_page(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<Message>, OdgmError> {
        self.state()
            .inbox_page(class.as_str(), object.map(ObjectId::as_str), range)
    }

    /// Settles a message without changing an object. Has no effect if the message was settled before.
    ///
    /// # Errors
    /// Those of [`Partition::commit`]; `not-leader` if `term` has ended, or the partition has moved to another log.
    pub async fn settle(&self, term: u64, settle: SettleMessage) -> Result<CommitReply, Problem> {
        let record = CommitRecord {
            term,
            settle: Some(settle.shortened()),
            change: Change::Keep as i32,
            ..CommitRecord::default()
        };
        match self.commit_record(record).await? {
            CommitReply::Rejected(Rejection::Term { .. }) => Err(not_leader(None)),
            reply => Ok(reply),
        }
    }

    /// Returns up to `limit` timers of an object whose names follow `after`, ordered by name, and whether more follow. The
    /// page ends early if their messages are large.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn timers(
        &self,
        class: u64,
        object: &ObjectId,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<NamedTimer>, bool), OdgmError> {
        self.state()
            .timers_of_object(class, object.as_str(), after, limit, PAGE_BYTES_MAX)
    }

    /// Cancels a timer of an object. Returns whether there was one of this name.
    ///
    /// # Errors
    /// Those of [`Partition::commit`]; `unavailable` while a turn holds the object.
    pub async fn cancel_timer(
        &self,
        class: u64,
        object: &ObjectId,
        name: &str,
    ) -> Result<bool, Problem> {
        for _ in 0..ATTEMPTS_MAX {
            let cancels = vec![name.to_owned()];
            let record = CommitRecord {
                cancels,
                ..self.commit_beside_object(class, object)?
            };
            match self.commit_record(record).await? {
                CommitReply::Committed(_) => return Ok(true),
                // the timer does not exist
                CommitReply::Rejected(Rejection::Base { .. }) => return Ok(false),
                CommitReply::Rejected(Rejection::Term { .. }) => return Err(not_leader(None)),
                CommitReply::Rejected(Rejection::Locked) => {
                    let problem = Problem::new(
                        Code::Unavailable,
                        "a turn that called others holds the object",
                    );
                    return Err(problem.with_execution(Execution::NotRun));
                }
                // A new revision of the class was committed since it was read.
                CommitReply::Rejected(_) | CommitReply::Duplicate(_) => {}
            }
        }
        let detail = "the class was deployed too often while the timer was being cancelled";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }

    /// Returns a page of a class's dead letters after `after`, and whether more follow. The page ends at
    /// `items`, or when its size has reached `bytes`.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn dead_letters(
        &self,
        class: &str,
        after: Option<DeadLetterKey>,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<(DeadLetterKey, DeadLetterRecord)>, bool), OdgmError> {
        self.state().dead_letters(class, after, items, bytes)
    }

    /// The highest index that the key of a dead letter can have now.
    pub fn last_dead_letter_index(&self) -> u64 {
        let status = self.status();
        EntryNumbers::new(status.term, status.applied_index).position
    }

    /// Retries or deletes dead letters, with several entries if they are large. Returns how many there were.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether the last entry may have taken effect. Earlier entries have.
    pub async fn change_dead_letters(&self, mut change: ChangeDeadLetters) -> Result<u64, Problem> {
        let state = self.state();
        let mut total = 0;
        while !change.letters.is_empty() {
            let (count, bytes) = state.dead_letters_within(
                &change.class,
                &change.letters,
                DEAD_LETTER_BYTES_PER_ENTRY,
            )?;
            let operation = MessageOperation::ChangeDeadLetters(ChangeDeadLetters {
                class: change.class.clone(),
                letters: change.letters.drain(..count).collect(),
                action: change.action,
            });
            let permit = self
                .wait_for_bytes(self.class_number(&change.class), bytes)
                .await?;
            let MessageReply::Done(changed) = self.run_operation(operation, permit).await? else {
                return Err(not_leader(None));
            };
            total += changed;
        }
        Ok(total)
    }

    /// Deletes the messages and asynchronous calls that wait for a class, except for those of locked objects. Returns their number.
    /// This ends only when it finds no more, so the caller needs a deadline.
    ///
    /// # Errors
    /// Those of [`Self::change_dead_letters`].
    pub async fn purge_inbox(&self, name: &ClassName) -> Result<u64, Problem> {
        let class = self.class_number(name.as_str());
        let mut total = 0;
        // An entry can leave a part of a long queue, under another key. So passes repeat until one deletes nothing.
        loop {
            let before = total;
            let mut from = ReadyKey::default();
            loop {
                let search = self
                    .state()
                    .run_search(move |state| state.ready_entries(from, QUEUES_PER_ENTRY));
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
    fn class_number(&self, name: &str) -> u64 {
        self.log
            .catalog
            .with(|state| state.class_number(name))
            .unwrap_or(0)
    }

    /// Accepts messages from another group's outbox, if they follow the last accepted one. Returns the new
    /// high-water mark. An empty batch only asks for the mark, after the outcome of the sender's previous batch.
    ///
    /// A batch keeps its slot if its caller leaves, so the sender need not transfer it again.
    pub(crate) async fn accept_messages(
        self: &Arc<Self>,
        batch: AcceptMessages,
    ) -> Result<u64, Problem> {
        self.check_space()?;
        self.serving_term()?;
        let accept = async {
            let sender_lock = self.senders.lock(batch.from_group).await;
            // The mark is applied, and therefore committed, even if this host no longer leads.
            let mark = self.state().high_water_mark(batch.from_group)?;
            if batch.is_covered_by(mark) {
                return self.leader_term().map(|_| mark);
            }
            let task = self
                .log
                .spawn(self.clone().propose_batch(batch, sender_lock));
            let result = task.await.ok().flatten();
            result.unwrap_or_else(|| Err(stopped_while_pending(&self.log.poison)))
        };
        timeout(COMMAND_MAX, accept)
            .await
            .unwrap_or_else(|_| Err(unconfirmed()))
    }

    /// Proposes a batch when the log has room for it. Returns the new high-water mark.
    async fn propose_batch(
        self: Arc<Self>,
        batch: AcceptMessages,
        sender_lock: OwnedMutexGuard<()>,
    ) -> Result<u64, Problem> {
        let bytes = batch.messages.iter().map(Message::bytes).sum();
        let permit = self.log.budgets.admit_batch(bytes).await;
        self.check_space()?;
        match self
            .run_operation(MessageOperation::Accept(batch), (sender_lock, permit))
            .await?
        {
            MessageReply::Accepted { high_water_mark } => Ok(high_water_mark),
            MessageReply::StaleTerm | MessageReply::Done(_) | MessageReply::Enqueued(_) => {
                Err(not_leader(None))
            }
        }
    }

    /// Runs an operation that replies with the number of changed records.
    pub(crate) async fn change_messages(
        &self,
        operation: MessageOperation,
    ) -> Result<u64, Problem> {
        match self.run_operation(operation, ()).await? {
            MessageReply::Done(count) => Ok(count),
            MessageReply::StaleTerm | MessageReply::Accepted { .. } | MessageReply::Enqueued(_) => {
                Err(not_leader(None))
            }
        }
    }

    /// Proposes an operation as an entry of its own, and waits until it is applied. The entry keeps `permits` until then.
    pub(super) async fn run_operation(
        &self,
        operation: MessageOperation,
        permits: impl Send + 'static,
    ) -> Result<MessageReply, Problem> {
        let command = MessageCommand {
            term: self.leader_term()?,
            now_ms: self.now_ms(),
            operation: Some(operation),
        };
        let command = Command::from(SharedOperation::Messages(PartitionMessages {
            partition: self.group(),
            command,
        }));
        if let Reply::Messages(reply) = run_holding(self.raft(), command, permits).await? {
            return Ok(reply);
        }
        let unexpected = Problem::new(
            Code::Internal,
            "the partition has sent the reply to another entry",
        );
        Err(unexpected.with_execution(Execution::Unknown))
    }

    /// Proposes a step of the purge of a class, and waits until it is applied.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub(crate) async fn purge(&self, purge: PurgeClass) -> Result<(), Problem> {
        let partition = self.group();
        let operation = SharedOperation::Purge(PartitionPurge { partition, purge });
        run_command(self.raft(), operation.into()).await.map(drop)
    }

    /// Proposes a change of the indexes of a class, and waits until it is applied.
    ///
    /// # Errors
    /// Those of [`Self::purge`].
    pub(crate) async fn change_indexes(&self, change: IndexChange) -> Result<(), Problem> {
        let partition = self.group();
        let operation = SharedOperation::Indexes(PartitionIndexes { partition, change });
        run_command(self.raft(), operation.into()).await.map(drop)
    }
}

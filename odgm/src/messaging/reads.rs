//! Reads the messages of a partition from the state database.

use std::ops::Range;

use bytes::Bytes;
use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::wire::{CloseConnection, JobKind, MessageStage};
use rocksdb::WriteBatch;

use super::apply::{MessageStore, MessageTransaction, Record, Records};
use super::keys;
use super::keys::KeyParts as _;
use crate::error::OdgmError;
use crate::records::{
    CONNECTION_DUE_MS, DELETION_TIMER, DUE_FIELDS_SENDER, DeadLetterKey, DeadLetterRecord,
    EXPIRY_SENDER, EndState, InvocationFailure, JobAddress, JobRecord, JournalEntry, JournalIndex,
    Message, ObjectLetters, OutboxRecord, PendingInvocation, ReadyKey, ReadyRecord, TimerRecord,
};
use crate::storage::scan::decode;
use crate::storage::{PageRange, RecordPage, ReplicaState, Wakeups, scan};

/// A message that may be run.
#[derive(Debug, Clone, PartialEq)]
pub struct ReadyMessage {
    /// Identifies the message until it is settled.
    pub key: ReadyKey,
    /// The message itself.
    pub message: Message,
    /// Number of failed attempts.
    pub attempts: u32,
    /// When its current attempt first timed out in a nested call, by the partition's clock. Such
    /// runs use no attempts.
    pub waiting_since_ms: Option<u64>,
    /// Runs in a row that were counted at their start, and have not ended. Their hosts may have
    /// died of them.
    pub lost_runs: u32,
}

/// A message that may be run, without its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadyEntry {
    /// Identifies the message until it is settled.
    pub key: ReadyKey,
    /// The class of its receiver.
    pub class: ClassName,
    /// The function or task that it calls; none if it is for an object.
    pub function: Option<String>,
    /// The object that it is for; none if it calls a function or a task.
    pub object: Option<String>,
}

/// A message with a name that is not due yet, or that waits because a turn has locked its object.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedTimer {
    /// The name, unique for the object.
    pub name: String,
    /// When it is due, by the partition's clock.
    pub due_ms: u64,
    /// The message.
    pub message: Message,
}

/// A timer without its message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimerEntry {
    pub(crate) key: ReadyKey,
    /// The number of the sender's class.
    pub(crate) class: ClassId,
}

/// The stored messages of a partition. Reads see the newest state, and fail only if the database
/// cannot be read.
#[derive(Clone, Copy)]
pub struct Messages<'s>(pub(crate) &'s ReplicaState);

impl<'s> Messages<'s> {
    /// The key in the database for one of [`keys`].
    pub(super) fn stored_key(self, key: &[u8]) -> Vec<u8> {
        self.0.space().message_record(key)
    }

    /// Reads one record.
    pub(crate) fn get<R: prost::Message + Default>(
        self,
        key: &[u8],
    ) -> Result<Option<R>, OdgmError> {
        self.0.db.newest().get(&self.stored_key(key))
    }

    /// Reads a number; 0 if it is not stored.
    pub(crate) fn number(self, key: &[u8]) -> Result<u64, OdgmError> {
        Ok(self.get(key)?.unwrap_or(0))
    }

    /// The size of a record; 0 if it is not stored.
    pub(crate) fn size(self, key: &[u8]) -> Result<usize, OdgmError> {
        let record = self.0.db.newest().get_bytes(&self.stored_key(key))?;
        Ok(record.map_or(0, |record| record.len()))
    }

    /// Scans the records with this prefix. The scan yields the keys of the database.
    pub(crate) fn prefix(self, prefix: &[u8]) -> scan::Records<'s> {
        self.0.db.newest().prefix(self.stored_key(prefix))
    }

    /// Like [`Self::prefix`]. It reads no record or tombstone from `end` on.
    pub(super) fn range(self, start: &[u8], end: &[u8]) -> scan::Records<'s> {
        let keys = self.stored_key(start)..self.stored_key(end);
        self.0.db.newest().range(keys)
    }

    /// A page of the records with this prefix.
    pub(crate) fn page<R: prost::Message + Default>(
        self,
        prefix: &[u8],
        range: PageRange<'_>,
    ) -> Result<RecordPage<R>, OdgmError> {
        let stored = self.stored_key(prefix);
        let records = self.prefix(prefix).after(&[&stored, range.after].concat());
        let (items, more) = records.page(range.items, range.bytes, |key, value| {
            Ok((key[stored.len()..].to_vec(), decode(value)?))
        })?;
        Ok(RecordPage { items, more })
    }

    /// The time of the last applied entry that concerned messages. Messages that become ready later
    /// have this time or a later one.
    pub fn clock_ms(self) -> Result<u64, OdgmError> {
        self.number(keys::CLOCK.0)
    }

    /// The partitions that there are undelivered messages for.
    pub(crate) fn outbox_receivers(self) -> Result<Vec<PartitionId>, OdgmError> {
        let receivers = self.prefix(keys::OUTBOX.0).map(|mut key, value| {
            let partition = PartitionId(u64::from_be_bytes(keys::take_last(&mut key)?));
            Ok((decode::<OutboxRecord>(value)?.depth() > 0).then_some(partition))
        });
        receivers.filter_map(Result::transpose).collect()
    }

    /// The numbers of the messages for the partition `to`.
    pub(crate) fn outbox(self, to: PartitionId) -> Result<OutboxRecord, OdgmError> {
        Ok(self.get(&keys::OUTBOX.partition(to))?.unwrap_or_default())
    }

    /// The encoded messages for the partition `to` with these numbers, but no more after their size
    /// has reached `bytes`.
    pub(crate) fn outbox_messages(
        self,
        to: PartitionId,
        numbers: impl Iterator<Item = u64>,
        bytes: usize,
    ) -> Result<Vec<Bytes>, OdgmError> {
        let mut batch = Vec::new();
        let mut total = 0;
        for number in numbers {
            let message = MessageStore::get(self.0, &keys::outbox_message(to, number))?;
            let message = message.ok_or_else(|| OdgmError::corrupt("an outbox", "it has a gap"))?;
            total += message.len();
            batch.push(message.into());
            if total >= bytes {
                break;
            }
        }
        Ok(batch)
    }

    /// The number of senders whose messages wait for an object or run on it, up to `limit`.
    pub fn waiting_senders(
        self,
        class: &str,
        object: &str,
        limit: usize,
    ) -> Result<usize, OdgmError> {
        let queues = self.prefix(&keys::QUEUE.text(class).text(object));
        queues.map(|_, _| Ok(1)).take(limit).sum()
    }

    /// Whether an object has sent itself messages that have not run yet.
    pub fn has_own_messages(self, class: &str, object: &str) -> Result<bool, OdgmError> {
        // In the order in which a message moves, so that it is seen in one of the two.
        for kind in [keys::QUEUE_TIMERS, keys::QUEUE] {
            let key = kind.text(class).text(object).text(class).text(object);
            if self.get::<()>(&key)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the timer that deletes an object has fired, and its message has not run yet.
    pub fn has_expiry_message(self, class: &str, object: &str) -> Result<bool, OdgmError> {
        self.has_queue(class, object, EXPIRY_SENDER)
    }

    /// The same for the timer that deletes the due fields of an object.
    pub fn has_due_fields_message(self, class: &str, object: &str) -> Result<bool, OdgmError> {
        self.has_queue(class, object, DUE_FIELDS_SENDER)
    }

    fn has_queue(self, class: &str, object: &str, sender: &str) -> Result<bool, OdgmError> {
        let receiver = keys::QUEUE.text(class).text(object);
        let key = receiver.text(sender).text(object);
        Ok(self.get::<()>(&key)?.is_some())
    }

    /// Whether an object is marked for a deletion that waits for its workflows.
    pub fn is_being_deleted(self, class: ClassId, object: &str) -> Result<bool, OdgmError> {
        let key = keys::timer_name(class, object, DELETION_TIMER);
        Ok(self.get::<ReadyKey>(&key)?.is_some())
    }

    /// When an object was last erased, in milliseconds since the Unix epoch by the partition's
    /// clock. `None` if it never was, or only before `Feature::ErasureTimes`.
    pub fn erased_at_ms(self, class: ClassId, object: &str) -> Result<Option<u64>, OdgmError> {
        self.get(&keys::erasure_time(class, object))
    }

    /// A page of the messages of all classes that wait in one stage.
    pub fn stage_page(
        self,
        stage: MessageStage,
        range: PageRange<'_>,
    ) -> Result<RecordPage<Message>, OdgmError> {
        let kind = match stage {
            MessageStage::Timer => keys::TIMER,
            MessageStage::Parked => keys::PARKED_TIMER,
            MessageStage::Outbox => return self.page(keys::OUTBOX_MESSAGE.0, range),
            MessageStage::Queue => return self.page(keys::QUEUED_MESSAGE.0, range),
        };
        let RecordPage { items, more } = self.page::<TimerRecord>(kind.0, range)?;
        let items = items
            .into_iter()
            .map(|(position, timer)| (position, timer.outgoing.message))
            .collect();
        Ok(RecordPage { items, more })
    }

    /// Up to `limit` unfinished workflows of an object.
    pub fn first_workflows(
        self,
        class: ClassId,
        object: &str,
        limit: usize,
    ) -> Result<Vec<JobRecord>, OdgmError> {
        let workflows = self.prefix(&keys::jobs(class, JobKind::Workflow).text(object));
        workflows.values().take(limit).collect()
    }

    /// A page of the messages that wait for a class or for one of its objects, ordered by delivery
    /// queue.
    pub fn inbox_page(
        self,
        class: &str,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<Message>, OdgmError> {
        self.page(&keys::QUEUED_MESSAGE.text(class).text(object), range)
    }

    /// The first `limit` ready messages in a range of keys.
    pub(crate) fn ready_entries(
        self,
        range: Range<ReadyKey>,
        limit: usize,
    ) -> Result<Vec<ReadyEntry>, OdgmError> {
        let [start, end] = [range.start, range.end].map(|at| keys::READY_MESSAGE.at(at));
        let entries = self.range(&start, &end).map(|key, value| {
            let ready: ReadyRecord = decode(value)?;
            let class = keys::receiver_class(&ready.queue);
            let class = class.ok_or_else(|| OdgmError::corrupt("a ready message", "its queue"))?;
            Ok(ReadyEntry {
                key: keys::parse_at(key)?,
                class,
                function: ready.function,
                object: keys::receiver_object(&ready.queue),
            })
        });
        entries.take(limit).collect()
    }

    /// A ready message; `None` if it was settled.
    pub fn ready_message(self, key: ReadyKey) -> Result<Option<ReadyMessage>, OdgmError> {
        let Some(ready) = self.get::<ReadyRecord>(&keys::READY_MESSAGE.at(key))? else {
            return Ok(None);
        };
        let message = self.get(&keys::queued_message(&ready.queue, ready.number))?;
        Ok(message.map(|message| ReadyMessage {
            key,
            message,
            attempts: ready.attempts,
            waiting_since_ms: ready.waiting_since_ms,
            lost_runs: ready.lost_runs,
        }))
    }

    /// Whether a message is not settled yet. This does not read the message.
    pub fn is_ready(self, key: ReadyKey) -> Result<bool, OdgmError> {
        Ok(self.size(&keys::READY_MESSAGE.at(key))? > 0)
    }

    /// Returns a page of a class's dead letters after `after`, and whether more follow. It has up
    /// to `items` letters and `bytes`, but at least one letter.
    pub fn dead_letters(
        self,
        class: &str,
        after: Option<DeadLetterKey>,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<(DeadLetterKey, DeadLetterRecord)>, bool), OdgmError> {
        let after = after.map(|after| self.stored_key(&keys::dead_letter(class, after)));
        let letters = self
            .prefix(&keys::DEAD_LETTER.text(class))
            .after(&after.unwrap_or_default());
        letters.page(items, bytes, |key, value| {
            let key = keys::parse_dead_letter(key)?;
            Ok((key, self.readable_letter(key, decode(value)?)?))
        })
    }

    /// A dead letter of a class.
    pub fn dead_letter(
        self,
        class: &str,
        key: DeadLetterKey,
    ) -> Result<Option<DeadLetterRecord>, OdgmError> {
        let letter = self.get(&keys::dead_letter(class, key))?;
        letter
            .map(|letter| self.readable_letter(key, letter))
            .transpose()
    }

    /// Removes the content of a letter if it is erased.
    fn readable_letter(
        self,
        key: DeadLetterKey,
        mut letter: DeadLetterRecord,
    ) -> Result<DeadLetterRecord, OdgmError> {
        if self.is_erased(&letter.message.class, letter.message.subject(), key)? {
            letter.redact();
        }
        Ok(letter)
    }

    fn is_erased(self, class: &str, object: &str, key: DeadLetterKey) -> Result<bool, OdgmError> {
        let letters: Option<ObjectLetters> = self.get(&keys::object_letters(class, object))?;
        Ok(letters.is_some_and(|letters| key < letters.erased_before))
    }

    /// The key of a class's newest dead letter. Those of later entries have greater keys.
    pub fn last_dead_letter(self, class: &str) -> Result<Option<DeadLetterKey>, OdgmError> {
        let letters = self.prefix(&keys::DEAD_LETTER.text(class)).reversed();
        let mut keys = letters.map(|key, _| keys::parse_dead_letter(key));
        keys.next().transpose()
    }

    /// An accepted call that has no outcome yet. `object` is empty for a function.
    pub fn pending_invocation(
        self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<PendingInvocation>, OdgmError> {
        let mut pending: Option<PendingInvocation> =
            self.get(&keys::invocation(class, object, invocation))?;
        if let Some(call) = &mut pending
            && let (Some(letter), Some(key)) = (&mut call.dead, call.letter)
            && self.is_erased(&call.class, object, key)?
        {
            letter.redact();
        }
        Ok(pending)
    }

    /// An unfinished task or workflow.
    pub fn job(self, job: JobAddress<'_>) -> Result<Option<JobRecord>, OdgmError> {
        self.get(&keys::job(job))
    }

    /// A page of the unfinished tasks or workflows of a class or of one of its objects, ordered by
    /// object and name.
    pub fn jobs(
        self,
        class: ClassId,
        kind: JobKind,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<JobRecord>, OdgmError> {
        self.page(&keys::jobs(class, kind).text(object), range)
    }

    /// A workflow that has ended, until its retention is over.
    pub fn ended_workflow(self, job: JobAddress<'_>) -> Result<Option<JobRecord>, OdgmError> {
        let read = |state| self.get(&keys::ended_workflow(job, state)).transpose();
        EndState::ALL.into_iter().find_map(read).transpose()
    }

    /// Like [`Self::jobs`], for the workflows that have ended in this state.
    pub fn ended_workflows(
        self,
        class: ClassId,
        state: EndState,
        object: Option<&str>,
        range: PageRange<'_>,
    ) -> Result<RecordPage<JobRecord>, OdgmError> {
        self.page(&keys::ended_workflows(class, state).text(object), range)
    }

    /// The first `limit` expiries of ended workflows in a range of keys.
    pub(crate) fn workflow_expiries(
        self,
        range: Range<ReadyKey>,
        limit: usize,
    ) -> Result<Vec<ReadyKey>, OdgmError> {
        let [start, end] = [range.start, range.end].map(|at| keys::WORKFLOW_EXPIRY.at(at));
        let expiries = self.range(&start, &end).map(|key, _| keys::parse_at(key));
        expiries.take(limit).collect()
    }

    /// The journal of the workflow with this id, with the position of each entry. It remains as
    /// long as the record of the workflow.
    pub fn journal(self, workflow: &str) -> Result<Vec<(u64, JournalEntry)>, OdgmError> {
        self.journal_from(workflow, 0)
    }

    /// The same from the position `first` on.
    pub fn journal_from(
        self,
        workflow: &str,
        first: u64,
    ) -> Result<Vec<(u64, JournalEntry)>, OdgmError> {
        let index: Option<JournalIndex> = self.get(&keys::JOURNAL_INDEX.raw(workflow))?;
        let mut entries = Vec::new();
        for range in index.unwrap_or_default().ranges() {
            if range.end <= first {
                continue;
            }
            let positions = [range.start.max(first), range.end];
            let [start, end] = positions.map(|at| keys::journal_entry(workflow, at));
            let mut records = self.range(&start, &end);
            while let Some((mut key, value)) = records.next_record()? {
                let position = u64::from_be_bytes(keys::take_last(&mut key)?);
                entries.push((position, decode(value)?));
            }
        }
        Ok(entries)
    }

    /// The last failure of a queued message that gets another attempt.
    pub fn backing_off(self, message: &Message) -> Result<Option<InvocationFailure>, OdgmError> {
        self.get(&keys::FAILURE.raw(&message.id))
    }

    /// The first timers in a range of keys: up to `items` and `bytes`, but at least one.
    pub(crate) fn timer_entries(
        self,
        range: Range<ReadyKey>,
        items: usize,
        bytes: usize,
    ) -> Result<Vec<TimerEntry>, OdgmError> {
        let timers = self.range(&keys::TIMER.at(range.start), &keys::TIMER.at(range.end));
        let page = timers.page(items, bytes, |key, value| {
            let TimerRecord { class, .. } = decode(value)?;
            keys::parse_at(key).map(|key| TimerEntry { key, class })
        })?;
        Ok(page.0)
    }

    /// The connections of all objects that were added after the one with the key `after`, oldest
    /// first. Each has its key, and the request that would close it.
    pub(crate) fn connections_after(
        self,
        after: ReadyKey,
    ) -> Result<Vec<(ReadyKey, CloseConnection)>, OdgmError> {
        let timers = self
            .prefix(&keys::TIMER.number(CONNECTION_DUE_MS))
            .after(&self.stored_key(&keys::TIMER.at(after)));
        let connections = timers.map(|key, value| {
            let at = keys::parse_at(key)?;
            let TimerRecord { outgoing, class } = decode(value)?;
            let message = outgoing.message;
            // A guest can set a timer for the same time.
            let Some(connection) = message.connection else {
                return Ok(None);
            };
            let request = CloseConnection {
                class: message.class,
                class_id: class,
                object: message.object,
                id: connection.id,
            };
            Ok(Some((at, request)))
        });
        connections.filter_map(Result::transpose).collect()
    }

    /// The key of the first timer in a range.
    pub(crate) fn first_timer(self, range: Range<ReadyKey>) -> Result<Option<ReadyKey>, OdgmError> {
        let timers = self.range(&keys::TIMER.at(range.start), &keys::TIMER.at(range.end));
        timers.map(|key, _| keys::parse_at(key)).next().transpose()
    }

    /// The number of timers in a range, up to `limit`.
    pub(crate) fn count_timers(
        self,
        range: Range<ReadyKey>,
        limit: usize,
    ) -> Result<usize, OdgmError> {
        let timers = self.range(&keys::TIMER.at(range.start), &keys::TIMER.at(range.end));
        timers.map(|_, _| Ok(1_usize)).take(limit).sum()
    }

    /// Returns up to `items` timers of an object whose names follow `after`, ordered by name, and
    /// whether more follow. The page ends when the size of their messages has reached `bytes`.
    pub fn timers(
        self,
        class: ClassId,
        object: &str,
        after: &str,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<NamedTimer>, bool), OdgmError> {
        // The timers that the platform sets are not listed. Only their names begin with a zero
        // byte.
        let after = after.as_bytes().max(&[0, u8::MAX]);
        let range = PageRange {
            after,
            items,
            bytes: usize::MAX,
        };
        let names = self.page::<ReadyKey>(&keys::timer_name(class, object, ""), range)?;
        let mut timers = Vec::new();
        let mut total = 0;
        for (name, at) in names.items {
            if total >= bytes {
                return Ok((timers, true));
            }
            let timer = match self.get(&keys::TIMER.at(at))? {
                None => self.get(&keys::PARKED_TIMER.class(class).text(object).at(at))?,
                waiting => waiting,
            };
            // Otherwise it has fired since its name was read.
            if let Some(TimerRecord { outgoing, .. }) = timer {
                total += outgoing.message.bytes();
                timers.push(NamedTimer {
                    name: String::from_utf8_lossy(&name).into_owned(),
                    due_ms: at.at_ms,
                    message: outgoing.message,
                });
            }
        }
        Ok((timers, names.more))
    }

    /// Adds an entry's changes to a batch. Returns the listeners to notify once the batch is
    /// written.
    pub(crate) fn put(
        self,
        batch: &mut WriteBatch,
        mut messages: MessageTransaction<'_>,
    ) -> Wakeups {
        let usage = std::mem::take(&mut messages.usage);
        self.0.usage.put(batch, self.0.space(), usage);
        let (changes, wakeups) = messages.finish();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(self.stored_key(&key), value),
                None => batch.delete(self.stored_key(&key)),
            }
        }
        wakeups
    }

    /// Copies the first records of a scan, with their [`keys`].
    fn copy(self, records: scan::Records<'_>, limit: usize) -> Result<Records, OdgmError> {
        let skip = self.stored_key(&[]).len();
        let copies = records.map(|key, value| Ok((key[skip..].to_vec(), value.to_vec())));
        copies.take(limit).collect()
    }
}

impl MessageStore for ReplicaState {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, OdgmError> {
        let key = Messages(self).stored_key(key);
        let value = self.db.newest().get_bytes(&key)?;
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan(&self, from: &[u8], prefix: &[u8], limit: usize) -> Result<Records, OdgmError> {
        let stored = Messages(self);
        let records = stored.prefix(prefix).starting_at(stored.stored_key(from));
        stored.copy(records, limit)
    }

    fn first(&self, keys: Range<&[u8]>) -> Result<Option<Record>, OdgmError> {
        let stored = Messages(self);
        Ok(stored.copy(stored.range(keys.start, keys.end), 1)?.pop())
    }

    fn is_object_locked(&self, class: ClassId, object: &str) -> Result<bool, OdgmError> {
        Ok(self.locks.has_object(class, object))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::ObjectId;

    use super::*;
    use crate::messaging::send;
    use crate::objects::reader::Reader;
    use crate::records::{EXPIRY_TIMER, OutgoingMessage, field_timer};
    use crate::testing::{TestDataDir, message_entry};

    /// A message from an object to object `o`, which waits or runs at once.
    fn outgoing(from: &str, due_ms: u64, key: Option<&str>) -> OutgoingMessage {
        let message = Message {
            from_class: "C".into(),
            from_object: from.into(),
            class: "C".into(),
            object: "o".into(),
            method: "m".into(),
            ..Message::default()
        };
        OutgoingMessage {
            message,
            to_partition: PartitionId(1),
            due_ms,
            key: key.map(str::to_owned),
        }
    }

    #[test]
    fn timers_that_delete_the_object_or_a_field_are_not_listed() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        message_entry(&state, 1, 1_000, |messages| {
            send(
                messages,
                ClassId(1),
                &OutgoingMessage::expiry("C", "o", PartitionId(1), 7_000),
            )
            .unwrap();
            send(
                messages,
                ClassId(1),
                &OutgoingMessage::field_expiry("C", "o", PartitionId(1), "k", 8_000),
            )
            .unwrap();
            send(messages, ClassId(1), &outgoing("o", 9_000, Some("k"))).unwrap();
        });
        let (timers, _) = Messages(&state)
            .timers(ClassId(1), "o", "", 9, usize::MAX)
            .unwrap();
        assert_eq!(
            timers
                .iter()
                .map(|timer| timer.name.as_str())
                .collect::<Vec<_>>(),
            ["k"]
        );
        let reader = Reader::newest(state.clone());
        let due_ms = |name: &str| {
            reader
                .timer_due_ms(ClassId(1), &ObjectId::parse("o").unwrap(), name)
                .unwrap()
        };
        assert_eq!(
            (due_ms(EXPIRY_TIMER), due_ms(&field_timer("k"))),
            (Some(7_000), Some(8_000))
        );
    }

    #[test]
    fn senders_of_waiting_messages_are_counted() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        message_entry(&state, 1, 1_000, |messages| {
            for (from, due_ms) in [("a", 0), ("a", 0), ("b", 0), ("c", 9_000)] {
                send(messages, ClassId(1), &outgoing(from, due_ms, None)).unwrap();
            }
        });
        assert_eq!(
            Messages(&state).waiting_senders("C", "o", 9).unwrap(),
            2,
            "one timer is not due"
        );
        assert_eq!(Messages(&state).waiting_senders("C", "o", 1).unwrap(), 1);
        assert_eq!(
            Messages(&state).waiting_senders("C", "other", 9).unwrap(),
            0
        );
    }

    #[test]
    fn page_of_an_objects_timers_ends_at_its_number_or_size() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        message_entry(&state, 1, 1_000, |messages| {
            for name in ["a", "b", "c"] {
                send(messages, ClassId(1), &outgoing("o", 9_000, Some(name))).unwrap();
            }
        });
        let page = |after, limit, bytes| {
            let (timers, more) = Messages(&state)
                .timers(ClassId(1), "o", after, limit, bytes)
                .unwrap();
            (timers.len(), more)
        };
        assert_eq!(page("", 3, usize::MAX), (3, false));
        assert_eq!(page("", 2, usize::MAX), (2, true));
        assert_eq!(page("", 3, 1), (1, true));
        assert_eq!(page("b", 3, 1), (1, false));
    }
}

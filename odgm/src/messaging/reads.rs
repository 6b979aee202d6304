//! A group's messages in the state database: reads and writes of the messaging state machine, and pages of
//! messages for the tasks that deliver and run them.

use std::ops::{ControlFlow, Range};

use oprc_types::id::ClassName;
use rocksdb::WriteBatch;

use super::apply::{
    DeadLetterKey, DeadLetterRecord, Message, MessageStore, MessageTransaction, OutboxRecord,
    ReadyKey, ReadyRecord, Record, Records, SettleMessage, Wakeups, message_keys, reads_message,
};
use crate::error::OdgmError;
use crate::storage::call_pages::{PageRange, count_within};
use crate::storage::group_state::{GroupState, decode};
use crate::storage::records::NumberRecord;
use crate::storage::state_db::scan_through;

/// A message that may be run.
#[derive(Debug, Clone, PartialEq)]
pub struct ReadyMessage {
    /// Identifies the message until it is settled.
    pub key: ReadyKey,
    /// The message itself.
    pub message: Message,
    /// Number of failed attempts.
    pub attempts: u32,
    /// When its current attempt first timed out in a nested call, by the partition's clock. Such runs use no attempts.
    pub waiting_since_ms: Option<u64>,
    /// Runs in a row that were counted at their start, and have not ended. Their hosts may have died of them.
    pub lost_runs: u32,
}

/// A message that may be run, without its content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadyEntry {
    /// Identifies the message until it is settled.
    pub key: ReadyKey,
    /// The class of its receiver.
    pub class: ClassName,
}

impl MessageStore for GroupState {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, OdgmError> {
        Ok(self
            .db
            .get(&self.space().message_record(key))?
            .map(|bytes| bytes.to_vec()))
    }

    fn scan(&self, from: &[u8], within: &[u8], limit: usize) -> Result<Records, OdgmError> {
        self.scan_page(from, within, limit, usize::MAX)
    }

    fn first(&self, keys: Range<&[u8]>) -> Result<Option<Record>, OdgmError> {
        let space = self.space();
        let skip = space.message_record(&[]).len();
        let keys = space.message_record(keys.start)..space.message_record(keys.end);
        let stored = self.db.newest().scan_between(keys);
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(stored
            .item()
            .map(|(key, value)| (key[skip..].to_vec(), value.to_vec())))
    }

    fn is_object_locked(&self, class: u64, object: &str) -> Result<bool, OdgmError> {
        Ok(self.has_lock_on(class, object))
    }
}

impl GroupState {
    /// Like [`MessageStore::scan`], but reads no further record after their size has reached `bytes`.
    fn scan_page(
        &self,
        from: &[u8],
        within: &[u8],
        items: usize,
        bytes: usize,
    ) -> Result<Records, OdgmError> {
        let space = self.space();
        let skip = space.message_record(&[]).len();
        let start = space.message_record(from);
        let mut stored = self.db.newest().scan(start, space.message_record(within));
        let mut found = Vec::new();
        let mut total = 0;
        while let Some((key, value)) = stored.item().filter(|_| items > 0) {
            found.push((key[skip..].to_vec(), value.to_vec()));
            total += value.len();
            if found.len() == items || total >= bytes {
                break; // A step would read the next record, which can be large.
            }
            stored.advance();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(found)
    }

    /// Calls `visit` with the key and the value of each message record that has this prefix, until it breaks. The scan does
    /// not push other records out of the cache.
    ///
    /// # Errors
    /// Those of `visit`; the database cannot be read.
    pub(super) fn visit_message_records(
        &self,
        prefix: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, OdgmError>,
    ) -> Result<(), OdgmError> {
        let start = self.space().message_record(prefix);
        let skip = start.len() - prefix.len();
        let mut options = scan_through(start.clone());
        options.fill_cache(false);
        let mut stored = self.db.records(options);
        stored.seek(start);
        while let Some((key, value)) = stored.item()
            && visit(&key[skip..], value)?.is_continue()
        {
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))
    }

    /// Adds an entry's changes of messages to a batch. Returns the listeners to notify once the batch is
    /// written.
    pub(crate) fn put_messages(
        &self,
        batch: &mut WriteBatch,
        mut messages: MessageTransaction<'_>,
    ) -> Wakeups {
        self.usage
            .put(batch, self.space(), std::mem::take(&mut messages.usage));
        let (changes, wakeups) = messages.finish();
        let space = self.space();
        for (key, value) in changes {
            match value {
                Some(value) => batch.put(space.message_record(&key), value),
                None => batch.delete(space.message_record(&key)),
            }
        }
        wakeups
    }

    /// The group's clock, in milliseconds since the Unix epoch.
    pub(crate) fn clock_ms(&self) -> Result<u64, OdgmError> {
        let clock: Option<NumberRecord> =
            self.message_record(&message_keys::clock(), "the clock")?;
        Ok(clock.map_or(0, |clock| clock.value))
    }

    /// The number of the last message that this group has accepted from the group `from`.
    pub(crate) fn high_water_mark(&self, from: u64) -> Result<u64, OdgmError> {
        let mark: Option<NumberRecord> =
            self.message_record(&message_keys::high_water_mark(from), "a high-water mark")?;
        Ok(mark.map_or(0, |mark| mark.value))
    }

    /// The groups that there are undelivered messages for.
    pub(crate) fn outbox_receivers(&self) -> Result<Vec<u64>, OdgmError> {
        let prefix = message_keys::outboxes_prefix();
        let mut groups = Vec::new();
        for (key, value) in self.scan(&prefix, &prefix, usize::MAX)? {
            let outbox: OutboxRecord = decode(&value, "an outbox")?;
            if outbox.trimmed < outbox.last {
                groups.push(
                    message_keys::parse_outbox(&key)
                        .ok_or_else(|| OdgmError::corrupt("an outbox", "its key"))?,
                );
            }
        }
        Ok(groups)
    }

    /// The numbers of the messages for the group `to`.
    pub(crate) fn outbox(&self, to: u64) -> Result<OutboxRecord, OdgmError> {
        let outbox: Option<OutboxRecord> =
            self.message_record(&message_keys::outbox(to), "an outbox")?;
        Ok(outbox.unwrap_or_default())
    }

    /// Encoded messages for the group `to` from number `first` on: at most `items`, and no more after their
    /// total size has reached `bytes`. Their numbers must not have a gap.
    pub(crate) fn outbox_messages(
        &self,
        to: u64,
        first: u64,
        items: usize,
        bytes: usize,
    ) -> Result<Vec<Vec<u8>>, OdgmError> {
        let from = message_keys::outbox_message(to, first);
        let stored = self.scan_page(
            &from,
            &message_keys::outbox_messages_prefix(to),
            items,
            bytes,
        )?;
        let mut page = Vec::with_capacity(stored.len());
        for (number, (key, value)) in (first..).zip(stored) {
            if key != message_keys::outbox_message(to, number) {
                return Err(OdgmError::corrupt(
                    "an outbox",
                    format!("message {number} is missing"),
                ));
            }
            page.push(value);
        }
        Ok(page)
    }

    /// The last time of a schedule that was decided; 0 if there is none.
    pub(crate) fn schedule_decided_ms(&self, class: u64, name: &str) -> Result<u64, OdgmError> {
        let decided: Option<NumberRecord> =
            self.message_record(&message_keys::schedule(class, name), "a schedule")?;
        Ok(decided.map_or(0, |decided| decided.value))
    }

    /// The number of senders whose messages wait for an object, up to `limit`.
    pub(crate) fn waiting_senders(
        &self,
        class: &str,
        object: &str,
        limit: usize,
    ) -> Result<usize, OdgmError> {
        let prefix = message_keys::object_queues_prefix(class, object);
        Ok(self.scan(&prefix, &prefix, limit)?.len())
    }

    /// Up to `limit` messages that may run now or later, from `from` on, in order of time.
    pub(crate) fn ready_entries(
        &self,
        from: ReadyKey,
        limit: usize,
    ) -> Result<Vec<ReadyEntry>, OdgmError> {
        self.ready_entries_in(from..ReadyKey::END, limit)
    }

    /// Like [`Self::ready_entries`], and reads no record or tombstone behind the range.
    pub(crate) fn ready_entries_in(
        &self,
        keys: Range<ReadyKey>,
        limit: usize,
    ) -> Result<Vec<ReadyEntry>, OdgmError> {
        let corrupt = |part: &str| OdgmError::corrupt("a message that is ready", part);
        let space = self.space();
        let skip = space.message_record(&[]).len();
        let stored_key = |key| space.message_record(&message_keys::ready_message(key));
        let keys = stored_key(keys.start)..stored_key(keys.end.max(keys.start));
        let mut stored = self.db.newest().scan_between(keys);
        let mut found = Vec::new();
        while let Some((key, value)) = stored.item() {
            let key = message_keys::parse_ready_message(&key[skip..])
                .ok_or_else(|| corrupt("its key"))?;
            let ReadyRecord { queue, .. } = decode(value, "a message that is ready")?;
            let class = message_keys::receiver_class(&queue).ok_or_else(|| corrupt("its queue"))?;
            found.push(ReadyEntry { key, class });
            if found.len() >= limit {
                break;
            }
            stored.advance();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(found)
    }

    /// A message that may run. `None` if it was settled.
    pub(crate) fn ready_message(&self, key: ReadyKey) -> Result<Option<ReadyMessage>, OdgmError> {
        let record = self.ready_record(key)?;
        let Some(ReadyRecord {
            queue,
            number,
            attempts,
            waiting_since_ms,
            lost_runs,
            ..
        }) = record
        else {
            return Ok(None);
        };
        let message: Option<Message> =
            self.message_record(&message_keys::queued_message(&queue, number), "a message")?;
        Ok(message.map(|message| ReadyMessage {
            key,
            message,
            attempts,
            waiting_since_ms,
            lost_runs,
        }))
    }

    /// Names the message with this key. `None` if it was settled.
    pub(crate) fn ready_record(&self, key: ReadyKey) -> Result<Option<ReadyRecord>, OdgmError> {
        self.message_record(&message_keys::ready_message(key), "a message that is ready")
    }

    /// Size of the message that each replica reads for a settlement; 0 if they read none.
    pub(crate) fn settled_bytes(&self, settle: &SettleMessage) -> Result<usize, OdgmError> {
        match self.ready_record(settle.key)? {
            Some(ready) if reads_message(settle) => {
                let key = message_keys::queued_message(&ready.queue, ready.number);
                let message = self.db.get(&self.space().message_record(&key))?;
                Ok(message.map_or(0, |message| message.len()))
            }
            _ => Ok(0),
        }
    }

    /// Returns a page of a class's dead letters after `after`, and whether more follow. The page ends at
    /// `items`, or when its size has reached `bytes`, but has at least one dead letter.
    pub(crate) fn dead_letters(
        &self,
        class: &str,
        after: Option<DeadLetterKey>,
        items: usize,
        bytes: usize,
    ) -> Result<(Vec<(DeadLetterKey, DeadLetterRecord)>, bool), OdgmError> {
        let prefix = message_keys::class_dead_letters_prefix(class);
        let after =
            after.map(|after| message_keys::dead_letter(class, after).split_off(prefix.len()));
        let range = PageRange {
            after: &after.unwrap_or_default(),
            items,
            bytes,
        };
        let stored_prefix = self.space().message_record(&prefix);
        let page = self.record_page(&stored_prefix, range, |value| {
            decode(value, "a dead letter")
        })?;
        let mut letters = Vec::new();
        for (position, record) in page.items {
            let key = message_keys::parse_dead_letter(&[prefix.as_slice(), &position].concat())
                .ok_or_else(|| OdgmError::corrupt("a dead letter", "its key"))?;
            letters.push((key, record));
        }
        Ok((letters, page.more))
    }

    /// How many of these dead letters, from the first one, have up to `bytes` together. At least one, if there is any. Also
    /// returns their size.
    pub(crate) fn dead_letters_within(
        &self,
        class: &str,
        letters: &[DeadLetterKey],
        bytes: usize,
    ) -> Result<(usize, usize), OdgmError> {
        let mut sizes = Vec::new();
        let count = count_within(letters, bytes, |letter| {
            let key = self
                .space()
                .message_record(&message_keys::dead_letter(class, *letter));
            let size = self.db.get(&key)?.map_or(0, |record| record.len());
            sizes.push(size);
            Ok(size)
        })?;
        Ok((count, sizes.iter().take(count).sum()))
    }

    /// Reads and decodes a record of the messaging state machine.
    pub(crate) fn message_record<R: prost::Message + Default>(
        &self,
        key: &[u8],
        what: &str,
    ) -> Result<Option<R>, OdgmError> {
        MessageStore::get(self, key)?
            .map(|bytes| decode(&bytes, what))
            .transpose()
    }
}

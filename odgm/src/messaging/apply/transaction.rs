//! The state of a partition's messages while one log entry is applied: the stored records, and
//! above them the changes that the entry has made so far.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Event;

use crate::error::OdgmError;
use crate::messaging::keys;
use crate::records::{ClassUsage, Message, MessageKind, ReadyKey, Totals};
use crate::storage::Wakeups;
use crate::storage::scan::decode;

/// A key and its value.
pub(crate) type Record = (Vec<u8>, Vec<u8>);
/// Records with their keys.
pub(crate) type Records = Vec<Record>;

/// The stored records of a partition's messages. Keys are those of [`keys`].
pub(crate) trait MessageStore {
    /// Reads one record.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, OdgmError>;
    /// Reads up to `limit` records whose keys begin with `prefix`, in key order, from key `from`
    /// on.
    fn scan(&self, from: &[u8], prefix: &[u8], limit: usize) -> Result<Records, OdgmError>;
    /// Reads the first record of a range, and none behind the range.
    fn first(&self, keys: Range<&[u8]>) -> Result<Option<Record>, OdgmError>;
    /// Whether a turn has locked the object, so that its timers must not fire.
    fn is_object_locked(&self, class: ClassId, object: &str) -> Result<bool, OdgmError>;
}

/// The changes that one log entry makes to a partition's messages.
pub(crate) struct MessageTransaction<'s> {
    /// The state before this entry.
    pub(super) store: &'s dyn MessageStore,
    /// The partition's id.
    pub(super) partition: PartitionId,
    /// The entry's position in the log: [`crate::state_machine::EntryNumbers::position`].
    index: u64,
    /// Messages to other partitions have higher numbers than this. It is 0 until the first
    /// recovery.
    pub(crate) sequences_after: u64,
    /// Number of keys that the entry has created.
    created_keys: u32,
    /// The proposing leader's clock.
    proposed_ms: u64,
    /// The partition's clock, once it was read.
    now_ms: Option<u64>,
    /// New values by key; `None` for a deleted record.
    changes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    pub(super) wakeups: Wakeups,
    /// The messages for other partitions, while [`super::outbox::hold_departures`] keeps them out
    /// of the outboxes.
    pub(super) departures: Option<Vec<(PartitionId, Message)>>,
    /// How the entry changes the counters of classes.
    pub(crate) usage: BTreeMap<ClassId, ClassUsage>,
    /// The ends of task groups, which the caller moves to the event log.
    pub(crate) events: Vec<Event>,
}

impl<'s> MessageTransaction<'s> {
    /// Begins the entry at log position `index` of `partition`. `proposed_ms` is the proposing
    /// leader's clock.
    pub(crate) fn new(
        store: &'s dyn MessageStore,
        partition: PartitionId,
        index: u64,
        proposed_ms: u64,
    ) -> Self {
        Self {
            store,
            partition,
            index,
            sequences_after: 0,
            created_keys: 0,
            proposed_ms,
            now_ms: None,
            changes: BTreeMap::new(),
            wakeups: Wakeups::default(),
            departures: None,
            usage: BTreeMap::new(),
            events: Vec::new(),
        }
    }

    /// Returns the changed records by key, `None` for those to delete, and the tasks to wake once
    /// they are stored.
    pub(crate) fn finish(self) -> (BTreeMap<Vec<u8>, Option<Vec<u8>>>, Wakeups) {
        debug_assert!(self.departures.is_none(), "held messages would be lost");
        (self.changes, self.wakeups)
    }

    /// The partition's clock in this entry. It follows the leaders' clocks, but never goes back.
    pub(crate) fn now_ms(&mut self) -> Result<u64, OdgmError> {
        if let Some(now_ms) = self.now_ms {
            return Ok(now_ms);
        }
        let stored_ms = self.number(keys::CLOCK.0)?;
        let now_ms = stored_ms.max(self.proposed_ms);
        if now_ms > stored_ms {
            self.put(keys::CLOCK.into(), &now_ms);
        }
        self.now_ms = Some(now_ms);
        Ok(now_ms)
    }

    /// Creates a key that sorts after all earlier keys with the same time.
    pub(super) fn new_key(&mut self, at_ms: u64) -> ReadyKey {
        let nth = self.created_keys;
        self.created_keys += 1;
        ReadyKey {
            at_ms,
            index: self.index,
            nth,
        }
    }

    /// Sets a message's id and the time at which it was sent. Returns the key that the id is
    /// derived from.
    pub(super) fn assign_id(&mut self, message: &mut Message) -> Result<ReadyKey, OdgmError> {
        let now_ms = self.now_ms()?;
        let key = self.new_key(now_ms);
        message.id = format!("m{:x}.{:x}.{:x}", self.partition.0, key.index, key.nth);
        message.sent_ms = now_ms;
        Ok(key)
    }

    /// Reads a record with the entry's changes.
    pub(super) fn get<R: prost::Message + Default>(
        &self,
        key: &[u8],
    ) -> Result<Option<R>, OdgmError> {
        match self.changes.get(key) {
            Some(changed) => changed.as_deref().map(decode).transpose(),
            None => self.store.get(key)?.as_deref().map(decode).transpose(),
        }
    }

    /// Reads the first record of a range, with the entry's changes.
    pub(super) fn first(&self, keys: Range<&[u8]>) -> Result<Option<Record>, OdgmError> {
        let mut stored = self.store.first(keys.clone())?;
        while let Some((key, _)) = stored.take_if(|(key, _)| self.changes.contains_key(key)) {
            let next = [&key[..], &[0]].concat();
            stored = self.store.first(&next[..]..keys.end)?;
        }

        let end = stored.as_ref().map_or(keys.end, |(key, _)| &key[..]);
        let changed = self.changes.range(keys.start.to_vec()..);
        let written = changed
            .take_while(|(key, _)| &key[..] < end)
            .find_map(|(key, value)| Some((key.clone(), value.clone()?)));
        Ok(written.or(stored))
    }

    pub(super) fn put(&mut self, key: Vec<u8>, record: &impl prost::Message) {
        self.changes.insert(key, Some(record.encode_to_vec()));
    }

    pub(super) fn delete(&mut self, key: Vec<u8>) {
        self.changes.insert(key, None);
    }

    /// Counts a message that enters (1) or leaves (-1) an outbox or a delivery queue. A workflow
    /// that waits is no backlog.
    pub(super) fn count_waiting(&mut self, message: &Message, change: i64) {
        self.count_stored(message, change);
        if message.is_call() && message.kind() != MessageKind::ResumedWorkflow {
            self.usage.entry(message.owner()).or_default().backlog += change;
        }
    }

    /// Counts a timer or a dead letter that is stored (1) or deleted (-1).
    pub(super) fn count_stored(&mut self, message: &Message, change: i64) {
        let bytes = (message.bytes() as u64).cast_signed();
        self.count_bytes(message.owner(), change * bytes);
    }

    /// Adds to the stored bytes of a class.
    pub(super) fn count_bytes(&mut self, class: ClassId, bytes: i64) {
        self.usage.entry(class).or_default().message_bytes += bytes;
    }

    /// Counts a message of this size that enters (1) or leaves (-1) some [`Totals`]. Empty ones are
    /// not stored.
    pub(super) fn count_in(
        &mut self,
        key: Vec<u8>,
        bytes: usize,
        change: i64,
    ) -> Result<(), OdgmError> {
        let before: Totals = self.get(&key)?.unwrap_or_default();
        let bytes = change * (bytes as u64).cast_signed();
        let bytes = before.bytes.saturating_add_signed(bytes);
        match before.count.saturating_add_signed(change) {
            0 => self.delete(key),
            count => self.put(key, &Totals { count, bytes }),
        }
        Ok(())
    }

    /// Changes the record under `key`, if there is one.
    pub(super) fn update<R: prost::Message + Default>(
        &mut self,
        key: Option<Vec<u8>>,
        change: impl FnOnce(&mut R),
    ) -> Result<(), OdgmError> {
        if let Some(key) = key
            && let Some(mut record) = self.get(&key)?
        {
            change(&mut record);
            self.put(key, &record);
        }
        Ok(())
    }

    /// Reads a number; 0 if it is not stored.
    pub(super) fn number(&self, key: &[u8]) -> Result<u64, OdgmError> {
        Ok(self.get(key)?.unwrap_or(0))
    }

    /// The keys that begin with `prefix`, with the entry's changes.
    pub(super) fn keys(&self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, OdgmError> {
        let stored = self.store.scan(prefix, prefix, usize::MAX)?;
        let mut keys: BTreeSet<_> = stored.into_iter().map(|(key, _)| key).collect();
        let changed = self.changes.range(prefix.to_vec()..).map(|(key, _)| key);
        keys.extend(changed.take_while(|key| key.starts_with(prefix)).cloned());
        keys.retain(|key| self.changes.get(key) != Some(&None));
        Ok(Vec::from_iter(keys))
    }
}

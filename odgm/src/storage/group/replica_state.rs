//! The state of one group or partition in the state database: its replica generations and its last
//! applied entry.
//!
//! A partition has a state of its own, and its Raft group has another one with the last applied
//! entry.
//!
//! An installed snapshot is written to a new generation while the current one still serves reads.
//! [`ReplicaState::activate`] then switches to it with one durable write, so a crash leaves either
//! the old state or the new one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::id::ClassId;
use parking_lot::Mutex;
use prost::Message;
use rocksdb::WriteBatch;
use tokio::sync::watch;

use super::event_notify::EventNotify;
use super::lock_index::LockIndex;
use super::message_notify::MessageNotify;
use super::pack_index::PackIndex;
use crate::error::{OdgmError, blocking};
use crate::load_statistics::CommitRate;
use crate::records::{AppliedRecord, GenerationRecord, GroupPartitions, NumberRecord};
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::key_encoding::{last_number, prefix_end};
use crate::storage::key_layout::{KeySpace, StateId};
use crate::storage::object_cache::{CachedState, SnapshotCache};
use crate::storage::read_meter::read_within;
use crate::storage::scan::decode;
use crate::storage::state_db::StateDb;
use crate::storage::usage_index::{UsageIndex, UsageTable};

/// The state of one Raft group or partition on this host.
pub(crate) struct ReplicaState {
    pub(crate) db: Arc<StateDb>,
    id: StateId,
    /// The current generation.
    generation: AtomicU64,
    /// The next generation. Each number is used for one installation, even if it fails.
    next_generation: Mutex<u64>,
    /// The state as of the last checkpoint, which is durable. The snapshot that the checkpoint
    /// requests takes it.
    checkpoint: Mutex<Option<StateView>>,
    pub(crate) event_notify: EventNotify,
    message_notify: MessageNotify,
    commit_rate: CommitRate,
    /// The last result of [`Self::sample_size`].
    pub(super) size_bytes: Mutex<Option<u64>>,
    pub(crate) locks: LockIndex,
    pub(crate) packs: PackIndex,
    pub(crate) usage: UsageIndex,
    pub(crate) cached: Arc<CachedState>,
    /// See `verification_state.rs`.
    pub(crate) quarantine: watch::Sender<Option<u64>>,
}

/// A state at one time. While a view lives, the database keeps the old versions that it sees.
#[derive(Clone)]
pub(crate) struct StateView {
    pub(crate) view: Arc<DatabaseSnapshot>,
    /// Its generation at that time.
    pub(crate) space: KeySpace,
}

impl ReplicaState {
    /// Opens the current generation of a state; a new state begins with generation 1. Deletes all
    /// others.
    pub(crate) fn open(db: &Arc<StateDb>, id: impl Into<StateId>) -> Result<Self, OdgmError> {
        let id = id.into();
        let current: Option<GenerationRecord> =
            db.newest().get(&KeySpace::generation_pointer(id))?;
        let generation = current.map_or(FIRST_GENERATION, |current| current.generation);
        let state = Self {
            db: db.clone(),
            id,
            generation: AtomicU64::new(generation),
            next_generation: Mutex::new(generation + 1),
            checkpoint: Mutex::new(None),
            event_notify: EventNotify::default(),
            message_notify: MessageNotify::default(),
            commit_rate: CommitRate::default(),
            size_bytes: Mutex::new(None),
            locks: LockIndex::default(),
            packs: PackIndex::default(),
            usage: UsageIndex::new(db.usage.clone()),
            cached: Arc::new(CachedState::new(&db.objects)),
            quarantine: watch::Sender::new(None),
        };
        state.delete_other_generations()?;
        state.load_usage()?;
        state.locks.load(state.db.newest(), state.space())?;
        state.packs.load(state.db.newest(), state.space())?;
        state.load_quarantine()?;
        Ok(state)
    }

    /// Follows the quarantine: the index of the entry after which the state differed, or `None`.
    pub(crate) fn watch_quarantine(&self) -> watch::Receiver<Option<u64>> {
        self.quarantine.subscribe()
    }

    /// The index of the entry after which the state differed, if the replica is quarantined.
    pub(crate) fn quarantined_at(&self) -> Option<u64> {
        *self.quarantine.borrow()
    }

    /// Reads the mark of a quarantine in the current generation.
    pub(crate) fn load_quarantine(&self) -> Result<(), OdgmError> {
        let mark: Option<NumberRecord> = self.db.newest().get(&self.space().quarantine())?;
        let mark = mark.map(|mark| mark.value);
        self.quarantine
            .send_if_modified(|quarantine| std::mem::replace(quarantine, mark) != mark);
        Ok(())
    }

    pub(crate) fn db(&self) -> &Arc<StateDb> {
        &self.db
    }

    /// Notifications about new messages.
    pub(crate) fn message_notify(&self) -> &MessageNotify {
        &self.message_notify
    }

    /// The commits that have taken effect since this state was opened.
    pub(crate) fn commit_rate(&self) -> &CommitRate {
        &self.commit_rate
    }

    /// What each class stores in this partition.
    pub(crate) fn usage(&self) -> &UsageTable {
        &self.usage.stored
    }

    fn load_usage(&self) -> Result<(), OdgmError> {
        let stored = self.db.newest().prefix(self.space().class_usages_prefix());
        let records = stored.map(|key, value| Ok((ClassId(last_number(key)?), decode(value)?)));
        self.usage.reset(records.collect::<Result<_, _>>()?);
        Ok(())
    }

    /// Estimates the size of the partition, and keeps the result for [`Self::size_bytes`]. Blocks.
    ///
    /// The estimate of the database leaves out blob files, and the counters of classes leave out
    /// events and index rows. So this is the larger of the two.
    pub(crate) fn sample_size(&self) -> u64 {
        let start = self.space().prefix();
        let end = prefix_end(start.clone()).unwrap_or_default();
        let in_tables = self
            .db
            .db
            .get_approximate_sizes(&[rocksdb::Range::new(&start, &end)]);
        let bytes = self.usage().total().bytes().max(in_tables.iter().sum());
        *self.size_bytes.lock() = Some(bytes);
        bytes
    }

    /// The last result of [`Self::sample_size`]; `None` before the first one.
    pub(crate) fn size_bytes(&self) -> Option<u64> {
        *self.size_bytes.lock()
    }

    /// The keys of the current generation.
    pub(crate) fn space(&self) -> KeySpace {
        self.space_of(self.generation.load(Ordering::Acquire))
    }

    fn space_of(&self, generation: u64) -> KeySpace {
        KeySpace {
            owner: self.id,
            generation,
        }
    }

    /// The state as it is now.
    pub(crate) fn view(&self) -> StateView {
        // the generation first: see `Reader::snapshot`
        let space = self.space();
        StateView {
            view: Arc::new(DatabaseSnapshot::take(&self.db)),
            space,
        }
    }

    /// The cache for reads of the generation `space` in `snapshot`. `None` if the state has changed
    /// since the snapshot was taken, or has another generation.
    pub(crate) fn cache_for(
        &self,
        snapshot: &DatabaseSnapshot,
        space: KeySpace,
    ) -> Option<SnapshotCache> {
        let cache = self.cached.for_snapshot(snapshot.moment());
        cache.filter(|_| self.space() == space)
    }

    /// The last applied entry and the membership.
    pub(crate) fn applied(&self) -> Result<AppliedRecord, OdgmError> {
        let stored = self.db.newest().get(&self.space().applied_state())?;
        Ok(stored.unwrap_or_default())
    }

    /// The partitions that use this group, by the state in `space`. Empty for the catalog.
    pub(crate) fn group_partitions(&self, space: KeySpace) -> Result<GroupPartitions, OdgmError> {
        let stored = self.db.newest().get(&space.group_partitions())?;
        Ok(stored.unwrap_or_default())
    }

    /// Same as [`Self::applied`], as of a database snapshot.
    pub(crate) fn applied_in(
        snapshot: &DatabaseSnapshot,
        space: KeySpace,
    ) -> Result<AppliedRecord, OdgmError> {
        let stored = snapshot.source().get(&space.applied_state())?;
        Ok(stored.unwrap_or_default())
    }

    /// Writes the changes of an entry together with its position in the log, so that no crash can
    /// separate them.
    pub(crate) fn write(
        &self,
        mut batch: WriteBatch,
        applied: &AppliedRecord,
    ) -> Result<(), OdgmError> {
        batch.put(self.space().applied_state(), applied.encode_to_vec());
        self.db.write(batch)?;
        self.publish_changes();
        Ok(())
    }

    /// Whether changes of counters or locks wait for [`Self::publish_changes`].
    pub(crate) fn has_staged_changes(&self) -> bool {
        self.usage.has_staged() || self.locks.has_staged()
    }

    /// Shows the changes that an entry has made to what is in memory, once they are stored.
    pub(crate) fn publish_changes(&self) {
        self.cached.publish();
        self.usage.publish();
        self.locks.publish();
    }

    /// Returns a new, empty generation for a snapshot. Deletes the generation before the current
    /// one, and what an earlier, interrupted installation has left.
    pub(crate) fn new_generation(&self) -> Result<KeySpace, OdgmError> {
        let newest = self.delete_other_generations()?;
        let mut next = self.next_generation.lock();
        let generation = (newest + 1).max(*next);
        *next = generation + 1;
        Ok(self.space_of(generation))
    }

    /// Makes a generation with an installed snapshot the current one. The pointer and the last
    /// applied entry change in one write, which is durable when this returns. Blocks.
    pub(crate) fn activate(&self, to: KeySpace, applied: &AppliedRecord) -> Result<(), OdgmError> {
        self.activate_with(to, applied, WriteBatch::default())
    }

    /// Like [`Self::activate`], together with the writes of `batch`.
    pub(crate) fn activate_with(
        &self,
        to: KeySpace,
        applied: &AppliedRecord,
        mut batch: WriteBatch,
    ) -> Result<(), OdgmError> {
        debug_assert_eq!(to.owner, self.id);
        debug_assert!(
            to.generation > self.space().generation,
            "generations only grow"
        );
        let applied = AppliedRecord {
            from_snapshot: true,
            ..applied.clone()
        };
        batch.put(to.applied_state(), applied.encode_to_vec());
        // Replaces the sender's record, which the snapshot may contain.
        let last = NumberRecord {
            value: applied.last_applied.map_or(0, |last| last.index),
        };
        batch.put(to.installed_snapshot(), last.encode_to_vec());
        let current = GenerationRecord {
            generation: to.generation,
            group: None,
        };
        batch.put(
            KeySpace::generation_pointer(self.id),
            current.encode_to_vec(),
        );
        self.db.write(batch)?;
        self.db.flush_through(self.db.sequence())?;
        self.use_generation(to.generation)?;
        *self.checkpoint.lock() = None;
        Ok(())
    }

    /// Reads another generation from now on. The database must name it as the current one.
    pub(crate) fn use_generation(&self, generation: u64) -> Result<(), OdgmError> {
        // A query must not find the cached records of the old generation beside the new one.
        self.cached.stage_purge();
        self.generation.store(generation, Ordering::Release);
        self.cached.reset();
        self.load_quarantine()?; // The mark belongs to the generation that was replaced.
        self.load_usage()?;
        self.packs.load(self.db.newest(), self.space())?;
        self.locks.load(self.db.newest(), self.space())
    }

    /// Hands over a view whose content is durable, which spares the next snapshot a flush.
    pub(crate) fn set_checkpoint(&self, checkpoint: StateView) {
        *self.checkpoint.lock() = Some(checkpoint);
    }

    /// Like [`Self::set_checkpoint`], unless an earlier view was not used yet. Returns the view
    /// that the next snapshot takes.
    pub(crate) fn set_checkpoint_if_absent(&self, checkpoint: StateView) -> StateView {
        self.checkpoint.lock().get_or_insert(checkpoint).clone()
    }

    /// Removes the view of the last checkpoint, if it was not used yet.
    pub(crate) fn take_checkpoint(&self) -> Option<StateView> {
        self.checkpoint.lock().take()
    }

    /// Deletes the generations before the current one. [`Self::activate`] does not do this, because
    /// readers may still use them for a moment.
    pub(crate) fn delete_replaced_generations(&self) -> Result<(), OdgmError> {
        let current = self.space().generation;
        self.delete_generations(|generation| generation < current)?;
        Ok(())
    }

    /// Deletes replaced generations and those of interrupted installations, and returns the highest
    /// number found.
    fn delete_other_generations(&self) -> Result<u64, OdgmError> {
        let current = self.space().generation;
        Ok(current.max(self.delete_generations(|generation| generation != current)?))
    }

    /// Returns the highest generation that had records.
    fn delete_generations(&self, is_unused: impl Fn(u64) -> bool) -> Result<u64, OdgmError> {
        let prefix = KeySpace::owner_prefix(self.id);
        let stored = self.db.newest().numbers_after(&prefix)?;
        for &generation in &stored {
            // The pointer to the current generation is stored before the first one.
            if generation >= FIRST_GENERATION && is_unused(generation) {
                self.db.delete_prefix(&self.space_of(generation).prefix())?;
            }
        }
        Ok(stored.last().copied().unwrap_or(0))
    }

    /// Runs a search. If it turns out long, it is stopped and repeated on a thread that may block.
    pub(crate) async fn run_search<T: Send + 'static>(
        self: &Arc<Self>,
        search: impl Fn(&Self) -> Result<T, OdgmError> + Send + 'static,
    ) -> Result<T, OdgmError> {
        if let Some(found) = read_within(SHORT_SEARCH_BYTES_MAX, || search(self.as_ref())) {
            return found;
        }
        let state = self.clone();
        blocking(move || search(state.as_ref())).await?
    }

    /// Up to `limit` keys that begin with `prefix`, which must contain a class number.
    pub(crate) fn keys(&self, prefix: &[u8], limit: usize) -> Result<Vec<Vec<u8>>, OdgmError> {
        let stored = self.db.newest().prefix(prefix.to_vec());
        stored.keys().take(limit).collect()
    }
}

/// A search that counts more in the read meter leaves the threads of the runtime. This is about a
/// millisecond.
const SHORT_SEARCH_BYTES_MAX: u64 = 128 * 1024;

/// The generation of a new state.
pub(crate) const FIRST_GENERATION: u64 = 1;

//! Snapshots of one group.
//!
//! Building a snapshot copies nothing: it makes the applied state durable and names it, so that the log
//! before it can be purged. Records are read only when a replica needs them, in pieces, from a consistent
//! view of the database.
//!
//! The snapshot of a shared log contains the states of its partitions, which are in other key spaces. Their keys begin
//! with [`PARTITION_MARK`] and the number of the partition, so that they follow those of the log itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::storage::RaftSnapshotBuilder;
use openraft::type_config::alias::SnapshotOf;
use prost::Message;
use rocksdb::WriteBatch;

use super::log_codec;
use super::types::{SnapshotMeta, TypeConfig};
use crate::error::OdgmError;
use crate::storage::key_layout::KeySpace;
use crate::storage::records::{AppliedRecord, GenerationRecord, LogPartitions};
use crate::storage::{FIRST_GENERATION, GroupState, StateDb, StateView};

/// The approximate size of a batch when records are copied, which bounds the memory.
const COPY_BATCH_BYTES: usize = 1024 * 1024;
/// In place of a class number: a partition of a shared log. No class has this number.
const PARTITION_MARK: [u8; 8] = [u8::MAX; 8];

pub(super) type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;

/// The records of a snapshot, as openraft passes them on.
pub(crate) enum SnapshotData {
    /// The state of this host's replica.
    Local(StateView),
    /// The state of another replica, received into generations that are not active yet.
    Received(SnapshotTarget),
    /// The state must not replace that of other replicas yet, because the log was split.
    Withheld,
}

/// Where the records of a received snapshot are.
#[derive(Clone)]
pub(super) struct SnapshotTarget {
    /// The new generation of the group.
    pub(crate) log: KeySpace,
    /// The partitions with records, if the group is a shared log.
    pub(super) partitions: BTreeMap<u64, PartitionTarget>,
}

/// Where the records of a partition are.
#[derive(Clone)]
pub(super) struct PartitionTarget {
    /// Its new generation.
    pub(crate) space: KeySpace,
    /// Keeps the state open: to open it would delete the new generation.
    pub(super) _state: Arc<GroupState>,
}

/// Splits the key of a record into the partition of a shared log, if it belongs to one, and the rest.
pub(crate) fn split_key(key: &[u8]) -> (Option<u64>, &[u8]) {
    let marked = key
        .strip_prefix(&PARTITION_MARK)
        .and_then(|rest| rest.split_first_chunk::<8>());
    match marked {
        Some((partition, rest)) => (Some(u64::from_be_bytes(*partition)), rest),
        None => (None, key),
    }
}

/// A part of a state: the records in one key space.
struct StatePart {
    space: KeySpace,
    /// The beginning of the keys in the snapshot.
    key_prefix: Vec<u8>,
}

/// A record of the state database. Its key lacks group and generation, because the generation differs between
/// replicas. See [`split_key`] for shared logs.
pub(crate) struct Record {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

impl StateView {
    /// Whether the replica with this state is quarantined now, so that no other replica may get it.
    pub(super) fn is_quarantined(&self) -> Result<bool, OdgmError> {
        Ok(self.view.db().get(&self.space.quarantine())?.is_some())
    }

    /// See [`oprc_types::wire::ReplicaChecksum::is_independent`].
    pub(crate) fn is_independent(&self) -> Result<bool, OdgmError> {
        GroupState::is_independent_in(&self.view, self.space)
    }

    /// The last applied entry and the membership.
    pub(crate) fn applied(&self) -> Result<AppliedRecord, OdgmError> {
        GroupState::applied_in(&self.view, self.space)
    }

    /// The same as openraft's metadata.
    pub(super) fn meta(&self) -> Result<SnapshotMeta, OdgmError> {
        let (last_log_id, last_membership) = log_codec::applied(&self.applied()?);
        Ok(SnapshotMeta {
            last_log_id,
            last_membership,
        })
    }

    /// The parts of the state: that of the group itself, followed by the partitions of a shared log.
    fn parts(&self) -> Result<Vec<StatePart>, OdgmError> {
        let own = StatePart {
            space: self.space,
            key_prefix: Vec::new(),
        };
        let Some(partitions) = self.record::<LogPartitions>(&self.space.log_partitions())? else {
            return Ok(vec![own]);
        };
        if self.generation(self.space.group)? != self.space.generation {
            return Err(OdgmError::raft(
                "read a snapshot",
                self.space.group,
                "another one has replaced it",
            ));
        }
        let part = |number: &u64| -> Result<StatePart, OdgmError> {
            let space = KeySpace {
                group: *number,
                generation: self.generation(*number)?,
            };
            Ok(StatePart {
                space,
                key_prefix: [PARTITION_MARK, number.to_be_bytes()].concat(),
            })
        };
        std::iter::once(Ok(own))
            .chain(partitions.numbers.iter().map(part))
            .collect()
    }

    /// The current generation of a group or partition.
    fn generation(&self, group: u64) -> Result<u64, OdgmError> {
        let current: Option<GenerationRecord> =
            self.record(&KeySpace::generation_pointer(group))?;
        Ok(current.map_or(FIRST_GENERATION, |current| current.generation))
    }

    fn record<R: Message + Default>(&self, key: &[u8]) -> Result<Option<R>, OdgmError> {
        let stored = self
            .view
            .view()
            .get_pinned(key)
            .map_err(OdgmError::database("read a snapshot"))?;
        let decoded = stored.map(|bytes| R::decode(&*bytes)).transpose();
        decoded.map_err(|error| OdgmError::corrupt("a record of a shared log", error))
    }

    /// Reads records in key order, from the first one after `after`. Stops before the total exceeds
    /// `bytes_max`, but returns at least one record if there is one. The last applied entry is left out,
    /// because each replica writes its own. So are expired records, which each replica drops in its own time. Blocks.
    pub(crate) fn read(
        &self,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<Vec<Record>, OdgmError> {
        let mut page = Page {
            records: Vec::new(),
            total: 0,
            bytes_max,
        };
        // Parts before that of `after` are read completely.
        let (last_partition, mut after) = match after.map(split_key) {
            Some((partition, key)) => (partition, Some(key)),
            None => (None, None),
        };
        let is_left = |part: &StatePart| {
            last_partition
                .is_none_or(|last| !part.key_prefix.is_empty() && part.space.group >= last)
        };
        for part in self.parts()?.into_iter().filter(is_left) {
            if !self.read_part(&part, after.take(), &mut page)? {
                break;
            }
        }
        Ok(page.records)
    }

    /// Adds the records of one part to a page. Returns whether all of them had room.
    fn read_part(
        &self,
        part: &StatePart,
        after: Option<&[u8]>,
        page: &mut Page,
    ) -> Result<bool, OdgmError> {
        let prefix = part.space.prefix();
        let source = self.view.source();
        let horizon = source.horizon(part.space)?;
        let applied = part.space.applied_state();
        let after = [&prefix, after.unwrap_or_default()].concat();
        // A scan reads one column family. The expiring records have the highest keys.
        let expiring = part.space.expiring_prefix();
        for family in [
            source.range(prefix.clone()..expiring.clone()),
            source.prefix(expiring),
        ] {
            let mut stored = family.after(&after).uncached();
            while let Some((key, value)) = stored.next_record()? {
                if key == applied || horizon.has_passed(key, value) {
                    continue;
                }
                let key = [&part.key_prefix, &key[prefix.len()..]].concat();
                let value = value.to_vec();
                if !page.add(Record { key, value }) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Copies all records except for the last applied entry into another generation, of this or another
    /// database. The group must have no partitions. Blocks.
    pub(super) fn copy_to(&self, target: &StateDb, to: KeySpace) -> Result<(), OdgmError> {
        let mut after = None;
        loop {
            let records = self.read(after.as_deref(), COPY_BATCH_BYTES)?;
            let Some(last) = records.last() else {
                return Ok(());
            };
            after = Some(last.key.clone());
            let mut batch = WriteBatch::default();
            for record in &records {
                let key = [&to.prefix(), record.key.as_slice()].concat();
                batch.put_cf(target.family_of(&key), key, &record.value);
            }
            target.write(batch)?;
        }
    }
}

/// Records that are read at once.
struct Page {
    records: Vec<Record>,
    total: usize,
    bytes_max: usize,
}

impl Page {
    /// Adds a record if there is room; the first one always fits.
    fn add(&mut self, record: Record) -> bool {
        self.total += record.key.len() + record.value.len();
        let fits = self.total <= self.bytes_max || self.records.is_empty();
        if fits {
            self.records.push(record);
        }
        fits
    }
}

/// Builds one snapshot.
pub(crate) struct SnapshotBuilder {
    group: Arc<GroupState>,
    data: Option<StateView>,
    /// The writes that must be flushed first; `None` if a checkpoint has done so.
    flush_through: Option<u64>,
    /// Set when the first snapshot is built: from then on the group offers snapshots.
    is_built: Arc<AtomicBool>,
}

impl SnapshotBuilder {
    pub(crate) fn new(group: &Arc<GroupState>, is_built: &Arc<AtomicBool>) -> Self {
        let (data, flush_through) = match group.take_checkpoint() {
            Some(checkpoint) => (checkpoint, None),
            None => (group.view(), Some(group.db().sequence())),
        };
        Self {
            group: group.clone(),
            data: Some(data),
            flush_through,
            is_built: is_built.clone(),
        }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let data = self
            .data
            .take()
            .ok_or_else(|| io::Error::other("a snapshot builder builds once"))?;
        let meta = data.meta()?;
        // openraft purges the log up to the returned snapshot, so the state must be durable before
        if let Some(sequence) = self.flush_through {
            let db = self.group.db().clone();
            tokio::task::spawn_blocking(move || db.flush_through(sequence))
                .await
                .map_err(io::Error::other)??;
        }
        self.group.db().counters.snapshots_built.increment();
        self.is_built.store(true, Ordering::Release);
        Ok(Snapshot {
            meta,
            snapshot: SnapshotData::Local(data),
        })
    }
}

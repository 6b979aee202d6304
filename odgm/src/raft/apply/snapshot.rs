//! Snapshots of one group.
//!
//! Building a snapshot copies nothing: it makes the applied state durable and names it, so that the
//! log before it can be purged. Records are read only when a replica needs them, in pieces, from a
//! consistent view of the database.
//!
//! The snapshot of a shared log contains the states of its partitions, which are in other key
//! spaces. Their keys begin with [`PARTITION_MARK`] and the number of the partition, so that they
//! follow those of the log itself. No key contains the generation, which differs between replicas.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use openraft::storage::RaftSnapshotBuilder;
use openraft::type_config::alias::SnapshotOf;
use oprc_types::id::PartitionId;

use crate::error::{OdgmError, blocking};
use crate::raft::log::log_codec;
use crate::raft::rpc::Pair;
use crate::raft::types::{SnapshotMeta, TypeConfig};
use crate::records::{AppliedRecord, GenerationRecord, GroupPartitions, LogIdRecord};
use crate::storage::key_layout::KeySpace;
use crate::storage::{FIRST_GENERATION, ReplicaState, StateDb, StateView};

/// The approximate size of a batch when records are copied, which bounds the memory.
const COPY_BATCH_BYTES: usize = 1024 * 1024;
/// In place of a class number: a partition of a shared log. No class has this number.
const PARTITION_MARK: [u8; 8] = [u8::MAX; 8];

pub(crate) type Snapshot = SnapshotOf<TypeConfig, SnapshotData>;

/// The records of a snapshot, as openraft passes them on.
pub(crate) enum SnapshotData {
    /// The state of this host's replica.
    Local(StateView),
    /// The state of another replica, received into generations that are not active yet.
    Received(SnapshotTarget),
}

/// Where the records of a received snapshot are.
#[derive(Clone)]
pub(crate) struct SnapshotTarget {
    /// The new generation of the group.
    pub(crate) log: KeySpace,
    /// The partitions with records, unless the group is the catalog's.
    pub(crate) partitions: BTreeMap<PartitionId, PartitionTarget>,
}

/// Where the records of a partition are.
#[derive(Clone)]
pub(crate) struct PartitionTarget {
    /// Its new generation.
    pub(crate) space: KeySpace,
    /// Keeps the state open: to open it would delete the new generation.
    pub(crate) _state: Arc<ReplicaState>,
}

/// Splits the key of a record into the partition of a shared log, if it belongs to one, and the
/// rest.
pub(crate) fn split_key(key: &[u8]) -> (Option<PartitionId>, &[u8]) {
    let marked = key
        .strip_prefix(&PARTITION_MARK)
        .and_then(|rest| rest.split_first_chunk::<8>());
    match marked {
        Some((partition, rest)) => (Some(PartitionId(u64::from_be_bytes(*partition))), rest),
        None => (None, key),
    }
}

impl StateView {
    /// Whether the replica with this state is quarantined now, so that no other replica may get it.
    pub(crate) fn is_quarantined(&self) -> Result<bool, OdgmError> {
        Ok(self.view.db().get(&self.space.quarantine())?.is_some())
    }

    /// The last applied entry and the membership.
    pub(crate) fn applied(&self) -> Result<AppliedRecord, OdgmError> {
        ReplicaState::applied_in(&self.view, self.space)
    }

    /// The same as openraft's metadata.
    pub(crate) fn meta(&self) -> Result<SnapshotMeta, OdgmError> {
        Ok(snapshot_meta(&self.applied()?))
    }

    /// Reads records in key order, from the first one after `after`. Stops before the total exceeds
    /// `bytes_max`, but returns at least one record if there is one. The last applied entry is left
    /// out, because each replica writes its own. So are expired records, which each replica drops
    /// in its own time. Blocks.
    pub(crate) fn read(
        &self,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<Vec<Pair>, OdgmError> {
        let mut total = 0;
        self.read_while(after.unwrap_or_default(), |_, bytes| {
            total += bytes;
            total == bytes || total <= bytes_max
        })
    }

    /// Like [`Self::read`], but stops at the first record that `fits` refuses by its key and size.
    /// The first record follows the empty key.
    pub(crate) fn read_while(
        &self,
        after: &[u8],
        mut fits: impl FnMut(&[u8], usize) -> bool,
    ) -> Result<Vec<Pair>, OdgmError> {
        let source = self.view.source();
        let (last_partition, mut after) = split_key(after);
        let mut records = Vec::new();

        for (partition, space) in self.spaces()?.range(last_partition..) {
            let mark = partition.map(|id| [PARTITION_MARK, id.0.to_be_bytes()].concat());
            let mark = mark.unwrap_or_default();
            let prefix = space.prefix();
            let applied = space.applied_state();
            // Only the first key space was read in part.
            let last = [&prefix[..], std::mem::take(&mut after)].concat();
            let horizon = source.horizon(*space)?;

            // A scan reads one column family. The expiring records have the highest keys.
            let expiring = space.expiring_prefix();
            let lasting = source.range(prefix.clone()..expiring.clone());
            for family in [lasting, source.prefix(expiring)] {
                let mut stored = family.after(&last).uncached();
                while let Some((key, value)) = stored.next_record()? {
                    if key == applied || horizon.has_passed(key, value) {
                        continue;
                    }

                    let key = Bytes::from([&mark, &key[prefix.len()..]].concat());
                    if !fits(&key, key.len() + value.len()) {
                        return Ok(records);
                    }
                    let value = Bytes::copy_from_slice(value);
                    records.push(Pair { key, value });
                }
            }
        }
        Ok(records)
    }

    /// The entry of the last split that this state includes.
    pub(crate) fn last_split(&self) -> Result<Option<LogIdRecord>, OdgmError> {
        let stored: Option<GroupPartitions> =
            self.view.source().get(&self.space.group_partitions())?;
        Ok(stored.and_then(|partitions| partitions.last_split))
    }

    /// The key spaces of the state: that of the group itself under `None`, followed by those of its
    /// partitions.
    fn spaces(&self) -> Result<BTreeMap<Option<PartitionId>, KeySpace>, OdgmError> {
        let source = self.view.source();
        let current_space = |owner| -> Result<KeySpace, OdgmError> {
            let current = source.get::<GenerationRecord>(&KeySpace::generation_pointer(owner))?;
            let generation = current.map_or(FIRST_GENERATION, |current| current.generation);
            Ok(KeySpace { owner, generation })
        };

        let mut spaces = BTreeMap::from([(None, self.space)]);
        if let Some(partitions) = source.get::<GroupPartitions>(&self.space.group_partitions())? {
            if current_space(self.space.owner)? != self.space {
                let detail = "another one has replaced it";
                return Err(OdgmError::raft(
                    "read a snapshot",
                    self.space.group(),
                    detail,
                ));
            }
            for number in partitions.numbers {
                spaces.insert(Some(number), current_space(number.into())?);
            }
        }
        Ok(spaces)
    }

    /// Copies all records except for the last applied entry into another generation, of this or
    /// another database. The group must have no partitions. Blocks.
    pub(super) fn copy_to(&self, target: &StateDb, to: KeySpace) -> Result<(), OdgmError> {
        let mut after = None;
        loop {
            let records = self.read(after.as_deref(), COPY_BATCH_BYTES)?;
            let Some(last) = records.last() else {
                return Ok(());
            };
            after = Some(last.key.clone());
            target.ingest(to, records.iter().map(|pair| (&*pair.key, &*pair.value)))?;
        }
    }
}

/// The metadata of a snapshot that ends with this entry.
pub(crate) fn snapshot_meta(end: &AppliedRecord) -> SnapshotMeta {
    let (last_log_id, last_membership) = log_codec::applied(end);
    SnapshotMeta {
        last_log_id,
        last_membership,
    }
}

/// Builds one snapshot.
pub(crate) struct SnapshotBuilder {
    state: Arc<ReplicaState>,
    data: StateView,
    /// The writes that must be flushed first; `None` if a checkpoint has done so.
    flush_through: Option<u64>,
    /// Set when the first snapshot is built: from then on the group offers snapshots.
    is_built: Arc<AtomicBool>,
}

impl SnapshotBuilder {
    pub(crate) fn new(state: &Arc<ReplicaState>, is_built: &Arc<AtomicBool>) -> Self {
        let (data, flush_through) = match state.take_checkpoint() {
            Some(checkpoint) => (checkpoint, None),
            None => (state.view(), Some(state.db().sequence())),
        };
        Self {
            state: state.clone(),
            data,
            flush_through,
            is_built: is_built.clone(),
        }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let data = self.data.clone();
        let meta = data.meta()?;
        // openraft purges the log up to the returned snapshot, so the state must be durable before
        if let Some(sequence) = self.flush_through {
            let db = self.state.db().clone();
            blocking(move || db.flush_through(sequence)).await??;
        }
        debug_assert!(
            data.view.is_durable() != Some(false),
            "invariant 1: entries leave the log only when their effects are durable"
        );

        self.state.db().counters.snapshots_built.increment();
        self.is_built.store(true, Ordering::Release);
        Ok(Snapshot {
            meta,
            snapshot: SnapshotData::Local(data),
        })
    }
}

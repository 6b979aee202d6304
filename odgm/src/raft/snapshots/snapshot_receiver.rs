//! Receives a snapshot from the leader.
//!
//! Each piece becomes a table file in a new replica generation, so memory use does not depend on
//! the size of the snapshot. After the last piece, the new generation replaces the old one. Until
//! then the old state remains complete, whatever interrupts the transfer.

use std::collections::BTreeMap;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::Raft;
use oprc_types::id::{GroupId, PartitionId};
use tokio::sync::Mutex;

use crate::error::{OdgmError, blocking};
use crate::raft::apply::{
    EntryApplier, PartitionTarget, Snapshot, SnapshotData, SnapshotTarget, snapshot_meta, split_key,
};
use crate::raft::log::log_codec;
use crate::raft::rpc::{Append, Chunk, Pair, Stored, rpc_conversion};
use crate::raft::types::TypeConfig;
use crate::storage::{PartitionStates, ReplicaState};

/// How long a transfer waits until the entries up to a split are applied. After that, the leader
/// begins another one.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives snapshots for one group, one at a time.
pub(crate) struct SnapshotReceiver {
    state: Arc<ReplicaState>,
    partitions: Arc<PartitionStates>,
    // Held while a piece is written: the pieces of a transfer are stored in order, and a second
    // transfer waits.
    current: Mutex<Option<Transfer>>,
}

/// A transfer in progress.
struct Transfer {
    /// The sending host.
    from: u64,
    /// The sender's number for this transfer.
    number: u64,
    next_piece: u64,
    to: SnapshotTarget,
    last_key: Bytes,
}

impl SnapshotReceiver {
    pub(crate) fn new(state: &Arc<ReplicaState>, partitions: &Arc<PartitionStates>) -> Self {
        Self {
            state: state.clone(),
            partitions: partitions.clone(),
            current: Mutex::new(None),
        }
    }

    /// Stores one piece. Returns when it is durable, or, after the last piece, when the snapshot is
    /// installed.
    ///
    /// # Errors
    /// The piece does not follow the one before it, its keys are not in order, or storage fails.
    pub(crate) async fn receive(
        &self,
        raft: &Raft<TypeConfig, EntryApplier>,
        from: u64,
        chunk: Chunk,
    ) -> Result<Stored, String> {
        let mut current = self.current.lock().await;
        if chunk.piece == 0 {
            *current = None;
            self.apply_split(raft, &chunk).await?;
            *current = Some(Transfer {
                from,
                number: chunk.transfer,
                next_piece: 0,
                to: self.new_generation().await?,
                last_key: Bytes::new(),
            });
        }
        // A piece of another transfer leaves the current one alone. Any later failure ends it.
        let piece = (from, chunk.transfer, chunk.piece);
        let mut transfer = current
            .take_if(|transfer| (transfer.from, transfer.number, transfer.next_piece) == piece)
            .ok_or_else(|| format!("piece {} of the snapshot is not the next one", chunk.piece))?;
        // The keys of a table file must ascend, and files must not overlap.
        let keys = once(&transfer.last_key).chain(chunk.records.iter().map(|pair| &pair.key));
        if !keys.is_sorted_by(|left, right| left < right) {
            return Err("the keys of the snapshot are not in order".to_owned());
        }
        if let Some(last) = chunk.records.last() {
            transfer.last_key = last.key.clone();
            transfer.to = self.store(transfer.to, chunk.records).await?;
        }
        let Some(end) = chunk.end else {
            transfer.next_piece += 1;
            *current = Some(transfer);
            return Ok(Stored::default());
        };
        // Partitions without records are claimed now, because a failure during the installation
        // would halt the group.
        let numbers = self.state.group_partitions(transfer.to.log)?.numbers;
        claim(&self.partitions, transfer.to.log.group(), &numbers)?;
        let snapshot = Snapshot {
            meta: snapshot_meta(&end),
            snapshot: SnapshotData::Received(transfer.to),
        };
        let installed = raft.install_full_snapshot(log_codec::vote(chunk.vote), snapshot);
        let response = installed.await.map_err(|error| error.to_string())?;
        Ok(Stored {
            vote: Some(log_codec::vote_record(&response.vote)),
        })
    }

    /// Applies the last split that the snapshot includes, if this replica's log has that entry.
    ///
    /// The snapshot lacks the partitions that have moved, and replaces the log that has their
    /// commits. The majority that has stored the split must keep them, because the new group may
    /// have no other replicas yet. Applying the split passes them to that group.
    async fn apply_split(
        &self,
        raft: &Raft<TypeConfig, EntryApplier>,
        chunk: &Chunk,
    ) -> Result<(), String> {
        // A quarantined replica applies nothing. The leader defers its repair during a split.
        let (Some(split), None) = (chunk.last_split, self.state.quarantined_at()) else {
            return Ok(());
        };
        // The snapshot proves that the entry is committed, so its sender could have sent this
        // heartbeat.
        let heartbeat = rpc_conversion::append_request(Append {
            vote: chunk.vote,
            prev: Some(split),
            committed: Some(split),
            ..Append::default()
        })?;
        let response = raft.append_entries(heartbeat).await;
        let has_entry = response.map_err(|error| error.to_string())?.is_ok();
        if has_entry {
            raft.wait(Some(APPLY_TIMEOUT))
                .applied_index_at_least(Some(split.index), "the split before a snapshot")
                .await
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    pub(crate) async fn new_generation(&self) -> Result<SnapshotTarget, OdgmError> {
        let state = self.state.clone();
        Ok(SnapshotTarget {
            log: blocking(move || state.new_generation()).await??,
            partitions: BTreeMap::new(),
        })
    }

    /// Stores records. Returns where the snapshot is then: a partition gets a new generation with
    /// its first record.
    pub(crate) async fn store(
        &self,
        mut to: SnapshotTarget,
        records: Vec<Pair>,
    ) -> Result<SnapshotTarget, OdgmError> {
        let db = self.state.db().clone();
        let partitions = self.partitions.clone();
        blocking(move || {
            let partition_of = |pair: &Pair| split_key(&pair.key).0;
            for part in records.chunk_by(|left, right| partition_of(left) == partition_of(right)) {
                let partition = partition_of(&part[0]);
                if let Some(number) = partition.filter(|new| !to.partitions.contains_key(new)) {
                    claim(&partitions, to.log.group(), &[number])?;
                    let state = partitions.state(number)?;
                    let target = PartitionTarget {
                        space: state.new_generation()?,
                        _state: state,
                    };
                    to.partitions.insert(number, target);
                }
                let space = partition.map_or(to.log, |number| to.partitions[&number].space);
                let pairs = part
                    .iter()
                    .map(|pair| (split_key(&pair.key).1, &*pair.value));
                db.ingest(space, pairs)?;
            }
            Ok(to)
        })
        .await?
    }
}

/// Claims partitions for a group.
///
/// # Errors
/// Another group on this host has one of them: this replica, or the sender's, has not applied a
/// split yet. The sender tries again later.
fn claim(
    partitions: &PartitionStates,
    group: GroupId,
    numbers: &[PartitionId],
) -> Result<(), OdgmError> {
    if partitions.claim(group, numbers) {
        return Ok(());
    }
    let detail = format!("another group on this host has one of the partitions {numbers:?}");
    Err(OdgmError::raft("receive a snapshot", group, detail))
}

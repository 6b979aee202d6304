//! Receives a snapshot from the leader.
//!
//! Each piece becomes a table file in a new replica generation, so memory use does not depend on the size of
//! the snapshot. After the last piece, the new generation replaces the old one. Until then the old state
//! remains complete, whatever interrupts the transfer.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::Raft;
use tokio::sync::Mutex;

use super::entry_applier::EntryApplier;
use super::log_codec;
use super::rpc_messages::{Chunk, Pair, Stored};
use super::snapshot::{PartitionTarget, Snapshot, SnapshotData, SnapshotTarget, split_key};
use super::types::{SnapshotMeta, TypeConfig};
use crate::error::OdgmError;
use crate::storage::records::{AppliedRecord, VoteRecord};
use crate::storage::{GroupState, PartitionStates};

/// Receives snapshots for one group, one at a time.
pub(super) struct SnapshotReceiver {
    group: Arc<GroupState>,
    partitions: Arc<PartitionStates>,
    // Held while a piece is written: the pieces of a transfer are stored in order, and a second transfer
    // waits.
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
    last_key: Vec<u8>,
}

impl SnapshotReceiver {
    pub(crate) fn new(group: &Arc<GroupState>, partitions: &Arc<PartitionStates>) -> Self {
        Self {
            group: group.clone(),
            partitions: partitions.clone(),
            current: Mutex::new(None),
        }
    }

    /// Stores one piece. Returns when it is durable, or, after the last piece, when the snapshot is
    /// installed.
    ///
    /// # Errors
    /// The piece does not follow the one before it, its keys are not in order, or storage fails.
    pub(super) async fn receive(
        &self,
        raft: &Raft<TypeConfig, EntryApplier>,
        from: u64,
        chunk: Chunk,
    ) -> Result<Stored, String> {
        let mut current = self.current.lock().await;
        if chunk.piece == 0 {
            *current = None;
            let to = self
                .new_generation()
                .await
                .map_err(|error| error.to_string())?;
            let number = chunk.transfer;
            *current = Some(Transfer {
                from,
                number,
                next_piece: 0,
                to,
                last_key: Vec::new(),
            });
        }
        let transfer = current.as_mut().ok_or("the transfer has not begun")?;
        if (transfer.from, transfer.number, transfer.next_piece)
            != (from, chunk.transfer, chunk.piece)
        {
            return Err(format!(
                "piece {} of the snapshot is not the next one",
                chunk.piece
            ));
        }
        check_order(&transfer.last_key, &chunk.records)?;
        if let Some(last) = chunk.records.last() {
            transfer.last_key = last.key.to_vec();
            match self.store(transfer.to.clone(), chunk.records).await {
                Ok(to) => transfer.to = to,
                Err(error) => {
                    *current = None;
                    return Err(error.to_string());
                }
            }
        }
        transfer.next_piece += 1;
        let Some(end) = chunk.end else {
            return Ok(Stored::default());
        };
        let to = transfer.to.clone();
        *current = None;
        self.claim_partitions(&to)
            .map_err(|error| error.to_string())?;
        install(raft, chunk.vote, to, &end).await
    }

    /// Claims the partitions of the snapshot that have no records, too. A failure during the installation would halt the
    /// group.
    fn claim_partitions(&self, to: &SnapshotTarget) -> Result<(), OdgmError> {
        let numbers = self.group.log_partitions(to.log)?.numbers;
        claim(&self.partitions, to.log.group, &numbers)
    }

    pub(super) async fn new_generation(&self) -> Result<SnapshotTarget, OdgmError> {
        let group = self.group.clone();
        blocking(move || {
            Ok(SnapshotTarget {
                log: group.new_generation()?,
                partitions: BTreeMap::new(),
            })
        })
        .await
    }

    /// Stores records. Returns where the snapshot is then: a partition gets a new generation with its first record.
    pub(crate) async fn store(
        &self,
        mut to: SnapshotTarget,
        records: Vec<Pair>,
    ) -> Result<SnapshotTarget, OdgmError> {
        let db = self.group.db().clone();
        let partitions = self.partitions.clone();
        blocking(move || {
            for part in
                records.chunk_by(|left, right| split_key(&left.key).0 == split_key(&right.key).0)
            {
                let space = match part.first().and_then(|first| split_key(&first.key).0) {
                    None => to.log,
                    Some(partition) => {
                        if !to.partitions.contains_key(&partition) {
                            let target = new_generation_of(&partitions, partition, to.log.group)?;
                            to.partitions.insert(partition, target);
                        }
                        to.partitions[&partition].space
                    }
                };
                db.ingest(
                    space,
                    part.iter()
                        .map(|pair| (split_key(&pair.key).1, &*pair.value)),
                )?;
            }
            Ok(to)
        })
        .await
    }
}

/// Claims partitions for a log.
///
/// # Errors
/// Another log on this host has one of them: this replica, or the sender's, has not applied a split yet. The sender tries
/// again later.
fn claim(partitions: &PartitionStates, log: u64, numbers: &[u64]) -> Result<(), OdgmError> {
    if partitions.claim(log, numbers) {
        return Ok(());
    }
    let detail = format!("another log on this host has one of the partitions {numbers:?}");
    Err(OdgmError::raft("receive a snapshot", log, detail))
}

/// A new generation of a partition that uses the log `log`.
fn new_generation_of(
    partitions: &PartitionStates,
    partition: u64,
    log: u64,
) -> Result<PartitionTarget, OdgmError> {
    claim(partitions, log, &[partition])?;
    let state = partitions.state(partition)?;
    Ok(PartitionTarget {
        space: state.new_generation()?,
        _state: state,
    })
}

/// Checks that keys ascend, over all pieces: the keys of a table file must be in order, and files must not
/// overlap.
fn check_order(last_key: &[u8], records: &[Pair]) -> Result<(), String> {
    let mut previous = last_key;
    for record in records {
        if &*record.key <= previous {
            return Err("the keys of the snapshot are not in order".to_owned());
        }
        previous = &record.key;
    }
    Ok(())
}

async fn install(
    raft: &Raft<TypeConfig, EntryApplier>,
    vote: VoteRecord,
    to: SnapshotTarget,
    end: &AppliedRecord,
) -> Result<Stored, String> {
    let (last_log_id, last_membership) = log_codec::applied(end);
    let meta = SnapshotMeta {
        last_log_id,
        last_membership,
    };
    let snapshot = Snapshot {
        meta,
        snapshot: SnapshotData::Received(to),
    };
    let response = raft
        .install_full_snapshot(log_codec::vote(vote), snapshot)
        .await;
    let response = response.map_err(|error| error.to_string())?;
    Ok(Stored {
        vote: Some(log_codec::vote_record(&response.vote)),
    })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, OdgmError> + Send + 'static,
) -> Result<T, OdgmError> {
    let failed = |error| OdgmError::raft("receive a snapshot", 0, error);
    tokio::task::spawn_blocking(work).await.map_err(failed)?
}

//! The checksum of a group's state. All replicas have the same one after the same log entry.
//!
//! It covers every record that depends on the log alone. Garbage does not, because each replica
//! deletes it in its own time: marks of orphaned fields, and fields that do not belong to the
//! current generation of their object. The last applied entry, the mark of a quarantine and the
//! position of an installed snapshot are left out too.

use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_types::id::PartitionId;
use prost::Message as _;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::Xxh3;

use super::snapshot::split_key;
use crate::error::{OdgmError, blocking};
use crate::raft::rpc::Pair;
use crate::records::Head;
use crate::storage::StateView;
use crate::storage::state_key::StateKey;

/// The approximate size of the pieces in which the state is read.
const PIECE_BYTES: usize = 1024 * 1024;
/// Limits the load on the disk, so that calls remain fast meanwhile.
const BYTES_PER_SECOND_MAX: usize = 64 * 1024 * 1024;

/// One checksum is computed at a time, because all groups of a process share the disk.
static PERMITS: Semaphore = Semaphore::const_new(1);

/// Computes the checksum of a state in the background. Returns `None` if `stop` is cancelled before
/// the end.
///
/// # Errors
/// The database cannot be read.
pub(crate) async fn compute(
    view: StateView,
    stop: CancellationToken,
) -> Result<Option<u64>, OdgmError> {
    // `stop` does not interrupt the reading of a piece: when this returns, nothing uses the
    // database.
    let Some(_permit) = stop.run_until_cancelled(PERMITS.acquire()).await else {
        return Ok(None);
    };

    blocking(move || {
        let start = Instant::now();
        let mut checksum = StateChecksum::default();
        let mut after: Option<Bytes> = None;
        let mut read_bytes = 0;

        while !stop.is_cancelled() {
            let records = view.read(after.as_deref(), PIECE_BYTES)?;
            if records.is_empty() {
                return Ok(Some(checksum.hash.digest()));
            }
            for record in records {
                read_bytes += record.key.len() + record.value.len();
                checksum.add(&record);
                after = Some(record.key);
            }

            let earliest = Duration::from_millis((read_bytes * 1000 / BYTES_PER_SECOND_MAX) as u64);
            std::thread::sleep(earliest.saturating_sub(start.elapsed()));
        }
        Ok(None)
    })
    .await?
}

/// The checksum of the records so far, in key order.
#[derive(Default)]
struct StateChecksum {
    hash: Box<Xxh3>,
    /// The partition of the last record, unless the group is the catalog's.
    partition: Option<PartitionId>,
    /// The field generation of the last object. No other object of the partition has the same one.
    field_generation: Option<u64>,
}

impl StateChecksum {
    /// Adds a record, unless it is local to the replica.
    fn add(&mut self, record: &Pair) {
        let (partition, key) = split_key(&record.key);
        if partition != self.partition {
            self.partition = partition;
            self.field_generation = None;
        }

        let is_replicated = match StateKey::parse_record(key) {
            Some(StateKey::Head { .. }) => {
                // A damaged head is part of the checksum too.
                self.field_generation = Head::decode(&*record.value)
                    .ok()
                    .map(|head| head.field_generation);
                true
            }
            Some(StateKey::Field {
                field_generation, ..
            }) => self.field_generation == Some(field_generation),
            Some(StateKey::Orphan { .. } | StateKey::Quarantine | StateKey::InstalledSnapshot) => {
                false
            }
            // A key that cannot be parsed is damaged.
            _ => true,
        };

        if is_replicated {
            for part in [&record.key, &record.value] {
                self.hash.update(&(part.len() as u64).to_le_bytes());
                self.hash.update(part);
            }
        }
    }
}

#[cfg(test)]
#[path = "state_checksum_tests.rs"]
mod tests;

//! The partitions on this host: the state of each, and the log that changes it.
//!
//! A partition's data stays where it is when the partition moves to another log. Only the record of its current
//! generation names another log then, so a split copies nothing.
//!
//! **One log changes a partition.** After a split, two replicas on one host could both have the partition: that of the
//! old log, which has not applied the split yet, and that of the new log, which another host leads already. So a replica
//! [claims](PartitionStates::claim) its partitions before it gets their data. If the old log still has one, the replica
//! of the new log waits until the split is applied here.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::group_state::GroupState;
use crate::error::OdgmError;
use crate::records::{GenerationRecord, NO_LOG};
use crate::storage::key_layout::KeySpace;
use crate::storage::state_db::StateDb;

/// The partitions on this host.
pub(crate) struct PartitionStates {
    db: Arc<StateDb>,
    claims: Mutex<HashMap<u64, Claim>>,
}

/// The log that changes a partition.
struct Claim {
    log: u64,
    /// The open state. There is one for all users, so that those who wait for its events follow it to the next log.
    state: Weak<GroupState>,
}

impl Claim {
    fn new(log: u64) -> Self {
        let state = Weak::new();
        Self { log, state }
    }
}

impl PartitionStates {
    /// Reads which log changes each partition. Deletes the data of partitions that have no log here any longer.
    pub(crate) fn open(db: &Arc<StateDb>) -> Result<Self, OdgmError> {
        let mut claims = HashMap::new();
        for partition in db.groups()? {
            let pointer = KeySpace::generation_pointer(partition);
            let current: Option<GenerationRecord> = db.newest().get(&pointer)?;
            match current.and_then(|current| current.log) {
                None => {} // a group
                Some(NO_LOG) => db.delete_prefix(&KeySpace::group_prefix(partition))?,
                Some(log) => drop(claims.insert(partition, Claim::new(log))),
            }
        }
        Ok(Self {
            db: db.clone(),
            claims: Mutex::new(claims),
        })
    }

    /// Claims partitions for a log. Returns `false`, and changes nothing, if another log has one of them.
    pub(crate) fn claim(&self, log: u64, partitions: &[u64]) -> bool {
        let mut claims = self.claims.lock();
        let is_free = |partition| claims.get(partition).is_none_or(|claim| claim.log == log);
        if !partitions.iter().all(is_free) {
            return false;
        }
        for partition in partitions {
            claims.entry(*partition).or_insert(Claim::new(log));
        }
        true
    }

    /// Passes partitions on to another log, after that is stored.
    pub(crate) fn pass_on(&self, partitions: &[u64], log: u64) {
        let mut claims = self.claims.lock();
        for partition in partitions {
            if let Some(claim) = claims.get_mut(partition) {
                claim.log = log;
            }
        }
    }

    /// Gives up all partitions of a log except for `kept`, because its state was replaced or deleted.
    pub(crate) fn release_others(&self, log: u64, kept: &[u64]) {
        self.claims
            .lock()
            .retain(|partition, claim| claim.log != log || kept.contains(partition));
    }

    /// The partitions that a log has claimed.
    pub(crate) fn claimed_by(&self, log: u64) -> Vec<u64> {
        let claims = self.claims.lock();
        claims
            .iter()
            .filter(|(_, claim)| claim.log == log)
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// The log of each partition on this host.
    pub(crate) fn claims(&self) -> BTreeMap<u64, u64> {
        let claims = self.claims.lock();
        claims
            .iter()
            .map(|(partition, claim)| (*partition, claim.log))
            .collect()
    }

    /// The logs with partitions on this host.
    pub(crate) fn logs(&self) -> BTreeSet<u64> {
        self.claims.lock().values().map(|claim| claim.log).collect()
    }

    /// Whether the number is that of a partition on this host, and not that of a Raft group.
    pub(crate) fn contains(&self, partition: u64) -> bool {
        self.claims.lock().contains_key(&partition)
    }

    /// The state of a partition, which must be claimed.
    pub(crate) fn state(&self, partition: u64) -> Result<Arc<GroupState>, OdgmError> {
        let mut claims = self.claims.lock();
        let absent = || {
            OdgmError::corrupt(
                format!("partition {partition}"),
                "no log on this host has it",
            )
        };
        let claim = claims.get_mut(&partition).ok_or_else(absent)?;
        if let Some(state) = claim.state.upgrade() {
            return Ok(state);
        }
        let state = Arc::new(GroupState::open(&self.db, partition)?);
        claim.state = Arc::downgrade(&state);
        Ok(state)
    }
}

/// Stores which log changes a partition, and where the partition's data is.
pub(crate) fn put_generation(batch: &mut WriteBatch, space: KeySpace, log: u64) {
    let current = GenerationRecord {
        generation: space.generation,
        log: Some(log),
    };
    batch.put(
        KeySpace::generation_pointer(space.group),
        current.encode_to_vec(),
    );
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::TestDataDir;

    #[test]
    fn partition_has_one_log_at_a_time() {
        let dir = TestDataDir::new();
        let partitions = PartitionStates::open(&dir.store.state).unwrap();
        assert!(
            partitions.claim(8, &[1, 2]) && partitions.claim(8, &[2]),
            "a claim can be repeated"
        );
        assert!(!partitions.claim(9, &[2, 3]));
        assert!(!partitions.contains(3), "a claim that fails claims nothing");
        let state = partitions.state(2).unwrap();
        partitions.pass_on(&[2], 9);
        assert!(
            Arc::ptr_eq(&state, &partitions.state(2).unwrap()),
            "readers follow it to the next log"
        );
        assert!(partitions.claim(9, &[2, 3]) && !partitions.claim(8, &[2]));
        partitions.release_others(9, &[3]);
        assert_eq!(
            (partitions.claimed_by(8), partitions.claimed_by(9)),
            (vec![1], vec![3])
        );
        assert!(partitions.state(2).is_err());
    }

    #[test]
    fn claims_are_read_at_the_start_and_data_without_a_log_is_deleted() {
        let dir = TestDataDir::new();
        let mut batch = WriteBatch::default();
        for (partition, log) in [(1, Some(8)), (2, Some(NO_LOG)), (3, None)] {
            let current = GenerationRecord { generation: 1, log };
            batch.put(
                KeySpace::generation_pointer(partition),
                current.encode_to_vec(),
            );
            batch.put(
                KeySpace {
                    group: partition,
                    generation: 1,
                }
                .head(1, "a"),
                [],
            );
        }
        dir.store.state.write(batch).unwrap();
        let partitions = PartitionStates::open(&dir.store.state).unwrap();
        assert_eq!(
            (partitions.claimed_by(8), partitions.logs()),
            (vec![1], BTreeSet::from([8]))
        );
        assert_eq!(dir.store.state.groups().unwrap(), [1, 3]);
    }
}

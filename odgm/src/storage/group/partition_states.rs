//! The partitions on this host: the state of each, and the group that changes it.
//!
//! A partition's data stays where it is when the partition moves to another group. Only the record
//! of its current generation names another group then, so a split copies nothing.
//!
//! **One group changes a partition.** After a split, two replicas on one host could both have the
//! partition: that of the old group, which has not applied the split yet, and that of the new
//! group, which another host leads already. So a replica [claims](PartitionStates::claim) its
//! partitions before it gets their data. If the old group still has one, the replica of the new
//! group waits until the split is applied here.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use oprc_types::id::{GroupId, PartitionId};
use parking_lot::Mutex;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::replica_state::ReplicaState;
use crate::error::OdgmError;
use crate::records::{GenerationRecord, NO_REPLICA};
use crate::storage::key_layout::KeySpace;
use crate::storage::state_db::StateDb;

/// The partitions on this host.
pub(crate) struct PartitionStates {
    db: Arc<StateDb>,
    claims: Mutex<HashMap<PartitionId, Claim>>,
}

/// The group that changes a partition.
struct Claim {
    group: GroupId,
    /// The open state. There is one for all users, so that those who wait for its events follow it
    /// to the next group.
    state: Weak<ReplicaState>,
}

impl Claim {
    fn new(group: GroupId) -> Self {
        let state = Weak::new();
        Self { group, state }
    }
}

impl PartitionStates {
    /// Reads which group changes each partition. Deletes the data of partitions that have no group
    /// here any longer.
    pub(crate) fn open(db: &Arc<StateDb>) -> Result<Self, OdgmError> {
        let mut claims = HashMap::new();
        for owner in db.owners()? {
            let pointer = KeySpace::generation_pointer(owner);
            let current: Option<GenerationRecord> = db.newest().get(&pointer)?;
            match current.and_then(|current| current.group) {
                None => {} // a group
                Some(NO_REPLICA) => db.delete_prefix(&KeySpace::owner_prefix(owner))?,
                Some(group) => drop(claims.insert(owner.as_partition(), Claim::new(group))),
            }
        }
        Ok(Self {
            db: db.clone(),
            claims: Mutex::new(claims),
        })
    }

    /// Claims partitions for a group. Returns `false`, and changes nothing, if another group has
    /// one of them.
    pub(crate) fn claim(&self, group: GroupId, partitions: &[PartitionId]) -> bool {
        let mut claims = self.claims.lock();
        let is_free = |partition| {
            claims
                .get(partition)
                .is_none_or(|claim| claim.group == group)
        };
        if !partitions.iter().all(is_free) {
            return false;
        }
        for partition in partitions {
            claims.entry(*partition).or_insert(Claim::new(group));
        }
        true
    }

    /// Passes partitions on to another group, after that is stored.
    pub(crate) fn pass_on(&self, partitions: &[PartitionId], group: GroupId) {
        let mut claims = self.claims.lock();
        for partition in partitions {
            if let Some(claim) = claims.get_mut(partition) {
                claim.group = group;
            }
        }
    }

    /// Gives up all partitions of a group except for `kept`, because its state was replaced or
    /// deleted.
    pub(crate) fn release_others(&self, group: GroupId, kept: &[PartitionId]) {
        self.claims
            .lock()
            .retain(|partition, claim| claim.group != group || kept.contains(partition));
    }

    /// The partitions that a group has claimed.
    pub(crate) fn claimed_by(&self, group: GroupId) -> Vec<PartitionId> {
        let claims = self.claims.lock();
        claims
            .iter()
            .filter(|(_, claim)| claim.group == group)
            .map(|(partition, _)| *partition)
            .collect()
    }

    /// The group of each partition on this host.
    pub(crate) fn claims(&self) -> BTreeMap<PartitionId, GroupId> {
        let claims = self.claims.lock();
        claims
            .iter()
            .map(|(partition, claim)| (*partition, claim.group))
            .collect()
    }

    /// The groups with partitions on this host.
    pub(crate) fn groups(&self) -> BTreeSet<GroupId> {
        self.claims
            .lock()
            .values()
            .map(|claim| claim.group)
            .collect()
    }

    /// Whether the number is that of a partition on this host, and not that of a Raft group.
    pub(crate) fn contains(&self, partition: PartitionId) -> bool {
        self.claims.lock().contains_key(&partition)
    }

    /// The state of a partition, which must be claimed.
    pub(crate) fn state(&self, partition: PartitionId) -> Result<Arc<ReplicaState>, OdgmError> {
        let mut claims = self.claims.lock();
        let absent = || {
            OdgmError::corrupt(
                format!("partition {partition}"),
                "no group on this host has it",
            )
        };
        let claim = claims.get_mut(&partition).ok_or_else(absent)?;
        if let Some(state) = claim.state.upgrade() {
            return Ok(state);
        }
        let state = Arc::new(ReplicaState::open(&self.db, partition)?);
        claim.state = Arc::downgrade(&state);
        Ok(state)
    }
}

/// Stores which group changes a partition, and where the partition's data is.
pub(crate) fn put_generation(batch: &mut WriteBatch, space: KeySpace, group: GroupId) {
    let current = GenerationRecord {
        generation: space.generation,
        group: Some(group),
    };
    batch.put(
        KeySpace::generation_pointer(space.owner),
        current.encode_to_vec(),
    );
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::ClassId;

    use super::*;
    use crate::storage::key_layout::StateId;
    use crate::testing::TestDataDir;

    #[test]
    fn partition_has_one_log_at_a_time() {
        let dir = TestDataDir::new();
        let partitions = PartitionStates::open(&dir.store.state).unwrap();
        assert!(
            partitions.claim(GroupId(8), &[1, 2].map(PartitionId))
                && partitions.claim(GroupId(8), &[PartitionId(2)]),
            "a claim can be repeated"
        );
        assert!(!partitions.claim(GroupId(9), &[2, 3].map(PartitionId)));
        assert!(
            !partitions.contains(PartitionId(3)),
            "a claim that fails claims nothing"
        );
        let state = partitions.state(PartitionId(2)).unwrap();
        partitions.pass_on(&[PartitionId(2)], GroupId(9));
        assert!(
            Arc::ptr_eq(&state, &partitions.state(PartitionId(2)).unwrap()),
            "readers follow it to the next log"
        );
        assert!(
            partitions.claim(GroupId(9), &[2, 3].map(PartitionId))
                && !partitions.claim(GroupId(8), &[PartitionId(2)])
        );
        partitions.release_others(GroupId(9), &[PartitionId(3)]);
        assert_eq!(
            (
                partitions.claimed_by(GroupId(8)),
                partitions.claimed_by(GroupId(9))
            ),
            (vec![PartitionId(1)], vec![PartitionId(3)])
        );
        assert!(partitions.state(PartitionId(2)).is_err());
    }

    #[test]
    fn claims_are_read_at_the_start_and_data_without_a_log_is_deleted() {
        let dir = TestDataDir::new();
        let mut batch = WriteBatch::default();
        for (owner, group) in [
            (StateId(1), Some(GroupId(8))),
            (StateId(2), Some(NO_REPLICA)),
            (StateId(3), None),
        ] {
            let current = GenerationRecord {
                generation: 1,
                group,
            };
            batch.put(KeySpace::generation_pointer(owner), current.encode_to_vec());
            batch.put(
                KeySpace {
                    owner,
                    generation: 1,
                }
                .head(ClassId(1), "a"),
                [],
            );
        }
        dir.store.state.write(batch).unwrap();
        let partitions = PartitionStates::open(&dir.store.state).unwrap();
        assert_eq!(
            (partitions.claimed_by(GroupId(8)), partitions.groups()),
            (vec![PartitionId(1)], BTreeSet::from([GroupId(8)]))
        );
        assert_eq!(dir.store.state.owners().unwrap(), [1, 3].map(StateId));
    }
}

//! The last verification of a group's replicas, and the quarantine of a replica whose state
//! differed.
//!
//! A mark in the replica's generation keeps it quarantined after a restart. An installed snapshot
//! begins a new generation, so it replaces the state and ends the quarantine in one write.

use prost::Message as _;
use rocksdb::WriteBatch;

use crate::error::OdgmError;
use crate::records::{NumberRecord, VerificationRecord};
use crate::storage::key_layout::KeySpace;
use crate::storage::{ReplicaState, StateView};

/// The last verification that has ended.
pub(crate) fn last_verification(
    state: &ReplicaState,
) -> Result<Option<VerificationRecord>, OdgmError> {
    state.db().newest().get(&state.space().verification())
}

/// Adds the result of a verification to the batch of its entry.
pub(crate) fn put_verification(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    record: &VerificationRecord,
) {
    batch.put(state.space().verification(), record.encode_to_vec());
}

/// See [`oprc_types::wire::ReplicaChecksum::is_independent`].
pub(crate) fn is_independent(state: &StateView) -> Result<bool, OdgmError> {
    let source = state.view.source();
    let last: Option<VerificationRecord> = source.get(&state.space.verification())?;
    let installed: Option<NumberRecord> = source.get(&state.space.installed_snapshot())?;
    Ok(last.map_or(0, |last| last.equal_at) > installed.map_or(0, |installed| installed.value))
}

/// Quarantines the replica, because the state in `space` differed after the entry `index`. The mark
/// becomes durable with the next flush. Returns `false` if the replica is quarantined already, or
/// if a snapshot has replaced the state.
pub(crate) fn begin_quarantine(
    state: &ReplicaState,
    space: KeySpace,
    index: u64,
) -> Result<bool, OdgmError> {
    let has_begun = state.quarantine.send_if_modified(|quarantine| {
        // `activate` changes the generation first, and then reads the mark of the new one.
        let begins = quarantine.is_none() && state.space() == space;
        if begins {
            *quarantine = Some(index);
        }
        begins
    });

    if has_begun {
        let mut batch = WriteBatch::default();
        batch.put(
            space.quarantine(),
            NumberRecord { value: index }.encode_to_vec(),
        );
        state.db().write(batch)?;
        state.db().counters.quarantines.increment();
    }
    Ok(has_begun)
}

/// Ends the quarantine without another state.
pub(crate) fn end_quarantine(state: &ReplicaState) -> Result<(), OdgmError> {
    let mut batch = WriteBatch::default();
    batch.delete(state.space().quarantine());
    state.db().write(batch)?;
    state.load_quarantine()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::id::PartitionId;
    use rocksdb::WriteBatch;

    use super::*;
    use crate::records::{AppliedRecord, LogIdRecord, VerificationRecord};
    use crate::testing::TestDataDir;

    #[test]
    fn replica_is_independent_from_an_equal_verification_until_it_gets_a_snapshot() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let is_independent = || is_independent(&state.view()).unwrap();
        let record_equal_at = |equal_at| {
            let mut batch = WriteBatch::default();
            put_verification(
                &state,
                &mut batch,
                &VerificationRecord {
                    equal_at,
                    ..VerificationRecord::default()
                },
            );
            state.db().write(batch).unwrap();
        };
        assert!(!is_independent(), "the replicas were never equal");
        record_equal_at(5);
        assert!(is_independent());
        let last_applied = Some(LogIdRecord { term: 1, index: 7 });
        let applied = AppliedRecord {
            last_applied,
            ..AppliedRecord::default()
        };
        state
            .activate(state.new_generation().unwrap(), &applied)
            .unwrap();
        for (equal_at, expected) in [(5, false), (7, false), (8, true)] {
            record_equal_at(equal_at);
            assert_eq!(is_independent(), expected, "{equal_at}");
        }
    }

    #[test]
    fn quarantine_outlasts_a_crash_and_ends_with_another_state() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        assert!(begin_quarantine(&state, state.space(), 5).unwrap());
        assert!(
            !begin_quarantine(&state, state.space(), 6).unwrap(),
            "it is quarantined already"
        );
        dir.store
            .state
            .flush_through(dir.store.state.sequence())
            .unwrap();
        drop(state);
        let dir = dir.crash();
        let state = dir.state(PartitionId(1));
        assert_eq!(state.quarantined_at(), Some(5));
        let replaced = state.space();
        let to = state.new_generation().unwrap();
        state
            .activate(
                to,
                &AppliedRecord {
                    ..AppliedRecord::default()
                },
            )
            .unwrap();
        assert_eq!(state.quarantined_at(), None);
        assert!(
            !begin_quarantine(&state, replaced, 5).unwrap(),
            "that state was replaced"
        );
        drop(state);
        assert_eq!(dir.state(PartitionId(1)).quarantined_at(), None);
    }
}

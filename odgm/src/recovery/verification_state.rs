//! The last verification of a group's replicas, and the quarantine of a replica whose state differed.
//!
//! A mark in the replica's generation keeps it quarantined after a restart. An installed snapshot begins a new
//! generation, so it replaces the state and ends the quarantine in one write.

use prost::Message as _;
use rocksdb::WriteBatch;
use tokio::sync::watch;

use crate::error::OdgmError;
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::key_layout::KeySpace;
use crate::storage::records::{NumberRecord, VerificationRecord};

const LAST_VERIFICATION: &str = "the last verification";

impl GroupState {
    /// The last verification that has ended.
    pub(crate) fn last_verification(&self) -> Result<Option<VerificationRecord>, OdgmError> {
        get(&self.db, &self.space().verification(), LAST_VERIFICATION)
    }

    /// Adds the result of a verification to the batch of its entry.
    pub(crate) fn put_verification(&self, batch: &mut WriteBatch, record: &VerificationRecord) {
        batch.put(self.space().verification(), record.encode_to_vec());
    }

    /// See [`oprc_types::wire::ReplicaChecksum::is_independent`].
    pub(crate) fn is_independent_in(
        snapshot: &DatabaseSnapshot,
        space: KeySpace,
    ) -> Result<bool, OdgmError> {
        let read = |key| {
            snapshot
                .view()
                .get_pinned(key)
                .map_err(OdgmError::database("read the state"))
        };
        let last: Option<VerificationRecord> = read(space.verification())?
            .map(|bytes| decode(&bytes, LAST_VERIFICATION))
            .transpose()?;
        let installed: Option<NumberRecord> = read(space.installed_snapshot())?
            .map(|bytes| decode(&bytes, "a snapshot's end"))
            .transpose()?;
        Ok(last.map_or(0, |last| last.equal_at) > installed.map_or(0, |installed| installed.value))
    }

    /// Follows the quarantine: the index of the entry after which the state differed, or `None`.
    pub(crate) fn watch_quarantine(&self) -> watch::Receiver<Option<u64>> {
        self.quarantine.subscribe()
    }

    /// The index of the entry after which the state differed, if the replica is quarantined.
    pub(crate) fn quarantined_at(&self) -> Option<u64> {
        *self.quarantine.borrow()
    }

    /// Quarantines the replica, because the state in `space` differed after the entry `index`. The mark becomes
    /// durable with the next flush. Returns `false` if the replica is quarantined already, or if a snapshot has
    /// replaced the state.
    pub(crate) fn begin_quarantine(&self, space: KeySpace, index: u64) -> Result<bool, OdgmError> {
        let has_begun = self.quarantine.send_if_modified(|quarantine| {
            // `activate` changes the generation first, and then reads the mark of the new one.
            let begins = quarantine.is_none() && self.space() == space;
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
            self.db.write(batch)?;
            self.db.counters.quarantines.increment();
        }
        Ok(has_begun)
    }

    /// Ends the quarantine without another state.
    pub(crate) fn end_quarantine(&self) -> Result<(), OdgmError> {
        let mut batch = WriteBatch::default();
        batch.delete(self.space().quarantine());
        self.db.write(batch)?;
        self.load_quarantine()
    }

    /// Reads the mark of the current generation.
    pub(crate) fn load_quarantine(&self) -> Result<(), OdgmError> {
        let mark: Option<NumberRecord> = get(&self.db, &self.space().quarantine(), "a quarantine")?;
        let mark = mark.map(|mark| mark.value);
        self.quarantine
            .send_if_modified(|quarantine| std::mem::replace(quarantine, mark) != mark);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rocksdb::WriteBatch;

    use crate::storage::records::{AppliedRecord, LogIdRecord, VerificationRecord};
    use crate::storage::{DatabaseSnapshot, GroupState};
    use crate::testing::TestDataDir;

    #[test]
    fn replica_is_independent_from_an_equal_verification_until_it_gets_a_snapshot() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let is_independent = || {
            GroupState::is_independent_in(&DatabaseSnapshot::take(group.db()), group.space())
                .unwrap()
        };
        let record_equal_at = |equal_at| {
            let mut batch = WriteBatch::default();
            group.put_verification(
                &mut batch,
                &VerificationRecord {
                    equal_at,
                    ..VerificationRecord::default()
                },
            );
            group.db().write(batch).unwrap();
        };
        assert!(!is_independent(), "the replicas were never equal");
        record_equal_at(5);
        assert!(is_independent());
        let last_applied = Some(LogIdRecord { term: 1, index: 7 });
        let applied = AppliedRecord {
            format: oprc_types::catalog::CLUSTER_VERSION,
            last_applied,
            ..AppliedRecord::default()
        };
        group
            .activate(group.new_generation().unwrap(), &applied)
            .unwrap();
        for (equal_at, expected) in [(5, false), (7, false), (8, true)] {
            record_equal_at(equal_at);
            assert_eq!(is_independent(), expected, "{equal_at}");
        }
    }

    #[test]
    fn quarantine_outlasts_a_crash_and_ends_with_another_state() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        assert!(group.begin_quarantine(group.space(), 5).unwrap());
        assert!(
            !group.begin_quarantine(group.space(), 6).unwrap(),
            "it is quarantined already"
        );
        dir.store
            .state
            .flush_through(dir.store.state.sequence())
            .unwrap();
        drop(group);
        let dir = dir.crash();
        let group = dir.group(1);
        assert_eq!(group.quarantined_at(), Some(5));
        let replaced = group.space();
        let to = group.new_generation().unwrap();
        group
            .activate(
                to,
                &AppliedRecord {
                    format: oprc_types::catalog::CLUSTER_VERSION,
                    ..AppliedRecord::default()
                },
            )
            .unwrap();
        assert_eq!(group.quarantined_at(), None);
        assert!(
            !group.begin_quarantine(replaced, 5).unwrap(),
            "that state was replaced"
        );
        drop(group);
        assert_eq!(dir.group(1).quarantined_at(), None);
    }
}

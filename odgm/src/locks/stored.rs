//! The durable turns of a partition in the state database.

use oprc_types::id::ClassId;
use oprc_types::limits::PAGE_BYTES_MAX;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::apply::LockWrite;
use super::object_locks::ObjectLocks;
use crate::error::OdgmError;
use crate::records::{LockHeader, LockTotals, ObjectLock, ReadyKey};
use crate::storage::scan::decode;
use crate::storage::{ReplicaState, lock_id};

/// An object that a turn has locked.
#[derive(Debug, Clone, PartialEq)]
pub struct LockedObject {
    /// The number of its class.
    pub class: ClassId,
    /// Its id.
    pub object: String,
    /// The turn.
    pub lock: ObjectLock,
}

impl ObjectLocks for ReplicaState {
    fn object_lock(&self, class: ClassId, object: &str) -> Result<Option<ObjectLock>, OdgmError> {
        // The lookup of an absent key can read the block of another turn.
        if !self.locks.has_object(class, object) {
            return Ok(None);
        }
        let key = self.space().object_lock(class, object);
        self.db.newest().get(&key)
    }

    fn lock_header(&self, class: ClassId, object: &str) -> Option<LockHeader> {
        self.locks.header(class, object)
    }

    fn is_message_locked(&self, key: ReadyKey) -> bool {
        self.locks.has_message(key)
    }

    fn lock_totals(&self, class: Option<ClassId>) -> LockTotals {
        self.locks.totals(class)
    }
}

/// Up to `limit` locked objects of a class after the object `after`, and whether more follow.
pub(crate) fn lock_page(
    state: &ReplicaState,
    class: ClassId,
    after: &str,
    limit: usize,
) -> Result<(Vec<LockedObject>, bool), OdgmError> {
    let prefix = state.space().class_object_locks_prefix(class);
    let after = state.space().object_lock(class, after);
    let locks = state.db.newest().prefix(prefix).after(&after);
    locks.page(limit, PAGE_BYTES_MAX, |key, value| {
        Ok(LockedObject {
            class,
            object: lock_id(key)?.1,
            lock: decode(value)?,
        })
    })
}

/// Adds the change of a lock to the batch of its entry. The inputs of a turn are deleted with its
/// lock.
pub(crate) fn put_lock(state: &ReplicaState, batch: &mut WriteBatch, write: &LockWrite<'_>) {
    let LockWrite { class, object, .. } = *write;
    let space = state.space();
    let inputs_key = |number: u32| space.turn_inputs(class, object, number.into());
    if let Some(lock) = &write.after {
        batch.put(space.object_lock(class, object), lock.encode_to_vec());
        if let Some(inputs) = write.inputs {
            batch.put(inputs_key(lock.inputs - 1), inputs);
        }
    } else if let Some(ended) = &write.before {
        batch.delete(space.object_lock(class, object));
        (0..ended.inputs).for_each(|number| batch.delete(inputs_key(number)));
    }
    let header = write.after.as_ref().map(LockHeader::of);
    state.locks.stage(class, object, header);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::PartitionId;
    use oprc_types::wire::Tag;

    use super::*;
    use crate::messaging::MessageStore as _;
    use crate::records::{BeginLock, Change, Commit, CommitReply, LockChange, Rejection};
    use crate::testing::{TestDataDir, applied, apply_at, commit};

    #[test]
    fn totals_and_locked_objects_are_the_same_after_a_restart() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        for (index, class) in (1..).zip([1, 2, 3].map(ClassId)) {
            let lock_change = LockChange::Begin(BeginLock {
                id: index,
                turn: "turn".into(),
                ..BeginLock::default()
            });
            let unchanged = commit("a", Tag::default(), Change::Keep, &[]);
            applied(
                &state,
                index,
                Commit {
                    class,
                    lock_change: Some(lock_change),
                    ..unchanged
                },
            );
        }
        let totals =
            |state: &ReplicaState| [1, 2, 4].map(|class| state.lock_totals(Some(ClassId(class))));
        assert_eq!(totals(&state).map(|totals| totals.turns), [1, 1, 0]);
        let restarted = dir.state(PartitionId(1));
        assert_eq!(totals(&restarted), totals(&state));
        let ids = [1, 2, 3].map(|class| (ClassId(class), "a".to_owned()));
        assert_eq!(state.locks.objects(None, 9), ids);
        assert_eq!(restarted.locks.objects(None, 9), ids);
    }

    #[test]
    fn fence_and_timers_do_not_read_the_object_lock() {
        let dir = TestDataDir::new();
        let replica = dir.state(PartitionId(1));
        let with_lock = |lock_change| Commit {
            lock_change,
            ..commit("a", Tag::default(), Change::Keep, &[])
        };
        let begin = LockChange::Begin(BeginLock {
            id: 1,
            turn: "turn".into(),
            ..BeginLock::default()
        });
        applied(&replica, 1, with_lock(Some(begin)));
        let stored = replica.object_lock(ClassId(1), "a").unwrap().unwrap();
        for state in [&replica, &dir.state(PartitionId(1))] {
            assert_eq!(
                state.lock_header(ClassId(1), "a"),
                Some(LockHeader::of(&stored))
            );
        }
        // From now on, each read of the record fails.
        let mut batch = WriteBatch::default();
        batch.put(replica.space().object_lock(ClassId(1), "a"), [0xff]);
        replica.db().write(batch).unwrap();
        assert!(replica.object_lock(ClassId(1), "a").is_err());
        assert!(replica.is_object_locked(ClassId(1), "a").unwrap());
        assert!(!replica.is_object_locked(ClassId(1), "b").unwrap());
        let commits = [None, Some(LockChange::End(2))].map(with_lock);
        let replies = apply_at(&replica, 2, &commits);
        assert!(
            matches!(
                replies[..],
                [
                    CommitReply::Rejected(Rejection::Locked),
                    CommitReply::Rejected(Rejection::LockEnded)
                ]
            ),
            "{replies:?}"
        );
    }

    #[test]
    fn page_of_object_locks_ends_at_its_size_and_stays_in_its_class() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        for (id, (class, object)) in (1..).zip([(1, "a"), (1, "b"), (1, "c"), (2, "a")]) {
            let lock_change = Some(LockChange::Begin(BeginLock {
                id,
                turn: vec![0; PAGE_BYTES_MAX / 3].into(),
                ..BeginLock::default()
            }));
            let unchanged = commit(object, Tag::default(), Change::Keep, &[]);
            applied(
                &state,
                id,
                Commit {
                    class: ClassId(class),
                    lock_change,
                    ..unchanged
                },
            );
        }
        let ids =
            |page: &[LockedObject]| page.iter().map(|locked| locked.lock.id).collect::<Vec<_>>();
        let of_class = |class, after| {
            let (page, more) = lock_page(&state, class, after, 9).unwrap();
            (ids(&page), more)
        };
        assert_eq!(of_class(ClassId(1), ""), (vec![1, 2], true));
        assert_eq!(of_class(ClassId(1), "b"), (vec![3], false));
        assert_eq!(of_class(ClassId(2), ""), (vec![4], false));
    }
}

//! The durable turns of a group in the state database, with what `apply` asks for each commit in memory.

use bytes::Bytes;
use oprc_types::limits::PAGE_BYTES_MAX;
use rocksdb::WriteBatch;

use super::apply::{LockHeader, LockTotals, ObjectLock, ObjectLocks};
use super::lock_index::LockIndex;
use crate::error::OdgmError;
use crate::messaging::apply::ReadyKey;
use crate::state_machine::StateWrite;
use crate::storage::call_pages::PageRange;
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::read_meter;
use crate::storage::state_key::StateKey;

/// An object that a turn holds.
#[derive(Debug, Clone, PartialEq)]
pub struct LockedObject {
    /// The number of its class.
    pub class: u64,
    /// Its id.
    pub object: String,
    /// The turn.
    pub held: ObjectLock,
}

impl ObjectLocks for GroupState {
    fn object_lock(&self, class: u64, object: &str) -> Result<Option<ObjectLock>, OdgmError> {
        // The lookup of an absent key can read the block of another turn.
        if !self.holds.has_object(class, object) {
            return Ok(None);
        }
        get::<ObjectLock>(
            &self.db,
            &self.space().object_lock(class, object),
            "a durable turn",
        )
    }

    fn lock_header(&self, class: u64, object: &str) -> Option<LockHeader> {
        self.holds.header(class, object)
    }

    fn is_message_locked(&self, key: ReadyKey) -> bool {
        self.holds.has_message(key)
    }

    fn lock_totals(&self) -> LockTotals {
        self.holds.totals()
    }

    fn class_lock_totals(&self, class: u64) -> LockTotals {
        self.holds.class_totals(class)
    }
}

impl GroupState {
    /// Reads the durable turns into memory: at the start, and after a snapshot was installed.
    pub(crate) fn load_locks(&self) -> Result<(), OdgmError> {
        let index = LockIndex::default();
        let mut after = None;
        loop {
            let page = self.object_locks(after.as_ref(), 1_000)?;
            let Some(last) = page.last().cloned() else {
                break;
            };
            for object in &page {
                index.replace(object.class, &object.object, None, Some(&object.held));
            }
            after = Some(last);
        }
        self.holds.reset(index);
        Ok(())
    }

    /// Like [`ObjectLocks::object_lock`], but a read with a limit stops before a turn that exceeds it.
    pub(crate) fn metered_object_lock(
        &self,
        class: u64,
        object: &str,
    ) -> Result<Option<ObjectLock>, OdgmError> {
        read_meter::count(self.holds.turn_bytes(class, object));
        read_meter::check()?;
        self.object_lock(class, object)
    }

    /// When the oldest durable turn began, by the partition's clock. `None` if there is none.
    pub(crate) fn oldest_lock_ms(&self) -> Option<u64> {
        self.holds.oldest_ms()
    }

    /// Class and id of the objects whose durable turns have this invocation id.
    pub(crate) fn locked_ids_of(&self, invocation: &str) -> Vec<(u64, String)> {
        self.holds.objects_of(invocation)
    }

    /// Whether a turn holds this object.
    pub(crate) fn has_lock_on(&self, class: u64, object: &str) -> bool {
        self.holds.has_object(class, object)
    }

    /// Class and id of up to `limit` locked objects after `after`, in this order.
    pub(crate) fn locked_ids(
        &self,
        after: Option<&(u64, String)>,
        limit: usize,
    ) -> Vec<(u64, String)> {
        self.holds.objects(after, limit)
    }

    /// Up to `limit` locked objects after `after`, ordered by class and id. The page ends early if their turns are large.
    pub(crate) fn object_locks(
        &self,
        after: Option<&LockedObject>,
        limit: usize,
    ) -> Result<Vec<LockedObject>, OdgmError> {
        let space = self.space();
        let after = after.map(|after| space.object_lock(after.class, &after.object));
        Ok(self
            .held_page(&space.object_locks_prefix(), after.as_deref(), limit)?
            .0)
    }

    /// Like [`Self::object_locks`] for one class, after the object `after`. Also returns whether more follow.
    pub(crate) fn class_object_locks(
        &self,
        class: u64,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<LockedObject>, bool), OdgmError> {
        let space = self.space();
        let after = space.object_lock(class, after);
        self.held_page(&space.class_object_locks_prefix(class), Some(&after), limit)
    }

    /// A page of the durable turns whose keys begin with `prefix`, as the key `after` does.
    fn held_page(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        items: usize,
    ) -> Result<(Vec<LockedObject>, bool), OdgmError> {
        let range = PageRange {
            after: after.map_or(&[], |key| &key[prefix.len()..]),
            items,
            bytes: PAGE_BYTES_MAX,
        };
        let page = self.record_page(prefix, range, |value| decode(value, "a durable turn"))?;
        let mut found = Vec::with_capacity(page.items.len());
        for (position, held) in page.items {
            let Some((_, StateKey::ObjectLock { class, object })) =
                StateKey::parse(&[prefix, &position].concat())
            else {
                return Err(OdgmError::corrupt("a state key", "not a durable turn"));
            };
            found.push(LockedObject {
                class,
                object,
                held,
            });
        }
        Ok((found, page.more))
    }

    /// The stored inputs of a durable turn, in order.
    pub(crate) fn turn_inputs(
        &self,
        class: u64,
        object: &str,
        held: &ObjectLock,
    ) -> Result<Vec<Bytes>, OdgmError> {
        let space = self.space();
        let read = |number: u32| {
            let inputs = self
                .db
                .get(&space.turn_inputs(class, object, u64::from(number)))?;
            let inputs = inputs.map(|bytes| Bytes::copy_from_slice(&bytes));
            inputs.ok_or_else(|| {
                OdgmError::corrupt("a durable turn", format!("its inputs {number} are missing"))
            })
        };
        (0..held.inputs).map(read).collect()
    }

    /// Adds a write of durable turns to a batch. Ignores other writes.
    pub(crate) fn put_lock(&self, batch: &mut WriteBatch, write: &StateWrite<'_>) {
        use prost::Message as _;
        let space = self.space();
        match write {
            StateWrite::SetObjectLock {
                class,
                object,
                before,
                held,
            } => {
                batch.put(space.object_lock(*class, object), held.encode_to_vec());
                self.holds
                    .stage(*class, object, before.clone(), Some(held.clone()));
            }
            StateWrite::AddTurnInputs {
                class,
                object,
                number,
                inputs,
            } => {
                batch.put(
                    space.turn_inputs(*class, object, u64::from(*number)),
                    inputs,
                );
            }
            StateWrite::DeleteObjectLock {
                class,
                object,
                held,
            } => {
                batch.delete(space.object_lock(*class, object));
                for number in 0..held.inputs {
                    batch.delete(space.turn_inputs(*class, object, u64::from(number)));
                }
                self.holds.stage(*class, object, Some(held.clone()), None);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::wire::Tag;

    use super::*;
    use crate::commit::{Change, CommitReply, Rejection};
    use crate::locks::apply::{BeginLock, LockChange};
    use crate::messaging::apply::MessageStore as _;
    use crate::storage::records::CommitRecord;
    use crate::testing::{TestDataDir, applied, apply_at, commit};

    #[test]
    fn totals_and_locked_objects_are_the_same_after_a_restart() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        for (index, class) in (1..).zip([1, 2, 3]) {
            let hold = LockChange::Begin(BeginLock {
                id: index,
                turn: "turn".into(),
                ..BeginLock::default()
            });
            let unchanged = commit("a", Tag::default(), Change::Keep, &[]);
            applied(
                &group,
                index,
                CommitRecord {
                    class,
                    hold: Some(hold),
                    ..unchanged
                },
            );
        }
        let totals = |group: &GroupState| [1, 2, 4].map(|class| group.class_lock_totals(class));
        assert_eq!(totals(&group).map(|totals| totals.turns), [1, 1, 0]);
        let restarted = dir.group(1);
        assert_eq!(totals(&restarted), totals(&group));
        let ids = [1, 2, 3].map(|class| (class, "a".to_owned()));
        assert_eq!(group.locked_ids(None, 9), ids);
        assert_eq!(restarted.locked_ids(None, 9), ids);
    }

    #[test]
    fn fence_and_timers_do_not_read_the_object_lock() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let with_lock = |hold| CommitRecord {
            hold,
            ..commit("a", Tag::default(), Change::Keep, &[])
        };
        let begin = LockChange::Begin(BeginLock {
            id: 1,
            turn: "turn".into(),
            ..BeginLock::default()
        });
        applied(&group, 1, with_lock(Some(begin)));
        let stored = group.object_lock(1, "a").unwrap().unwrap();
        for state in [&group, &dir.group(1)] {
            assert_eq!(state.lock_header(1, "a"), Some(LockHeader::of(&stored)));
        }
        // From now on, each read of the record fails.
        let mut batch = WriteBatch::default();
        batch.put(group.space().object_lock(1, "a"), [0xff]);
        group.db().write(batch).unwrap();
        assert!(group.object_lock(1, "a").is_err());
        assert!(group.is_object_locked(1, "a").unwrap());
        assert!(!group.is_object_locked(1, "b").unwrap());
        let commits = [None, Some(LockChange::End(2))].map(with_lock);
        let replies = apply_at(&group, 2, &commits);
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
        let group = dir.group(1);
        for (id, (class, object)) in (1..).zip([(1, "a"), (1, "b"), (1, "c"), (2, "a")]) {
            let hold = Some(LockChange::Begin(BeginLock {
                id,
                turn: vec![0; PAGE_BYTES_MAX / 2].into(),
                ..BeginLock::default()
            }));
            let unchanged = commit(object, Tag::default(), Change::Keep, &[]);
            applied(
                &group,
                id,
                CommitRecord {
                    class,
                    hold,
                    ..unchanged
                },
            );
        }
        let ids = |page: &[LockedObject]| page.iter().map(|held| held.held.id).collect::<Vec<_>>();
        let of_class = |class, after| {
            let (page, more) = group.class_object_locks(class, after, 9).unwrap();
            (ids(&page), more)
        };
        assert_eq!(of_class(1, ""), (vec![1, 2], true));
        assert_eq!(of_class(1, "b"), (vec![3], false));
        assert_eq!(of_class(2, ""), (vec![4], false));
        let first = group.object_locks(None, 9).unwrap();
        assert_eq!(ids(&first), [1, 2]);
        assert_eq!(ids(&group.object_locks(first.last(), 9).unwrap()), [3, 4]);
    }
}

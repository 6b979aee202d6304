//! What is known of a partition's durable turns without the database.
//!
//! `apply` decides by this index, so it must equal the stored turns before each entry. Entries
//! change these only by `put_lock`, which stages the change; the applier publishes it before the
//! next entry. Snapshots and restores write a new replica generation, and the index is loaded
//! whenever a generation comes into use. Splits of logs change no durable turn.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Bound;

use oprc_types::id::ClassId;
use parking_lot::{Mutex, RwLock};

use crate::error::OdgmError;
use crate::records::{LockHeader, LockTotals, ReadyKey};
use crate::storage::key_layout::KeySpace;
use crate::storage::scan::{ScanSource, decode};
use crate::storage::state_key::StateKey;

/// The class and the id of an object.
type LockId = (ClassId, String);

/// The id of a transaction has this many hexadecimal digits.
const TRANSACTION_ID_BYTES: usize = 32;

/// Number, size, age, objects and messages of a partition's durable turns.
#[derive(Default)]
pub(crate) struct LockIndex {
    published: RwLock<Locks>,
    /// Changes of the entry that is being applied.
    staged: Mutex<Vec<(LockId, Option<LockHeader>)>>,
}

#[derive(Default)]
struct Locks {
    /// The database reads a turn of up to 16 MiB even to find its key.
    objects: BTreeMap<LockId, LockHeader>,
    /// For each class that has durable turns, and under `None` for all.
    totals: HashMap<Option<ClassId>, LockTotals>,
    /// The messages that durable turns were run for.
    messages: HashSet<ReadyKey>,
    /// The same as `objects`, each after the invocation id of its turn. The objects of a
    /// transaction all have its id.
    invocations: BTreeSet<(String, LockId)>,
    /// The ids of the locks whose invocation id has the form of a transaction's id. Each read of
    /// the conflict table lists these locks, so it must not have to visit all durable turns.
    transactions: BTreeMap<LockId, u64>,
}

/// The object that the key of a lock names.
pub(crate) fn lock_id(key: &[u8]) -> Result<LockId, OdgmError> {
    match StateKey::parse(key) {
        Some((_, StateKey::ObjectLock { class, object })) => Ok((class, object)),
        _ => Err(OdgmError::corrupt("a durable turn", "its key")),
    }
}

impl LockIndex {
    /// Reads the durable turns of a replica generation that comes into use.
    pub(crate) fn load(&self, source: ScanSource<'_>, space: KeySpace) -> Result<(), OdgmError> {
        let mut locks = Locks::default();
        let mut stored = source.prefix(space.object_locks_prefix());
        while let Some((key, value)) = stored.next_record()? {
            locks.set(lock_id(key)?, Some(LockHeader::of(&decode(value)?)));
        }
        self.staged.lock().clear(); // An entry that has failed leaves its changes.
        *self.published.write() = locks;
        Ok(())
    }

    /// Sets or removes the lock of an object, but not before [`Self::publish`]. A reader that does
    /// not see a lock any longer must see what its last commit has changed.
    pub(crate) fn stage(&self, class: ClassId, object: &str, header: Option<LockHeader>) {
        self.staged
            .lock()
            .push(((class, object.to_owned()), header));
    }

    /// Whether changes wait for [`Self::publish`].
    pub(super) fn has_staged(&self) -> bool {
        !self.staged.lock().is_empty()
    }

    /// Shows the staged changes, once they are stored.
    pub(crate) fn publish(&self) {
        for (id, header) in self.staged.lock().drain(..) {
            self.published.write().set(id, header);
        }
    }

    pub(crate) fn has_message(&self, key: ReadyKey) -> bool {
        self.published.read().messages.contains(&key)
    }

    pub(crate) fn has_object(&self, class: ClassId, object: &str) -> bool {
        self.header(class, object).is_some()
    }

    pub(crate) fn header(&self, class: ClassId, object: &str) -> Option<LockHeader> {
        let locks = self.published.read();
        // Most classes have no locks, and need no allocated key then.
        locks.totals.get(&Some(class))?;
        locks.objects.get(&(class, object.to_owned())).cloned()
    }

    /// The size of the turn that has locked an object; 0 if there is none.
    pub(crate) fn turn_bytes(&self, class: ClassId, object: &str) -> usize {
        self.header(class, object)
            .map_or(0, |header| header.turn_bytes)
    }

    pub(crate) fn objects(&self, after: Option<&LockId>, limit: usize) -> Vec<LockId> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let locks = self.published.read();
        let following = locks.objects.range((start, Bound::Unbounded));
        following.take(limit).map(|(id, _)| id.clone()).collect()
    }

    /// The id and the object of each lock that may belong to a transaction.
    pub(crate) fn of_transactions(&self) -> Vec<(u64, LockId)> {
        let locks = self.published.read();
        let found = locks.transactions.iter();
        found.map(|(object, id)| (*id, object.clone())).collect()
    }

    pub(crate) fn objects_of(&self, invocation: &str) -> Vec<LockId> {
        let locks = self.published.read();
        locks
            .invocations
            .range((invocation.to_owned(), LockId::default())..)
            .take_while(|(other, _)| other == invocation)
            .map(|(_, id)| id.clone())
            .collect()
    }

    pub(crate) fn totals(&self, class: Option<ClassId>) -> LockTotals {
        let locks = self.published.read();
        locks.totals.get(&class).copied().unwrap_or_default()
    }

    /// When the oldest durable turn began. This visits all of them, and is meant for metrics.
    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        let locks = self.published.read();
        locks.objects.values().map(|header| header.begun_ms).min()
    }
}

impl Locks {
    fn set(&mut self, id: LockId, after: Option<LockHeader>) {
        let before = self.objects.remove(&id);
        let bytes = |header: &LockHeader| header.bytes;
        for scope in [None, Some(id.0)] {
            let totals = self.totals.entry(scope).or_default();
            totals.replace(before.as_ref().map(bytes), after.as_ref().map(bytes));
            if totals.turns == 0 {
                self.totals.remove(&scope);
            }
        }
        if let Some(header) = before {
            self.transactions.remove(&id);
            self.invocations.remove(&(header.invocation, id.clone()));
            if let Some(message) = header.message {
                self.messages.remove(&message);
            }
        }
        if let Some(header) = after {
            if header.invocation.len() == TRANSACTION_ID_BYTES {
                self.transactions.insert(id.clone(), header.id);
            }
            self.invocations
                .insert((header.invocation.clone(), id.clone()));
            self.messages.extend(header.message);
            self.objects.insert(id, header);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::PartitionId;

    use super::*;
    use crate::records::ObjectLock;
    use crate::testing::TestDataDir;

    /// A turn with this size and time.
    fn header(number: u64) -> LockHeader {
        LockHeader::of(&ObjectLock {
            invocation: "t".into(),
            bytes: number,
            begun_ms: number,
            ..ObjectLock::default()
        })
    }

    #[test]
    fn staged_changes_are_seen_when_they_are_published() {
        let index = LockIndex::default();
        for after in [Some(header(1)), None] {
            index.stage(ClassId(1), "o", after.clone());
            assert_ne!(index.header(ClassId(1), "o"), after);
            index.publish();
            assert_eq!(index.header(ClassId(1), "o"), after);
        }
    }

    #[test]
    fn changes_of_a_failed_entry_do_not_outlast_a_snapshot() {
        let dir = TestDataDir::new();
        let index = LockIndex::default();
        index.stage(ClassId(1), "o", Some(header(1)));
        index
            .load(dir.store.state.newest(), dir.state(PartitionId(1)).space())
            .unwrap();
        index.publish();
        assert_eq!(index.header(ClassId(1), "o"), None);
    }

    #[test]
    fn object_is_listed_and_counted_until_its_lock_ends() {
        let index = LockIndex::default();
        for (class, object, number) in [(2, "a", 30), (1, "b", 20), (1, "a", 10), (1, "b", 25)] {
            index.stage(ClassId(class), object, Some(header(number)));
        }
        index.publish();
        let first = index.objects(None, 2);
        assert_eq!(
            first,
            [(ClassId(1), "a".to_owned()), (ClassId(1), "b".to_owned())]
        );
        assert_eq!(
            index.objects(first.last(), 2),
            [(ClassId(2), "a".to_owned())]
        );
        let totals = [None, Some(ClassId(1)), Some(ClassId(3))].map(|class| index.totals(class));
        assert_eq!(
            totals.map(|totals| (totals.turns, totals.bytes)),
            [(3, 65), (2, 35), (0, 0)]
        );
        assert_eq!(index.oldest_ms(), Some(10));
        index.stage(ClassId(1), "a", None);
        index.stage(ClassId(1), "b", None);
        index.publish();
        assert_eq!(index.oldest_ms(), Some(30));
        assert_eq!(index.objects_of("t"), [(ClassId(2), "a".to_owned())]);
        assert!(index.objects_of("s").is_empty() && index.objects_of("u").is_empty());
        assert!(
            !index
                .published
                .read()
                .totals
                .contains_key(&Some(ClassId(1)))
        );
    }
}

//! The [`ClassUsage`] records of a partition in memory, and their sums over all partitions of the
//! host.
//!
//! `apply` continues from these copies, so they must equal the stored records before each entry. An
//! entry stages its changes, and the applier publishes them when they are stored. The records are
//! loaded whenever a replica generation comes into use.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use oprc_types::id::ClassId;
use parking_lot::Mutex;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::key_layout::KeySpace;
use crate::records::ClassUsage;

/// Usage by class number. Classes that store nothing are absent.
#[derive(Default)]
pub(crate) struct UsageTable(Mutex<BTreeMap<ClassId, ClassUsage>>);

impl UsageTable {
    pub(crate) fn of(&self, class: ClassId) -> ClassUsage {
        self.0.lock().get(&class).copied().unwrap_or_default()
    }

    pub(crate) fn all(&self) -> BTreeMap<ClassId, ClassUsage> {
        self.0.lock().clone()
    }

    /// The bytes of the class that stores the most.
    pub(crate) fn largest_bytes(&self) -> u64 {
        self.0
            .lock()
            .values()
            .copied()
            .map(ClassUsage::bytes)
            .max()
            .unwrap_or(0)
    }

    /// The usage of all classes together.
    pub(crate) fn total(&self) -> ClassUsage {
        self.0
            .lock()
            .values()
            .copied()
            .fold(ClassUsage::default(), ClassUsage::plus)
    }

    fn add(&self, class: ClassId, change: ClassUsage) {
        let mut classes = self.0.lock();
        let usage = classes.entry(class).or_default();
        *usage = usage.plus(change);
        if usage.is_zero() {
            classes.remove(&class);
        }
    }
}

/// The usage of one partition. It is part of the host's sums until it is dropped.
pub(crate) struct UsageIndex {
    pub(crate) stored: UsageTable,
    /// Changes of the entry that is being applied.
    staged: UsageTable,
    host: Arc<UsageTable>,
}

impl UsageIndex {
    pub(crate) fn new(host: Arc<UsageTable>) -> Self {
        Self {
            stored: UsageTable::default(),
            staged: UsageTable::default(),
            host,
        }
    }

    /// Stages changes, and adds the new records to the batch of their entry.
    pub(crate) fn put(
        &self,
        batch: &mut WriteBatch,
        space: KeySpace,
        changes: impl IntoIterator<Item = (ClassId, ClassUsage)>,
    ) {
        let mut classes = BTreeSet::new();
        for (class, change) in changes.into_iter().filter(|(_, change)| !change.is_zero()) {
            self.staged.add(class, change);
            classes.insert(class);
        }
        for class in classes {
            let usage = self.stored.of(class).plus(self.staged.of(class));
            debug_assert!(
                usage.object_bytes >= 0,
                "invariant 3: the counters of a class change together with its objects"
            );
            if usage.is_zero() {
                batch.delete(space.class_usage(class));
            } else {
                batch.put(space.class_usage(class), usage.encode_to_vec());
            }
        }
    }

    /// Whether changes wait for [`Self::publish`].
    pub(crate) fn has_staged(&self) -> bool {
        !self.staged.0.lock().is_empty()
    }

    /// Shows the staged changes, once they are stored.
    pub(crate) fn publish(&self) {
        let staged = take(&mut *self.staged.0.lock());
        for (class, change) in staged {
            self.add(class, change);
        }
    }

    /// Replaces the content by the records of another generation.
    pub(crate) fn reset(&self, records: Vec<(ClassId, ClassUsage)>) {
        self.staged.0.lock().clear(); // An entry that has failed leaves its changes.
        for (class, usage) in self.stored.all() {
            self.add(class, usage.negated());
        }
        for (class, usage) in records {
            self.add(class, usage);
        }
    }

    fn add(&self, class: ClassId, change: ClassUsage) {
        self.stored.add(class, change);
        self.host.add(class, change);
    }
}

impl Drop for UsageIndex {
    fn drop(&mut self) {
        self.reset(Vec::new());
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::id::{ClassId, PartitionId};
    use oprc_types::wire::Tag;

    use crate::records::Change;
    use crate::testing::{TestDataDir, applied, commit};

    #[test]
    fn host_counts_its_open_partitions_also_after_a_restart() {
        let dir = TestDataDir::new();
        let of_host = || dir.store.state.usage.of(ClassId(1)).bytes();
        let [first, second] = [1, 2].map(|id| dir.state(PartitionId(id)));
        for state in [&first, &second] {
            applied(
                state,
                1,
                commit("a", Tag::default(), Change::Merge, &[("x", Some("1"))]),
            );
        }
        let bytes = first.usage().of(ClassId(1)).bytes();
        assert!(bytes > 0 && of_host() == 2 * bytes);
        drop(second);
        assert_eq!(of_host(), bytes);
        let _restarted = dir.state(PartitionId(2));
        assert_eq!(of_host(), 2 * bytes);
    }
}

//! Copies of small records that almost every log entry reads: what a partition knows of its classes and of stored outcomes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::idempotency::records::RetentionRecord;
use crate::index::records::ClassIndexes;
use crate::state_machine::StateWrite;

/// Copies for each partition. One more replaces all others. Few partitions have so many classes.
const CACHED_RECORDS_MAX: usize = 1_024;

/// Copies of records by what they are about.
#[derive(Default)]
pub(crate) struct CachedRecords {
    pub(crate) retention: BTreeMap<(), RetentionRecord>,
    /// The highest applied revisions of classes.
    pub(crate) revisions: BTreeMap<u64, u64>,
    pub(crate) indexes: BTreeMap<u64, Arc<ClassIndexes>>,
}

impl CachedRecords {
    /// Adds a record that an entry writes. Ignores other writes.
    pub(crate) fn add(&mut self, write: &StateWrite<'_>) {
        match *write {
            StateWrite::SetRetention(retention) => {
                self.retention.insert((), retention);
            }
            StateWrite::SetClassRevision { class, revision } => {
                self.revisions.insert(class, revision);
            }
            _ => {}
        }
    }

    /// Replaces these records by later ones, and adds those that are missing.
    pub(crate) fn extend(&mut self, mut later: Self) {
        self.make_room(later.len());
        if later.len() > CACHED_RECORDS_MAX {
            return;
        }
        self.retention.append(&mut later.retention);
        self.revisions.append(&mut later.revisions);
        self.indexes.append(&mut later.indexes);
    }

    /// Removes all records if there is no room for `new` ones.
    pub(super) fn make_room(&mut self, new: usize) {
        if self.len() + new > CACHED_RECORDS_MAX {
            *self = Self::default();
        }
    }

    fn len(&self) -> usize {
        self.retention.len() + self.revisions.len() + self.indexes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revisions(classes: std::ops::Range<usize>) -> CachedRecords {
        let mut records = CachedRecords::default();
        for class in classes {
            records.add(&StateWrite::SetClassRevision {
                class: class as u64,
                revision: 1,
            });
        }
        records
    }

    #[test]
    fn one_record_too_many_replaces_all_others() {
        let mut records = revisions(0..1);
        records.extend(revisions(1..CACHED_RECORDS_MAX));
        assert_eq!(records.len(), CACHED_RECORDS_MAX);
        records.extend(revisions(CACHED_RECORDS_MAX..CACHED_RECORDS_MAX + 1));
        assert_eq!(records.len(), 1);
        records.extend(revisions(0..CACHED_RECORDS_MAX + 1));
        assert_eq!(records.len(), 0, "an entry with too many");
    }
}

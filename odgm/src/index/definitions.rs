//! The indexes of classes in a partition, as their log entries define and build them.
//!
//! Commits update the rows of an index from its definition on. So the entries that build it only have to reach
//! each object once, in any state, and a new leader can continue where the last one ended.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use rocksdb::WriteBatch;

use super::keys::row_key;
use super::records::{
    BuildIndex, ClassIndexes, DefineIndexes, IndexChange, IndexOperation, StoredIndex,
};
use super::values::IndexValues;
use crate::commit::INCARNATION_POSITION_BITS;
use crate::error::OdgmError;
use crate::purge::records::ClassRevisionRecord;
use crate::state_machine::CommittedState as _;
use crate::storage::group_state::{GroupState, decode, get};
use crate::storage::state_db::scan_through;
use crate::storage::state_key::StateKey;

pub(crate) const CLASS_INDEXES: &str = "the indexes of a class";

impl GroupState {
    /// The classes that have indexes here.
    pub(crate) fn indexed_classes(&self) -> Result<BTreeMap<u64, ClassIndexes>, OdgmError> {
        let prefix = self.space().indexes_prefix();
        let mut stored = self.db.records(scan_through(prefix.clone()));
        stored.seek(&prefix);
        let mut classes = BTreeMap::new();
        while let Some((key, value)) = stored.item() {
            let Some((_, StateKey::Indexes { class })) = StateKey::parse(key) else {
                return Err(OdgmError::corrupt(CLASS_INDEXES, "its key"));
            };
            classes.insert(class, decode(value, CLASS_INDEXES)?);
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(classes)
    }

    /// Adds the writes of a change to the batch of its entry, which is at `position` in the log.
    pub(crate) fn put_index_change(
        &self,
        batch: &mut WriteBatch,
        change: &IndexChange,
        position: u64,
    ) -> Result<(), OdgmError> {
        self.cached.stage_index_change();
        match &change.operation {
            Some(IndexOperation::Define(define)) => {
                self.define_indexes(batch, change.class, define, position)
            }
            Some(IndexOperation::Build(build)) => self.build_index(batch, change.class, build),
            None => Err(OdgmError::corrupt(
                "a change of indexes in the log",
                "this build does not know it",
            )),
        }
    }

    fn define_indexes(
        &self,
        batch: &mut WriteBatch,
        class: u64,
        define: &DefineIndexes,
        position: u64,
    ) -> Result<(), OdgmError> {
        let space = self.space();
        let revision_key = space.class_revision(class);
        let revision: ClassRevisionRecord =
            get(&self.db, &revision_key, "a class's revision")?.unwrap_or_default();
        if define.revision < revision.revision {
            return Ok(()); // The class was deployed again, or purged.
        }
        // From now on, no leader with an older catalog can restore the indexes of an older revision.
        let revision = ClassRevisionRecord {
            revision: define.revision,
            ..revision
        };
        batch.put(revision_key, revision.encode_to_vec());
        self.unpurged.lock().classes.insert(class);
        let before = self.indexes(class)?;
        let items: Vec<StoredIndex> = (position << INCARNATION_POSITION_BITS..)
            .zip(&define.indexes)
            .map(|(number, definition)| {
                let kept = before
                    .items
                    .iter()
                    .find(|index| index.definition == *definition);
                kept.cloned().unwrap_or_else(|| StoredIndex {
                    number,
                    definition: definition.clone(),
                    ..StoredIndex::default()
                })
            })
            .collect();
        for dropped in before
            .items
            .iter()
            .filter(|index| !items.iter().any(|kept| kept.number == index.number))
        {
            let rows = space.index_rows_prefix(class, dropped.number);
            self.db.delete_all(batch, rows);
        }
        batch.put(
            space.class_indexes(class),
            ClassIndexes { items }.encode_to_vec(),
        );
        Ok(())
    }

    fn build_index(
        &self,
        batch: &mut WriteBatch,
        class: u64,
        build: &BuildIndex,
    ) -> Result<(), OdgmError> {
        let space = self.space();
        let mut indexes = Arc::unwrap_or_clone(self.indexes(class)?);
        let Some(index) = indexes
            .items
            .iter_mut()
            .find(|index| index.number == build.index)
        else {
            return Ok(()); // It was replaced.
        };
        let mut values = IndexValues::new([&index.definition]);
        for object in &build.objects {
            let Some(head) = self.head(class, object)? else {
                continue;
            };
            values.read(self, class, object, head)?;
            let rows = space.index_rows_prefix(class, index.number);
            batch.put(
                row_key(rows, &values.row(&index.definition), object),
                object,
            );
        }
        index.is_built |= build.is_last;
        index.built_through = build
            .objects
            .last()
            .filter(|_| !index.is_built)
            .cloned()
            .unwrap_or_default();
        batch.put(space.class_indexes(class), indexes.encode_to_vec());
        Ok(())
    }
}

#[cfg(test)]
#[path = "definitions_tests.rs"]
mod tests;

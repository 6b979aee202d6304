//! What the state machine reads from a group's state, and how its writes are stored.

use std::sync::Arc;

use prost::Message as _;
use rocksdb::WriteBatch;

use super::group_state::{GroupState, StateView, decode, get};
use super::records::NumberRecord;
use super::state_db::scan_through;
use crate::catalog::records::CatalogRecord;
use crate::catalog::{CatalogKey, CatalogWrite};
use crate::commit::StoredOutcome;
use crate::error::OdgmError;
use crate::idempotency::read_outcome;
use crate::index::keys::row_key;
use crate::index::records::ClassIndexes;
use crate::objects::record::ObjectRecord;
use crate::state_machine::{ClassUsage, CommittedState, StateWrite};

impl GroupState {
    /// Adds the writes that an entry makes to a partition's state to its batch, except for events and outcomes.
    pub(crate) fn put(&self, batch: &mut WriteBatch, writes: &[StateWrite<'_>]) {
        let space = self.space();
        for write in writes {
            match *write {
                StateWrite::Object(ref object) => {
                    object.put(batch, space);
                    let record = object.record.clone();
                    self.cached.stage_object(object.class, object.id, record);
                }
                StateWrite::AppendEvent(_)
                | StateWrite::StoreOutcome { .. }
                | StateWrite::Outcomes(_)
                | StateWrite::AddUsage { .. } => {}
                StateWrite::SetObjectLock { .. }
                | StateWrite::AddTurnInputs { .. }
                | StateWrite::DeleteObjectLock { .. } => self.put_lock(batch, write),
                StateWrite::SetIndexRow {
                    class,
                    index,
                    ref values,
                    object,
                } => {
                    batch.put(
                        row_key(space.index_rows_prefix(class, index), values, object),
                        object,
                    );
                }
                StateWrite::DeleteIndexRow {
                    class,
                    index,
                    ref values,
                    object,
                } => {
                    batch.delete(row_key(
                        space.index_rows_prefix(class, index),
                        values,
                        object,
                    ));
                }
                StateWrite::SetClassRevision { class, revision } => {
                    self.cached.begin_write().revisions.remove(&class);
                    batch.put(
                        space.class_revision(class),
                        NumberRecord { value: revision }.encode_to_vec(),
                    );
                }
            }
        }
        let usage = writes.iter().filter_map(|write| match *write {
            StateWrite::AddUsage { class, change } => Some((class, change)),
            StateWrite::Object(ref object) => {
                Some((object.class, ClassUsage::of_objects(object.added_bytes())))
            }
            _ => None,
        });
        self.usage.put(batch, space, usage);
    }

    /// Adds writes of the catalog's state machine to a batch.
    pub(crate) fn put_catalog(&self, batch: &mut WriteBatch, writes: &[CatalogWrite]) {
        let prefix = self.space().catalog_prefix();
        let key = |key: &CatalogKey| [prefix.as_slice(), &key.to_bytes()].concat();
        for write in writes {
            match write {
                CatalogWrite::Put(item) => {
                    let record = CatalogRecord {
                        item: Some(item.clone()),
                    };
                    batch.put(key(&CatalogKey::of(item)), record.encode_to_vec());
                }
                CatalogWrite::Delete(dropped) => batch.delete(key(dropped)),
            }
        }
    }
}

impl StateView {
    /// All records of the catalog, in key order.
    pub(crate) fn catalog_records(&self) -> Result<Vec<CatalogRecord>, OdgmError> {
        self.first_catalog_records(usize::MAX)
    }

    /// Up to `count` of them.
    pub(crate) fn first_catalog_records(
        &self,
        count: usize,
    ) -> Result<Vec<CatalogRecord>, OdgmError> {
        let prefix = self.space.catalog_prefix();
        let mut records = Vec::new();
        let mut stored = self.view.records(scan_through(prefix.clone()));
        stored.seek(&prefix);
        while records.len() < count
            && let Some(value) = stored.value()
        {
            records.push(decode(value, "a catalog record")?);
            stored.next();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(records)
    }
}

impl CommittedState for GroupState {
    fn object(&self, class: u64, object: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        self.cached.object(class, object, || {
            let key = self.space().head(class, object);
            let stored = self.db.newest().get_bytes(&key)?;
            stored.as_deref().map(ObjectRecord::decode).transpose()
        })
    }

    fn read_field<R>(
        &self,
        class: u64,
        object: &str,
        field_generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        if let Some(record) = self.object(class, object)?
            && record.has_fields_of(field_generation)
        {
            return Ok(read(record.field(key)));
        }
        let value = self
            .db
            .get(&self.space().field(class, object, field_generation, key))?;
        Ok(read(value.as_deref()))
    }

    fn indexes(&self, class: u64) -> Result<Arc<ClassIndexes>, OdgmError> {
        self.cached.record(
            |records| &mut records.indexes,
            class,
            || {
                let key = self.space().class_indexes(class);
                let indexes = get::<ClassIndexes>(&self.db, &key, "the indexes of a class")?;
                Ok(Arc::new(indexes.unwrap_or_default()))
            },
        )
    }

    fn class_revision(&self, class: u64) -> Result<u64, OdgmError> {
        self.cached.record(
            |records| &mut records.revisions,
            class,
            || {
                let key = self.space().class_revision(class);
                let record = get::<NumberRecord>(&self.db, &key, "a class's revision")?;
                Ok(record.map_or(0, |record| record.value))
            },
        )
    }

    fn stored_outcome(
        &self,
        class: u64,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        let space = self.space();
        let key = space.stored_outcome(class, object, invocation);
        read_outcome(self.db.newest(), space, &key)
    }
}

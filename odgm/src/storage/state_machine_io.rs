//! What the state machine reads from a group's state, and how its writes are stored.

use std::sync::Arc;

use prost::Message as _;
use rocksdb::WriteBatch;

use super::group_state::{GroupState, StateView};
use super::records::NumberRecord;
use crate::catalog::records::CatalogRecord;
use crate::catalog::{CatalogKey, CatalogWrite};
use crate::commit::StoredOutcome;
use crate::error::OdgmError;
use crate::idempotency::read_outcome;
use crate::index::keys::row_key;
use crate::index::records::{ClassIndexes, row_value};
use crate::locks::put_lock;
use crate::objects::record::ObjectRecord;
use crate::state_machine::{ClassUsage, CommittedState, StateWrite};

/// Adds the writes that an entry makes to a partition's state to its batch, except for events and outcomes.
pub(crate) fn put_writes(state: &GroupState, batch: &mut WriteBatch, writes: &[StateWrite<'_>]) {
    let space = state.space();
    for write in writes {
        match *write {
            StateWrite::Object(ref object) => {
                object.put(batch, space);
                let record = object.record.clone();
                state.cached.stage_object(object.class, object.id, record);
            }
            StateWrite::AppendEvent(_)
            | StateWrite::StoreOutcome { .. }
            | StateWrite::Outcomes(_)
            | StateWrite::AddUsage { .. } => {}
            StateWrite::Lock(ref write) => put_lock(state, batch, write),
            StateWrite::IndexRow {
                class,
                index,
                object,
                ref old,
                ref new,
                tag,
            } => {
                let key = |values| row_key(space.index_rows_prefix(class, index), values, object);
                if let Some(old) = old.as_ref().filter(|_| old != new) {
                    batch.delete(key(old));
                }
                if let Some(new) = new {
                    batch.put(key(new), row_value(object, tag));
                }
            }
            StateWrite::SetClassRevision { class, revision } => {
                state.cached.begin_write().revisions.remove(&class);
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
    state.usage.put(batch, space, usage);
}

/// Adds writes of the catalog's state machine to a batch.
pub(crate) fn put_catalog(state: &GroupState, batch: &mut WriteBatch, writes: &[CatalogWrite]) {
    let prefix = state.space().catalog_prefix();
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
        let records = self.view.source().prefix(self.space.catalog_prefix());
        records.values().take(count).collect()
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
        let key = self.space().field(class, object, field_generation, key);
        Ok(read(self.db.newest().get_bytes(&key)?.as_deref()))
    }

    fn indexes(&self, class: u64) -> Result<Arc<ClassIndexes>, OdgmError> {
        let load = || {
            let indexes = self.db.newest().get(&self.space().class_indexes(class))?;
            Ok(Arc::new(indexes.unwrap_or_default()))
        };
        self.cached.record(|all| &mut all.indexes, class, load)
    }

    fn class_revision(&self, class: u64) -> Result<u64, OdgmError> {
        let load = || self.db.newest().number(&self.space().class_revision(class));
        self.cached.record(|all| &mut all.revisions, class, load)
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

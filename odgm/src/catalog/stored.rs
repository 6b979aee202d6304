//! The records of the catalog in the state database.

use prost::Message as _;
use rocksdb::WriteBatch;

use super::record_keys::{CatalogKey, CatalogWrite};
use super::records::CatalogRecord;
use crate::error::OdgmError;
use crate::storage::{ReplicaState, StateView};

/// Adds writes of the catalog's state machine to a batch.
pub(crate) fn put_catalog(state: &ReplicaState, batch: &mut WriteBatch, writes: &[CatalogWrite]) {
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

//! Collections: the fields of an object whose keys begin with the same name and a `/`.
//!
//! A collection can be counted and cleared at a cost that does not grow with it. For that, a large
//! object has a hidden field with the size of each of its collections, which `apply` keeps current.
//! A small object needs none, because its record has all entries.

use oprc_types::id::{ClassId, ObjectId};
use oprc_types::key_range::collection_of;
use prost::Message as _;

use super::CommittedState;
use super::reader::Reader;
use crate::error::OdgmError;
use crate::records::{CollectionSize, Head, ObjectRecord, SIZE_PREFIX};
use crate::storage::scan::decode;

/// The key of the hidden field with the size of a collection.
pub(crate) fn size_key(collection: &str) -> String {
    [SIZE_PREFIX, collection].concat()
}

/// The value of that field; `None` for an empty collection, which has no such field.
pub(crate) fn size_value(size: CollectionSize) -> Option<Vec<u8>> {
    (size != CollectionSize::default()).then(|| size.encode_to_vec())
}

/// The size of a collection of an object with this head.
pub(crate) fn stored_size(
    state: &impl CommittedState,
    class: ClassId,
    object: &str,
    head: Head,
    collection: &str,
) -> Result<CollectionSize, OdgmError> {
    if let Some(record) = state.object(class, object)?.filter(ObjectRecord::is_small) {
        return Ok(size_in(&record, collection));
    }
    let key = size_key(collection);
    state.read_field(class, object, head.field_generation, &key, |value| {
        decode(value.unwrap_or_default())
    })?
}

fn size_in(record: &ObjectRecord, collection: &str) -> CollectionSize {
    let mut size = CollectionSize::default();
    for (key, value) in record.fields() {
        if collection_of(key) == Some(collection) {
            size.replace(key, None, Some(value.len()));
        }
    }
    size
}

impl Reader {
    /// The number of entries of a collection, with those that have expired. `None` if only a scan
    /// can tell: a commit has replaced more old values than it may read. `head` is the object's
    /// head from the same reader.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn collection_entries(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        collection: &str,
    ) -> Result<Option<u64>, OdgmError> {
        let size = if let Some(record) = self.small(class, object, head)? {
            size_in(&record, collection)
        } else {
            let value = self.value(class, object, head, &size_key(collection))?;
            decode(&value.unwrap_or_default())?
        };
        Ok((!size.is_estimated).then_some(size.entries))
    }
}

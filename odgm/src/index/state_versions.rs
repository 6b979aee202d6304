//! Lists the objects that still need an upgrade, without reading the others.

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::id::ObjectId;

use super::outdated_rows::{PREPARED_SECTION, STALE_SECTION};
use super::query::QueryReader;
use super::query_rows::object_id;
use crate::error::OdgmError;
use crate::records::PreparedRows;
use crate::storage::scan::decode;

/// An object with another state version than its index.
#[derive(Debug)]
pub struct OutdatedObject {
    /// The object's id.
    pub id: ObjectId,
    /// The [hook](crate::PrepareRows::hook) that has prepared its rows; empty if it has none.
    pub prepared_by: Bytes,
    /// Where [`QueryReader::outdated_objects`] continues after this object.
    pub position: Bytes,
}

impl QueryReader {
    /// Returns up to `items` objects of the first partition that are outdated in `index`, after the
    /// position `after`. `None` while the partition builds the index.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn outdated_objects(
        &self,
        index: &Index,
        after: &[u8],
        items: usize,
    ) -> Result<Option<Vec<OutdatedObject>>, OdgmError> {
        let partition = &self.partitions[0];
        let Some(index) = partition.built_index(self.class, index)? else {
            return Ok(None);
        };
        let reader = &partition.reader;
        let prefix = reader.space().index_rows_prefix(self.class, index.number);
        let key = |rest: &[u8]| [&prefix, rest].concat();
        let sections = key(&[PREPARED_SECTION])..key(&[STALE_SECTION + 1]);
        let mut records = reader.scan_source().range(sections).after(&key(after));

        let mut found = Vec::new();
        while found.len() < items
            && let Some((key, value)) = records.next_record()?
        {
            let position = Bytes::copy_from_slice(&key[prefix.len()..]);
            let (id, prepared_by) = if position.starts_with(&[STALE_SECTION]) {
                (object_id(value)?, Bytes::new())
            } else {
                let prepared: PreparedRows = decode(value)?;
                (object_id(prepared.object.as_bytes())?, prepared.hook)
            };
            found.push(OutdatedObject {
                id,
                prepared_by,
                position,
            });
        }
        Ok(Some(found))
    }
}

//! Finds the objects whose rows a dry run of their upgrade has prepared.

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::id::ObjectId;

use super::keys::row_key;
use super::outdated_rows::PREPARED_SECTION;
use super::query::QueryReader;
use super::query_rows::object_id;
use crate::error::OdgmError;
use crate::records::PreparedRows;
use crate::storage::scan::decode;

impl QueryReader {
    /// Returns up to `items` objects that have prepared rows in `index`, in any of the partitions.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn prepared_objects(
        &self,
        index: &Index,
        items: usize,
    ) -> Result<Vec<ObjectId>, OdgmError> {
        let mut found = Vec::new();
        for partition in &self.partitions {
            let Some(index) = partition.built_index(self.class, index)? else {
                continue;
            };
            let reader = &partition.reader;
            let mut section = reader.space().index_rows_prefix(self.class, index.number);
            section.push(PREPARED_SECTION);
            let mut records = reader.scan_source().prefix(section);
            while found.len() < items
                && let Some((_, value)) = records.next_record()?
            {
                let prepared: PreparedRows = decode(value)?;
                found.push(object_id(prepared.object.as_bytes())?);
            }
        }
        Ok(found)
    }

    /// The [hook](crate::PrepareRows::hook) that has prepared rows for an object of the first
    /// partition, in one of these indexes.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn prepared_by(
        &self,
        indexes: &[Index],
        object: &ObjectId,
    ) -> Result<Option<Bytes>, OdgmError> {
        let partition = &self.partitions[0];
        let reader = &partition.reader;
        for index in indexes {
            let Some(index) = partition.built_index(self.class, index)? else {
                continue;
            };
            let rows = reader.space().index_rows_prefix(self.class, index.number);
            let key = row_key(rows, &[PREPARED_SECTION], object.as_str());
            let prepared: Option<PreparedRows> = reader.scan_source().get(&key)?;
            if let Some(prepared) = prepared {
                return Ok(Some(prepared.hook));
            }
        }
        Ok(None)
    }
}

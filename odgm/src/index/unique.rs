//! The keys of unique indexes. The key of an object is its main row without its id, so the objects
//! with one key have neighbouring rows.

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::indexes::IndexField;
use oprc_types::scalar::Scalar;
use oprc_types::wire::{ObjectEntry, ProbeKeys, QueryMatch, QueryObjects, QueryPage};

use super::expiry_rows::expiry_to_a_value;
use super::extent::Span;
use super::keys::{MAIN_SECTION, all_with, has_missing_value, push_field, row_key};
use super::query::QueryReader;
use super::query_ranges::IndexRanges;
use super::query_rows::{RowMerge, parse_row};
use crate::error::OdgmError;
use crate::storage::read_meter::Pieces;

/// The key of an object in a unique index. `value` returns the content of a field. `None` if a
/// value is missing, which exempts the object.
///
/// # Errors
/// Those of `value`; `invalid` for a value that the index cannot compare exactly.
pub fn unique_key(
    index: &Index,
    value: impl Fn(&str) -> Result<Option<Bytes>, Problem>,
) -> Result<Option<Bytes>, Problem> {
    let mut key = Vec::new();
    for field in index.parsed_fields() {
        let content = value(field.key())?;
        if let Scalar::List(_) | Scalar::Record = push_field(&mut key, field, content.as_deref()) {
            let detail = format!(
                "the unique index {} cannot compare {}, whose value is a list or a record",
                index.name, field.path
            );
            return Err(Problem::new(Code::Invalid, detail)
                .hint("index a short string, such as a hash of the value"));
        }
    }
    Ok((!has_missing_value(index, &key)).then(|| key.into()))
}

/// The key in the position of an object that [`QueryReader::keys`] has returned.
pub fn key_of_match(found: &QueryMatch) -> &[u8] {
    let id_bytes = row_key(Vec::new(), &[], &found.object.id).len();
    &found.position[..found.position.len().saturating_sub(id_bytes)]
}

impl Span {
    /// The rows of the objects that have one of these keys.
    pub fn of_keys(index: &Index, keys: &[Bytes]) -> Self {
        let rows = |key: &Bytes| all_with([&[MAIN_SECTION], &key[..]].concat());
        Self::Rows(index.clone(), keys.iter().map(rows).collect())
    }
}

impl QueryReader {
    /// Returns the objects that have one of the probed keys, with the key as their position. An
    /// object whose key has expired, but is not deleted yet, has an `expires_in_ms` of 0. `None` if
    /// a partition does not have the whole index.
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] if objects may have a key after their upgrade. The database cannot
    /// be read.
    pub fn holders(
        &self,
        index: &Index,
        probe: &ProbeKeys,
    ) -> Result<Option<Vec<QueryMatch>>, OdgmError> {
        let mut holders = Vec::new();
        for partition in &self.partitions {
            let Some(stored) = partition.built_index(self.class, index)? else {
                return Ok(None);
            };
            if !probe.skips_stale {
                partition.check_none_stale(self.class, index)?;
            }
            let reader = &partition.reader;
            let prefix = reader.space().index_rows_prefix(self.class, stored.number);
            for key in &probe.keys {
                let all = all_with([&prefix, &[MAIN_SECTION][..], key].concat());
                let mut rows = reader.scan_source().range(all);
                while let Some((_, value)) = rows.next_record()? {
                    let (id, _) = parse_row(value)?;
                    let object = partition.object(self.class, id)?;
                    let fields = index.parsed_fields().map(IndexField::key);
                    let left_ms = object.time_left_ms(fields)?;
                    holders.push(QueryMatch {
                        object: ObjectEntry {
                            id: id.to_owned(),
                            tag: object.tag(),
                        },
                        position: key.clone(),
                        expires_in_ms: left_ms,
                        ..QueryMatch::default()
                    });
                }
            }
        }
        Ok(Some(holders))
    }

    /// Returns the next `items` objects that have a key in the index of `query`. `None` if a
    /// partition does not have the whole index.
    ///
    /// # Errors
    /// [`OdgmError::Query`] if an expiry could make a duplicate. The database cannot be read.
    pub async fn keys(
        &self,
        query: &QueryObjects,
        items: usize,
    ) -> Result<Option<QueryPage>, OdgmError> {
        if query.after.is_empty() {
            self.check_expiries(query)?;
        }
        let wanted = IndexRanges::of(query)?;
        let Some(mut rows) = RowMerge::open(&self.partitions, self.class, query, &wanted)? else {
            return Ok(None);
        };
        let mut page = Vec::new();
        let mut pieces = Pieces::begin();
        while page.len() < items
            && let Some(row) = rows.first()
        {
            let (id, tag) = parse_row(&row.bytes.object)?;
            page.push(QueryMatch {
                object: ObjectEntry {
                    id: id.to_owned(),
                    tag: tag.unwrap_or_default(),
                },
                position: Bytes::copy_from_slice(&row.bytes.position),
                ..QueryMatch::default()
            });
            rows.advance()?;
            pieces.yield_if_due().await;
        }
        Ok(Some(QueryPage {
            items: page,
            more: rows.first().is_some(),
            ..QueryPage::default()
        }))
    }

    /// Checks that no field of a unique index expires to a value, which another object may have.
    fn check_expiries(&self, query: &QueryObjects) -> Result<(), OdgmError> {
        let QueryObjects { class, index, .. } = query;
        for partition in &self.partitions {
            let Some(stored) = partition.built_index(self.class, index)? else {
                continue;
            };
            let reader = &partition.reader;
            let rows = reader.space().index_rows_prefix(self.class, stored.number);
            if let Some((field, id)) = expiry_to_a_value(reader.scan_source(), &rows, index)? {
                let detail = format!(
                    "{} of {class}/{id} expires, and its initial value would break the unique index {}",
                    field.path, index.name
                );
                let hint = "let the field start as null, or end its expiry in all objects";
                return Err(OdgmError::Query(
                    Problem::not_run(Code::Conflict, detail).hint(hint),
                ));
            }
        }
        Ok(())
    }
}

/// Whether an object that [`QueryReader::keys`] has returned lacks a value, and so is exempt.
pub fn is_exempt(index: &Index, found: &QueryMatch) -> bool {
    has_missing_value(index, key_of_match(found))
}

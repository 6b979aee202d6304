//! Queries: pages and counts of the objects in several partitions, from one snapshot of the
//! database.
//!
//! [`super::query_rows`] merges the rows of the partitions. A page reads an object only for its
//! fields, or if its row has no version. A count reads none.

use std::cell::Cell;
use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId, PartitionId};
use oprc_types::limits::{COUNT_STEP_MAX, PAGE_BYTES_MAX, QUERY_VALUES_BYTES_MAX, SEARCH_ROWS_MAX};
use oprc_types::wire::{Field, ObjectEntry, QueryMatch, QueryObjects};

use super::keys::field_of;
use super::query_rows::{QueriedPartition, RowMerge, check_none_outdated};
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::objects::reader::Reader;
use crate::records::{ClassIndexes, Head, parse_row_value};
use crate::storage::ReplicaState;
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::read_meter::{LOOKUP_BYTES, read_within};

/// About what the read meter counts for each row that a search compares.
const SEEK_BYTES: u64 = LOOKUP_BYTES as u64 + 64;
/// The rows that a search compares in a few milliseconds.
const SHORT_SEARCH_ROWS_MAX: u64 = 3_000;

/// Answers queries for a class from one snapshot of some partitions; see
/// [`crate::Partition::query_reader`]. Drop it soon: deleted data stays on the disk while it
/// exists.
pub struct QueryReader {
    snapshot: Arc<DatabaseSnapshot>,
    pub(super) class: ClassId,
    pub(super) partitions: Vec<QueriedPartition>,
    /// Fields that have expired at this time are absent.
    now_ms: u64,
}

impl QueryReader {
    /// Reads the current state of these partitions at all calls.
    pub(crate) fn snapshot(class: ClassId, first: &ReplicaState, others: &[&ReplicaState]) -> Self {
        // the generations first: see `Reader::snapshot`
        let before: Vec<_> = once(first)
            .chain(others.iter().copied())
            .map(|state| (state, state.indexes(class).ok(), state.space()))
            .collect();
        let snapshot = Arc::new(DatabaseSnapshot::take(first.db()));

        // The cache drops the indexes before they or the generation change. So a copy that it has
        // kept all the while is that of the snapshot.
        let mut partitions = Vec::with_capacity(before.len());
        for (state, indexes, space) in before {
            let is_kept = |old: &Arc<ClassIndexes>| {
                state.indexes(class).is_ok_and(|new| Arc::ptr_eq(old, &new))
            };
            partitions.push(QueriedPartition {
                reader: Reader::in_snapshot(snapshot.clone(), space),
                indexes: indexes.filter(is_kept),
            });
        }
        Self {
            snapshot,
            class,
            partitions,
            now_ms: 0,
        }
    }

    /// Hides the fields that have expired at `now_ms`, in milliseconds since the Unix epoch.
    pub(crate) fn at(self, now_ms: u64) -> Self {
        Self { now_ms, ..self }
    }

    /// Whether it reads the partition with this number.
    pub fn includes(&self, partition: PartitionId) -> bool {
        self.partitions
            .iter()
            .any(|it| it.reader.space().partition() == partition)
    }

    /// Calls `read`, unless the query turns out to take long. It then belongs on a thread that may
    /// block: a scan always, and a search if many objects have only some of its words.
    pub fn if_short<T>(
        &self,
        query: &QueryObjects,
        read: impl FnOnce(&Self, &QueryObjects) -> T,
    ) -> Option<T> {
        if query.is_scan {
            None
        } else if query.is_search() {
            read_within(SHORT_SEARCH_ROWS_MAX * SEEK_BYTES, || read(self, query))
        } else {
            Some(read(self, query))
        }
    }

    /// Calls `read` for a query that is not [short](Self::if_short).
    ///
    /// # Errors
    /// Those of `read`; [`OdgmError::Query`] beyond about [`SEARCH_ROWS_MAX`].
    pub fn read_long<T>(
        &self,
        query: &QueryObjects,
        read: impl FnOnce(&Self, &QueryObjects) -> Result<T, OdgmError>,
    ) -> Result<T, OdgmError> {
        if query.is_scan {
            return read(self, query);
        }
        read_within(SEARCH_ROWS_MAX * SEEK_BYTES, || read(self, query)).unwrap_or_else(|| {
            let detail = "too many objects have only some of the searched words";
            let hint = "search for a rarer word, or add a condition on another field of the index";
            let problem = Problem::new(Code::Invalid, detail).hint(hint);
            Err(OdgmError::Query(problem))
        })
    }

    /// Returns a page of the objects that a query finds, and whether more follow. `None` if a
    /// partition does not have the whole index, or if a scan exceeds its limits. The page has at
    /// most `items` objects, and ends early if their requested fields are large.
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] if objects may belong to the result after their upgrade, or do. The
    /// database cannot be read.
    pub fn query(
        &self,
        query: &QueryObjects,
        items: usize,
    ) -> Result<Option<(Vec<QueryMatch>, bool)>, OdgmError> {
        let class = self.class;
        if items > 0 {
            self.check_none_stale(query)?;
        }
        let Some(mut rows) = RowMerge::open(&self.partitions, class, query)? else {
            return Ok(None);
        };
        let value_bytes_max = PAGE_BYTES_MAX.min(self.partitions.len() * QUERY_VALUES_BYTES_MAX);
        let mut page = Vec::new();
        let mut value_bytes = 0;
        let mut objects_read = 0;
        let mut outdated = Vec::new();
        while page.len() + outdated.len() < items
            && value_bytes < value_bytes_max
            && let Some(row) = rows.first()
        {
            let reader = &self.partitions[row.partition].reader;
            let (id, tag) = parse_row_value(&row.object)
                .ok_or_else(|| OdgmError::corrupt("an index row", "its value"))?;
            let found = |tag| QueryMatch {
                object: ObjectEntry {
                    id: id.to_owned(),
                    tag,
                },
                position: Bytes::copy_from_slice(&row.position),
                ..QueryMatch::default()
            };
            if let Some(tag) = tag.filter(|_| query.fields.is_empty()) {
                page.push(found(tag));
                rows.advance()?;
                continue;
            }
            objects_read += 1;
            let object =
                ObjectId::parse(id).map_err(|error| OdgmError::corrupt("an index row", error))?;
            let reader = reader.clone().pin(class, &object)?;
            let head = reader.head_of_row(class, &object)?;
            if reader.is_outdated_in(&query.index, class, &object, &head)? {
                outdated.push(object);
                rows.advance()?;
                continue;
            }
            let expires_in_ms = Cell::new(None);
            let is_expired = |key: &str| -> Result<bool, OdgmError> {
                let time = reader.field_time(class, &object, &head, key)?;
                let left_ms = time.map(|at_ms| at_ms.saturating_sub(self.now_ms));
                let future = left_ms.filter(|left_ms| *left_ms > 0);
                expires_in_ms.set(future.into_iter().chain(expires_in_ms.get()).min());
                Ok(left_ms == Some(0))
            };
            // The row has the old value of an expired field until the field is deleted.
            let mut compared = query
                .conditions
                .iter()
                .map(|condition| field_of(condition).key());
            if compared.try_fold(false, |any, key| is_expired(key).map(|it| any || it))? {
                rows.advance()?;
                continue;
            }
            let mut found = found(head.tag);
            value_bytes +=
                reader.add_fields(&mut found, class, &object, &head, &query.fields, is_expired)?;
            found.expires_in_ms = expires_in_ms.get();
            page.push(found);
            rows.advance()?;
        }
        self.record(&rows, objects_read);
        check_none_outdated(outdated)?;
        Ok(Some((page, rows.first().is_some())))
    }

    /// Counts the objects that a query finds, up to its limit and [`COUNT_STEP_MAX`]. Returns the
    /// position of the last one, which is empty if no more follow. `None` as for [`Self::query`].
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] if objects may belong to the result after their upgrade. The
    /// database cannot be read.
    pub fn count(&self, query: &QueryObjects) -> Result<Option<(u64, Bytes)>, OdgmError> {
        self.check_none_stale(query)?;
        let Some(mut rows) = RowMerge::open(&self.partitions, self.class, query)? else {
            return Ok(None);
        };
        let limit = u64::from(query.limit.clamp(1, COUNT_STEP_MAX));
        let mut count: u64 = 0;
        let mut last = Vec::new();
        while count < limit
            && let Some(row) = rows.first()
        {
            count += 1;
            last.clone_from(&row.position);
            rows.advance()?;
        }
        if rows.first().is_none() {
            last.clear();
        }
        self.record(&rows, 0);
        Ok(Some((count, last.into())))
    }

    fn check_none_stale(&self, query: &QueryObjects) -> Result<(), OdgmError> {
        let mut partitions = self.partitions.iter();
        partitions.try_for_each(|partition| partition.check_none_stale(self.class, &query.index))
    }

    fn record(&self, rows: &RowMerge<'_>, objects: usize) {
        let counters = &self.snapshot.db().counters;
        counters.queries.increment();
        counters.query_rows.add(rows.rows_read());
        counters.query_objects.add(objects as u64);
    }
}

impl Reader {
    /// Adds the fields with these `keys` to an object. Returns the size of the values that it has
    /// read.
    fn add_fields(
        &self,
        found: &mut QueryMatch,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        keys: &[String],
        is_expired: impl Fn(&str) -> Result<bool, OdgmError>,
    ) -> Result<usize, OdgmError> {
        let mut read_bytes = 0;
        let mut left = QUERY_VALUES_BYTES_MAX;
        for key in keys {
            let Some(value) = self.value(class, object, head, key)? else {
                continue;
            };
            read_bytes += value.len();
            if is_expired(key)? {
                continue;
            }
            if value.len() > left {
                found.omitted.push(key.clone());
                found.omitted_bytes += value.len() as u32;
            } else {
                left -= value.len();
                found.fields.push(Field {
                    key: key.clone(),
                    value,
                });
            }
        }
        Ok(read_bytes)
    }
}

//! Queries: pages and counts of the objects in several partitions, from one snapshot of the
//! database.
//!
//! [`super::query_rows`] merges the rows of the partitions. A page reads an object only for its
//! fields, or if its row has no version. A count reads an object only if a field may have expired.
//! Both also read the candidates of a search that their rows cannot decide.

use std::iter::once;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::indexes::IndexField;
use oprc_types::indexes::search_terms::Search;
use oprc_types::limits::{
    COUNT_STEP_MAX, KIB, PAGE_BYTES_MAX, QUERY_VALUES_BYTES_MAX, SEARCH_ROWS_MAX,
};
use oprc_types::wire::{Field, ObjectEntry, QueryMatch, QueryObjects};

use super::extent::Span;
use super::keys::EXPIRY_BIT;
use super::own_writes::{OwnWrites, PendingWrite, QueriedObject};
use super::query_rows::{QueriedPartition, Row, RowMerge, check_none_outdated, parse_row};
use super::search::inexact_searches;
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::objects::reader::Reader;
use crate::records::ClassIndexes;
use crate::storage::ReplicaState;
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::read_meter::{self, LOOKUP_BYTES, read_within};

/// About what the read meter counts for each row that a search compares.
const SEEK_BYTES: u64 = LOOKUP_BYTES as u64 + 64;
/// The rows that a search compares in a few milliseconds.
const SHORT_SEARCH_ROWS_MAX: u64 = 3_000;
/// The bytes of a position beyond this length count for the size of a page.
const USUAL_POSITION_BYTES: usize = KIB;

/// See [`inexact_searches`].
type InexactSearches<'i> = [(IndexField<'i>, Search)];

/// Answers queries for a class from one snapshot of some partitions; see
/// [`crate::Partition::query_reader`]. Drop it soon: deleted data stays on the disk while it
/// exists.
pub struct QueryReader {
    snapshot: Arc<DatabaseSnapshot>,
    pub(super) class: ClassId,
    pub(super) partitions: Vec<QueriedPartition>,
    /// What the query has searched, once it has a result.
    span: OnceLock<Span>,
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
                own: OwnWrites::new(),
                now_ms: 0,
            });
        }
        Self {
            snapshot,
            class,
            partitions,
            span: OnceLock::new(),
        }
    }

    /// Reads a `snapshot` that this host has taken while it has led these partitions. `is_current`
    /// tells whether their indexes are still defined as in the snapshot.
    pub(crate) fn in_snapshot(
        class: ClassId,
        first: &ReplicaState,
        others: &[&ReplicaState],
        snapshot: Arc<DatabaseSnapshot>,
        is_current: impl FnOnce() -> bool,
    ) -> Self {
        let queried = |state: &ReplicaState| QueriedPartition {
            reader: Reader::in_snapshot(snapshot.clone(), state.space()),
            indexes: state.indexes(class).ok(),
            own: OwnWrites::new(),
            now_ms: 0,
        };
        let states = once(first).chain(others.iter().copied());
        let mut partitions: Vec<_> = states.map(queried).collect();
        if !is_current() {
            for partition in &mut partitions {
                partition.indexes = None;
            }
        }
        Self {
            snapshot,
            class,
            partitions,
            span: OnceLock::new(),
        }
    }

    /// Lets the query see an uncommitted write, if it reads the partition of its object.
    pub fn add_write(&mut self, partition: PartitionId, write: PendingWrite) {
        let mut all = self.partitions.iter_mut();
        if let Some(queried) = all.find(|it| it.reader.space().partition() == partition) {
            queried.own.insert(write.object.clone(), write);
        }
    }

    /// What a page or a count has searched. A write outside of that, and outside of the objects in
    /// the page, cannot change the result.
    pub fn into_span(self) -> Option<Span> {
        self.span.into_inner()
    }

    /// Hides the fields that have expired at `now_ms`, in milliseconds since the Unix epoch.
    pub(crate) fn at(mut self, now_ms: u64) -> Self {
        for partition in &mut self.partitions {
            partition.now_ms = now_ms;
        }
        self
    }

    /// Whether it reads the partition with this number.
    pub fn includes(&self, partition: PartitionId) -> bool {
        self.partitions
            .iter()
            .any(|it| it.reader.space().partition() == partition)
    }

    /// Calls `read`, unless the query turns out to take long. It then belongs on a thread that may
    /// block: a scan always, a search if many objects have only some of its words, and any query if
    /// many fields have expired and are not deleted yet.
    pub fn if_short<T>(
        &self,
        query: &QueryObjects,
        read: impl FnOnce(&Self, &QueryObjects) -> T,
    ) -> Option<T> {
        if query.is_scan {
            None
        } else if query.is_search() || self.has_expiry_rows(query) {
            read_within(SHORT_SEARCH_ROWS_MAX * SEEK_BYTES, || read(self, query))
        } else {
            Some(read(self, query))
        }
    }

    fn has_expiry_rows(&self, query: &QueryObjects) -> bool {
        let may_have = |partition: &QueriedPartition| {
            let cached = partition.indexes.as_ref();
            cached.is_none_or(|all| all.items.iter().any(|it| it.list_bits & EXPIRY_BIT != 0))
        };
        query.index.has_rules() && self.partitions.iter().any(may_have)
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
            if !query.is_search() {
                let detail = "too many indexed fields have expired, and are not deleted yet";
                let hint = "repeat the query later; a read-only class does not delete them";
                let problem = Problem::not_run(Code::Overloaded, detail).hint(hint);
                return Err(OdgmError::Query(problem));
            }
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
        let searches = inexact_searches(&query.index, &query.conditions);
        let mut page = Vec::new();
        let mut value_bytes = 0;
        let mut objects_read = 0;
        let mut outdated = Vec::new();
        while page.len() + outdated.len() < items
            && value_bytes < value_bytes_max
            && let Some(row) = rows.first()
        {
            let (id, tag) = parse_row(&row.object)?;
            let mut found = QueryMatch {
                object: ObjectEntry {
                    id: id.to_owned(),
                    tag: tag.unwrap_or_default(),
                },
                position: Bytes::copy_from_slice(&row.position),
                ..QueryMatch::default()
            };
            value_bytes += row.position.len().saturating_sub(USUAL_POSITION_BYTES);
            if tag.is_some() && query.fields.is_empty() && searches.is_empty() {
                page.push(found);
                rows.advance()?;
                continue;
            }

            objects_read += 1;
            let object = self.partitions[row.partition].object(class, id)?;
            found.object.tag = object.tag();
            let left_ms = object.time_left_ms(compared_keys(query))?;
            found.expires_in_ms = left_ms.filter(|left_ms| *left_ms > 0);
            let computed = query.computed_fields.iter().map(String::as_str);
            if object.is_outdated_in(&query.index)? || object.lacks_any(computed)? {
                outdated.push(object.id);
            } else if is_match(row, &object, left_ms, &searches)? {
                value_bytes += add_fields(&mut found, &object, &query.fields)?;
                page.push(found);
            }
            rows.advance()?;
        }

        self.record(&rows, objects_read);
        check_none_outdated(outdated)?;
        self.end(&rows, query, &searches);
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
        let mut objects_read = 0;
        let searches = inexact_searches(&query.index, &query.conditions);
        let mut outdated = Vec::new();
        while count + (outdated.len() as u64) < limit
            && let Some(row) = rows.first()
        {
            let (id, tag) = parse_row(&row.object)?;
            let may_expire = tag.is_none() && rows.has_expiry() && !query.conditions.is_empty();
            if may_expire || !searches.is_empty() {
                objects_read += 1;
                let object = self.partitions[row.partition].object(self.class, id)?;
                let left_ms = object.time_left_ms(compared_keys(query))?;
                if !searches.is_empty() && object.is_outdated_in(&query.index)? {
                    outdated.push(object.id);
                } else {
                    count += u64::from(is_match(row, &object, left_ms, &searches)?);
                }
            } else {
                count += 1;
            }
            last.clone_from(&row.position);
            rows.advance()?;
        }
        if rows.first().is_none() {
            last.clear();
        }
        self.record(&rows, objects_read);
        check_none_outdated(outdated)?;
        self.end(&rows, query, &searches);
        Ok(Some((count, last.into())))
    }

    fn end(&self, rows: &RowMerge<'_>, query: &QueryObjects, searches: &InexactSearches<'_>) {
        // A search that exceeds its budget is repeated with this reader, and has the same result.
        if read_meter::check().is_ok() {
            // A candidate can begin or cease to match while it keeps its rows.
            let is_in_rows = searches.is_empty();
            let span = || {
                if is_in_rows {
                    rows.span(&query.index)
                } else {
                    Span::Class
                }
            };
            self.span.get_or_init(span);
        }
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

/// The keys of the fields that the conditions of a query compare.
fn compared_keys(query: &QueryObjects) -> impl Iterator<Item = &str> {
    let fields = query
        .conditions
        .iter()
        .map(|it| IndexField::ascending(&it.field));
    fields.map(IndexField::key)
}

/// Whether the object of a row belongs to the result. `left_ms` is the time until the first of its
/// compared fields expires.
fn is_match(
    row: &Row,
    object: &QueriedObject<'_>,
    left_ms: Option<u64>,
    searches: &InexactSearches<'_>,
) -> Result<bool, OdgmError> {
    if row.is_computed {
        return Ok(true);
    }
    for (field, search) in searches {
        let content = object.value(field.key())?;
        read_meter::count(content.as_deref().map_or(0, <[u8]>::len));
        if !search.matches(&field.value(content.as_deref())) {
            return Ok(false);
        }
    }
    Ok(left_ms != Some(0))
}

/// Adds the fields with these `keys` to a match. Returns the size of their values.
fn add_fields(
    found: &mut QueryMatch,
    object: &QueriedObject<'_>,
    keys: &[String],
) -> Result<usize, OdgmError> {
    let mut read_bytes = 0;
    for key in keys {
        let left_ms = object.time_left_ms([key.as_str()])?;
        if left_ms == Some(0) {
            continue;
        }
        if let Some(value) = object.stored_value(key)? {
            read_bytes += value.len();
            found.expires_in_ms = left_ms.into_iter().chain(found.expires_in_ms).min();
            let key = key.clone();
            found.fields.push(Field { key, value });
        }
    }
    Ok(read_bytes)
}

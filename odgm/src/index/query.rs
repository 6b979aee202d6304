//! Queries: pages and counts of the objects in several partitions, from one snapshot of the
//! database.
//!
//! [`super::query_rows`] merges the rows of the partitions. A page reads an object only for its
//! fields, or if its row has no version. A count reads an object only if a field may have expired,
//! or for aggregated fields that the index lacks. Both also read the [`super::candidates`] that
//! their rows cannot decide.
//!
//! Pages and counts are read in [`Pieces`]. Their futures never wait, and only yield between the
//! pieces. Drive them with [`QueryReader::if_short`] or [`QueryReader::read_long`].

use std::iter::once;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::executor::block_on;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::{
    FILTER_OBJECTS_MAX, KIB, PAGE_BYTES_MAX, QUERY_VALUES_BYTES_MAX, SEARCH_ROWS_MAX,
};
use oprc_types::wire::{Field, ObjectEntry, QueryCount, QueryMatch, QueryObjects, QueryPage};

use super::candidates::Candidates;
use super::count_step::CountStep;
use super::extent::{Extent, Span};
use super::keys::EXPIRY_BIT;
use super::own_writes::{OwnWrites, PendingWrite, QueriedObject};
use super::query_ranges::IndexRanges;
use super::query_rows::{QueriedPartition, Row, RowMerge, check_none_outdated, parse_row};
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::objects::reader::Reader;
use crate::records::ClassIndexes;
use crate::storage::ReplicaState;
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::read_meter::{self, LOOKUP_BYTES, Pieces, read_in_pieces, read_within};

/// About what the read meter counts for each row that a search compares.
const SEEK_BYTES: u64 = LOOKUP_BYTES as u64 + 64;
/// The rows that a search compares in a few milliseconds.
const SHORT_SEARCH_ROWS_MAX: u64 = 3_000;
/// The bytes of a position beyond this length count for the size of a page.
const USUAL_POSITION_BYTES: usize = KIB;

/// Answers queries for a class from one snapshot of some partitions; see
/// [`crate::Partition::query_reader`]. Drop it soon: deleted data stays on the disk while it
/// exists.
pub struct QueryReader {
    snapshot: Arc<DatabaseSnapshot>,
    pub(super) class: ClassId,
    pub(super) partitions: Vec<QueriedPartition>,
    /// What the query has searched, once it has a result.
    extent: OnceLock<Extent>,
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
                cache: state.cache_for(&snapshot, space),
                indexes: indexes.filter(is_kept),
                own: OwnWrites::new(),
                now_ms: 0,
            });
        }
        Self {
            snapshot,
            class,
            partitions,
            extent: OnceLock::new(),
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
        let queried = |state: &ReplicaState| {
            let space = state.space();
            QueriedPartition {
                reader: Reader::in_snapshot(snapshot.clone(), space),
                cache: state.cache_for(&snapshot, space),
                indexes: state.indexes(class).ok(),
                own: OwnWrites::new(),
                now_ms: 0,
            }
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
            extent: OnceLock::new(),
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
    pub fn into_extent(self) -> Option<Extent> {
        self.extent.into_inner()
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

    /// Drives `read`, unless the query turns out to take long. It then belongs on a thread that may
    /// block: a scan always, a search if many objects have only some of its words, a query that
    /// reads many objects or ranges, and any query if many expired fields are not deleted yet.
    pub async fn if_short<F: Future>(
        &self,
        query: &QueryObjects,
        read: Pin<&mut F>,
    ) -> Option<F::Output> {
        if query.is_scan {
            return None;
        }
        let is_open_ended = query.is_search()
            || query.alternatives().is_some()
            || query.listed.is_some()
            || !query.compared.is_empty();
        let bytes_max = (is_open_ended || self.has_expiry_rows(query))
            .then_some(SHORT_SEARCH_ROWS_MAX * SEEK_BYTES);
        read_in_pieces(bytes_max, read).await
    }

    fn has_expiry_rows(&self, query: &QueryObjects) -> bool {
        let may_have = |partition: &QueriedPartition| {
            let cached = partition.indexes.as_ref();
            cached.is_none_or(|all| all.items.iter().any(|it| it.list_bits & EXPIRY_BIT != 0))
        };
        query.index.has_rules() && self.partitions.iter().any(may_have)
    }

    /// Blocks this thread on `read`, for a query that is not [short](Self::if_short).
    ///
    /// # Errors
    /// Those of `read`; [`OdgmError::Query`] beyond about [`SEARCH_ROWS_MAX`].
    pub fn read_long<T>(
        query: &QueryObjects,
        read: impl Future<Output = Result<T, OdgmError>>,
    ) -> Result<T, OdgmError> {
        if query.is_scan {
            return block_on(read);
        }
        let bytes_max = SEARCH_ROWS_MAX * SEEK_BYTES;
        read_within(bytes_max, || block_on(read)).unwrap_or_else(|| {
            if !query.compared.is_empty() || query.listed.is_some() {
                let detail = format!("the query reads more than {bytes_max} bytes of objects");
                let hint = "let it examine fewer objects, or compare smaller fields";
                return Err(OdgmError::Query(
                    Problem::new(Code::Invalid, detail).hint(hint),
                ));
            }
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

    /// Returns a page of the objects that a query finds. `None` if a partition does not have the
    /// whole index, or if a scan exceeds its limits. The page has at most `items` objects. It ends
    /// early if their requested fields are large, or if its filter exceeds [`FILTER_OBJECTS_MAX`].
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] if objects may belong to the result after their upgrade, or do. The
    /// database cannot be read.
    pub async fn query(
        &self,
        query: &QueryObjects,
        items: usize,
    ) -> Result<Option<QueryPage>, OdgmError> {
        if items > 0 {
            self.check_none_stale(query)?;
        }
        let wanted = IndexRanges::of(query)?;
        let Some(mut rows) = RowMerge::open(&self.partitions, self.class, query, &wanted)? else {
            return Ok(None);
        };
        let value_bytes_max = PAGE_BYTES_MAX.min(self.partitions.len() * QUERY_VALUES_BYTES_MAX);
        let mut candidates = Candidates::new(self.class, query)?;
        let mut page = Vec::new();
        let mut value_bytes = 0;
        let mut pieces = Pieces::begin();
        while page.len() + candidates.outdated.len() < items
            && value_bytes < value_bytes_max
            && candidates.examined() <= FILTER_OBJECTS_MAX
            && let Some(row) = rows.first()
        {
            if let Some(found) = self.item_of(row, query, &mut candidates)? {
                value_bytes += found.position.len().saturating_sub(USUAL_POSITION_BYTES);
                value_bytes += found.fields.iter().map(|it| it.value.len()).sum::<usize>();
                page.push(found);
            }
            rows.advance()?;
            pieces.yield_if_due().await;
        }

        let page = QueryPage {
            items: page,
            more: rows.first().is_some(),
            examined: candidates.examined(),
            expires_in_ms: candidates.expires_in_ms,
            ..QueryPage::default()
        };
        let last = rows.first().map(|row| &row.bytes.position[..]);
        let span = || wanted.span(&query.index, last, query.is_reversed);
        self.end(
            query,
            candidates,
            rows.rows_read(),
            (!rows.has_undecided()).then_some(span),
        )?;
        Ok(Some(page))
    }

    /// The item of a page for a row, unless its object does not match.
    fn item_of(
        &self,
        row: &Row,
        query: &QueryObjects,
        candidates: &mut Candidates<'_>,
    ) -> Result<Option<QueryMatch>, OdgmError> {
        let (id, tag) = parse_row(&row.bytes.object)?;
        let item = |tag| QueryMatch {
            object: ObjectEntry {
                id: id.to_owned(),
                tag,
            },
            position: Bytes::copy_from_slice(&row.bytes.position),
            ..QueryMatch::default()
        };
        if let Some(tag) = tag.filter(|_| query.fields.is_empty() && !candidates.need_objects()) {
            return Ok(Some(item(tag)));
        }

        let Some(matched) = candidates.check(&self.partitions[row.partition], row, id, true)?
        else {
            return Ok(None);
        };
        let mut found = item(matched.object.tag());
        found.expires_in_ms = matched.expires_in_ms;
        add_fields(&mut found, &matched.object, &query.fields)?;
        Ok(Some(found))
    }

    /// Counts and aggregates the objects that a query finds, up to its limit, and in at most
    /// [`oprc_types::limits::COUNT_STEP_MAX`] rows. `None` as for [`Self::query`].
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] if objects may belong to the result after their upgrade. The
    /// database cannot be read.
    pub async fn count(&self, query: &QueryObjects) -> Result<Option<QueryCount>, OdgmError> {
        self.check_none_stale(query)?;
        let wanted = IndexRanges::of(query)?;
        let mut step = CountStep::new(self.class, query)?;
        let mut counted = QueryCount::default();
        let (mut rows_read, mut has_undecided) = (0, false);
        let mut next_position = None;
        let all = self.partitions.len();
        let at_once = if query.is_by_partition { 1 } else { all };
        for first in (0..all).step_by(at_once) {
            let merged = first..first + at_once;
            let partitions = &self.partitions[merged.clone()];
            let id = partitions[0].reader.space().partition();
            if step.is_over() {
                counted.skipped.push(id);
                continue;
            }
            let Some(mut rows) = RowMerge::open(partitions, self.class, query, &wanted)? else {
                return Ok(None);
            };
            counted.last = step
                .count(&mut rows, &self.partitions, &merged)
                .await?
                .into();
            rows_read += rows.rows_read();
            has_undecided |= rows.has_undecided();
            match rows.first() {
                Some(_) if query.is_by_partition => counted.unfinished = Some(id),
                next => next_position = next.map(|row| row.bytes.position.clone()),
            }
        }

        let CountStep {
            mut candidates,
            aggregator,
            count,
            pieces,
            ..
        } = step;
        counted.count = count;
        counted.examined = candidates.examined();
        counted.expires_in_ms = candidates.expires_in_ms;
        if let Some(aggregator) = aggregator.filter(|_| candidates.outdated.is_empty()) {
            let (groups, objects_read) = aggregator
                .finish(self.class, &self.partitions, pieces)
                .await?;
            counted.groups = groups;
            candidates.objects_read += objects_read;
        }
        let span = || wanted.span(&query.index, next_position.as_deref(), query.is_reversed);
        self.end(
            query,
            candidates,
            rows_read,
            (!has_undecided).then_some(span),
        )?;
        Ok(Some(counted))
    }

    /// Records what a query has read. `in_index` returns the searched rows, unless the result also
    /// depends on other rows.
    fn end(
        &self,
        query: &QueryObjects,
        candidates: Candidates<'_>,
        rows_read: u64,
        in_index: Option<impl FnOnce() -> Span>,
    ) -> Result<(), OdgmError> {
        let counters = &self.snapshot.db().counters;
        counters.queries.increment();
        counters.query_rows.add(rows_read);
        counters.query_objects.add(candidates.objects_read);
        check_none_outdated(candidates.outdated)?;

        // A query that exceeds its budget is repeated with this reader, and has the same result.
        if read_meter::check().is_err() {
            return Ok(());
        }
        self.extent.get_or_init(|| match &query.listed {
            Some(listed) => {
                let objects = self.partitions.iter().flat_map(|it| it.own_part(listed));
                Extent {
                    span: None,
                    objects: objects.map(|object| object.id.clone()).collect(),
                }
            }
            None => Extent {
                span: Some(
                    in_index
                        .filter(|_| !query.is_scan)
                        .map_or(Span::Class, |it| it()),
                ),
                objects: candidates.inspected,
            },
        });
        Ok(())
    }

    fn check_none_stale(&self, query: &QueryObjects) -> Result<(), OdgmError> {
        let mut partitions = self.partitions.iter();
        partitions.try_for_each(|partition| partition.check_none_stale(self.class, &query.index))
    }
}

/// Adds the fields with these `keys` to a match.
fn add_fields(
    found: &mut QueryMatch,
    object: &QueriedObject<'_>,
    keys: &[String],
) -> Result<(), OdgmError> {
    found.fields.reserve_exact(keys.len());
    for key in keys {
        let left_ms = object.time_left_ms([key.as_str()])?;
        if left_ms == Some(0) {
            continue;
        }
        if let Some(value) = object.stored_value(key)? {
            found.expires_in_ms = left_ms.into_iter().chain(found.expires_in_ms).min();
            let key = key.clone();
            found.fields.push(Field { key, value });
        }
    }
    Ok(())
}

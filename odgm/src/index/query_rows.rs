//! The index rows that a query finds in several partitions, merged into the order of the query. A
//! scan computes the rows of an index that the class does not have. The rows of lists and texts
//! that are too long for their index are computed in the same way.
//!
//! The merge is lazy: it reads one row of each partition, and then one for each row that the caller
//! takes.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::iter::once;
use std::ops::Range;
use std::sync::Arc;

use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::indexes::IndexField;
use oprc_types::limits::{SCAN_BYTES_MAX, SCAN_OBJECTS_MAX};
use oprc_types::scalar::Scalar;
use oprc_types::wire::{Condition, QueryObjects, Tag};

use super::expiry_rows::expired_objects;
use super::extent::Span;
use super::keys::{
    EXPIRY_BIT, INCOMPLETE_BIT, all_with, condition_on_lists, invert, is_about_elements,
    matching_ranges, meets_condition, needs_single_value, push_field, row_key, section,
    undecided_rows, value_key,
};
use super::outdated_rows::STALE_SECTION;
use super::own_writes::{OwnWrites, QueriedObject};
use super::search::{Intersection, RowList, head_of, row_lists};
use crate::error::OdgmError;
use crate::objects::reader::Reader;
use crate::records::{Change, ClassIndexes, StoredIndex, parse_row_value};
use crate::storage::scan::Records;

/// Stands for the prefix of an index's rows in a scan.
const SCAN_PREFIX: &[u8] = &[0];
/// The stale objects that one attempt of a query names.
const STALE_OBJECTS_MAX: usize = 64;

/// A partition in the snapshot of a query.
pub(super) struct QueriedPartition {
    pub(super) reader: Reader,
    /// The indexes of the class in the snapshot, if they are known without a read.
    pub(super) indexes: Option<Arc<ClassIndexes>>,
    pub(super) own: OwnWrites,
    /// Fields that have expired at this time are absent.
    pub(super) now_ms: u64,
}

/// Where the stored rows of an index do not tell the result of a query.
#[derive(Default)]
struct Exceptions {
    /// The result depends on objects that have no row in the ranges of the query.
    has_undecided: bool,
    /// A stored row can have a value that has expired.
    has_expiry: bool,
    /// The [`StoredIndex::list_bits`] of all partitions together.
    list_bits: u32,
    /// The objects whose stored rows are replaced by computed rows, because a field has expired.
    expired: BTreeSet<String>,
}

impl QueriedPartition {
    /// Reads an object that has a row or a write.
    pub(super) fn object(&self, class: ClassId, id: &str) -> Result<QueriedObject<'_>, OdgmError> {
        QueriedObject::read(&self.reader, &self.own, class, id, self.now_ms)
    }

    /// The rows that a query finds in its index. `None` if the partition does not have the whole
    /// index.
    fn index_rows(
        &self,
        class: ClassId,
        query: &QueryObjects,
        wanted: &IndexRanges,
        exceptions: &mut Exceptions,
    ) -> Result<Option<Vec<PartitionRows<'_>>>, OdgmError> {
        let index = self.built_index(class, &query.index)?;
        let rows = index.map(|index| self.rows_in(class, query, &index, wanted, exceptions));
        rows.transpose()
    }

    /// The index with this definition, if the partition has all of it.
    pub(super) fn built_index(
        &self,
        class: ClassId,
        definition: &Index,
    ) -> Result<Option<Cow<'_, StoredIndex>>, OdgmError> {
        let is_wanted = |index: &StoredIndex| index.is_built && index.definition == *definition;
        if let Some(cached) = &self.indexes {
            return Ok(cached
                .items
                .iter()
                .find(|it| is_wanted(it))
                .map(Cow::Borrowed));
        }
        let key = self.reader.space().class_indexes(class);
        let stored: ClassIndexes = self.reader.scan_source().get(&key)?.unwrap_or_default();
        Ok(stored.items.into_iter().find(is_wanted).map(Cow::Owned))
    }

    /// Checks that each object has its rows in an index.
    ///
    /// # Errors
    /// [`OdgmError::Outdated`] with some of the stale objects.
    pub(super) fn check_none_stale(&self, class: ClassId, index: &Index) -> Result<(), OdgmError> {
        let has_versions = index.state_version != 0;
        if !has_versions && !index.has_computed_field() {
            return Ok(());
        }
        let index = self.built_index(class, index)?;
        let Some(index) = index.filter(|it| has_versions || it.list_bits & INCOMPLETE_BIT != 0)
        else {
            return Ok(());
        };
        let mut section = self.reader.space().index_rows_prefix(class, index.number);
        section.push(STALE_SECTION);
        let marks = self.reader.scan_source().prefix(section);
        let stale = marks
            .map(|_, value| object_id(value))
            .take(STALE_OBJECTS_MAX);
        check_none_outdated(stale.collect::<Result<_, _>>()?)
    }
}

/// Fails with [`OdgmError::Outdated`] if there are any `objects`.
pub(super) fn check_none_outdated(objects: Vec<ObjectId>) -> Result<(), OdgmError> {
    if objects.is_empty() {
        return Ok(());
    }
    Err(OdgmError::Outdated(objects))
}

/// The id of the object that the value of a row names, and its version if the row has that.
pub(super) fn parse_row(value: &[u8]) -> Result<(&str, Option<Tag>), OdgmError> {
    parse_row_value(value).ok_or_else(|| OdgmError::corrupt("an index row", "its value"))
}

/// The object that the value of a row without a version names.
pub(super) fn object_id(value: &[u8]) -> Result<ObjectId, OdgmError> {
    let id = ObjectId::parse(&String::from_utf8_lossy(value));
    id.map_err(|error| OdgmError::corrupt("an index row", error))
}

/// A row that a query finds. Rows sort by their positions.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    /// The row's key without its prefix, inverted if the index is read from its end. So positions
    /// ascend in the result.
    pub(super) position: Vec<u8>,
    /// The row's value, which names the object.
    pub(crate) object: Vec<u8>,
    /// The position of the row's partition among those of the merge.
    pub(crate) partition: usize,
    /// The position of the row's range in the merge.
    range: usize,
    /// The row is not stored, so it has the current values of the object.
    pub(super) is_computed: bool,
}

/// Merges the rows of several partitions.
pub(super) struct RowMerge<'r> {
    /// For each partition: its stored rows, split at each value that `!=` excludes, and its
    /// computed rows.
    ranges: Vec<PartitionRows<'r>>,
    /// The current row of each range that has one.
    current: BinaryHeap<Reverse<Row>>,
    partitions: &'r [QueriedPartition],
    /// `None` if the result also depends on objects that have no row in these ranges.
    wanted: Option<IndexRanges>,
    exceptions: Exceptions,
    is_reversed: bool,
    rows_read: u64,
}

/// The remaining rows of one partition, in the order of the query.
enum PartitionRows<'r> {
    Stored {
        rows: Records<'r>,
        prefix_bytes: usize,
    },
    Common {
        rows: Intersection<'r>,
        prefix_bytes: usize,
    },
    Computed(VecDeque<ScannedRow>),
}

/// The ranges of an index that a query reads, without the prefix of the index. They are the same
/// in all partitions.
struct IndexRanges {
    /// See [`remaining_rows`].
    matching: Vec<Range<Vec<u8>>>,
    /// See [`undecided_rows`].
    undecided: Vec<(u32, Range<Vec<u8>>)>,
    /// The heads of the [`row_lists`], if there are several. `matching` is a part of the first.
    heads: Vec<Vec<u8>>,
}

impl IndexRanges {
    fn of(query: &QueryObjects) -> Self {
        let index = &query.index;
        let lists = row_lists(&query.index, &query.conditions);
        let undecided = lists
            .iter()
            .flat_map(|list| undecided_rows(vec![section(index, list)], index, list));
        let mut undecided: Vec<_> = undecided.collect();
        undecided.dedup();

        let heads = lists.iter().filter(|_| lists.len() > 1);
        Self {
            matching: remaining_rows(&[section(index, &lists[0])], query, &lists[0]),
            undecided,
            heads: heads.map(|list| head_of(index, list)).collect(),
        }
    }
}

/// The row that an object would have in an index.
struct ScannedRow {
    key: Vec<u8>,
    object: String,
}

impl<'r> RowMerge<'r> {
    /// Finds the first row of each partition. `None` if a partition does not have the whole index,
    /// or if its scan exceeds the limits.
    pub(super) fn open(
        partitions: &'r [QueriedPartition],
        class: ClassId,
        query: &QueryObjects,
    ) -> Result<Option<Self>, OdgmError> {
        check_position(query)?;
        let in_index = (!query.is_scan).then(|| IndexRanges::of(query));
        let mut ranges = Vec::with_capacity(partitions.len());
        let mut current = BinaryHeap::with_capacity(partitions.len());
        let mut exceptions = Exceptions::default();
        for (partition, queried) in partitions.iter().enumerate() {
            let rows = match &in_index {
                Some(wanted) => queried.index_rows(class, query, wanted, &mut exceptions)?,
                None => queried.scan_rows(class, query)?.map(|rows| vec![rows]),
            };
            let Some(rows) = rows else { return Ok(None) };
            for mut rows in rows {
                let mut row = Row {
                    partition,
                    range: ranges.len(),
                    is_computed: matches!(rows, PartitionRows::Computed(_)),
                    ..Row::default()
                };
                if rows.read_next(
                    &mut row,
                    &queried.own,
                    &exceptions.expired,
                    query.is_reversed,
                )? {
                    current.push(Reverse(row));
                }
                ranges.push(rows);
            }
        }
        let (index, conditions) = (&query.index, &query.conditions);
        if let Some(condition) = condition_on_lists(index, conditions, exceptions.list_bits) {
            return Err(OdgmError::Query(condition.compares_list(&condition.field)));
        }
        Ok(Some(Self {
            ranges,
            rows_read: current.len() as u64,
            current,
            partitions,
            wanted: in_index.filter(|_| !exceptions.has_undecided),
            exceptions,
            is_reversed: query.is_reversed,
        }))
    }

    /// The first of the remaining rows.
    pub(super) fn first(&self) -> Option<&Row> {
        self.current.peek().map(|Reverse(row)| row)
    }

    /// Whether a stored row can have a value that has expired.
    pub(super) fn has_expiry(&self) -> bool {
        self.exceptions.has_expiry
    }

    /// Removes the first row.
    pub(super) fn advance(&mut self) -> Result<(), OdgmError> {
        let Some(mut first) = self.current.peek_mut() else {
            return Ok(());
        };
        let rows = &mut self.ranges[first.0.range];
        let own = &self.partitions[first.0.partition].own;
        if rows.read_next(
            &mut first.0,
            own,
            &self.exceptions.expired,
            self.is_reversed,
        )? {
            self.rows_read += 1;
        } else {
            PeekMut::pop(first);
        }
        Ok(())
    }

    /// What the merge has searched so far, up to and including its [first](Self::first) row.
    pub(super) fn span(&self, index: &Index) -> Span {
        let Some(wanted) = &self.wanted else {
            return Span::Class;
        };
        let searched = |Range { start, end }: Range<Vec<u8>>| match self.first() {
            None => start..end,
            Some(row) if self.is_reversed => {
                let mut last = [&start[..1], &row.position].concat(); // with the section
                invert(&mut last[1..]);
                start.max(last)..end
            }
            Some(row) => {
                let after_last = [&start[..1], &row.position, &[0]].concat();
                start..end.min(after_last)
            }
        };
        let matching = wanted.matching.iter().cloned().map(searched);
        let undecided = wanted.undecided.iter().map(|(_, range)| range.clone());
        let other_lists = wanted.heads.iter().skip(1).cloned().map(all_with);
        let ranges = matching.chain(undecided).chain(other_lists);
        Span::Rows(index.clone(), ranges.collect())
    }

    /// The number of rows that the merge has read from its partitions.
    pub(super) fn rows_read(&self) -> u64 {
        let seeks = self.ranges.iter().map(|rows| match rows {
            PartitionRows::Common { rows, .. } => rows.seeks,
            _ => 0,
        });
        self.rows_read + seeks.sum::<u64>()
    }
}

impl PartitionRows<'_> {
    /// Reads the next row into the buffers of `row`, and skips the stored rows of the objects in
    /// `own` and in `expired`. Returns `false` after the last row.
    fn read_next(
        &mut self,
        row: &mut Row,
        own: &OwnWrites,
        expired: &BTreeSet<String>,
        is_reversed: bool,
    ) -> Result<bool, OdgmError> {
        while self.read_any(row, is_reversed)? {
            if row.is_computed || (own.is_empty() && expired.is_empty()) {
                return Ok(true);
            }
            let (id, _) = parse_row(&row.object)?;
            if !own.contains_key(id) && !expired.contains(id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read_any(&mut self, row: &mut Row, is_reversed: bool) -> Result<bool, OdgmError> {
        let mut fill = |position: &[u8], object: &[u8]| {
            position.clone_into(&mut row.position);
            object.clone_into(&mut row.object);
            if is_reversed {
                invert(&mut row.position);
            }
        };
        let filled = match self {
            Self::Stored { rows, prefix_bytes } => rows
                .next_record()?
                .map(|(key, object)| fill(&key[*prefix_bytes..], object)),
            Self::Common { rows, prefix_bytes } => rows
                .next_record()?
                .map(|(key, object)| fill(&key[*prefix_bytes..], object)),
            Self::Computed(rows) => rows
                .pop_front()
                .map(|next| fill(&next.key[SCAN_PREFIX.len()..], next.object.as_bytes())),
        };
        Ok(filled.is_some())
    }
}

impl QueriedPartition {
    /// The objects that exist after the uncommitted writes.
    fn written_objects(&self) -> impl Iterator<Item = String> {
        let writes = self.own.values();
        let existing = writes.filter(|write| write.change != Change::Delete);
        existing.map(|write| write.object.clone())
    }

    /// The rows that a query finds in an index that is built.
    fn rows_in(
        &self,
        class: ClassId,
        query: &QueryObjects,
        index: &StoredIndex,
        wanted: &IndexRanges,
        exceptions: &mut Exceptions,
    ) -> Result<Vec<PartitionRows<'_>>, OdgmError> {
        let state = self.reader.scan_source();
        let prefix = self.reader.space().index_rows_prefix(class, index.number);
        let key = |rest: &[u8]| [&prefix, rest].concat();
        let stored = |range: &Range<Vec<u8>>| state.range(key(&range.start)..key(&range.end));
        let undecided = wanted
            .undecided
            .iter()
            .filter(|(bit, _)| index.list_bits & bit != 0);
        let undecided = undecided_objects(undecided.map(|(_, range)| stored(range)))?;
        let mut replaced = self.own.keys().cloned().collect::<BTreeSet<_>>();
        let has_expiry_rows = index.list_bits & EXPIRY_BIT != 0;
        if has_expiry_rows {
            let expired = expired_objects(state, &prefix, query, self.now_ms)?;
            exceptions.has_undecided |= !expired.is_empty();
            exceptions.expired.extend(expired.iter().cloned());
            replaced.extend(expired);
        }
        exceptions.has_expiry |= has_expiry_rows || !query.index.has_rules();
        exceptions.has_undecided |= !undecided.is_empty();
        exceptions.list_bits |= index.list_bits;
        let computed = self.rows_outside_index(class, query, undecided, replaced)?;

        let prefix_bytes = prefix.len() + 1; // with the section
        let directed = |range: &Range<Vec<u8>>| match stored(range) {
            rows if query.is_reversed => rows.reversed(),
            rows => rows,
        };
        let list = |head: &[u8], range: &Range<Vec<u8>>| RowList {
            head: key(head),
            rows: directed(range),
        };
        let ranges = wanted.matching.iter().map(|range| {
            let Some((first, others)) = wanted.heads.split_first() else {
                let rows = directed(range);
                return PartitionRows::Stored { rows, prefix_bytes };
            };
            let others = others.iter().map(|it| list(it, &all_with(it.clone())));
            let rows = Intersection::new(once(list(first, range)).chain(others).collect());
            PartitionRows::Common { rows, prefix_bytes }
        });
        Ok(ranges.chain(computed.into_iter().flatten()).collect())
    }

    /// Computes the rows that a query finds among the objects of its [`undecided_rows`], and among
    /// the objects whose stored rows are `replaced`, because of an uncommitted write or an expiry.
    fn rows_outside_index(
        &self,
        class: ClassId,
        query: &QueryObjects,
        mut undecided: BTreeSet<String>,
        mut replaced: BTreeSet<String>,
    ) -> Result<[Option<PartitionRows<'_>>; 2], OdgmError> {
        let is_complete = undecided.len() <= SCAN_OBJECTS_MAX;
        undecided.retain(|id| !replaced.contains(id));
        replaced.retain(|id| {
            self.own
                .get(id)
                .is_none_or(|it| it.change != Change::Delete)
        });

        let compute = |objects: BTreeSet<String>, bytes_max| {
            if objects.is_empty() {
                return Ok(None);
            }
            match self.compute_rows(class, query, objects, bytes_max)? {
                Some(rows) if is_complete => Ok(Some(rows)),
                _ => Err(too_many_long_lists(query)),
            }
        };
        // The limits of a transaction and the read meter bound the replaced objects.
        Ok([
            compute(undecided, SCAN_BYTES_MAX)?,
            compute(replaced, usize::MAX)?,
        ])
    }

    /// Computes the rows that a query finds from all objects of the class, in the order of the
    /// query. `None` beyond [`SCAN_OBJECTS_MAX`] or [`SCAN_BYTES_MAX`].
    fn scan_rows(
        &self,
        class: ClassId,
        query: &QueryObjects,
    ) -> Result<Option<PartitionRows<'_>>, OdgmError> {
        // Scans have threads of their own, so large objects do not end them.
        let (objects, more) =
            self.reader
                .objects_within(class, "", "", SCAN_OBJECTS_MAX, usize::MAX)?;
        if more {
            return Ok(None);
        }
        let stored = objects.into_iter().map(|entry| entry.id);
        let unwritten = stored.filter(|id| !self.own.contains_key(id));
        let objects = unwritten.chain(self.written_objects());
        self.compute_rows(class, query, objects, SCAN_BYTES_MAX)
    }

    /// Computes the rows that a query finds among these objects. `None` if their compared fields
    /// have more than `bytes_max`.
    ///
    /// # Errors
    /// [`OdgmError::Query`] if a condition compares a whole list; [`OdgmError::Outdated`].
    fn compute_rows(
        &self,
        class: ClassId,
        query: &QueryObjects,
        objects: impl IntoIterator<Item = String>,
        bytes_max: usize,
    ) -> Result<Option<PartitionRows<'_>>, OdgmError> {
        let first_list = row_lists(&query.index, &query.conditions).swap_remove(0);
        let ranges = remaining_rows(SCAN_PREFIX, query, &first_list);
        let mut rows = Vec::new();
        let mut read_bytes = 0;
        let mut outdated = Vec::new();
        'objects: for object in objects {
            let queried = self.object(class, &object)?;
            let computed = query.index.parsed_fields().filter(|it| it.is_computed());
            if queried.is_outdated_in(&query.index)?
                || queried.lacks_any(computed.map(IndexField::key))?
            {
                outdated.push(queried.id);
                continue;
            }
            let mut values = Vec::new();
            for field in query.index.parsed_fields() {
                let value = queried.value(field.key())?;
                read_bytes += value.as_deref().map_or(0, <[u8]>::len);
                if read_bytes > bytes_max {
                    return Ok(None);
                }

                let conditions = || query.conditions.iter().filter(|it| it.field == field.path);
                let mut pairs = query.conditions.iter().zip(&*first_list);
                let wanted = pairs.find(|(it, _)| it.field == field.path && is_about_elements(it));
                if let Some((condition, in_row)) = wanted {
                    if !meets_condition(field, condition, value.as_deref()) {
                        continue 'objects;
                    }
                    values.extend(value_key(field, &in_row.scalar()));
                    continue;
                }

                let scalar = push_field(&mut values, field, value.as_deref());
                // With an index, one object's list must not fail the queries of all callers.
                if matches!(scalar, Scalar::List(_))
                    && (query.is_scan || field.rule.is_none())
                    && let Some(condition) = conditions().find(|it| needs_single_value(it))
                {
                    let subject = format!("{} of {}/{object}", field.path, query.class);
                    return Err(OdgmError::Query(condition.compares_list(&subject)));
                }
            }
            let key = row_key(SCAN_PREFIX.to_vec(), &values, &object);
            if ranges.iter().any(|range| range.contains(&key)) {
                rows.push(ScannedRow { key, object });
            }
        }
        check_none_outdated(outdated)?;
        rows.sort_unstable_by(|left, right| left.key.cmp(&right.key));
        if query.is_reversed {
            rows.reverse();
        }
        Ok(Some(PartitionRows::Computed(rows.into())))
    }
}

/// The objects of some [`undecided_rows`], up to one more than [`SCAN_OBJECTS_MAX`].
fn undecided_objects<'u>(
    undecided: impl Iterator<Item = Records<'u>>,
) -> Result<BTreeSet<String>, OdgmError> {
    let mut objects = BTreeSet::new();
    for mut rows in undecided {
        while objects.len() <= SCAN_OBJECTS_MAX
            && let Some((_, value)) = rows.next_record()?
        {
            objects.insert(parse_row(value)?.0.to_owned());
        }
    }
    Ok(objects)
}

/// Checks that the position of a query has the values that its conditions select. With those of
/// another query, it would silently skip all objects or none.
fn check_position(query: &QueryObjects) -> Result<(), OdgmError> {
    if query.after.is_empty() {
        return Ok(());
    }
    // without the section
    let mut head =
        head_of(&query.index, &row_lists(&query.index, &query.conditions)[0]).split_off(1);
    if query.is_reversed {
        invert(&mut head);
    }
    if query.after.starts_with(&head) {
        return Ok(());
    }
    let problem = Problem::new(Code::Invalid, "the cursor is from other conditions");
    Err(OdgmError::Query(
        problem.hint("begin the query again, without the cursor"),
    ))
}

fn too_many_long_lists(query: &QueryObjects) -> OdgmError {
    let values = if query.is_search() {
        "texts or lists"
    } else {
        "lists"
    };
    let hint = if query.index.has_rules() {
        "they are older than the index: shorten them, or make each part an object"
    } else {
        "deploy the class again, so that the index gets rows for all elements and words"
    };
    let detail = format!(
        "a partition has more than {SCAN_BYTES_MAX} bytes of {values} that are too long for the index {}",
        query.index.name
    );
    OdgmError::Query(Problem::new(Code::Invalid, detail).hint(hint))
}

/// The ranges of rows that the query finds after its position. None is empty. `prefix` is that of
/// all rows in its section of the index, and `conditions` are the first of its [`row_lists`].
fn remaining_rows(
    prefix: &[u8],
    query: &QueryObjects,
    conditions: &[Condition],
) -> Vec<Range<Vec<u8>>> {
    let remaining = |Range { start, end }: Range<Vec<u8>>| {
        if query.after.is_empty() {
            return start..end;
        }
        let mut last = [prefix, &query.after].concat();
        if query.is_reversed {
            invert(&mut last[prefix.len()..]);
            return start..end.min(last);
        }
        last.push(0); // the first key after it
        start.max(last)..end
    };
    let ranges = matching_ranges(prefix, &query.index, conditions).into_iter();
    ranges
        .map(remaining)
        .filter(|range| !range.is_empty())
        .collect()
}

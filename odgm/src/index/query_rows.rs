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
use oprc_types::limits::{QUERY_BYTES_MAX, SCAN_BYTES_MAX, SCAN_OBJECTS_MAX};
use oprc_types::scalar::Scalar;
use oprc_types::wire::{ConditionOperator, ListedObject, ListedObjects, QueryObjects, Tag};

use super::conditions::Test;
use super::expiry_rows::expired_objects;
use super::keys::{
    EXPIRY_BIT, INCOMPLETE_BIT, all_with, condition_on_lists, is_about_elements,
    needs_single_value, push_field, row_key, section, value_key,
};
use super::outdated_rows::STALE_SECTION;
use super::own_writes::{OwnWrites, QueriedObject};
use super::query_ranges::{IndexRanges, WantedRange};
use super::range_rows::{RangeRows, RowBytes};
use super::search::{Intersection, RowList};
use crate::error::OdgmError;
use crate::objects::reader::Reader;
use crate::records::{Change, ClassIndexes, ObjectRecord, StoredIndex, parse_row_value};
use crate::storage::object_cache::SnapshotCache;
use crate::storage::read_meter::{self, LOOKUP_BYTES};
use crate::storage::scan::Records;

/// The stale objects that one attempt of a query names.
const STALE_OBJECTS_MAX: usize = 64;

/// A partition in the snapshot of a query.
pub(super) struct QueriedPartition {
    pub(super) reader: Reader,
    /// `None` if the snapshot is older than the partition's last entry.
    pub(super) cache: Option<SnapshotCache>,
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
    /// Reads an object that has a row.
    pub(super) fn object<'a>(
        &'a self,
        class: ClassId,
        id: &'a str,
    ) -> Result<QueriedObject<'a>, OdgmError> {
        let object = self.find(class, id)?;
        object.ok_or_else(|| OdgmError::corrupt("an index row", "its object does not exist"))
    }

    /// Reads an object, if it exists after the uncommitted writes.
    pub(super) fn find<'a>(
        &'a self,
        class: ClassId,
        id: &'a str,
    ) -> Result<Option<QueriedObject<'a>>, OdgmError> {
        let (record, write) = (self.record(class, id)?, self.own.get(id));
        let exists = write.map_or(record.is_some(), |write| write.change != Change::Delete);
        Ok(exists.then_some(QueriedObject {
            reader: &self.reader,
            class,
            id,
            record,
            write,
            now_ms: self.now_ms,
        }))
    }

    /// The stored record of an object. A cached record counts in the read meter like any other, so
    /// that the limits of a query do not depend on the cache.
    fn record(&self, class: ClassId, id: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        let load = || {
            let key = self.reader.space().head(class, id);
            let stored = self.reader.scan_source().get_bytes(&key)?;
            stored.as_deref().map(ObjectRecord::decode).transpose()
        };
        read_meter::check()?;
        let record = match &self.cache {
            Some(cache) => cache.object(class, id, load)?,
            None => load()?,
        };
        read_meter::count(LOOKUP_BYTES + record.as_ref().map_or(0, |it| it.encoded().len()));
        Ok(record)
    }

    /// The objects of a list that belong to this partition.
    pub(super) fn own_part<'l>(
        &self,
        listed: &'l ListedObjects,
    ) -> impl Iterator<Item = &'l ListedObject> + use<'l> {
        let partition = self.reader.space().partition();
        (listed.items.iter()).filter(move |object| object.partition == partition)
    }

    /// The rows that a query finds. `None` if the partition does not have the whole index, or if a
    /// scan exceeds its limits.
    fn rows<'r>(
        &'r self,
        class: ClassId,
        query: &QueryObjects,
        wanted: &'r IndexRanges,
        exceptions: &mut Exceptions,
    ) -> Result<Option<Vec<PartitionRows<'r>>>, OdgmError> {
        if let Some(listed) = &query.listed {
            return Ok(Some(vec![self.listed_rows(class, query, wanted, listed)?]));
        }
        if query.is_scan {
            return Ok(self.scan_rows(class, query, wanted)?.map(|rows| vec![rows]));
        }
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
        let check = || {
            let mut section = self.reader.space().index_rows_prefix(class, index.number);
            section.push(STALE_SECTION);
            let marks = self.reader.scan_source().prefix(section);
            let stale = marks.map(|_, value| object_id(value));
            check_none_outdated(stale.take(STALE_OBJECTS_MAX).collect::<Result<_, _>>()?)
        };
        match &self.cache {
            Some(cache) => cache.check_none_stale((class, index.number), check),
            None => check(),
        }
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
    pub(super) bytes: RowBytes,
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
    Alternatives(Box<RangeRows<'r>>),
    Computed(VecDeque<RowBytes>),
}

impl<'r> RowMerge<'r> {
    /// Finds the first row of each partition. `None` if a partition does not have the whole index,
    /// or if its scan exceeds the limits.
    pub(super) fn open(
        partitions: &'r [QueriedPartition],
        class: ClassId,
        query: &QueryObjects,
        wanted: &'r IndexRanges,
    ) -> Result<Option<Self>, OdgmError> {
        let mut ranges = Vec::with_capacity(partitions.len());
        let mut current = BinaryHeap::with_capacity(partitions.len());
        let mut exceptions = Exceptions::default();
        for (partition, queried) in partitions.iter().enumerate() {
            let Some(rows) = queried.rows(class, query, wanted, &mut exceptions)? else {
                return Ok(None);
            };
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

    /// Whether the result depends on objects that have no row in the ranges of the query.
    pub(super) fn has_undecided(&self) -> bool {
        self.exceptions.has_undecided
    }

    /// The number of rows that the merge has read from its partitions.
    pub(super) fn rows_read(&self) -> u64 {
        let seeks = self.ranges.iter().map(|rows| match rows {
            PartitionRows::Common { rows, .. } => rows.seeks,
            PartitionRows::Alternatives(rows) => rows.seeks,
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
        while self.read_any(&mut row.bytes, is_reversed)? {
            if row.is_computed || (own.is_empty() && expired.is_empty()) {
                return Ok(true);
            }
            let (id, _) = parse_row(&row.bytes.object)?;
            if !own.contains_key(id) && !expired.contains(id) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn read_any(&mut self, row: &mut RowBytes, is_reversed: bool) -> Result<bool, OdgmError> {
        let (record, prefix_bytes) = match self {
            Self::Stored { rows, prefix_bytes } => (rows.next_record()?, *prefix_bytes),
            Self::Common { rows, prefix_bytes } => (rows.next_record()?, *prefix_bytes),
            Self::Alternatives(rows) => return rows.read(row),
            Self::Computed(rows) => return Ok(rows.pop_front().map(|it| *row = it).is_some()),
        };
        if let Some((key, value)) = record {
            row.set(&key[prefix_bytes..], value, is_reversed);
        }
        Ok(record.is_some())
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
    fn rows_in<'r>(
        &'r self,
        class: ClassId,
        query: &QueryObjects,
        index: &StoredIndex,
        wanted: &'r IndexRanges,
        exceptions: &mut Exceptions,
    ) -> Result<Vec<PartitionRows<'r>>, OdgmError> {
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
        let computed = self.rows_outside_index(class, query, wanted, undecided, replaced)?;
        let computed = computed.into_iter().flatten();

        if query.alternatives().is_some() {
            let rows = RangeRows::new(state, prefix.clone(), &wanted.matching, query.is_reversed);
            let rows = if query.is_merged {
                rows.merged()?
            } else {
                rows
            };
            let rows = PartitionRows::Alternatives(Box::new(rows));
            return Ok(once(rows).chain(computed).collect());
        }

        let prefix_bytes = prefix.len() + 1; // with the section
        let directed = |range: &Range<Vec<u8>>| match stored(range) {
            rows if query.is_reversed => rows.reversed(),
            rows => rows,
        };
        let list = |head: &[u8], range: &Range<Vec<u8>>| RowList {
            head: key(head),
            rows: directed(range),
        };
        let ranges = wanted
            .matching
            .iter()
            .map(|WantedRange { keys: range, .. }| {
                let Some((first, others)) = wanted.heads.split_first() else {
                    let rows = directed(range);
                    return PartitionRows::Stored { rows, prefix_bytes };
                };
                let others = others.iter().map(|it| list(it, &all_with(it.clone())));
                let rows = Intersection::new(once(list(first, range)).chain(others).collect());
                PartitionRows::Common { rows, prefix_bytes }
            });
        Ok(ranges.chain(computed).collect())
    }

    /// Computes the rows that a query finds among the objects of its undecided rows, and among
    /// the objects whose stored rows are `replaced`, because of an uncommitted write or an expiry.
    fn rows_outside_index(
        &self,
        class: ClassId,
        query: &QueryObjects,
        wanted: &IndexRanges,
        mut undecided: BTreeSet<String>,
        replaced: BTreeSet<String>,
    ) -> Result<[Option<PartitionRows<'_>>; 2], OdgmError> {
        let is_complete = undecided.len() <= SCAN_OBJECTS_MAX;
        undecided.retain(|id| !replaced.contains(id));

        let compute = |objects: BTreeSet<String>, bytes_max| {
            if objects.is_empty() {
                return Ok(None);
            }
            match self.compute_rows(class, query, wanted, objects, bytes_max)? {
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
        wanted: &IndexRanges,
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
        self.compute_rows(class, query, wanted, objects, SCAN_BYTES_MAX)
    }

    /// The rows of the objects that a query lists. Without an order, the position of an object is
    /// its rank, and the object need not exist.
    fn listed_rows(
        &self,
        class: ClassId,
        query: &QueryObjects,
        wanted: &IndexRanges,
        listed: &ListedObjects,
    ) -> Result<PartitionRows<'_>, OdgmError> {
        let objects = self.own_part(listed);
        if query.index.fields.is_empty() {
            let rows = objects.map(|object| RowBytes {
                position: object.rank.to_be_bytes().into(),
                object: object.id.clone().into(),
            });
            let rows = rows.filter(|row| row.position[..] > query.after[..]);
            return Ok(PartitionRows::Computed(rows.collect()));
        }
        let ids = objects.map(|object| object.id.clone());
        let rows = self.compute_rows(class, query, wanted, ids, QUERY_BYTES_MAX)?;
        rows.ok_or_else(|| {
            let detail = format!("the query sorts more than {QUERY_BYTES_MAX} bytes of values");
            OdgmError::Query(Problem::new(Code::Invalid, detail).hint("pass fewer ids"))
        })
    }

    /// Computes the rows that a query finds among those of these objects that exist. `None` if
    /// their compared fields have more than `bytes_max`.
    ///
    /// # Errors
    /// [`OdgmError::Query`] if a condition compares a whole list; [`OdgmError::Outdated`].
    fn compute_rows(
        &self,
        class: ClassId,
        query: &QueryObjects,
        wanted: &IndexRanges,
        objects: impl IntoIterator<Item = String>,
        bytes_max: usize,
    ) -> Result<Option<PartitionRows<'_>>, OdgmError> {
        // For a field whose elements or words are wanted: the test, and its condition in the rows.
        let element_tests = query.index.parsed_fields().map(|field| {
            let mut pairs = query.conditions.iter().zip(&wanted.first_list);
            let pair = pairs.find(|(it, _)| it.field == field.path && is_about_elements(it));
            pair.map(|(condition, in_row)| (Test::new(field, condition), in_row))
        });
        let element_tests: Vec<_> = element_tests.collect();
        let section = section(&query.index, &wanted.first_list);

        let mut rows = Vec::new();
        let mut read_bytes = 0;
        let mut outdated = Vec::new();
        'objects: for object in objects {
            let Some(queried) = self.find(class, &object)? else {
                continue;
            };
            let fields = query.index.parsed_fields();
            if queried.is_outdated_in(&query.index)?
                || queried.lacks_any(fields.flat_map(IndexField::computed_paths))?
            {
                outdated.push(queried.id()?);
                continue;
            }
            let mut values = Vec::new();
            for (field, element_test) in query.index.parsed_fields().zip(&element_tests) {
                let value = queried.value(field.key())?;
                read_bytes += value.as_deref().map_or(0, <[u8]>::len);
                if read_bytes > bytes_max {
                    return Ok(None);
                }

                let conditions = || query.conditions.iter().filter(|it| it.field == field.path);
                if let Some((test, in_row)) = element_test {
                    let content = value.as_deref();
                    let key = match in_row.operator() {
                        ConditionOperator::HasAny => test.element_in(content),
                        _ => (test.passes(content)).then(|| value_key(field, &in_row.scalar())),
                    };
                    let Some(key) = key else { continue 'objects };
                    values.extend(key);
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
            let key = row_key(vec![section], &values, &object);
            if let Some(position) = wanted.position_of(&key) {
                let mut row = RowBytes::default();
                row.set(position, object.as_bytes(), query.is_reversed);
                rows.push(row);
            }
        }
        check_none_outdated(outdated)?;
        rows.sort_unstable();
        Ok(Some(PartitionRows::Computed(rows.into())))
    }
}

/// The objects of some undecided rows, up to one more than [`SCAN_OBJECTS_MAX`].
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

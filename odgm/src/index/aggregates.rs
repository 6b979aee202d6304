//! Computes the aggregates of the objects that one request counts.
//!
//! All values are compared and added in the form of [`value_keys`]. If the index has all aggregated
//! fields, its rows have these bytes, and no object is read for them. The bytes do not tell how a
//! value is written, so the key and the extremes of such a group are read from one object each.

use std::collections::HashMap;

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::indexes::value_keys::{
    self, LIST, NULL, RECORD, number_of, sorted_elements, sorted_value, take_value,
};
use oprc_types::indexes::{Groups, IndexField, Sum};
use oprc_types::limits::{QUERY_BYTES_MAX, QUERY_ITEMS_MAX};
use oprc_types::wire::{Aggregates, GroupTotals, QueryObjects, SortedValue};

use super::filter::compared_field;
use super::keys::is_about_elements;
use super::own_writes::QueriedObject;
use super::query_rows::{QueriedPartition, check_none_outdated};
use crate::error::OdgmError;
use crate::storage::read_meter::{self, Pieces};

/// What a group counts for the size of a response, beside its values.
const GROUP_BYTES: usize = 32;
/// What the read meter counts for the work on each value that is added to a group.
const VALUE_WORK_BYTES: usize = 64;

/// The groups of one request.
pub(super) struct Aggregator<'q> {
    query: &'q QueryObjects,
    wanted: &'q Aggregates,
    /// One field for each of the [`Aggregates::paths`].
    fields: Vec<IndexField<'q>>,
    /// The position of each field in the index, if its rows have all fields.
    in_index: Option<Vec<usize>>,
    /// The value of each field in the current object. A value from a row lacks its JSON.
    values: Vec<SortedValue>,
    /// By the joined values of their keys.
    groups: HashMap<Vec<u8>, Group>,
    /// About the size of the groups in a response.
    pub(super) bytes: usize,
}

/// The object that a row names.
#[derive(Clone, Copy)]
pub(super) struct Source<'s> {
    /// The position of its partition among those of the request.
    pub(super) partition: usize,
    pub(super) id: &'s str,
}

struct Group {
    count: u64,
    key: Vec<Held>,
    sums: Vec<Sum>,
    /// The minima, and then the maxima.
    extremes: Vec<Held>,
}

/// A value, and an object that has it. The default stands for no value.
#[derive(Clone, Default)]
struct Held {
    value: SortedValue,
    partition: usize,
    id: String,
}

impl Held {
    fn set(&mut self, value: &SortedValue, source: Source<'_>) {
        self.value.key.clone_from(&value.key);
        self.value.json.clone_from(&value.json);
        source.id.clone_into(&mut self.id);
        self.partition = source.partition;
    }
}

impl<'q> Aggregator<'q> {
    pub(super) fn new(query: &'q QueryObjects, wanted: &'q Aggregates) -> Result<Self, OdgmError> {
        let fields = wanted.paths().map(|it| compared_field(&query.compared, it));
        let fields: Vec<_> = fields.collect::<Result<_, _>>()?;
        let position_in_index = |field: &IndexField<'_>| {
            let mut conditions = query.conditions.iter();
            let has_elements = conditions.any(|it| it.field == field.path && is_about_elements(it));
            let is_same = |own: IndexField<'_>| {
                IndexField {
                    is_descending: false,
                    ..own
                } == *field
            };
            let position = query.index.parsed_fields().position(is_same);
            position.filter(|_| !has_elements && !query.is_merged && !query.is_reversed)
        };
        Ok(Self {
            query,
            wanted,
            in_index: fields.iter().map(position_in_index).collect(),
            values: vec![SortedValue::default(); fields.len()],
            fields,
            groups: HashMap::new(),
            bytes: 0,
        })
    }

    /// Adds the object of a row with this position. Returns `false`, and adds nothing, if the row
    /// does not have all values.
    pub(super) fn add_row(
        &mut self,
        position: &[u8],
        source: Source<'_>,
    ) -> Result<bool, OdgmError> {
        let Some(in_index) = &self.in_index else {
            return Ok(false);
        };
        let mut rest = position;
        for (number, field) in self.query.index.parsed_fields().enumerate() {
            let stored = take_value(&mut rest, field.is_descending);
            let values = self.values.iter_mut().zip(in_index);
            for (value, _) in values.filter(|(_, position)| **position == number) {
                value.json.clear();
                stored.clone_into(&mut value.key);
                if field.is_descending {
                    value_keys::invert(&mut value.key);
                }
            }
        }
        if self.values.iter().any(|value| value.key == [LIST]) {
            return Ok(false);
        }
        self.add_values(source).map(|()| true)
    }

    /// Adds an object, once for each combination of the elements of its grouped lists.
    pub(super) fn add_object(
        &mut self,
        object: &QueriedObject<'_>,
        source: Source<'_>,
    ) -> Result<(), OdgmError> {
        let mut lists = Vec::new();
        for (position, field) in self.fields.iter().enumerate() {
            let content = object.value(field.key())?;
            self.values[position] = sorted_value(*field, content.as_deref());
            if position < self.wanted.group_by.len() && self.values[position].key == [LIST] {
                lists.push((position, sorted_elements(*field, content.as_deref())));
            }
        }

        let sizes = lists.iter().map(|(_, elements)| elements.len());
        let combinations = sizes.fold(1, usize::saturating_mul);
        if combinations > QUERY_ITEMS_MAX {
            return Err(OdgmError::Query(Groups::too_many()));
        }
        for mut combination in 0..combinations {
            for (position, elements) in &lists {
                self.values[*position].clone_from(&elements[combination % elements.len()]);
                combination /= elements.len();
            }
            self.add_values(source)?;
            if self.bytes > 2 * QUERY_BYTES_MAX {
                return Err(OdgmError::Query(Groups::too_many()));
            }
        }
        Ok(())
    }

    /// Adds [`Self::values`] to their group.
    fn add_values(&mut self, source: Source<'_>) -> Result<(), OdgmError> {
        let unfit = |position: usize, fault: &str| {
            let (path, class) = (self.fields[position].path, &self.query.class);
            let detail = format!("{path} of {class}/{} is {fault}", source.id);
            let hint = "correct the value, or leave the object out with a condition";
            OdgmError::Query(Problem::new(Code::Invalid, detail).hint(hint))
        };
        if let Some(position) =
            (self.values.iter()).position(|it| matches!(it.key[..], [LIST | RECORD]))
        {
            return Err(unfit(
                position,
                "a list or a record, which cannot be aggregated",
            ));
        }

        let (key, rest) = self.values.split_at(self.wanted.group_by.len());
        let (summed, compared) = rest.split_at(self.wanted.sums.len());
        let value_bytes: usize = self.values.iter().map(|value| value.key.len()).sum();
        read_meter::count(value_bytes + self.values.len() * VALUE_WORK_BYTES);
        let joined = key.iter().flat_map(|value| &value.key).copied().collect();
        let group = self.groups.entry(joined).or_insert_with(|| {
            self.bytes += GROUP_BYTES + 2 * value_bytes;
            let held = |value: &SortedValue| {
                let mut held = Held::default();
                held.set(value, source);
                held
            };
            Group {
                count: 0,
                key: key.iter().map(held).collect(),
                sums: vec![Sum::default(); summed.len()],
                extremes: vec![Held::default(); compared.len()],
            }
        });

        group.count += 1;
        for (position, (sum, value)) in (key.len()..).zip(group.sums.iter_mut().zip(summed)) {
            if value.key != [NULL] {
                let number = number_of(&value.key);
                sum.add(number.ok_or_else(|| unfit(position, "not a number that can be added"))?);
            }
        }
        for (position, (extreme, value)) in group.extremes.iter_mut().zip(compared).enumerate() {
            let is_beyond = if position < self.wanted.minima.len() {
                value.key < extreme.value.key
            } else {
                value.key > extreme.value.key
            };
            if value.key != [NULL] && (is_beyond || extreme.value.key.is_empty()) {
                extreme.set(value, source);
            }
        }
        Ok(())
    }

    /// The groups for the response, and the number of objects that were read for their values.
    pub(super) async fn finish(
        self,
        class: ClassId,
        partitions: &[QueriedPartition],
        mut pieces: Pieces,
    ) -> Result<(Vec<GroupTotals>, u64), OdgmError> {
        let mut objects_read = 0;
        let mut outdated = Vec::new();
        let mut written = |held: Vec<Held>, fields: &[IndexField<'_>]| {
            let values = held.into_iter().zip(fields).map(|(held, field)| {
                let Held {
                    value,
                    partition,
                    id,
                } = held;
                if !value.json.is_empty() || matches!(value.key[..], [] | [NULL]) {
                    return Ok(value);
                }
                objects_read += 1;
                let object = partitions[partition].object(class, &id)?;
                let content = object.value(field.key())?;
                // The row of such an object has the value that its upgrade will store.
                if object.is_outdated_in(&self.query.index)? {
                    outdated.push(object.id()?);
                }
                let json = sorted_value(*field, content.as_deref()).json;
                Ok(SortedValue { json, ..value })
            });
            values.collect::<Result<Vec<_>, OdgmError>>()
        };

        let compared = &self.fields[self.wanted.group_by.len() + self.wanted.sums.len()..];
        let mut groups = Vec::with_capacity(self.groups.len());
        for group in self.groups.into_values() {
            let mut minima = written(group.extremes, compared)?;
            groups.push(GroupTotals {
                key: written(group.key, &self.fields)?,
                count: group.count,
                sums: group.sums.iter().map(Sum::to_partial).collect(),
                maxima: minima.split_off(self.wanted.minima.len()),
                minima,
            });
            pieces.yield_if_due().await;
        }
        check_none_outdated(outdated)?;
        Ok((groups, objects_read))
    }
}

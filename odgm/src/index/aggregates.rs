//! Computes the aggregates of the objects that one request counts.
//!
//! All values are compared and added in the form of [`value_keys`]. If the index has all aggregated
//! fields, its rows have these bytes, and no object is read for them. The bytes do not tell how a
//! value is written, so the key and the extremes of each group are read from one object at the end.

use std::collections::HashMap;

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::indexes::value_keys::{self, LIST, NULL, RECORD, number_of, take_value};
use oprc_types::indexes::{Groups, IndexField, Sum};
use oprc_types::limits::QUERY_ITEMS_MAX;
use oprc_types::scalar::Scalar;
use oprc_types::wire::{Aggregates, GroupTotals, QueryObjects, SortedValue};

use super::filter::compared_field;
use super::keys::{is_about_elements, value_key};
use super::own_writes::QueriedObject;
use super::query_rows::{QueriedPartition, check_none_outdated};
use crate::error::OdgmError;

/// What a group counts for the size of a response, beside its values.
const GROUP_BYTES: usize = 32;

/// The groups of one request.
pub(super) struct Aggregator<'q> {
    query: &'q QueryObjects,
    wanted: &'q Aggregates,
    /// One field for each of the [`Aggregates::paths`].
    fields: Vec<IndexField<'q>>,
    /// The position of each field in the index, if its rows have all fields.
    in_index: Option<Vec<usize>>,
    /// The value of each field in the current object.
    values: Vec<Vec<u8>>,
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
    value: Vec<u8>,
    partition: usize,
    id: String,
}

impl Held {
    fn set(&mut self, value: &[u8], source: Source<'_>) {
        value.clone_into(&mut self.value);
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
            values: vec![Vec::new(); fields.len()],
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
            for (value, _) in self
                .values
                .iter_mut()
                .zip(in_index)
                .filter(|it| *it.1 == number)
            {
                stored.clone_into(value);
                if field.is_descending {
                    value_keys::invert(value);
                }
            }
        }
        if self.values.iter().any(|value| *value == [LIST]) {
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
            let value = field.value(content.as_deref());
            self.values[position] = value_key(*field, &value);
            if position < self.wanted.group_by.len() && matches!(value, Scalar::List(_)) {
                let mut elements: Vec<_> =
                    value.elements().map(|it| value_key(*field, &it)).collect();
                elements.sort_unstable();
                elements.dedup();
                lists.push((position, elements));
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
            (self.values.iter()).position(|it| matches!(it[..], [LIST | RECORD]))
        {
            return Err(unfit(
                position,
                "a list or a record, which cannot be aggregated",
            ));
        }

        let (key, rest) = self.values.split_at(self.wanted.group_by.len());
        let (summed, compared) = rest.split_at(self.wanted.sums.len());
        let group = self.groups.entry(key.concat()).or_insert_with(|| {
            self.bytes += GROUP_BYTES + 2 * self.values.iter().map(Vec::len).sum::<usize>();
            let held = |value: &Vec<u8>| {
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
            if *value != [NULL] {
                let number = number_of(value);
                sum.add(number.ok_or_else(|| unfit(position, "not a number that can be added"))?);
            }
        }
        for (position, (extreme, value)) in group.extremes.iter_mut().zip(compared).enumerate() {
            let is_beyond = match position < self.wanted.minima.len() {
                true => *value < extreme.value,
                false => *value > extreme.value,
            };
            if *value != [NULL] && (is_beyond || extreme.value.is_empty()) {
                extreme.set(value, source);
            }
        }
        Ok(())
    }

    /// The groups for the response, and the number of objects that were read for their values.
    pub(super) fn finish(
        self,
        class: ClassId,
        partitions: &[QueriedPartition],
    ) -> Result<(Vec<GroupTotals>, u64), OdgmError> {
        let mut objects_read = 0;
        let mut outdated = Vec::new();
        let mut written = |held: Vec<Held>, fields: &[IndexField<'_>]| {
            let values = held.into_iter().zip(fields).map(|(held, field)| {
                let mut json = String::new();
                if !matches!(held.value[..], [] | [NULL]) {
                    objects_read += 1;
                    let object = partitions[held.partition].object(class, &held.id)?;
                    // The row of such an object has the value that its upgrade will store.
                    if object.is_outdated_in(&self.query.index)? {
                        outdated.push(object.id);
                    } else {
                        json = json_of(&object, *field, &held.value)?;
                    }
                }
                let key = held.value;
                Ok(SortedValue { key, json })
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
        }
        check_none_outdated(outdated)?;
        Ok((groups, objects_read))
    }
}

/// The JSON of the value or element of a field that has these bytes.
fn json_of(
    object: &QueriedObject<'_>,
    field: IndexField<'_>,
    key: &[u8],
) -> Result<String, OdgmError> {
    let content = object.value(field.key())?;
    let json = value_keys::json_of(key, field, content.as_deref());
    json.ok_or_else(|| OdgmError::corrupt("an index row", "its object has another value"))
}

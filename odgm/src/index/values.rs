//! The values that indexes take from one object. Indexes can share fields, and a field can be a
//! large document. So each field is read once, and each JSON pointer is followed once.

use std::borrow::Cow;
use std::collections::BTreeSet;

use oprc_types::catalog::Index;
use oprc_types::id::ClassId;
use oprc_types::indexes::IndexField;
use oprc_types::limits::{INDEX_ROWS_BYTES_MAX, INDEXED_VALUE_BYTES_MAX};

use super::keys::{MAIN_SECTION, element_keys, list_bits, long_list_key, push_field};
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::Head;

/// The work that is counted for each row that replicas write, delete or move.
pub(super) const ROW_OVERHEAD_BYTES: usize = 256;
/// Beyond these bytes for copies of the other fields, a list has only one row. The leader refuses
/// much smaller writes, so only values that are older than their index get here.
const REPEATED_BYTES_MAX: usize = 4 * INDEX_ROWS_BYTES_MAX;

/// The values of the distinct fields of some indexes.
#[derive(Clone)]
pub(crate) struct IndexValues<'i> {
    fields: Vec<FieldValues<'i>>,
}

/// The values that indexes take from one field of the object.
#[derive(Clone)]
pub(super) struct FieldValues<'i> {
    pub(super) key: &'i str,
    values: Vec<(IndexField<'i>, RowValue)>,
}

/// A value as it is in rows.
#[derive(Clone, Default, PartialEq)]
struct RowValue {
    whole: Vec<u8>,
    /// Empty unless it is a list, or has words.
    elements: Vec<Vec<u8>>,
    /// See [`IndexValues::skip_words_except`].
    skips_words: bool,
    /// The field is missing, and its initial value is computed.
    is_unknown: bool,
}

impl<'i> IndexValues<'i> {
    /// Lists the fields of these indexes. Their values are not set yet.
    pub(crate) fn new(indexes: impl IntoIterator<Item = &'i Index>) -> Self {
        let mut fields: Vec<FieldValues<'i>> = Vec::new();
        for field in indexes.into_iter().flat_map(Index::parsed_fields) {
            let key = field.key();
            match fields.iter_mut().find(|known| known.key == key) {
                Some(known) if known.values.iter().any(|(other, _)| *other == field) => {}
                Some(known) => known.values.push((field, RowValue::default())),
                None => fields.push(FieldValues {
                    key,
                    values: vec![(field, RowValue::default())],
                }),
            }
        }
        Self { fields }
    }

    pub(super) fn fields(&self) -> &[FieldValues<'i>] {
        &self.fields
    }

    pub(super) fn fields_mut(&mut self) -> &mut [FieldValues<'i>] {
        &mut self.fields
    }

    /// Leaves out the words of texts, except for these indexes. In the others, only the version in
    /// the main row changes.
    pub(super) fn skip_words_except(&mut self, moved: &[&Index]) {
        for (field, value) in self.fields.iter_mut().flat_map(|known| &mut known.values) {
            let mut needed = moved.iter().flat_map(|index| index.parsed_fields());
            value.skips_words = field.is_words && !needed.any(|other| other == *field);
        }
    }

    /// Sets all values to those of a stored object.
    pub(super) fn read(
        &mut self,
        state: &impl CommittedState,
        class: ClassId,
        object: &str,
        head: Head,
    ) -> Result<(), OdgmError> {
        for field in &mut self.fields {
            let key = field.key;
            let set = |value: Option<&[u8]>| field.set(value);
            state.read_field(class, object, head.field_generation, key, set)?;
        }
        Ok(())
    }

    /// The bytes that [`Self::read`] reads and parses, and the work for the rows of elements.
    pub(crate) fn stored_bytes(
        mut self,
        state: &impl CommittedState,
        class: ClassId,
        object: &str,
        head: Head,
    ) -> Result<usize, OdgmError> {
        self.read(state, class, object, head)?;
        let mut bytes = 0;
        for field in &self.fields {
            let elements = field.values.iter().map(|(_, value)| value.elements.len());
            bytes += elements.sum::<usize>() * ROW_OVERHEAD_BYTES;
            bytes += field.work_bytes(state.field_bytes(class, object, head, field.key)?);
        }
        Ok(bytes)
    }

    /// The section and values of the main row in `index`, which is one of those given to
    /// [`Self::new`]. An index without fields has no rows: it only lists outdated objects.
    pub(super) fn row(&self, index: &Index) -> Option<Vec<u8>> {
        (!index.fields.is_empty()).then(|| self.row_in(index, MAIN_SECTION, &[]))
    }

    /// The same for the rows of the elements of lists.
    pub(super) fn element_rows(&self, index: &Index) -> BTreeSet<Vec<u8>> {
        let mut rows = BTreeSet::new();
        for (section, (_, _, elements)) in (1..).zip(self.elements_in(index)) {
            for element in &*elements {
                rows.insert(self.row_in(index, section, element));
            }
        }
        rows
    }

    /// The rows of elements that are removed, and those that are added, when these values change to
    /// the `new` ones.
    pub(super) fn element_changes(&self, new: &Self, index: &Index) -> [BTreeSet<Vec<u8>>; 2] {
        if self.of_index(index).eq(new.of_index(index)) {
            return [BTreeSet::new(), BTreeSet::new()];
        }
        let mut removed = self.element_rows(index);
        let mut added = new.element_rows(index);
        added.retain(|row| !removed.remove(row));
        [removed, added]
    }

    /// The [`crate::records::StoredIndex::list_bits`] that the rows with these values need.
    pub(super) fn list_bits(&self, index: &Index) -> u32 {
        let mut bits = 0;
        for (position, (field, whole, elements)) in self.elements_in(index).enumerate() {
            bits |= list_bits(position, field, whole, &elements);
        }
        bits
    }

    /// Whether the object lacks a field of `index` whose initial value is computed.
    pub(super) fn is_incomplete(&self, index: &Index) -> bool {
        index.has_computed_field() && self.of_index(index).any(|value| value.is_unknown)
    }

    /// Each field of `index` with its whole value, and with the elements that have rows.
    fn elements_in<'a>(
        &'a self,
        index: &'a Index,
    ) -> impl Iterator<Item = (IndexField<'a>, &'a [u8], Cow<'a, [Vec<u8>]>)> {
        let fields = index.parsed_fields().zip(self.of_index(index));
        fields.map(move |(field, value)| {
            let repeated_bytes = || {
                let row_bytes: usize = self.of_index(index).map(|it| it.whole.len()).sum();
                value.elements.len() * (row_bytes - value.whole.len())
            };
            let is_list = index.has_rules() && !value.elements.is_empty();
            let elements = if is_list && repeated_bytes() > REPEATED_BYTES_MAX {
                Cow::Owned(vec![long_list_key(field)])
            } else {
                Cow::Borrowed(&value.elements[..])
            };
            (field, &value.whole[..], elements)
        })
    }

    /// A row of a section, with `element` in place of the field of that section.
    fn row_in(&self, index: &Index, section: u8, element: &[u8]) -> Vec<u8> {
        let mut row = vec![section];
        for (position, value) in (1_u8..).zip(self.of_index(index)) {
            row.extend_from_slice(if position == section {
                element
            } else {
                &value.whole
            });
        }
        row
    }

    fn of_index<'a>(&'a self, index: &'a Index) -> impl Iterator<Item = &'a RowValue> {
        index.parsed_fields().filter_map(move |field| {
            let mut all = self.fields.iter().flat_map(|known| &known.values);
            all.find(|(known, _)| *known == field)
                .map(|(_, value)| value)
        })
    }
}

impl FieldValues<'_> {
    /// Takes the values from the content of the field.
    pub(super) fn set(&mut self, content: Option<&[u8]>) {
        for (field, value) in &mut self.values {
            value.whole.clear();
            value.is_unknown = field.computed_paths().any(|it| it.is_missing_in(content));
            let scalar = push_field(&mut value.whole, *field, content);
            if !value.skips_words {
                value.elements = element_keys(*field, content.unwrap_or_default(), &scalar);
            }
        }
    }

    /// Removes the values, because the object is deleted. A missing field would have its default.
    pub(super) fn clear(&mut self) {
        for (_, value) in &mut self.values {
            *value = RowValue::default();
        }
    }

    /// The bytes that are read and parsed for a content of up to `bytes`.
    pub(super) fn work_bytes(&self, bytes: usize) -> usize {
        let parsed = self.values.iter().map(|(field, _)| match field.rule {
            Some(_) => bytes,
            None => bytes.min(INDEXED_VALUE_BYTES_MAX),
        });
        bytes.max(parsed.sum())
    }
}

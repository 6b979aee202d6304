//! The values that indexes take from one object. Indexes can share fields, and a field can be a
//! large document. So each field is read once, and each JSON pointer is followed once.

use oprc_types::catalog::Index;
use oprc_types::id::ClassId;
use oprc_types::indexes::IndexField;
use oprc_types::limits::INDEXED_VALUE_BYTES_MAX;

use super::keys::push_field;
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::Head;

/// The values of the distinct fields of some indexes.
#[derive(Clone)]
pub(crate) struct IndexValues<'i> {
    fields: Vec<FieldValues<'i>>,
}

/// The values that indexes take from one field of the object.
#[derive(Clone)]
pub(super) struct FieldValues<'i> {
    pub(super) key: &'i str,
    /// Each value as it is in a row.
    values: Vec<(IndexField<'i>, Vec<u8>)>,
}

impl<'i> IndexValues<'i> {
    /// Lists the fields of these indexes. Their values are not set yet.
    pub(crate) fn new(indexes: impl IntoIterator<Item = &'i Index>) -> Self {
        let mut fields: Vec<FieldValues<'i>> = Vec::new();
        for field in indexes.into_iter().flat_map(Index::parsed_fields) {
            let key = field.key();
            match fields.iter_mut().find(|known| known.key == key) {
                Some(known) if known.values.iter().any(|(other, _)| *other == field) => {}
                Some(known) => known.values.push((field, Vec::new())),
                None => fields.push(FieldValues {
                    key,
                    values: vec![(field, Vec::new())],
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

    /// The bytes that [`Self::read`] reads and parses.
    pub(crate) fn stored_bytes(
        &self,
        state: &impl CommittedState,
        class: ClassId,
        object: &str,
        head: Head,
    ) -> Result<usize, OdgmError> {
        let mut bytes = 0;
        for field in &self.fields {
            bytes += field.work_bytes(state.field_bytes(class, object, head, field.key)?);
        }
        Ok(bytes)
    }

    /// The values of the row in `index`, which is one of those given to [`Self::new`].
    pub(super) fn row(&self, index: &Index) -> Vec<u8> {
        let mut row = Vec::new();
        for field in index.parsed_fields() {
            let mut all = self.fields.iter().flat_map(|known| &known.values);
            if let Some((_, value)) = all.find(|(known, _)| *known == field) {
                row.extend_from_slice(value);
            }
        }
        row
    }
}

impl FieldValues<'_> {
    /// Takes the values from the content of the field.
    pub(super) fn set(&mut self, content: Option<&[u8]>) {
        for (field, value) in &mut self.values {
            value.clear();
            push_field(value, *field, content);
        }
    }

    /// The bytes that are read and parsed for a content of up to `bytes`.
    pub(super) fn work_bytes(&self, bytes: usize) -> usize {
        bytes.max(bytes.min(INDEXED_VALUE_BYTES_MAX) * self.values.len())
    }
}

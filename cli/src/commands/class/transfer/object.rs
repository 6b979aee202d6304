//! An object of an import, with checked fields.

use std::borrow::Cow;
use std::iter::once;

use oprc_types::id::ObjectId;

use super::line::{Line, ObjectLines, StoredField};
use crate::failure::Result;

/// What a field counts for [`InputObject::bytes`], apart from its key and its value.
const FIELD_OVERHEAD_BYTES: usize = size_of::<StoredField>();

/// The fields of one line after the other.
type FieldsByLine<'a> = Box<dyn Iterator<Item = Result<Cow<'a, [StoredField]>>> + 'a>;

/// An object of an import.
pub(super) struct InputObject {
    pub(super) id: ObjectId,
    pub(super) state_version: Option<u32>,
    pub(super) expires_at_ms: Option<u64>,
    /// See [`ObjectLines::was_stored`].
    pub(super) was_stored: bool,
    fields: Fields,
}

enum Fields {
    /// Those of the only line.
    Parsed(Vec<StoredField>),
    /// Several lines, which can be larger than the memory.
    Lines(Box<ObjectLines>),
}

impl InputObject {
    /// An object of one line, which has these `fields`.
    pub(super) fn of_line(id: ObjectId, line: &Line, fields: Vec<StoredField>) -> Self {
        Self {
            id,
            state_version: line.state_version,
            expires_at_ms: line.object_expires_at_ms,
            // An export states the version of each object.
            was_stored: line.state_version.is_some(),
            fields: Fields::Parsed(fields),
        }
    }

    /// # Errors
    /// The temporary file of `lines` cannot be read.
    pub(super) fn of_lines(mut lines: ObjectLines) -> Result<Self> {
        let only_line = match lines.count {
            1 => lines.fields()?.next().transpose()?,
            _ => None,
        };
        Ok(Self {
            id: lines.id.clone(),
            state_version: lines.state_version,
            expires_at_ms: lines.expires_at_ms,
            was_stored: lines.was_stored,
            fields: only_line.map_or_else(|| Fields::Lines(Box::new(lines)), Fields::Parsed),
        })
    }

    /// All fields, if the object has only one line.
    pub(super) fn parsed_fields(&self) -> Option<&[StoredField]> {
        match &self.fields {
            Fields::Parsed(fields) => Some(fields),
            Fields::Lines(_) => None,
        }
    }

    /// Reads the fields, those of one line at a time.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub(super) fn fields(&mut self) -> Result<FieldsByLine<'_>> {
        Ok(match &mut self.fields {
            Fields::Parsed(fields) => Box::new(once(Ok(Cow::Borrowed(fields.as_slice())))),
            Fields::Lines(lines) => Box::new(lines.fields()?.map(|line| line.map(Cow::Owned))),
        })
    }

    /// The approximate size of the fields.
    pub(super) fn bytes(&self) -> usize {
        let bytes =
            |field: &StoredField| FIELD_OVERHEAD_BYTES + field.key.len() + field.value.len();
        match &self.fields {
            Fields::Parsed(fields) => fields.iter().map(bytes).sum(),
            Fields::Lines(lines) => lines.bytes,
        }
    }
}

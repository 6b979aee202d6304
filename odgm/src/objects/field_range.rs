//! Selects a page of an object's fields.

use oprc_types::key_range::KeyRange;
use oprc_types::wire::Field;

/// The fields of a page.
#[derive(Debug, Clone, Copy)]
pub struct FieldRange<'a> {
    /// Their keys and their order.
    pub keys: &'a KeyRange,
    /// Maximum number of fields.
    pub items: usize,
    /// Maximum size of keys and values together. A page has at least one field, however large it
    /// is.
    pub bytes: usize,
}

impl FieldRange<'_> {
    /// The first fields of an object.
    pub fn first(items: usize, bytes: usize) -> Self {
        static ALL: KeyRange = KeyRange::ALL;
        Self {
            keys: &ALL,
            items,
            bytes,
        }
    }

    /// Takes a page from the selected fields. Also returns whether more follow.
    pub(super) fn page<E>(
        self,
        selected: impl Iterator<Item = Result<Field, E>>,
    ) -> Result<(Vec<Field>, bool), E> {
        let mut page = Vec::new();
        let mut bytes = 0;
        for field in selected {
            let field = field?;
            bytes += field.key.len() + field.value.len();
            if page.len() == self.items || (bytes > self.bytes && !page.is_empty()) {
                return Ok((page, true));
            }
            page.push(field);
        }
        Ok((page, false))
    }
}

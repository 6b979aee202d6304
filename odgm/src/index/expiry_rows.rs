//! The rows that list the expiring fields of an index by their time.
//!
//! An expired field counts as its default at once, but its object moves in the index only when a
//! timer has deleted the field. In between, a query finds the object through these rows, and
//! computes its current rows. Only an index with rules has these rows.
//!
//! A row has the section, the position of the field in the index, and the time in milliseconds
//! since the Unix epoch, as 8 bytes in big-endian order.

use std::collections::BTreeSet;

use oprc_types::catalog::Index;
use oprc_types::id::ClassId;
use oprc_types::indexes::IndexField;
use oprc_types::wire::{FieldWrite, QueryObjects};

use super::conditions::Test;
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{Head, TIME_PREFIX, parse_row_value};
use crate::storage::read_meter::{self, LOOKUP_BYTES};
use crate::storage::scan::ScanSource;

/// `Feature::IndexRules`.
const EXPIRY_SECTION: u8 = 0xe0;

fn row(position: u8, time: &[u8]) -> Vec<u8> {
    [&[EXPIRY_SECTION, position], time].concat()
}

/// The position and the field of each rule in an index.
fn ruled_fields(index: &Index) -> impl Iterator<Item = (u8, IndexField<'_>)> {
    let fields = (0..).zip(index.parsed_fields());
    fields.filter(|(_, field)| field.rule.is_some())
}

fn time_key(field: IndexField<'_>) -> String {
    [TIME_PREFIX, field.key()].concat()
}

fn stored_row(
    state: &impl CommittedState,
    (class, object, head): (ClassId, &str, Head),
    (position, field): (u8, IndexField<'_>),
) -> Result<Option<Vec<u8>>, OdgmError> {
    let read = |time: Option<&[u8]>| time.map(|time| row(position, time));
    state.read_field(class, object, head.field_generation, &time_key(field), read)
}

/// The expiry rows of a stored object in one index.
pub(super) fn expiry_rows(
    state: &impl CommittedState,
    class: ClassId,
    object: &str,
    head: Head,
    index: &Index,
) -> Result<Vec<Vec<u8>>, OdgmError> {
    let rows = ruled_fields(index).map(|field| stored_row(state, (class, object, head), field));
    rows.filter_map(Result::transpose).collect()
}

/// Whether one of these writes sets or removes the time of a field.
pub(super) fn changes_times(writes: &[FieldWrite]) -> bool {
    writes.iter().any(|it| it.key.starts_with(TIME_PREFIX))
}

/// The old and the new row of each field of `index` whose time `writes` change. `state` and
/// `before` are from before the writes. Without `keeps_fields`, the object loses the times that are
/// not written.
pub(super) fn expiry_moves(
    state: &impl CommittedState,
    (class, object, before): (ClassId, &str, Option<Head>),
    index: &Index,
    writes: &[FieldWrite],
    keeps_fields: bool,
) -> Result<Vec<[Option<Vec<u8>>; 2]>, OdgmError> {
    let mut moves = Vec::new();
    for (position, field) in ruled_fields(index) {
        let key = time_key(field);
        let new = match writes.iter().rfind(|write| write.key == key) {
            Some(write) => write.value.as_deref().map(|time| row(position, time)),
            None if keeps_fields => continue,
            None => None,
        };
        let old = match before {
            Some(head) => stored_row(state, (class, object, head), (position, field))?,
            None => None,
        };
        if old != new {
            moves.push([old, new]);
        }
    }
    Ok(moves)
}

/// The objects with a field that has expired at `now_ms`, and whose default meets the conditions of
/// the query. `rows` is the prefix of the index. The [`read_meter`] of the query bounds their
/// number.
pub(super) fn expired_objects(
    state: ScanSource<'_>,
    rows: &[u8],
    query: &QueryObjects,
    now_ms: u64,
) -> Result<BTreeSet<String>, OdgmError> {
    let mut objects = BTreeSet::new();
    for (position, field) in ruled_fields(&query.index) {
        let mut conditions = query.conditions.iter().filter(|it| it.field == field.path);
        if !field.is_computed() && !conditions.all(|it| Test::new(field, it).passes(None)) {
            continue;
        }
        let key = |at_ms: u64| [rows, &row(position, &at_ms.to_be_bytes())].concat();
        let mut due = state.range(key(0)..key(now_ms.saturating_add(1)));
        while let Some((_, value)) = due.next_record()? {
            let (id, _) = parse_row_value(value)
                .ok_or_else(|| OdgmError::corrupt("an index row", "its value"))?;
            objects.insert(id.to_owned());
            // The query will look the object up.
            read_meter::count(LOOKUP_BYTES);
        }
    }
    Ok(objects)
}

/// A field of `index` that returns to an initial value when it expires, and an object in which that
/// field has an expiry. `rows` is the prefix of the index.
pub(super) fn expiry_to_a_value<'i>(
    state: ScanSource<'_>,
    rows: &[u8],
    index: &'i Index,
) -> Result<Option<(IndexField<'i>, String)>, OdgmError> {
    for (position, field) in ruled_fields(index).filter(|(_, it)| it.has_default()) {
        let mut expiring = state.prefix([rows, &row(position, &[])].concat());
        let first = expiring.next_record()?;
        if let Some((id, _)) = first.and_then(|(_, value)| parse_row_value(value)) {
            return Ok(Some((field, id.to_owned())));
        }
    }
    Ok(None)
}

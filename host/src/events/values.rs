//! Adds the values of the changed fields to events, for readers that request them; or whether the objects meet
//! conditions, for live queries.
//!
//! An event does not contain values: they are read from the object, which may have changed again since. So each
//! event gets the version that was read.

use bytes::Bytes;
use oprc_odgm::{Partition, bytes_read};
use oprc_types::error::Problem;
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::limits::{EVENT_PAGE_BYTES_MAX, EVENT_VALUES_BYTES_MAX, MIB};
use oprc_types::wire::{Condition, Event, EventPage, EventValues, Field, FieldChange};
use prost::Message as _;

/// Size of the values that the host reads for one event. Beyond it, the other fields are omitted unread. A page ends after the
/// event with which its reads exceed this size, because omitted and compared values do not count for its own size.
const READ_BYTES_MAX: usize = 4 * MIB;

/// Reads the values for the first events of a page; with `conditions`, whether the objects meet them. Returns those of at
/// least one event, and ends early if the values or the reads are large.
///
/// # Errors
/// The database cannot be read.
pub(super) fn read_page_values(
    partition: &Partition,
    events: &[Event],
    conditions: &[Condition],
) -> Result<Vec<EventValues>, Problem> {
    let read_end = bytes_read() + READ_BYTES_MAX as u64;
    let mut page = Vec::with_capacity(events.len());
    let mut bytes = 0;
    for event in events {
        let values = if conditions.is_empty() {
            read_values(partition, event)?
        } else {
            check_conditions(partition, event, conditions)?
        };
        bytes += values.encoded_len();
        if bytes > EVENT_PAGE_BYTES_MAX && !page.is_empty() {
            break;
        }
        page.push(values);
        if bytes_read() > read_end {
            break;
        }
    }
    Ok(page)
}

/// Adds the result of [`read_page_values`] to its page, and ends the page after the last event with values.
pub(super) fn add_values(page: &mut EventPage, values: Vec<EventValues>, conditions: &[Condition]) {
    if values.len() < page.items.len() {
        page.items.truncate(values.len());
        page.read_up_to = page.items.last().map_or(page.read_up_to, |last| last.seq);
        page.more = true;
    }
    for (event, values) in page.items.iter_mut().zip(values) {
        event.values = Some(values);
        if !conditions.is_empty() {
            event.changes = Vec::new();
            event.unlisted = 0;
            event.emitted = Vec::new();
        }
    }
}

/// Checks whether the object of an event meets the conditions now.
fn check_conditions(
    partition: &Partition,
    event: &Event,
    conditions: &[Condition],
) -> Result<EventValues, Problem> {
    let object = ObjectId::parse(&event.object)?;
    let reader = partition.object_snapshot(event.class, &object)?;
    let Some(head) = reader.head(event.class, &object)? else {
        return Ok(EventValues {
            is_match: Some(false),
            ..EventValues::default()
        });
    };
    let is_match = reader.meets(event.class, &object, &head, conditions)?;
    Ok(EventValues {
        tag: head.tag,
        is_match: Some(is_match),
        ..EventValues::default()
    })
}

/// Reads the values of the fields that an event changed, all from the same state of the object.
fn read_values(partition: &Partition, event: &Event) -> Result<EventValues, Problem> {
    let object = ObjectId::parse(&event.object)?;
    let reader = partition.object_snapshot(event.class, &object)?;
    let Some(head) = reader.head(event.class, &object)? else {
        return Ok(EventValues::default());
    };
    let now_ms = partition.now_ms();
    let read = |key: &FieldKey| {
        Ok(reader.live_field(event.class, &object, &head, key.as_str(), now_ms)?)
    };
    Ok(EventValues {
        tag: head.tag,
        ..select_values(&event.changes, read)?
    })
}

/// Returns the values that fit into an event, and the keys of the others.
fn select_values(
    changes: &[FieldChange],
    read: impl Fn(&FieldKey) -> Result<Option<Bytes>, Problem>,
) -> Result<EventValues, Problem> {
    let mut values = EventValues::default();
    let mut bytes = 0;
    let mut read_bytes = 0;
    for change in changes {
        if read_bytes > READ_BYTES_MAX {
            values.omitted.push(change.key.clone());
            continue;
        }
        let Some(value) = read(&FieldKey::parse(&change.key)?)? else {
            continue;
        };
        read_bytes += value.len();
        let field_bytes = change.key.len() + value.len();
        if bytes + field_bytes > EVENT_VALUES_BYTES_MAX {
            values.omitted.push(change.key.clone());
        } else {
            bytes += field_bytes;
            values.fields.push(Field {
                key: change.key.clone(),
                value,
            });
        }
    }
    Ok(values)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn fields_past_the_read_limit_are_omitted_unread() {
        let change = |n| FieldChange {
            key: format!("k{n}"),
            ..FieldChange::default()
        };
        let changes: Vec<_> = (0..100).map(change).collect();
        let reads = Cell::new(0);
        let values = select_values(&changes, |_| {
            reads.set(reads.get() + 1);
            Ok(Some(vec![0; MIB].into()))
        });
        assert_eq!(values.unwrap().omitted.len(), changes.len());
        assert_eq!(reads.get(), READ_BYTES_MAX / MIB + 1);
    }
}

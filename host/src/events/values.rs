//! Adds the values of the changed fields to events, for readers that request them; or one field,
//! for the queries of live methods.
//!
//! An event does not contain values: they are read from the object, which may have changed again
//! since. So each event gets the version that was read.

use bytes::Bytes;
use oprc_odgm::{Partition, bytes_read};
use oprc_types::error::Problem;
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::indexes::IndexField;
use oprc_types::limits::{EVENT_PAGE_BYTES_MAX, EVENT_VALUES_BYTES_MAX, MIB};
use oprc_types::wire::{Event, EventPage, EventValues, Field, FieldChange, ReadEvents};
use prost::Message as _;

/// Size of the values that the host reads for one event. Beyond it, the other fields are omitted
/// unread. A page ends after the event with which its reads exceed this size, because omitted
/// values do not count for its own size.
const READ_BYTES_MAX: usize = 4 * MIB;

/// Adds the values to the events of a page. Ends the page early if the values or the reads are
/// large, but keeps at least one event.
///
/// # Errors
/// The database cannot be read.
pub(super) fn add_values(
    partition: &Partition,
    page: &mut EventPage,
    read: &ReadEvents,
) -> Result<(), Problem> {
    let read_end = bytes_read() + READ_BYTES_MAX as u64;
    let mut bytes = 0;
    let mut count = 0;
    for event in &mut page.items {
        let values = read_values(partition, event, read)?;
        bytes += values.encoded_len();
        if bytes > EVENT_PAGE_BYTES_MAX && count > 0 {
            break;
        }
        event.values = Some(values);
        if !read.values {
            event.changes.retain(|change| change.key == read.field);
            let is_requested = |path: &str| IndexField::ascending(path).key() == read.field;
            event.lost_values.retain(|lost| is_requested(&lost.path));
            event.emitted = Vec::new();
            event.to_connections = Vec::new();
        }
        count += 1;
        if bytes_read() > read_end {
            break;
        }
    }
    if count < page.items.len() {
        page.items.truncate(count);
        page.read_up_to = page.items.last().map_or(page.read_up_to, |last| last.seq);
        page.more = true;
    }
    Ok(())
}

/// Reads the fields that an event changed, or the requested one, all from the same state of the
/// object.
fn read_values(
    partition: &Partition,
    event: &Event,
    read: &ReadEvents,
) -> Result<EventValues, Problem> {
    let object = ObjectId::parse(&event.object)?;
    let reader = partition.object_snapshot(event.class, &object)?;
    let Some(head) = reader.head(event.class, &object)? else {
        return Ok(EventValues::default());
    };

    let now_ms = partition.now_ms();
    let requested = [FieldChange {
        key: read.field.clone(),
        ..FieldChange::default()
    }];
    let fields = if read.values {
        &event.changes[..]
    } else {
        &requested[..]
    };
    let values = select_values(fields, |key| {
        Ok(reader.live_field(event.class, &object, &head, key.as_str(), now_ms)?)
    })?;
    Ok(EventValues {
        tag: head.tag,
        ..values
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

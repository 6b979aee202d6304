//! Where new events go in the event log, and which old ones are deleted.
//!
//! To delete events one by one, an entry would have to read them to know their sizes. So events are grouped
//! in blocks, whose sizes are stored, and whole blocks are deleted. An entry deletes at most one block, plus
//! two for each block that it has filled, so the work of an entry is limited by what it adds.

use oprc_types::limits::{EVENT_LOG_BYTES_MAX, EVENT_LOG_EVENTS_MAX};

use super::records::{BlockRecord, BoundsRecord, StoredEvent};
use crate::error::OdgmError;

/// Limits of an event log and of its blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EventLogLimits {
    /// Stored events. The log may exceed this by one block.
    pub(super) events_max: u64,
    /// Size of the stored events. The log may exceed this by one block.
    pub(crate) bytes_max: u64,
    /// A block is full with this number of events.
    pub(super) block_events: u64,
    /// A block is also full with this size.
    pub(super) block_bytes: u64,
}

/// The limits of every partition. They decide what replicas store, so a change needs a new cluster version.
pub(crate) const EVENT_LOG_LIMITS: EventLogLimits = EventLogLimits {
    events_max: EVENT_LOG_EVENTS_MAX,
    bytes_max: EVENT_LOG_BYTES_MAX,
    block_events: 256,
    block_bytes: 64 * 1024,
};

/// One write to the stored event log.
#[derive(Debug, PartialEq)]
pub(crate) enum LogChange<'a> {
    PutEvent {
        seq: u64,
        event: &'a StoredEvent,
    },
    DeleteEvent {
        seq: u64,
    },
    /// Stores the record of a block that became full. It begins after event `after`.
    PutBlock {
        after: u64,
        block: BlockRecord,
    },
    DeleteBlock {
        after: u64,
    },
}

/// Appends the events of one entry with numbers above `numbers_after`, and deletes old blocks if the log exceeds its limits.
/// `stored_block` reads the record of the block that begins after an event.
pub(crate) fn append<'a>(
    bounds: &mut BoundsRecord,
    limits: EventLogLimits,
    numbers_after: u64,
    events: impl Iterator<Item = &'a StoredEvent>,
    stored_block: impl Fn(u64) -> Result<Option<BlockRecord>, OdgmError>,
) -> Result<Vec<LogChange<'a>>, OdgmError> {
    let mut changes = Vec::with_capacity(events.size_hint().0);
    let mut filled: Vec<(u64, BlockRecord)> = Vec::new();
    for event in events {
        if bounds.last < numbers_after {
            filled = skip_numbers(bounds, numbers_after);
            changes.extend(filled.iter().map(|(after, block)| LogChange::PutBlock {
                after: *after,
                block: *block,
            }));
        }
        bounds.last += 1;
        let bytes = event.stored_bytes();
        bounds.bytes += bytes;
        bounds.open_bytes += bytes;
        changes.push(LogChange::PutEvent {
            seq: bounds.last,
            event,
        });
        if bounds.last - bounds.open_after >= limits.block_events
            || bounds.open_bytes >= limits.block_bytes
        {
            let block = BlockRecord {
                last: bounds.last,
                bytes: bounds.open_bytes,
            };
            filled.push((bounds.open_after, block));
            changes.push(LogChange::PutBlock {
                after: bounds.open_after,
                block,
            });
            bounds.open_after = bounds.last;
            bounds.open_bytes = 0;
        }
    }
    let mut deletable = 2 * filled.len() + 1;
    while deletable > 0 && exceeds(bounds, limits) && bounds.trimmed < bounds.open_after {
        let after = bounds.trimmed;
        let block = match filled.iter().find(|(begin, _)| *begin == after) {
            Some((_, block)) => *block,
            None => stored_block(after)?.ok_or_else(|| {
                OdgmError::corrupt(
                    "the event log",
                    format!("no block begins after event {after}"),
                )
            })?,
        };
        if block.bytes > 0 {
            changes.extend((after + 1..=block.last).map(|seq| LogChange::DeleteEvent { seq }));
        } else {
            bounds.skipped -= block.last - after;
        }
        changes.push(LogChange::DeleteBlock { after });
        bounds.trimmed = block.last;
        bounds.bytes -= block.bytes;
        deletable -= 1;
    }
    Ok(changes)
}

/// Continues after the number `through`. Returns the blocks that end there: that of the events so far, and one without events.
fn skip_numbers(bounds: &mut BoundsRecord, through: u64) -> Vec<(u64, BlockRecord)> {
    let mut blocks = Vec::with_capacity(2);
    if bounds.open_after < bounds.last {
        blocks.push((
            bounds.open_after,
            BlockRecord {
                last: bounds.last,
                bytes: bounds.open_bytes,
            },
        ));
    }
    blocks.push((
        bounds.last,
        BlockRecord {
            last: through,
            bytes: 0,
        },
    ));
    bounds.skipped += through - bounds.last;
    bounds.last = through;
    bounds.open_after = through;
    bounds.open_bytes = 0;
    blocks
}

fn exceeds(bounds: &BoundsRecord, limits: EventLogLimits) -> bool {
    let events = bounds.last - bounds.trimmed - bounds.skipped;
    events > limits.events_max || bounds.bytes > limits.bytes_max
}

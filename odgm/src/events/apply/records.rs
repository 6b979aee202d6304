//! The records of the event log.
//!
//! A stored event is the number of its class (big-endian `u64`), followed by the event without its number,
//! which is part of the key. So a reader that filters by class need not decode the other events.

use oprc_types::wire::Event;
use prost::Message as _;

use crate::error::OdgmError;

const CLASS_BYTES: usize = 8;

/// An event before it gets its number.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StoredEvent {
    /// The number of the object's class.
    pub(crate) class: u64,
    /// The event; `seq` and `class` are 0.
    pub(crate) event: Event,
}

impl StoredEvent {
    /// Encodes the event for storage.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(CLASS_BYTES + self.event.encoded_len());
        bytes.extend_from_slice(&self.class.to_be_bytes());
        self.event.encode_raw(&mut bytes);
        bytes
    }

    /// The size of [`Self::to_bytes`].
    pub(crate) fn stored_bytes(&self) -> u64 {
        (CLASS_BYTES + self.event.encoded_len()) as u64
    }
}

/// The class of a stored event.
pub(crate) fn class_of(stored: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*stored.first_chunk::<CLASS_BYTES>()?))
}

/// Decodes a stored event, and adds its number and class.
pub(crate) fn decode(seq: u64, stored: &[u8]) -> Result<Event, OdgmError> {
    let class =
        class_of(stored).ok_or_else(|| OdgmError::corrupt("an event", "it is too short"))?;
    let record = stored.get(CLASS_BYTES..).unwrap_or_default();
    let event = Event::decode(record).map_err(|error| OdgmError::corrupt("an event", error))?;
    Ok(Event {
        seq,
        class,
        ..event
    })
}

/// Bounds and size of a partition's event log. New events go to the open block. Full blocks have a
/// [`BlockRecord`], and are deleted as a whole.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct BoundsRecord {
    /// The number of the newest event; 0 if there was none yet.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    /// The number of the last deleted event.
    #[prost(uint64, tag = "2")]
    pub(crate) trimmed: u64,
    /// Total size of the stored events.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
    /// The open block begins after this event.
    #[prost(uint64, tag = "4")]
    pub(crate) open_after: u64,
    /// Size of the events in the open block.
    #[prost(uint64, tag = "5")]
    pub(crate) open_bytes: u64,
    /// How many of the numbers after `trimmed` recoveries have skipped.
    #[prost(uint64, tag = "6")]
    pub(crate) skipped: u64,
}

/// A full block of events. Its key contains the number of the event that it begins after.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct BlockRecord {
    /// The number of its last event.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    /// Total size of its events. 0 if a recovery has skipped their numbers, so that there are none.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
}

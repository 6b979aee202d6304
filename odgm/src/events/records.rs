//! The records of the event log.
//!
//! The events of an entry are stored under the number of the last one, so a search for any of them
//! finds the record. Each has its class and its length before it, as varints. So a reader that
//! filters by class need not decode the other events.

use oprc_types::id::ClassId;
use oprc_types::limits::{EVENT_LOG_BYTES_MAX, EVENT_LOG_EVENTS_MAX};
use oprc_types::wire::Event;
use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint};

use crate::error::OdgmError;
use crate::storage::state_key::StateKey;

/// A full log has this number of blocks. Like the limits, it decides what replicas store, so a
/// change needs a new cluster version.
const BLOCKS: u64 = 128;

/// An event before it gets its number.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct StoredEvent {
    /// The number of the object's class.
    pub(crate) class: ClassId,
    /// The encoded [`oprc_types::wire::Event`], without `seq` and `class`.
    pub(crate) encoded: Vec<u8>,
    pub(crate) bookmark: Option<Bookmark>,
}

/// What the number of an event is stored under.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Bookmark {
    /// The erasure of the object with this id.
    Erasure(String),
    /// The end of the task group with this id.
    GroupEnd(u64),
}

impl StoredEvent {
    /// The event that ends a group of tasks.
    pub(crate) fn of_group_end(mut event: Event) -> Self {
        Self {
            class: std::mem::take(&mut event.class),
            encoded: event.encode_to_vec(),
            bookmark: event.group.map(Bookmark::GroupEnd),
        }
    }

    /// Adds the event to the record of its entry.
    pub(super) fn append_to(&self, record: &mut Vec<u8>) {
        encode_varint(self.class.0, record);
        encode_varint(self.encoded.len() as u64, record);
        record.extend_from_slice(&self.encoded);
    }
}

/// The record of one entry.
pub(super) struct EntryEvents<'r> {
    /// The number of the last event.
    pub(crate) last: u64,
    /// The class and the encoding of each event.
    pub(super) events: Vec<(ClassId, &'r [u8])>,
}

impl<'r> EntryEvents<'r> {
    pub(super) fn parse(key: &[u8], mut value: &'r [u8]) -> Result<Self, OdgmError> {
        let damaged = || OdgmError::corrupt("the events of an entry", "their key or length");
        let Some((_, StateKey::Event { seq: last })) = StateKey::parse(key) else {
            return Err(damaged());
        };
        let mut events = Vec::new();
        while !value.is_empty() {
            let class = decode_varint(&mut value).map_err(|_| damaged())?;
            let bytes = decode_varint(&mut value).map_err(|_| damaged())? as usize;
            events.push((
                ClassId(class),
                value.split_off(..bytes).ok_or_else(damaged)?,
            ));
        }
        Ok(Self { last, events })
    }
}

/// The start of the log, and its full blocks. It is written only when a block becomes full.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(super) struct BoundsRecord {
    /// The number of the last event that has left the log. The compaction filter expects this in
    /// the first field.
    #[prost(uint64, tag = "1")]
    pub(super) trimmed: u64,
    /// Oldest first.
    #[prost(message, repeated, tag = "2")]
    pub(super) blocks: Vec<Block>,
}

impl BoundsRecord {
    /// Adds a full block, and removes older ones while the log exceeds a limit.
    pub(super) fn push(&mut self, block: Block) {
        self.blocks.push(block);
        while self.blocks.len() > 1 && self.exceeds_limit() {
            self.trimmed = self.blocks.remove(0).last;
        }
    }

    fn exceeds_limit(&self) -> bool {
        let events: u64 = self.blocks.iter().map(|block| block.events).sum();
        let bytes: u64 = self.blocks.iter().map(|block| block.bytes).sum();
        events > EVENT_LOG_EVENTS_MAX || bytes > EVENT_LOG_BYTES_MAX
    }
}

/// The events of consecutive entries, which leave the log together.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(super) struct Block {
    /// The number of its last event.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    /// How many events it has. Their numbers do not tell, because a recovery skips some.
    #[prost(uint64, tag = "2")]
    events: u64,
    #[prost(uint64, tag = "3")]
    bytes: u64,
}

impl Block {
    /// An empty block after the event `last`.
    pub(super) fn after(last: u64) -> Self {
        Self {
            last,
            ..Self::default()
        }
    }

    /// Adds the record of an entry.
    pub(super) fn add(&mut self, last: u64, events: usize, record: &[u8]) {
        self.last = last;
        self.events += events as u64;
        self.bytes += record.len() as u64;
    }

    pub(super) fn is_full(self) -> bool {
        self.events >= EVENT_LOG_EVENTS_MAX / BLOCKS || self.bytes >= EVENT_LOG_BYTES_MAX / BLOCKS
    }
}

//! Everything that a run has changed so far.

use super::emitted_events::EmittedEvents;
use super::field_expirations::FieldExpirations;
use super::sent_messages::SentMessages;
use super::write_buffer::WriteBuffer;

/// The memory of an item besides its contents: its place in a half-full B-tree node, and the allocations of its key and value.
pub(crate) const ITEM_MEMORY_BYTES: usize = 192;

/// What a run has changed so far. Nothing of it is committed.
#[derive(Debug, Default, Clone)]
pub(crate) struct BufferedChanges {
    pub(crate) fields: WriteBuffer,
    pub(crate) expirations: FieldExpirations,
    pub(crate) events: EmittedEvents,
    pub(crate) messages: SentMessages,
}

impl BufferedChanges {
    /// Size of all writes, times of fields, events and messages, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.fields.bytes() + self.expirations.bytes() + self.events.bytes() + self.messages.bytes()
    }

    /// Number of all writes, times of fields, events, messages and cancelled timers.
    pub(crate) fn items(&self) -> usize {
        self.fields.items() + self.expirations.items() + self.events.items() + self.messages.items()
    }

    /// The approximate size in memory. For small items it is far larger than [`Self::bytes`].
    pub(crate) fn memory_bytes(&self) -> usize {
        // Messages count twice: they have several names, and a place in a second map.
        self.bytes() + (self.items() + self.messages.items()) * ITEM_MEMORY_BYTES
    }
}

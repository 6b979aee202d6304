//! What a run has changed so far, in memory and within the limits of its class. Pure.
//!
//! [`write_buffer`] has the fields. [`buffered_changes`] adds their expiry times, and the events
//! and messages. After the run, [`crate::commit`] makes one commit of all that.

pub(crate) mod buffered_changes;
pub(crate) mod write_buffer;

//! Makes one commit of everything that a turn has changed, and proposes it to the partition.
//!
//! The [`write_set`] is built from the changes of a guest, or from an [`external_write`]. It
//! includes the [`outgoing`] messages of the guest and of [`triggers`], the [`field_times`] and the
//! [`expiry_timer`] of the object. An [`expiry_turn`] deletes what has expired.
//! [`proposal`] adds the fence, and follows the commit until it is decided.
//! A [`deletion`] waits for the workflows of its object.

pub(crate) mod deletion;
pub(crate) mod expiry_timer;
pub(crate) mod expiry_turn;
pub(crate) mod external_write;
mod field_times;
pub(crate) mod outgoing;
pub(crate) mod proposal;
pub(crate) mod triggers;
pub(crate) mod write_set;

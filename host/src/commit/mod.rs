//! Makes one commit of everything that a turn has changed, and proposes it to the partition.
//!
//! The [`write_set`] is built from the changes of a guest, or from an [`external_write`]. It
//! includes the [`outgoing`] messages of the guest and of [`triggers`], and each [`expiry_timer`].
//! [`proposal`] adds the fence, and follows the commit until it is decided.
//! A [`deletion`] waits for the workflows of its object.

pub(crate) mod deletion;
mod expiry_timer;
pub(crate) mod external_write;
pub(crate) mod outgoing;
pub(crate) mod proposal;
pub(crate) mod triggers;
pub(crate) mod write_set;

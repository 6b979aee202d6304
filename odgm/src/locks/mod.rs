//! The object locks of durable turns.

pub(crate) mod apply;
pub(crate) mod lock_index;
pub(crate) mod object_locks;
pub(crate) mod reads;

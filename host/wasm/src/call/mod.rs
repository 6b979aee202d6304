//! What the host passes to a call: its context, and its access to the grid.

pub(crate) mod context;
pub(crate) mod object_access;

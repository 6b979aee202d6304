//! Finds, checks and calls the exports of a component.

pub(crate) mod async_call;
pub(crate) mod functions;
pub(crate) mod interface;
pub(crate) mod resource_call;
pub(crate) mod stored_state;
pub(crate) mod sync_call;

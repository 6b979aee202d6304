//! Finds, checks and calls the exports of a component.

pub(crate) mod functions;
pub(crate) mod interface;
pub(crate) mod invoke;
pub(crate) mod stored_state;

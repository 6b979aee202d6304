//! Calls of methods and functions.

pub(crate) mod async_id;
pub(crate) mod asynchronous;
pub(crate) mod guest_headers;
pub(crate) mod invoke;
pub(crate) mod readonly;
pub(crate) mod request;

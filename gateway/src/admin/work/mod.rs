//! `/classes/{class}/work`: all that waits, runs or has failed in a class, as one resource.

pub(crate) mod documents;
pub(crate) mod handlers;
mod pager;
mod selection;

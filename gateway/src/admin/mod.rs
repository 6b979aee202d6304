//! The handlers that manage classes, keys and the cluster.
//!
//! They do not count in the limits of a class: an operator needs them most when the class is
//! overloaded.

pub(crate) mod api_keys;
pub(crate) mod audit_log;
pub(crate) mod classes;
pub(crate) mod cluster;
pub(crate) mod deploy;
mod requests;
mod text;
pub(crate) mod work;

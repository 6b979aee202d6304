//! The components of classes: deployment, transfer between hosts, preloading and removal.

pub(crate) mod backfill;
pub(crate) mod class_registry;
pub(crate) mod deploy;
pub(crate) mod deployments;
pub(crate) mod fetch;
pub(crate) mod gc;
pub(crate) mod instance_expiry;
mod load;
pub(crate) mod preload;
mod replaced_definitions;

//! The components of classes: deployment, transfer between hosts, preloading and removal.

pub(crate) mod class_registry;
pub(crate) mod deploy;
pub(crate) mod deployments;
pub(crate) mod fetch;
pub(crate) mod maintenance;
pub(crate) mod preload;

//! The components of classes: transfer between hosts, preloading and removal.

pub(crate) mod class_registry;
pub(crate) mod fetch;
pub(crate) mod field_checks;
pub(crate) mod maintenance;
pub(crate) mod preload;
pub(crate) mod receiver_checks;
pub(crate) mod warm_up;

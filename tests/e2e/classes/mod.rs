//! Deployments, and the life of a class afterwards.

pub(crate) mod accepted_changes;
mod callees;
mod canary_lifecycle;
mod canary_routing;
pub(crate) mod compiler;
mod config;
mod deploy_validation;
mod descriptions;
mod hot_swap;
mod kept_settings;
mod lifecycle;
mod purge;
mod remote_components;
mod removal;
mod respelling;
mod stored_state;
mod suspension;
mod uploads;
mod version_fencing;

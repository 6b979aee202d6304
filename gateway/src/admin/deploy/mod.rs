//! Deployments: of a new component, of an earlier version, and of the canary.

mod component;
mod preview;
mod query;
mod request;
mod result;
pub(crate) mod status;
pub(crate) mod versions;

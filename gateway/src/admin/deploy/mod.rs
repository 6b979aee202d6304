//! Deployments: of a new component, of an earlier version, and of the canary.

mod component;
pub(crate) mod preview;
mod query;
mod request;
pub(crate) mod result;
pub(crate) mod status;
pub(crate) mod versions;

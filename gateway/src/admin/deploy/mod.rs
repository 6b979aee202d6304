//! Deployments: of a new component, of an earlier version, and of the canary.

pub(crate) mod class;
mod component;
pub(crate) mod preview;
pub(crate) mod project;
mod query;
mod request;
pub(crate) mod result;
pub(crate) mod status;
mod submit;

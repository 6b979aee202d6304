//! Loads components, keeps them in memory, and runs their calls.

pub(crate) mod component;
pub(crate) mod config;
pub(crate) mod instance_reuse;
pub(crate) mod loaded_components;
pub(crate) mod loader;
pub(crate) mod manifest_calls;

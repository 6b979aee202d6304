//! Loads components, keeps them in memory, and runs their calls.

mod call_start;
mod capacity;
mod component;
mod config;
mod import_checks;
mod instance_reuse;
mod loaded_components;
mod loader;
mod manifest_calls;
mod parameter_types;
mod workflow_instances;

pub(crate) use call_start::{admit, compute};
pub use capacity::Capacity;
pub use component::LoadedComponent;
pub(crate) use component::finish_call;
pub use config::RuntimeConfig;
pub use loader::{Runtime, RuntimeUsage};
pub use parameter_types::ParameterTypes;
pub use workflow_instances::{SuspendedGuest, WorkflowOutput};

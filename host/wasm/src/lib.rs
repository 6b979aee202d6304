//! Stores, compiles and runs WebAssembly components.
//!
//! [`Runtime`] lives as long as the process. It has the engines, the component store and the cache of loaded components.
//! [`LoadedComponent`] lives as long as it has calls, and then until the cache evicts it.
//! [`LoadedComponent::call`] runs one call in an instance, which sees the grid only through its [`ObjectAccess`]. The instance is
//! fresh, unless the class has `instances = "reused"`.
//!
//! Nothing here commits. The writes of a call are in its `ObjectAccess`, which the caller gets back. Each limit has its own
//! error code: `cpu-limit`, `wall-limit`, `deadline`, `memory-limit`, `payload-too-large`.

mod async_call;
mod async_imports;
mod backtrace;
#[doc(hidden)]
pub mod bench;
mod bindings;
mod call_context;
mod call_deadline;
mod call_imports;
mod compiled_cache;
mod compiler;
mod component;
mod component_interface;
mod component_store;
mod config_imports;
pub mod configuration;
mod cpu_time_and_deadline;
mod engine_config;
mod epoch_ticker;
mod error;
mod error_mapping;
mod event_loop;
mod event_order;
mod exported_functions;
mod grid_access;
mod http;
mod idle_instances;
mod instance_reuse;
mod instance_run;
pub mod journal;
mod keyvalue;
pub mod limits;
mod linkers;
mod loaded_components;
mod logging_imports;
pub mod logs;
mod manifest_calls;
mod memory_footprint;
mod memory_limiter;
mod message_imports;
mod new_code;
mod object_fields;
mod odgm_imports;
mod outgoing_http;
mod overload;
mod recorded_poll;
mod resource_call;
mod runtime;
mod runtime_config;
mod runtime_usage;
mod scheduler;
mod spin_imports;
mod state_export;
mod stdio;
mod store_data;
mod sync_call;
#[cfg(test)]
pub mod tests;
mod total_memory;
pub mod value;

pub use call_context::{CallContext, ClassRevision};
pub use call_deadline::call_deadline;
pub use compiler::LoadPurpose;
pub use compiler::{CompilerConfig, CompilerProgram, run_as_compiler};
pub use component::LoadedComponent;
pub use component_store::ComponentStore;
pub use component_store::restore_component;
pub use grid_access::{
    BucketRead, BucketWrite, CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease,
    InstanceReuse, ObjectAccess, OutgoingContext, OutputGateCheck, RemoteObjects, RequestEffect,
};
pub use http::{HttpRequest, ReceivedResponse, UploadBody, UploadPiece};
pub use instance_run::is_queue_timeout;
pub use runtime::Runtime;
pub use runtime_config::RuntimeConfig;
pub use scheduler::ScheduledCall;

pub use crate::value::CallOutput;

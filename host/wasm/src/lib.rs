//! Stores, compiles and runs WebAssembly components.
//!
//! [`Runtime`] lives as long as the process. It has the engines, the component store and the cache of loaded components.
//! [`LoadedComponent`] lives as long as it has calls, and then until the cache evicts it.
//! [`LoadedComponent::call`] runs one call in an instance, which sees the grid only through its [`ObjectAccess`]. The instance is
//! fresh, unless the class has `instances = "reused"`.
//!
//! Nothing here commits. The writes of a call are in its `ObjectAccess`, which the caller gets back. Each limit has its own
//! error code: `cpu-limit`, `wall-limit`, `deadline`, `memory-limit`, `payload-too-large`.

mod backtrace;
#[doc(hidden)]
pub mod bench;
mod call;
mod compiler;
pub mod configuration;
mod engine_config;
mod error;
mod error_mapping;
mod exports;
mod http;
mod imports;
mod instance;
pub mod journal;
pub mod limits;
pub mod logs;
mod runtime;
#[cfg(test)]
pub mod tests;
pub mod value;

pub use call::context::{CallContext, ClassRevision};
pub use call::deadline::call_deadline;
pub use call::object_access::{
    BucketRead, BucketWrite, CallOutcome, Callee, EffectPermission, GuestMessage, InstanceLease,
    InstanceReuse, ObjectAccess, OutgoingContext, OutputGateCheck, RemoteObjects, RequestEffect,
};
pub use compiler::LoadPurpose;
pub use compiler::component_store::ComponentStore;
pub use compiler::component_store::restore_component;
pub use compiler::{CompilerConfig, CompilerProgram, run_as_compiler};
pub use http::{HttpRequest, ReceivedResponse, UploadBody, UploadPiece};
pub use instance::run::is_queue_timeout;
pub use limits::scheduler::ScheduledCall;
pub use runtime::component::LoadedComponent;
pub use runtime::config::RuntimeConfig;
pub use runtime::loader::Runtime;

pub use crate::value::CallOutput;

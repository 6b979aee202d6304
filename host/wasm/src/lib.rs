//! Stores, compiles and runs WebAssembly components.
//!
//! [`Runtime`] lives as long as the process. It has the engines, the component store and the cache
//! of loaded components. [`LoadedComponent`] lives as long as it has calls, and then until the
//! cache evicts it. [`LoadedComponent::call`] runs one call in an instance, which sees the grid
//! only through its [`ObjectAccess`]. The instance is fresh, unless the class has
//! `instances = "reused"`.
//!
//! Nothing here commits. The writes of a call are in its `ObjectAccess`, which the caller gets
//! back. Each limit has its own error code: `cpu-limit`, `wall-limit`, `deadline`, `memory-limit`,
//! `payload-too-large`.
//!
//! The modules form layers, which `docs/ARCHITECTURE.md` lists.

// for `tests/support.rs`, which other crates include too
#[cfg(test)]
extern crate self as oprc_wasm;

mod admission;
mod assets;
mod backtrace;
mod call;
mod compiler;
pub mod configuration;
mod engine_config;
mod error;
mod exports;
pub mod fair_queue;
mod http;
mod imports;
mod instance;
pub mod journal;
pub mod limits;
pub mod logs;
mod runtime;
mod serve;
mod sockets;
#[cfg(test)]
mod tests;
pub mod value;

pub use admission::{ClientCall, ClientGuard};
pub use assets::{Asset, AssetFile, Assets, with_assets, without_assets};
pub use call::{
    Authorization, BucketWrite, CallContext, CallOutcome, Callee, ClassRevision, EffectPermission,
    GuestMessage, InstanceLease, InstanceReuse, KeyBasis, ObjectAccess, ObjectRead,
    OutgoingContext, OutputGateCheck, PageRange, Purpose, ReplyTo, RequestEffect, TaskContext,
    Wait, WorkflowSteps, call_deadline,
};
pub use compiler::{
    Compiler, CompilerConfig, CompilerProgram, ComponentStore, LoadPurpose, restore_component,
    run_as_compiler,
};
pub use error::RuntimeError;
pub use imports::output_piece;
pub use instance::{
    GuestOutput, check_result_size, is_queue_timeout, is_refusal, is_slow_request, log_failure,
    log_step_failure,
};
pub use limits::ScheduledCall;
pub use runtime::{
    Capacity, LoadedComponent, ParameterTypes, Runtime, RuntimeConfig, RuntimeUsage,
    SuspendedGuest, WorkflowOutput,
};
pub use serve::{HttpRequest, ReceivedResponse, UploadBody, UploadPiece};

pub use crate::journal::GeneratedUuids;
pub use crate::value::{CallOutput, NOTHING_WRITTEN};

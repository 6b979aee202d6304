//! Stores, compiles and runs WebAssembly components.
//!
//! [`Runtime`] lives as long as the process. It has the engines, the component store and the cache of loaded components.
//! [`LoadedComponent`] lives as long as it has calls, and then until the cache evicts it.
//! [`LoadedComponent::call`] runs one call in an instance, which sees the grid only through its [`ObjectAccess`]. The instance is
//! fresh, unless the class has `instances = "reused"`.
//!
//! Nothing here commits. The writes of a call are in its `ObjectAccess`, which the caller gets back. Each limit has its own
//! error code: `cpu-limit`, `wall-limit`, `deadline`, `memory-limit`, `payload-too-large`.
//!
//! Each module uses only those in the rows below it.
//!
//! | module | content |
//! | --- | --- |
//! | `serve` | runs a class's own HTTP handler |
//! | `runtime` | loads components, keeps them in memory, and runs their calls: begin here |
//! | `exports` | what the host calls in a guest |
//! | `imports` | what a guest may call in the host |
//! | `instance` | the state of one instance during a call |
//! | `compiler` | components and their machine code on disk, and the child process between them |
//! | `http` | the HTTP requests that a guest sends |
//! | `engine_config` | the settings of Wasmtime's engines |
//! | `limits` | slots, memory and processor time, for one call and for all classes |
//! | `call` | what the host passes to a call: [`CallContext`] and [`ObjectAccess`] |
//! | `journal` | records what a durable turn sees, for its replay |
//! | `value` | converts between JSON and WIT values |
//! | `configuration`, `logs` | the settings and secrets of a class, and its output |
//! | `backtrace`, `error` | the backtraces of guests, and the errors of the runtime |

// for `tests/support.rs`, which other crates include too
#[cfg(test)]
extern crate self as oprc_wasm;

mod backtrace;
mod call;
mod compiler;
pub mod configuration;
mod engine_config;
mod error;
mod exports;
mod http;
mod imports;
mod instance;
pub mod journal;
pub mod limits;
pub mod logs;
mod runtime;
mod serve;
#[cfg(test)]
mod tests;
pub mod value;

pub use call::{
    BucketWrite, CallContext, CallOutcome, Callee, ClassRevision, EffectPermission, GuestMessage,
    InstanceLease, InstanceReuse, KeyRange, ObjectAccess, ObjectRead, OutgoingContext,
    OutputGateCheck, Purpose, ReplyTo, RequestEffect, TaskContext, Wait, WorkflowSteps,
    call_deadline,
};
pub use compiler::{
    Compiler, CompilerConfig, CompilerProgram, ComponentStore, LoadPurpose, restore_component,
    run_as_compiler,
};
pub use instance::{is_queue_timeout, is_slow_request};
pub use limits::ScheduledCall;
pub use runtime::{LoadedComponent, Runtime, RuntimeConfig, RuntimeUsage};
pub use serve::{HttpRequest, ReceivedResponse, UploadBody, UploadPiece};

pub use crate::value::{CallOutput, NOTHING_WRITTEN};

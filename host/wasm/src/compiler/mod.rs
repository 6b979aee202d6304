//! Compiles components to machine code, in a child process for each component.
//!
//! A component of a few kilobytes can keep a compiler busy for hours. In a child process, a compilation has limits on
//! processor time and memory, a low priority, and an end with the host. [`Compiler`] shares and remembers compilations,
//! [`process`] starts the children, and [`compile_component`] is what they run.

mod compile_component;
mod compile_error;
pub(crate) mod compiled_cache;
mod compiler_service;
pub(crate) mod component_store;
mod config;
mod failure_cache;
mod invalid_component;
pub(crate) mod new_code;
mod process;

pub use compile_component::run_as_compiler;
#[cfg(test)]
pub(super) use compiler_service::COMPILATIONS_MAX;
pub(super) use compiler_service::{Compiler, CompilerParts};
pub use config::LoadPurpose;
pub use config::{CompilerConfig, CompilerProgram};

//! Compiles components to machine code, in a child process for each component.
//!
//! A component of a few kilobytes can keep a compiler busy for hours. In a child process, a
//! compilation has limits on processor time and memory, a low priority, and an end with the host.
//! [`Compiler`] shares and remembers compilations, [`process`] starts the children, and
//! [`compile_component`] is what they run. The input comes from the [`ComponentStore`], and the
//! output goes to the [`CompiledCache`].

mod compile_component;
mod compiled_cache;
mod component_store;
mod config;
mod function_cache;
mod invalid_component;
mod pool_limits;
mod process;
mod service;
mod unfinished_file;

pub use compile_component::run_as_compiler;
pub(crate) use compiled_cache::{CompiledCache, CompiledCode};
pub(crate) use component_store::COMPONENTS_DIR;
pub use component_store::{ComponentStore, restore_component};
pub use config::{CompilerConfig, CompilerProgram, LoadPurpose};
pub(crate) use invalid_component::EXCEEDS_A_LIMIT;
#[cfg(test)]
pub(crate) use invalid_component::check_header;
#[cfg(test)]
pub(crate) use service::COMPILATIONS_MAX;
pub use service::Compiler;

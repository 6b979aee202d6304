//! The function host: runs WebAssembly components next to the objects that they read and write.
//!
//! A call takes this path: [`server`] receives it from the mesh, and [`requests`] decides how it
//! runs. The [`executor`] queues it in its object's mailbox, runs it on a snapshot of the object,
//! and commits its writes. The crate [`oprc_wasm`] runs the component within the limits of its
//! class. The host replies after the commit is durable and applied.
//!
//! The modules form layers, which `docs/ARCHITECTURE.md` lists.

// The futures of a host are nested more deeply than the compiler lays out by default.
#![recursion_limit = "256"]

mod atomic;
mod changes;
mod commit;
mod components;
mod connections;
mod deploy;
mod durable;
mod events;
mod executor;
mod grid;
mod guest;
mod invocations;
mod mailbox;
mod messages;
mod metrics;
mod problems;
mod recovery;
mod requests;
mod server;
#[cfg(test)]
mod tests;
mod turn;
mod workers;
mod workflows;

pub use components::maintenance::Retention;
pub use oprc_wasm::configuration::{SecretKeyError, SecretKeys};
pub use oprc_wasm::value::FieldTypes;
pub use oprc_wasm::{
    AssetFile, Capacity, CompilerConfig, CompilerProgram, restore_component, run_as_compiler,
    with_assets, without_assets,
};
pub use server::{Host, HostConfig, HostError};

//! The function host: runs WebAssembly components next to the objects that they read and write.
//!
//! A call takes this path: [`operation_dispatch`] receives it from the mesh, and [`requests`] decides how it runs. [`turn`] queues it in
//! its object's mailbox, runs it on a snapshot of the object, and commits its writes. The crate [`oprc_wasm`] runs the
//! component within the limits of its class. The host replies after the commit is durable and applied.
//!
//! Beside this path, [`components`] deploys and loads classes, [`messages`] delivers messages and asynchronous [`invocations`]
//! and runs tasks, [`workflows`] decides about their steps, and [`events`] serves the event log.

// The futures of a host are nested more deeply than the compiler lays out by default.
#![recursion_limit = "256"]

mod components;
mod events;
mod health_endpoint;
mod host;
mod invocations;
mod messages;
mod metrics;
mod metrics_exporter;
mod operation_dispatch;
mod output_starts;
mod requests;
#[cfg(test)]
mod tests;
mod turn;
mod workflows;

pub use host::{Host, HostConfig, HostError};
pub use oprc_wasm::configuration::{SecretKeyError, SecretKeys};
pub use oprc_wasm::{CompilerConfig, CompilerProgram, restore_component, run_as_compiler};

//! The function host: runs WebAssembly components next to the objects that they read and write.
//!
//! A call takes this path: [`server`] receives it from the mesh, and [`requests`] decides how it
//! runs. The [`executor`] queues it in its object's mailbox, runs it on a snapshot of the object,
//! and commits its writes. The crate [`oprc_wasm`] runs the component within the limits of its
//! class. The host replies after the commit is durable and applied.
//!
//! Each module uses only those in the rows below it.
//!
//! | module | content |
//! | --- | --- |
//! | [`server`] | starts and stops the host, and serves the mesh, health checks and metrics |
//! | [`requests`] | checks and answers each request for classes and objects |
//! | [`messages`], [`events`] | deliver messages and run tasks; serve the event log |
//! | [`recovery`] | replays the durable turns whose run was lost |
//! | [`executor`] | takes a turn from its request to its reply: begin here |
//! | [`guest`] | one run of a guest, with its reads, writes and nested calls |
//! | [`atomic`] | the transactions of atomic methods |
//! | [`grid`] | committed reads, and the way to objects on other hosts |
//! | [`durable`] | the object lock of a turn that has effects |
//! | [`commit`] | makes one commit of a turn's changes, and proposes it |
//! | [`turn`] | a turn's request and snapshot; idempotency, output gate and retry policy |
//! | [`mailbox`] | one turn at a time per object, and its commits in flight |
//! | [`changes`] | what a run has changed so far |
//! | [`components`], [`workflows`] | deploy and load classes; decide the steps of workflows |
//! | [`invocations`], [`metrics`], [`problems`] | running asynchronous calls; counters; errors |

// The futures of a host are nested more deeply than the compiler lays out by default.
#![recursion_limit = "256"]

mod atomic;
mod changes;
mod commit;
mod components;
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
mod workflows;

pub use oprc_wasm::configuration::{SecretKeyError, SecretKeys};
pub use oprc_wasm::{CompilerConfig, CompilerProgram, restore_component, run_as_compiler};
pub use server::{Host, HostConfig, HostError};

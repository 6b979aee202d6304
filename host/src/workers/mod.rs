//! Runs external functions and tasks on workers: processes that have joined the mesh.
//! `host/src/workers/README.md` is the contract, and [`protocol`] has its documents.
//!
//! | A run is | until | and then |
//! | --- | --- | --- |
//! | waiting in the [`queues`] | a worker asks for a run | leased to that worker |
//! | leased | the host has prepared it, which for a task takes a log entry | running: the worker gets its reply |
//! | running, in [`run`] | the worker reports its end or is lost, a limit is reached, or its future is dropped | over: the host refuses its requests |
//!
//! Workers pull. So one that is frozen or full takes nothing, and a run that still waits has
//! certainly not begun. All of this is in memory: the log has the tasks and messages, and the next
//! leader queues them again.

mod declared;
mod dispatcher;
mod protocol;
mod queues;
mod run;
#[cfg(test)]
mod tests;

pub(crate) use declared::serve_declared_names;
pub(crate) use dispatcher::Dispatcher;
pub(crate) use run::run_on_worker;

//! The commands that run a server: `up`, `host`, `gateway` and `router`.

mod authentication;
mod compiler_program;
mod file_descriptor_limit;
mod gateway;
mod host;
mod mesh_config;
mod node;
mod panic_hook;
mod raft_threads;
mod router;
mod secret_file;
mod secret_keys;
mod settings_check;
mod shutdown;
mod signals;
mod up;

pub(crate) use compiler_program::restart;
pub(crate) use gateway::run as gateway;
pub(crate) use host::run as host;
pub(crate) use router::run as router;
pub(crate) use settings_check::{connections_max, settings_errors, store_args};
pub(crate) use signals::Signals;
pub(crate) use up::run as up;
pub(crate) use up::run_until as up_until;

//! The commands that run a server: `up`, `host`, `gateway` and `router`.

pub(crate) mod authentication;
pub(crate) mod command;
pub(crate) mod compiler_program;
pub(crate) mod default_data_dir;
mod file_descriptor_limit;
pub(crate) mod flags;
mod jwt;
pub(crate) mod mesh_config;
mod node;
pub(crate) mod panic_hook;
mod raft_threads;
mod roles;
mod secret_file;
pub(crate) mod secret_keys;
pub(crate) mod settings_check;
mod shutdown;
pub(crate) mod signals;
pub(crate) mod up;
pub(crate) mod version;
pub(crate) mod zenoh_threads;

//! `oprc`: one binary that runs servers (`up`, `host`, `gateway`, `router`) and is the client of a
//! running one.
//!
//! [`command_line`] reads the flags, with defaults from [`settings`]. It passes a server command to
//! [`server`] and a client command to [`commands`], which sends requests through [`client`] and
//! prints through [`terminal`]. Every error becomes a [`failure::Failure`] on standard error and an
//! exit code: 0 success, 1 failure, 2 wrong usage.
//!
//! A host starts this program once more for each component that it compiles.
#![warn(clippy::print_stdout, clippy::print_stderr)] // all text passes `output` or `message`

mod arguments;
mod backup_store;
mod client;
mod client_code;
mod command_line;
mod commands;
mod download;
mod failure;
mod problem;
mod project;
mod quoting;
mod server;
mod settings;
mod telemetry;
mod terminal;
#[cfg(test)]
mod testing;

use std::io;
use std::process::ExitCode;

use mimalloc::MiMalloc;
use tokio::runtime::{Builder, Runtime};

use crate::client::crypto_provider;
use crate::command_line::Cli;
use crate::failure::{Failure, Result, during};
use crate::server::{compiler_program, panic_hook, zenoh_threads};
use crate::settings::variables::empty_settings;
use crate::terminal::message;

/// A durable turn takes a sixth less processor time with mimalloc than with the C library's
/// allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Tasks that a runtime thread runs before it polls the network. Tokio's default is 61, but a task
/// can execute a guest for milliseconds, and rejections of an overloaded gateway must not wait for
/// dozens of them.
const TASKS_PER_IO_POLL: u32 = 8;

fn main() -> ExitCode {
    #[allow(
        unsafe_code,
        reason = "no other thread may read the environment: this is the first statement, so there is none"
    )]
    unsafe {
        for name in empty_settings(std::env::vars_os()) {
            std::env::remove_var(name);
        }
        if let Some(value) = zenoh_threads::default_value() {
            std::env::set_var(zenoh_threads::VARIABLE, value);
        }
    }
    if let Some(code) = oprc_host::run_as_compiler(std::env::args_os()) {
        return code;
    }
    crypto_provider::install();
    panic_hook::abort_on_mesh_panic();
    let cli = match Cli::read() {
        Ok(cli) => cli,
        Err(failure) => return report(&failure, false),
    };
    let json = cli.prints_json;
    let can_restart = cli.is_server();
    let result = cli.start_logging().and_then(|logging| {
        let result = runtime().and_then(|runtime| runtime.block_on(Box::pin(cli.run())));
        drop(logging); // writes the queued log lines before the error below
        result
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Restart(_)) if can_restart => report(&compiler_program::restart(), json),
        Err(failure) => report(&failure, json),
    }
}

fn runtime() -> Result<Runtime> {
    Builder::new_multi_thread()
        .enable_all()
        .event_interval(TASKS_PER_IO_POLL)
        .build()
        .map_err(during("starting threads"))
}

/// Prints the error that ends the process, and returns the exit code. A closed pipe on standard
/// output is a success, as in `oprc ls C | head`.
fn report(failure: &Failure, as_json: bool) -> ExitCode {
    if matches!(failure, Failure::Write(error) if error.kind() == io::ErrorKind::BrokenPipe) {
        return ExitCode::SUCCESS;
    }
    message::failure(failure, as_json);
    failure.exit_code()
}

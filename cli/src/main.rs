//! `oprc`: one binary that runs servers (`up`, `host`, `gateway`, `router`) and is the client of a running
//! one.
//!
//! [`settings_file`] reads flags, environment and settings file into [`args::Cli`]. [`run`] passes a server
//! command to [`server`] and a client command to [`commands`], which sends requests through [`client`] and
//! prints through [`output`]. Every error becomes a [`failure::Failure`] on standard error and an exit code:
//! 0 success, 1 failure, 2 wrong usage.
//!
//! A host starts this program once more for each component that it compiles.
#![warn(clippy::print_stdout, clippy::print_stderr)] // all text passes `output` or `message`

mod args;
mod backup_store;
mod bench;
mod call_template;
mod class_names;
mod class_suggestion;
mod cli_reference_page;
mod client;
mod client_code;
mod commands;
mod completion;
mod consistency;
mod crypto_provider;
mod default_data_dir;
mod doctor;
mod download;
mod duration;
mod failure;
mod logging;
mod manual_pages;
mod message;
mod object_address;
mod output;
mod past_time;
mod problem;
mod project;
mod server;
mod settings_file;
mod shell_word;
mod standard_input;
mod test_server;
mod traces;
mod zenoh_log;
mod zenoh_threads;

use std::process::ExitCode;

use args::{Cli, Command};
use failure::Failure;
use mimalloc::MiMalloc;
use tokio::runtime::{Builder, Runtime};

/// A durable turn takes a sixth less processor time with mimalloc than with the C library's allocator.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Tasks that a runtime thread runs before it polls the network. Tokio's default is 61, but a task can
/// execute a guest for milliseconds, and rejections of an overloaded gateway must not wait for dozens of
/// them.
const TASKS_PER_IO_POLL: u32 = 8;

fn main() -> ExitCode {
    if let Some(value) = zenoh_threads::default_value() {
        #[allow(
            unsafe_code,
            reason = "no other thread may read the environment: this is the first statement, so there is none"
        )]
        unsafe {
            std::env::set_var(zenoh_threads::VARIABLE, value);
        }
    }
    if let Some(code) = oprc_host::run_as_compiler(std::env::args_os()) {
        return code;
    }
    crypto_provider::install();
    completion::respond();
    let cli = match settings_file::parse(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return error.report(),
    };
    let json = cli.command.wants_json();
    let can_restart = matches!(cli.command, Command::Up(_) | Command::Host(_));
    let result = logging::init(&cli).and_then(|logging| {
        let result = runtime().and_then(|runtime| runtime.block_on(run_with_context(cli)));
        drop(logging); // writes the queued log lines before the error below
        result
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Restart(_)) if can_restart => server::restart().report(json),
        Err(failure) => failure.report(json),
    }
}

fn runtime() -> Result<Runtime, Failure> {
    Builder::new_multi_thread()
        .enable_all()
        .event_interval(TASKS_PER_IO_POLL)
        .build()
        .map_err(|error| Failure::operation("starting threads", error))
}

/// Runs the command. If the server answers with a problem, looks up what helps to solve it.
async fn run_with_context(cli: Cli) -> Result<(), Failure> {
    let client = cli.command.client().cloned();
    match (Box::pin(run(cli)).await, client) {
        (Err(failure), Some(client)) => Err(class_suggestion::explain(failure, &client).await),
        (result, _) => result,
    }
}

async fn run(cli: Cli) -> Result<(), Failure> {
    match cli.command {
        Command::Up(args) => {
            let traces = args.gateway.traces.clone();
            traces::export_during(traces, "up", Box::pin(server::up(args))).await
        }
        Command::Host(args) => {
            traces::export_during(args.traces.clone(), "host", Box::pin(server::host(args))).await
        }
        Command::Gateway(args) => {
            traces::export_during(
                args.traces.clone(),
                "gateway",
                Box::pin(server::gateway(args)),
            )
            .await
        }
        Command::Router(args) => server::router(args).await,
        Command::Recover(args) => commands::recover::run(args).await,
        Command::Backup(args) => commands::backup::run(args).await,
        Command::New(args) => commands::new::run(&args),
        Command::Dev(args) => commands::dev::run(args, cli.common.config).await,
        Command::TestServer(args) => test_server::run(args).await,
        Command::TestServerProcess(args) => test_server::run_process(args).await,
        Command::Deploy(args) => commands::deploy::run(args).await,
        Command::Classes(args) => commands::classes::list(args).await,
        Command::Describe(args) => commands::classes::describe(args).await,
        Command::Versions(args) => commands::classes::versions(args).await,
        Command::Promote(args) => commands::promote::run(args).await,
        Command::Rollback(args) => commands::rollback::run(args).await,
        Command::Config(args) => commands::class_config::config(args).await,
        Command::Secret(args) => commands::class_config::secret(args).await,
        Command::Class(args) => commands::class_suspension::run(args).await,
        Command::Invoke(args) => commands::invoke::run(args).await,
        Command::Invocation(args) => commands::async_invocation::run(args).await,
        Command::Client(args) => commands::client_code::run(args).await,
        Command::Get(args) => commands::get::run(args).await,
        Command::Set(args) => commands::set::run(args).await,
        Command::Ls(args) => commands::ls::run(args).await,
        Command::Rm(args) => commands::rm::run(args).await,
        Command::Rewind(args) => commands::restore_objects::run(args.into()).await,
        Command::Watch(args) => commands::watch::run(args).await,
        Command::Logs(args) => commands::logs::run(args).await,
        Command::DeadLetters(args) => commands::dead_letters::run(args).await,
        Command::Locks(args) => commands::object_locks::run(args).await,
        Command::Timers(args) => commands::timers::run(args).await,
        Command::Tasks(args) => commands::jobs::tasks(args).await,
        Command::Workflows(args) => commands::jobs::workflows(args).await,
        Command::Calls(args) => commands::call_listings::run(args).await,
        Command::Status(args) => commands::status::run(args).await,
        Command::Doctor(args) => doctor::run(args, cli.common.config).await,
        Command::Upgrade(args) => doctor::upgrade::run(args).await,
        Command::Ready(args) => commands::ready::run(args).await,
        Command::Verify(args) => commands::verify::run(args).await,
        Command::Partition(args) => commands::partition_logs::run(args).await,
        Command::Node(args) => commands::node::run(args).await,
        Command::Key(args) => commands::api_keys::run(args).await,
        Command::Audit(args) => commands::audit::run(args).await,
        Command::Bench(args) => bench::run(args).await,
        Command::Completions(args) => completion::print_script(&args),
        Command::Man(args) => manual_pages::run(&args),
        Command::Reference => cli_reference_page::print(),
    }
}

//! The commands at the top of `oprc`, and the global flags. Each command declares its own flags
//! beside its code. Help texts, completions, manual pages and `docs/reference/cli.md` are generated
//! from these declarations.

#[cfg(test)]
mod documented_tests;
#[cfg(test)]
mod formats_tests;
mod help;
#[cfg(test)]
mod reference_tests;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use oprc_types::WIT_PACKAGE;
use toml::Table;
use tracing_appender::non_blocking::WorkerGuard;

use self::help::ManArgs;
use crate::client::{Client, ClientArgs, Remote, RemoteGroup};
use crate::commands::backup::{self, BackupCommand};
use crate::commands::class::{self, ClassCommand};
use crate::commands::cluster::{self, ClusterCommand, status};
use crate::commands::deploy::{self, DeployArgs};
use crate::commands::dev::{self, DevArgs};
use crate::commands::key::{self, KeyCommand};
use crate::commands::new::{self, NewArgs};
use crate::commands::objects::get::{self, GetArgs};
use crate::commands::objects::invoke::{self, InvokeArgs};
use crate::commands::objects::logs::{self, LogsArgs};
use crate::commands::objects::ls::{self, LsArgs};
use crate::commands::objects::rm::{self, RmArgs};
use crate::commands::objects::set::{self, SetArgs};
use crate::commands::objects::watch::{self, WatchArgs};
use crate::commands::test_server::{self, TestQueriesArgs, TestServerArgs, TestServerProcessArgs};
use crate::commands::update_sdk::{self, UpdateSdkArgs};
use crate::commands::work::{self, WorkCommand};
use crate::failure::Result;
use crate::server::command::{ServerCommand, ServerSettings};
use crate::server::mesh_config::SECRET_VARIABLE;
use crate::server::version::VERSION;
use crate::settings::file::with_settings_file;
use crate::settings::tuning::Tuning;
use crate::settings::variables::unknown_variables;
use crate::telemetry::logging::{
    self, CLIENT_FILTER, DEV_FILTER, LogFormat, SERVER_FILTER, TERMINAL_FILTER, TEST_FILTER,
    UNIT_TEST_FILTER,
};
use crate::terminal::message;
use crate::terminal::output::{self, Format};

/// A WebAssembly function host with a built-in object store
///
/// Deploy a component; its exported functions become methods of durable objects. `oprc up` runs
/// everything in one process; the client commands send requests to a running server.
#[derive(Debug, Parser)]
#[command(name = "oprc", version = VERSION, max_term_width = 110)]
#[command(disable_help_subcommand = true, next_help_heading = "Global options")]
#[command(mut_args = |flag| flag.global(true).hide_short_help(true))]
pub(crate) struct Cli {
    /// Settings file (TOML), with defaults for flags and the tuning of servers
    #[arg(long, env = "OPRC_CONFIG", value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Log filter, such as `debug` or `info,oprc_host=trace`
    ///
    /// Logs go to standard error. `RUST_LOG` is read if this is not set. Servers log at `info` by
    /// default and client commands at `warn`; `oprc up` on a terminal logs warnings and the output
    /// of guests.
    #[arg(long, env = "OPRC_LOG", value_name = "FILTER")]
    pub(crate) log: Option<String>,
    /// Format of log lines
    #[arg(
        long,
        env = "OPRC_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "human"
    )]
    pub(crate) log_format: LogFormat,
    #[command(subcommand)]
    command: Command,
    /// The table `[tuning]` of the settings file.
    #[arg(skip)]
    tuning: Table,
    /// Whether the command has `--output json`, which also applies to its errors.
    #[arg(skip)]
    pub(crate) prints_json: bool,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one command")]
enum Command {
    #[command(flatten)]
    Server(ServerCommand),
    /// Create a guest project that builds and deploys unchanged
    ///
    /// The project gets a copy of the SDK. After an upgrade of oprc, `oprc update-sdk` renews it.
    New(NewArgs),
    /// Build and deploy a project after each change, and call its methods from a prompt
    ///
    /// Starts a server, with its data in `.oprc` in the project. If a server already answers, the
    /// command uses it only if another `oprc dev` has started it. Shows what the methods print.
    /// Objects keep their state. A version is deployed even if methods are missing or have other
    /// types. Ctrl-C ends everything that the command has started.
    Dev(Remote<DevArgs>),
    /// Build a project, and deploy its classes; or deploy a component as a class
    Deploy(Remote<DeployArgs>),
    /// Call a method of an object, or a function of a class
    Invoke(Remote<InvokeArgs>),
    /// Show an object, or print one of its fields
    Get(Remote<GetArgs>),
    /// Set fields of an object in one commit
    Set(Remote<SetArgs>),
    /// List the objects of a class
    Ls(Remote<LsArgs>),
    /// Remove a class, an object or a field
    Rm(Remote<RmArgs>),
    /// Follow the events of an object or a class
    Watch(Remote<WatchArgs>),
    /// Show the output and the failures of a class or a project
    Logs(Remote<LogsArgs>),
    /// Show hosts, partitions, leaders, replication lag, and stopped work
    Status(ClientArgs),
    /// Inspect, configure, upgrade and roll back the deployed classes
    Class(RemoteGroup<ClassCommand>),
    /// Inspect, retry and cancel workflows, tasks, messages, calls, timers and locks
    Work(RemoteGroup<WorkCommand>),
    /// Check and repair a cluster, remove its hosts, and read its audit log
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Back up a cluster, and restore it or single objects
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Create, list, rotate, confirm and revoke API keys
    #[command(subcommand)]
    Key(KeyCommand),
    /// Run a server in memory for the tests of classes
    ///
    /// Builds and deploys the projects, prints a line of JSON with the addresses, and runs until
    /// its standard input ends. Its data is removed then. Tests can advance its clock, restart it
    /// and make it crash. The SDKs start it for a test run.
    #[command(hide = true)]
    TestServer(TestServerArgs),
    /// Run the server that `test-server` controls
    #[command(hide = true)]
    TestServerProcess(TestServerProcessArgs),
    /// Answer the queries of Rust unit tests
    ///
    /// It reads the objects and queries of the tests from its standard input, and runs until that
    /// ends. The Rust SDK starts it for a test run.
    #[command(hide = true)]
    TestQueries(TestQueriesArgs),
    /// Check that the server can serve calls; needs no key
    #[command(hide = true)]
    Ready(ClientArgs),
    /// Replace the SDK and the WIT in a project of `oprc new` by those of this program
    ///
    /// Keeps the previous files in `.sdk-backups`, and installs the packages that the SDK needs.
    /// Upgrade the hosts before you deploy what a newer SDK has built.
    #[command(hide = true)]
    UpdateSdk(UpdateSdkArgs),
    /// Print the WIT package `oprc:odgm`, for a component without an SDK
    ///
    /// For `cargo component`, run `oprc wit > wit/deps/odgm/odgm.wit`.
    #[command(hide = true)]
    Wit,
    /// Print a shell completion script
    ///
    /// For bash or zsh, add `source <(oprc completions SHELL)` to its start file; for fish,
    /// `oprc completions fish | source`.
    #[command(hide = true)]
    Completions { shell: clap_complete::Shell },
    /// Print the manual page of oprc or of a command
    #[command(hide = true)]
    Man(ManArgs),
}

impl Cli {
    /// Parses the command line, with values from the environment and the settings file. Ends the
    /// process after wrong usage, or after it has printed the help.
    ///
    /// # Errors
    /// The settings file is not valid.
    pub(crate) fn read() -> Result<Self> {
        let args: Vec<_> = std::env::args_os().collect();
        let (command, tuning) = with_settings_file(help::with_headings(Self::command()), &args)?;
        let matches = command
            .try_get_matches_from(args)
            .unwrap_or_else(|error| help::with_tip(error, &Self::command()).exit());
        let mut levels = std::iter::successors(Some(&matches), |it| Some(it.subcommand()?.1));
        Ok(Self {
            tuning,
            prints_json: levels
                .any(|it| matches!(it.try_get_one("output"), Ok(Some(Format::Json)))),
            ..Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
        })
    }

    pub(crate) fn is_server(&self) -> bool {
        matches!(self.command, Command::Server(_))
    }

    /// Starts logging, by default with the filter that suits the command.
    pub(crate) fn start_logging(&self) -> Result<WorkerGuard> {
        let default = match self.command {
            Command::Server(ServerCommand::Up(_)) if io::stderr().is_terminal() => TERMINAL_FILTER,
            Command::Server(_) => SERVER_FILTER,
            Command::Dev(_) => DEV_FILTER,
            Command::TestServerProcess(_) => TEST_FILTER,
            Command::TestQueries(_) => UNIT_TEST_FILTER,
            _ => CLIENT_FILTER,
        };
        logging::init(self.log.clone(), default, self.log_format)
    }

    /// Warns of each `OPRC_*` variable that is no setting: a server in its log, and another command
    /// on standard error, unless that is reserved for JSON.
    fn warn_of_unknown_variables(&self) {
        let names = std::env::vars_os().map(|(name, _)| name.display().to_string());
        for warning in unknown_variables(Self::command, &[SECRET_VARIABLE], names) {
            if self.is_server() {
                tracing::warn!("{warning}");
            } else if !self.prints_json {
                message::print(&format!("warning: {warning}"));
            }
        }
    }

    pub(crate) async fn run(self) -> Result<()> {
        self.warn_of_unknown_variables();
        let settings = ServerSettings {
            declaration: Self::command,
            file: self.config,
        };
        match self.command {
            Command::Server(command) => command.run(Tuning::read(self.tuning)?).await,
            Command::New(args) => new::run(&args),
            Command::Dev(command) => dev::run(&command.args, command.client, &settings).await,
            Command::Deploy(command) => command.run(deploy::run).await,
            Command::UpdateSdk(args) => update_sdk::run(&args).await,
            Command::Wit => output::raw(WIT_PACKAGE.as_bytes()),
            Command::Invoke(command) => command.run(invoke::run).await,
            Command::Get(command) => get::run(command).await,
            Command::Set(command) => command.run(set::run).await,
            Command::Ls(command) => command.run(ls::run).await,
            Command::Rm(command) => command.run(rm::run).await,
            Command::Watch(command) => command.run(watch::run).await,
            Command::Logs(command) => command.run(logs::run).await,
            Command::Status(client) => client.run(status::run).await,
            Command::Class(group) => group.run(class::run).await,
            Command::Work(group) => group.run(work::run).await,
            Command::Cluster(command) => cluster::run(command, &settings).await,
            Command::Backup(command) => backup::run(command).await,
            Command::Key(command) => key::run(command).await,
            Command::TestServer(args) => test_server::run(args).await,
            Command::TestServerProcess(args) => test_server::run_process(args, &settings).await,
            Command::TestQueries(args) => test_server::run_queries(args, &settings).await,
            Command::Ready(client) => Client::new(&client)?.check_ready().await,
            Command::Completions { shell } => help::completions(&Self::command(), shell),
            Command::Man(args) => help::manual(Self::command(), &args),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn declaration_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn wrong_usage_is_found_before_a_request_is_sent() {
        for line in [
            "oprc get Counter",
            "oprc set Counter/a",
            "oprc set Counter/a x",
            "oprc ls C --limit 0",
            "oprc ls C --count --order due",
            "oprc x",
        ] {
            assert_eq!(
                Cli::try_parse_from(line.split(' '))
                    .unwrap_err()
                    .exit_code(),
                2,
                "{line}"
            );
        }
    }

    #[test]
    fn negative_number_is_a_payload() {
        let cli = Cli::try_parse_from(["oprc", "invoke", "A/b", "add", "-5"]).unwrap();
        let Command::Invoke(args) = cli.command else {
            panic!("{:?}", cli.command)
        };
        assert_eq!(args.args.payload.as_deref(), Some("-5"));
    }

    #[test]
    fn short_help_of_up_fits_a_terminal() {
        let root = Cli::command();
        let mut up = root.find_subcommand("up").unwrap().clone().term_width(100);
        let short = up.render_help().to_string();
        let long = up.render_long_help().to_string();
        assert!(short.lines().count() <= 30, "{short}");
        assert!(
            short.contains("--listen") && short.contains("--data-dir"),
            "{short}"
        );
        assert!(
            !short.contains("--cors-origin") && long.contains("--cors-origin"),
            "{short}"
        );
    }
}

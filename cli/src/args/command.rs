//! The commands of `oprc` and the global flags.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

use super::audit::AuditArgs;
use super::authentication::KeyArgs;
use super::backup::{BackupArgs, RewindArgs};
use super::bench::BenchArgs;
use super::call_listings::CallsArgs;
use super::class_config::{ConfigArgs, SecretArgs};
use super::class_suspension::SuspensionArgs;
use super::client::{ClientArgs, Format};
use super::client_code::ClientCodeArgs;
use super::cluster::{NodeArgs, PartitionArgs, VerifyArgs};
use super::dead_letters::DeadLettersArgs;
use super::deployment::{ClassArgs, DeployArgs, PromoteArgs, RollbackArgs};
use super::dev::DevArgs;
use super::doctor::DoctorArgs;
use super::invoke::{InvocationArgs, InvokeArgs};
use super::jobs::{TasksArgs, WorkflowsArgs};
use super::logs::LogsArgs;
use super::object_locks::LocksArgs;
use super::objects::{GetArgs, LsArgs, RmArgs, SetArgs};
use super::project::{CompletionsArgs, ManArgs, NewArgs};
use super::recover::RecoverArgs;
use super::server::{GatewayArgs, HostArgs, RouterArgs, UpArgs};
use super::test_server::{TestServerArgs, TestServerProcessArgs};
use super::timers::TimersArgs;
use super::upgrade::UpgradeArgs;
use super::watch::WatchArgs;

const GLOBAL_HEADING: &str = "Global options";

/// A WebAssembly function host with a built-in object store
///
/// Deploy a component; its exported functions become methods of durable objects. `oprc up` runs everything in
/// one process; the client commands send requests to a running server.
#[derive(Debug, Parser)]
#[command(
    name = "oprc",
    version,
    max_term_width = 110,
    disable_help_subcommand = true
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) common: Common,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Flags of every command.
#[derive(Debug, Args)]
pub(crate) struct Common {
    /// TOML file with values for flags that neither the command line nor the environment sets
    #[arg(
        long,
        global = true,
        env = "OPRC_CONFIG",
        value_name = "FILE",
        help_heading = GLOBAL_HEADING,
        hide_short_help = true
    )]
    pub(crate) config: Option<PathBuf>,
    /// Log filter, such as `debug` or `info,oprc_host=trace`
    ///
    /// Logs go to standard error. `RUST_LOG` is read if this is not set. Servers log at `info` by default and
    /// client commands at `warn`; `oprc up` on a terminal logs warnings and the output of guests.
    #[arg(
        long,
        global = true,
        env = "OPRC_LOG",
        value_name = "FILTER",
        help_heading = GLOBAL_HEADING,
        hide_short_help = true
    )]
    pub(crate) log: Option<String>,
    /// Format of log lines
    #[arg(
        long,
        global = true,
        env = "OPRC_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "human",
        help_heading = GLOBAL_HEADING,
        hide_short_help = true
    )]
    pub(crate) log_format: LogFormat,
}

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Text
    Human,
    /// One JSON object per line
    Json,
}

/// The commands of `oprc`.
#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one command")]
pub(crate) enum Command {
    /// Run a complete server in one process: host, catalog and gateway
    ///
    /// With --mesh-listen and --join it is a host of a cluster that is its own gateway.
    Up(UpArgs),
    /// Run a host, which stores objects and executes their methods
    Host(HostArgs),
    /// Run a gateway, which serves HTTP and gRPC and forwards calls to the hosts
    Gateway(GatewayArgs),
    /// Run a mesh router, which connects hosts and gateways with each other
    Router(RouterArgs),
    /// Continue a cluster with one host after most of its hosts were lost for good
    Recover(RecoverArgs),
    /// Back up a running cluster to a directory or an object store, and restore a backup or single objects of it
    Backup(BackupArgs),
    /// Create a guest project that builds and deploys unchanged
    New(NewArgs),
    /// Build and deploy a project after each change, and call its methods from a prompt
    ///
    /// Starts a server unless one answers, with its data in `.oprc` in the project. Shows what the methods print. Objects keep
    /// their state. A version is deployed even if methods are missing or have other types. Ctrl-C ends everything that the
    /// command has started.
    Dev(DevArgs),
    /// Run a server in memory for the tests of classes
    ///
    /// Builds and deploys the projects, prints a line of JSON with the addresses, and runs until its standard input ends. Its data
    /// is removed then. Tests can advance its clock, restart it and make it crash. The SDKs start it for a test run.
    TestServer(TestServerArgs),
    /// Run the server that `test-server` controls
    #[command(hide = true)]
    TestServerProcess(TestServerProcessArgs),
    /// Deploy a component as a class
    Deploy(DeployArgs),
    /// List the deployed classes
    Classes(ClientArgs),
    /// Show a class with its limits and methods
    Describe(ClassArgs),
    /// List the versions of a class
    Versions(ClassArgs),
    /// Promote the canary of a class to all its objects
    Promote(PromoteArgs),
    /// Restore an earlier version of a class, or end its canary
    Rollback(RollbackArgs),
    /// Set, list or remove values that the code of a class reads as its configuration
    Config(ConfigArgs),
    /// Set, list or remove secrets that the code of a class reads, such as API keys
    Secret(SecretArgs),
    /// Upgrade the objects of a class, make it read-only, or quarantine one of its methods
    Class(SuspensionArgs),
    /// Call a method of an object, or a function of a class
    Invoke(InvokeArgs),
    /// Show the state of an asynchronous call, wait for its result, or cancel it
    Invocation(InvocationArgs),
    /// Generate a typed client for the callers of a class
    ///
    /// Prints one source file, with a function for each exported method. Generate it again when the methods have changed.
    Client(ClientCodeArgs),
    /// Show an object, or print one of its fields
    Get(GetArgs),
    /// Set fields of an object in one commit
    Set(SetArgs),
    /// List the objects of a class
    Ls(LsArgs),
    /// Remove a class, an object or a field
    Rm(RmArgs),
    /// Give an object, or all objects of a class, the fields that they had at an earlier time
    ///
    /// This needs the archive of `oprc backup archive`. Objects that were deleted since are created again. Objects that did not
    /// exist at that time are not changed.
    Rewind(RewindArgs),
    /// Follow the events of an object or a class
    Watch(WatchArgs),
    /// Show the output of a class's methods
    Logs(LogsArgs),
    /// List, retry or delete messages that could not be delivered
    DeadLetters(DeadLettersArgs),
    /// List, retry or release turns that are not finished and hold their objects
    Locks(LocksArgs),
    /// List or cancel the timers of an object
    Timers(TimersArgs),
    /// List or cancel unfinished tasks
    Tasks(TasksArgs),
    /// List or cancel unfinished workflows, or show the steps of one
    Workflows(WorkflowsArgs),
    /// List the calls and messages that wait for an object or a class, or the stored outcomes of an object
    Calls(CallsArgs),
    /// Show nodes, partitions, leaders and replication lag
    Status(ClientArgs),
    /// Check a data directory, the settings of a server, this machine and a cluster, and say what to do
    ///
    /// Changes nothing. The exit code is 1 if there is an error, and 0 with warnings only.
    Doctor(DoctorArgs),
    /// Check whether the hosts of the cluster can be replaced by this version of oprc now, one after the other
    ///
    /// Changes nothing. The exit code is 1 if a problem must be solved first.
    Upgrade(UpgradeArgs),
    /// Check that the server can serve calls; needs no key
    Ready(ClientArgs),
    /// Verify that the replicas of each partition have the same state
    ///
    /// The hosts also do this by themselves. A replica that differs from the majority is rebuilt.
    Verify(VerifyArgs),
    /// Split the log of a partition
    Partition(PartitionArgs),
    /// Drain a host, take it back, or remove it from the cluster
    Node(NodeArgs),
    /// Create, list, rotate, confirm and revoke API keys
    Key(KeyArgs),
    /// Show which operations have changed the cluster, and who requested them
    ///
    /// Calls and writes of objects are not recorded. With `--output json`, each line is one record.
    Audit(AuditArgs),
    /// Measure the rate and the latency of calls on a running server
    Bench(BenchArgs),
    /// Print a shell completion script
    ///
    /// It completes commands, flags, files and the names of the deployed classes.
    Completions(CompletionsArgs),
    /// Print the manual page of oprc or of a command
    Man(ManArgs),
    /// Print the reference page of the command line
    #[command(hide = true)]
    Reference,
}

impl Command {
    /// Whether the command runs a server.
    pub(crate) fn is_server(&self) -> bool {
        matches!(
            self,
            Self::Up(_) | Self::Host(_) | Self::Gateway(_) | Self::Router(_)
        )
    }

    /// The flags that name the server, if the command sends requests to one.
    pub(crate) fn client(&self) -> Option<&ClientArgs> {
        match self {
            Self::Classes(client) | Self::Status(client) | Self::Ready(client) => Some(client),
            Self::Describe(args) | Self::Versions(args) => Some(&args.client),
            Self::Dev(args) => Some(&args.client),
            Self::Deploy(args) => Some(&args.client),
            Self::Promote(args) => Some(&args.client),
            Self::Rollback(args) => Some(&args.client),
            Self::Config(args) => Some(&args.client),
            Self::Secret(args) => Some(&args.client),
            Self::Class(args) => Some(args.action.client()),
            Self::Invoke(args) => Some(&args.client),
            Self::Invocation(args) => Some(&args.client),
            Self::Client(args) => Some(&args.client),
            Self::Get(args) => Some(&args.client),
            Self::Set(args) => Some(&args.client),
            Self::Ls(args) => Some(&args.client),
            Self::Rm(args) => Some(&args.client),
            Self::Rewind(args) => Some(&args.client),
            Self::Watch(args) => Some(&args.client),
            Self::Logs(args) => Some(&args.client),
            Self::Doctor(args) => Some(&args.client),
            Self::Upgrade(args) => Some(&args.client),
            Self::Verify(args) => Some(&args.client),
            Self::Partition(args) => Some(&args.client),
            Self::Node(args) => Some(&args.client),
            Self::DeadLetters(args) => Some(&args.client),
            Self::Locks(args) => Some(&args.client),
            Self::Timers(args) => Some(&args.client),
            Self::Tasks(args) => Some(&args.client),
            Self::Workflows(args) => Some(&args.client),
            Self::Calls(args) => Some(&args.client),
            Self::Key(args) => args.action.client(),
            Self::Backup(args) => args.action.client(),
            Self::Audit(args) => Some(&args.client),
            Self::Bench(args) => Some(&args.client),
            Self::Up(_)
            | Self::Host(_)
            | Self::Gateway(_)
            | Self::Router(_)
            | Self::Recover(_)
            | Self::New(_)
            | Self::TestServer(_)
            | Self::TestServerProcess(_)
            | Self::Completions(_)
            | Self::Man(_)
            | Self::Reference => None,
        }
    }

    /// Whether errors are printed as JSON.
    pub(crate) fn wants_json(&self) -> bool {
        let output = match self {
            Self::New(args) => Some(args.output),
            _ => self.client().map(|client| client.output),
        };
        output == Some(Format::Json)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use clap::CommandFactory as _;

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
        assert_eq!(args.payload.as_deref(), Some("-5"));
    }

    #[test]
    fn short_help_of_up_fits_a_terminal() {
        let mut root = Cli::command();
        let up = root.find_subcommand_mut("up").unwrap();
        let short = up.render_help().to_string();
        let long = up.render_long_help().to_string();
        assert!(short.lines().count() <= 30, "{short}");
        assert!(
            short.contains("--listen") && short.contains("--data-dir"),
            "{short}"
        );
        assert!(
            !short.contains("--header-timeout") && long.contains("--header-timeout"),
            "{short}"
        );
    }
}

//! `oprc class`: the deployed classes, their versions and their configuration.

mod bulk_calls;
mod config;
pub(crate) mod describe;
mod each;
pub(crate) mod exposure;
pub(crate) mod method_table;
mod transfer;
mod typed_client;
mod upgrade;
mod versions;

use clap::{Args, Subcommand, ValueEnum};
use oprc_types::id::{ClassName, MethodName};
use reqwest::Method;

use self::config::{ConfigArgs, SecretArgs};
use self::each::EachArgs;
use self::transfer::export::{self, ExportArgs};
use self::transfer::import::{self, ImportArgs};
use self::typed_client::ClientCodeArgs;
use self::upgrade::ClassUpgradeArgs;
use self::versions::{PromoteArgs, PruneArgs, RollbackArgs};
use crate::arguments::address::{OfClass, class_path};
use crate::client::Client;
use crate::failure::Result;

#[derive(Debug, Subcommand)]
pub(crate) enum ClassCommand {
    /// List the deployed classes
    Ls,
    /// Show a class with its limits and methods
    Describe(OfClass),
    /// List the versions of a class
    Versions(OfClass),
    /// Delete the old versions of a class or project
    ///
    /// Each deployment automatically deletes all but the last 10 versions. Hosts free the disk
    /// space within about an hour.
    Prune(PruneArgs),
    /// Promote the canary of a class, or those of a project, to all objects
    Promote(PromoteArgs),
    /// Restore an earlier version of a class or project, or end its canary
    Rollback(RollbackArgs),
    /// Set, list or remove values that the code of a class reads as its configuration
    Config(ConfigArgs),
    /// Set, list or remove secrets that the code of a class reads, such as API keys
    Secret(SecretArgs),
    /// Generate a typed client for the callers of a class
    ///
    /// Prints one source file, with a function for each exported method. Generate it again when the
    /// methods have changed.
    Client(ClientCodeArgs),
    /// Migrate all objects of a class to its state version, and store the initial values of new
    /// fields
    ///
    /// Hosts migrate objects automatically. This command waits until each object is migrated, and
    /// names the objects whose migration fails. Calls continue meanwhile. It is safe to interrupt
    /// and to repeat: an object that is up to date is not written.
    Upgrade(ClassUpgradeArgs),
    /// Call a method on each matching object of a class, exactly once
    ///
    /// It needs no index, and names each object whose call fails. After an interruption or a
    /// failure, the same command continues the run, and repeats no call that took effect. After a
    /// complete run, the same command begins a new run.
    Each(EachArgs),
    /// Write the objects of a class as JSON Lines or CSV
    ///
    /// With their fields, collections, state versions and expiry times, but without timers,
    /// messages, tasks and workflows. Each object is read as of one moment, while calls continue.
    Export(ExportArgs),
    /// Create objects of a class from JSON Lines, a JSON array or CSV
    ///
    /// A bad line is named and skipped. It is safe to interrupt and to repeat: an object that has
    /// the same values already is not written.
    Import(ImportArgs),
    /// Make a class read-only, so that it refuses writes and calls of writing methods, or make it
    /// writable again
    ///
    /// Reads, read-only methods, queries, events and backups continue. Messages, asynchronous calls
    /// and timers wait.
    ReadOnly(ReadOnlyArgs),
    /// Refuse the calls of a method or function, or permit them again
    ///
    /// Messages to it wait.
    Quarantine(QuarantineArgs),
}

/// `oprc class read-only`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class read-only Order on")]
pub(crate) struct ReadOnlyArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Whether the class is read-only
    #[arg(value_name = "on|off")]
    pub(crate) state: SuspensionState,
}

/// `oprc class quarantine`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class quarantine Order charge on")]
pub(crate) struct QuarantineArgs {
    /// The class
    pub(crate) class: ClassName,
    /// The method or function
    pub(crate) method: MethodName,
    /// Whether the method is quarantined
    #[arg(value_name = "on|off")]
    pub(crate) state: SuspensionState,
}

/// Whether something is suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SuspensionState {
    /// Refuse
    On,
    /// Permit again
    Off,
}

pub(crate) async fn run(client: &Client, command: ClassCommand) -> Result<()> {
    match command {
        ClassCommand::Ls => versions::list_classes(client).await,
        ClassCommand::Describe(of) => describe::run(client, &of.class).await,
        ClassCommand::Versions(of) => versions::list(client, &of.class).await,
        ClassCommand::Prune(args) => versions::prune(client, args).await,
        ClassCommand::Promote(args) => versions::promote(client, args).await,
        ClassCommand::Rollback(args) => versions::roll_back(client, args).await,
        ClassCommand::Config(args) => config::config(client, args).await,
        ClassCommand::Secret(args) => config::secret(client, args).await,
        ClassCommand::Client(args) => typed_client::run(client, args).await,
        ClassCommand::Upgrade(args) => upgrade::run(client, args).await,
        ClassCommand::Each(args) => Box::pin(each::run(client, args)).await,
        ClassCommand::Export(args) => export::run(client, args).await,
        ClassCommand::Import(args) => import::run(client, args).await,
        ClassCommand::ReadOnly(args) => {
            suspend(client, &class_path(&args.class, &["read-only"]), args.state).await
        }
        ClassCommand::Quarantine(args) => {
            let path = class_path(&args.class, &["quarantine", args.method.as_str()]);
            suspend(client, &path, args.state).await
        }
    }
}

async fn suspend(client: &Client, path: &[&str], state: SuspensionState) -> Result<()> {
    let method = match state {
        SuspensionState::On => Method::PUT,
        SuspensionState::Off => Method::DELETE,
    };
    client.request(method, path).send().await.map(drop)
}

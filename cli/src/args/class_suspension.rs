//! Flags of `oprc class`.

use clap::{Args, Subcommand, ValueEnum};
use oprc_types::id::{ClassName, MethodName};

use super::client::ClientArgs;

/// `oprc class`.
#[derive(Debug, Args)]
pub(crate) struct SuspensionArgs {
    #[command(subcommand)]
    pub(crate) action: SuspensionAction,
}

/// Subcommands of `oprc class`.
#[derive(Debug, Subcommand)]
pub(crate) enum SuspensionAction {
    /// Refuse writes of a class's objects and calls of methods that may write, or permit them again
    ///
    /// Reads, read-only methods, queries, events and backups go on. Messages, asynchronous calls and timers wait.
    ReadOnly(ReadOnlyArgs),
    /// Refuse the calls of a method or function, or permit them again
    ///
    /// Messages to it wait.
    Quarantine(QuarantineArgs),
    /// Bring all objects of a class to its state version, and store the initial values of new fields
    ///
    /// Calls go on meanwhile, and each object is upgraded in a turn of its own. Afterwards queries find the new values. It is safe to
    /// interrupt and to repeat: an object that is up to date is not written.
    Upgrade(ClassUpgradeArgs),
}

impl SuspensionAction {
    /// The flags that name the server.
    pub(crate) fn client(&self) -> &ClientArgs {
        match self {
            Self::ReadOnly(args) => &args.client,
            Self::Quarantine(args) => &args.client,
            Self::Upgrade(args) => &args.client,
        }
    }
}

/// `oprc class read-only`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc class read-only Order on\n  oprc class read-only Order off"
)]
pub(crate) struct ReadOnlyArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Whether the class is read-only
    #[arg(value_name = "STATE")]
    pub(crate) state: SuspensionState,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc class upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class upgrade Order")]
pub(crate) struct ClassUpgradeArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Continue an earlier run, from the cursor that it has printed last
    #[arg(long, value_name = "CURSOR")]
    pub(crate) cursor: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc class quarantine`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class quarantine Order charge on")]
pub(crate) struct QuarantineArgs {
    /// The class
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// The method or function
    #[arg(value_name = "METHOD")]
    pub(crate) method: MethodName,
    /// Whether the method is quarantined
    #[arg(value_name = "STATE")]
    pub(crate) state: SuspensionState,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Whether something is suspended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SuspensionState {
    /// Refuse
    On,
    /// Permit again
    Off,
}

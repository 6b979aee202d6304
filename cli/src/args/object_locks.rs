//! `oprc call locks`.

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::object_address::Address;

/// `oprc call locks`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc call locks ls Account\n  oprc call locks show Account/alice\n  oprc call locks retry Account/alice --latest"
)]
pub(crate) struct LocksArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: LockAction,
    /// The class for ls, otherwise the locked object
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// With retry: continue with the newest code of the class instead of the code that began the turn
    #[arg(long)]
    pub(crate) latest: bool,
    /// With retry: permit calls to be made again whose outcomes the called objects no longer store
    #[arg(long)]
    pub(crate) repeat_calls: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call locks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum LockAction {
    /// List the locked objects of a class
    Ls,
    /// Show the turn that holds an object
    Show,
    /// Run it again now
    Retry,
    /// Give it up: its call fails, and the object is free
    Release,
}

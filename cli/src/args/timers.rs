//! `oprc call timers`.

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::object_address::ObjectAddress;

/// `oprc call timers`.
#[derive(Debug, Args)]
pub(crate) struct TimersArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: TimerAction,
    /// The object that has set the timers
    #[arg(value_name = "CLASS/ID")]
    pub(crate) object: ObjectAddress,
    /// With cancel: the name of the timer
    #[arg(value_name = "NAME", required_if_eq("action", "cancel"))]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call timers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum TimerAction {
    /// List the timers of an object
    Ls,
    /// Cancel one of them
    Cancel,
}

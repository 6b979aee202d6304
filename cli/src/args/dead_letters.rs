//! `oprc call dead-letters`.

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;

use super::client::ClientArgs;

/// `oprc call dead-letters`.
#[derive(Debug, Args)]
pub(crate) struct DeadLettersArgs {
    /// What to do with the messages
    #[arg(value_name = "ACTION")]
    pub(crate) action: DeadLetterAction,
    /// The class that the messages were sent to
    #[arg(value_name = "CLASS")]
    pub(crate) class: ClassName,
    /// Ids of messages, as `oprc call dead-letters ls` shows them [default: all messages of the class]
    #[arg(value_name = "ID")]
    pub(crate) ids: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call dead-letters`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum DeadLetterAction {
    /// List them
    Ls,
    /// Deliver them again
    Retry,
    /// Delete them
    Purge,
}

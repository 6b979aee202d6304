//! `oprc calls`.

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::object_address::Address;

/// `oprc calls`.
#[derive(Debug, Args)]
pub(crate) struct CallsArgs {
    /// Which calls to list
    #[arg(value_name = "LISTING")]
    pub(crate) listing: CallsListing,
    /// The object; for the inbox also a class
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Delete all that waits in the inbox of the class, instead of listing it
    #[arg(long)]
    pub(crate) purge: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Listings of `oprc calls`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum CallsListing {
    /// Messages and asynchronous calls that are not finished
    Inbox,
    /// Calls that run on the object or wait for their turn
    Mailbox,
    /// Calls whose outcomes are stored for retries
    Outcomes,
}

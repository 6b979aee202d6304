//! `oprc call`: the work that is not finished, from asynchronous calls and messages to workflows.

mod asynchronous;
mod dead_letters;
mod jobs;
mod listings;
mod locks;
mod timers;

use std::time::Duration;

use clap::Subcommand;

use self::dead_letters::DeadLettersArgs;
use self::jobs::{TaskCommand, WorkflowCommand};
use self::locks::LockCommand;
use self::timers::TimerCommand;
use crate::arguments::address::{OfAddress, OfObject};
use crate::arguments::duration;
use crate::client::Client;
use crate::failure::Result;

#[derive(Debug, Subcommand)]
pub(crate) enum CallCommand {
    /// Show the state of an asynchronous call, or wait for its result
    Show {
        /// Id of the call, as `oprc invoke --async` prints it
        id: String,
        /// Wait up to this time for the result, such as 30s
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        wait: Option<Duration>,
    },
    /// Let an asynchronous call fail, so that those behind it can run
    ///
    /// A finished call does not change. A workflow compensates, and decides its outcome itself.
    Cancel {
        /// Id of the call, as `oprc invoke --async` prints it
        id: String,
    },
    /// List the messages and asynchronous calls that are not finished
    Inbox {
        #[command(flatten)]
        of: OfAddress,
        /// Delete all that waits in the inbox of the class
        #[arg(long)]
        purge: bool,
    },
    /// List the calls that run on an object or wait for their turn
    Mailbox(OfObject),
    /// List the calls whose outcomes are stored for retries
    Outcomes(OfObject),
    /// List, retry or delete messages that could not be delivered
    DeadLetters(DeadLettersArgs),
    /// List, retry or release turns that are not finished and have locked their objects
    #[command(subcommand)]
    Locks(LockCommand),
    /// List or cancel the timers of an object
    #[command(subcommand)]
    Timers(TimerCommand),
    /// List or cancel unfinished tasks
    #[command(subcommand)]
    Tasks(TaskCommand),
    /// List or cancel unfinished workflows, or show the steps of one
    #[command(subcommand)]
    Workflows(WorkflowCommand),
}

pub(crate) async fn run(client: &Client, command: CallCommand) -> Result<()> {
    match command {
        CallCommand::Show { id, wait } => asynchronous::show(client, &id, wait).await,
        CallCommand::Cancel { id } => asynchronous::cancel(client, &id).await,
        CallCommand::Inbox { of, purge: true } => listings::purge(client, &of.address).await,
        CallCommand::Inbox { of, .. } => listings::list(client, &of.address.path(&["inbox"])).await,
        CallCommand::Mailbox(of) => listings::list(client, &of.address.path(&["mailbox"])).await,
        CallCommand::Outcomes(of) => listings::list(client, &of.address.path(&["outcomes"])).await,
        CallCommand::DeadLetters(args) => dead_letters::run(client, args).await,
        CallCommand::Locks(command) => locks::run(client, command).await,
        CallCommand::Timers(command) => timers::run(client, command).await,
        CallCommand::Tasks(command) => jobs::tasks(client, command).await,
        CallCommand::Workflows(command) => jobs::workflows(client, command).await,
    }
}

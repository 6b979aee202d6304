//! Adds the flags that name a server to the arguments of a command, and runs the command with a
//! client of that server.

use clap::{Args, Subcommand};

use super::class_suggestion::with_suggestion;
use super::flags::ClientArgs;
use super::http_client::Client;
use crate::failure::Result;

/// The arguments of a command that sends requests.
#[derive(Debug, Args)]
pub(crate) struct Remote<A: Args> {
    #[command(flatten)]
    pub(crate) args: A,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// A group whose commands all send requests.
#[derive(Debug, Args)]
#[command(mut_args = |flag| flag.global(true))]
pub(crate) struct RemoteGroup<C: Subcommand> {
    #[command(subcommand)]
    command: C,
    #[command(flatten)]
    client: ClientArgs,
}

impl<A: Args> Remote<A> {
    pub(crate) async fn run(self, run: impl AsyncFnOnce(&Client, A) -> Result<()>) -> Result<()> {
        self.client.run(async |to| run(to, self.args).await).await
    }
}

impl<C: Subcommand> RemoteGroup<C> {
    pub(crate) async fn run(self, run: impl AsyncFnOnce(&Client, C) -> Result<()>) -> Result<()> {
        let Self { command, client } = self;
        client.run(async |to| run(to, command).await).await
    }
}

impl ClientArgs {
    /// Runs a command. If the server does not know its class, the error suggests a similar one.
    pub(crate) async fn run(&self, run: impl AsyncFnOnce(&Client) -> Result<()>) -> Result<()> {
        let client = Client::new(self)?;
        match Box::pin(run(&client)).await {
            Ok(()) => Ok(()),
            Err(failure) => Err(with_suggestion(failure, &client).await),
        }
    }
}

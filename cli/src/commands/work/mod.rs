//! `oprc work`: lists, shows, cancels, retries and purges the work of a class.

mod call;
mod project;
mod text;

use std::time::Duration;

use clap::{Args, Subcommand};
use oprc_gateway::documents::{WorkCount, WorkDocument};
use oprc_types::wire::{WorkKind, WorkState};

use crate::arguments::address::{Address, class_path};
use crate::arguments::duration;
use crate::client::{Client, Request};
use crate::failure::{Failure, Result};
use crate::terminal::output::counted;

#[derive(Debug, Subcommand)]
pub(crate) enum WorkCommand {
    /// List unfinished and failed work, with its last error and its next attempt
    ///
    /// Timers and turns are listed only if you name an object. To list the stored outcomes of an
    /// object's calls, add `--kind call --state done,failed`.
    Ls {
        /// An object or a class [default: the classes of oprc.toml in the current directory, or
        /// else all]
        #[arg(value_name = "CLASS[/ID]")]
        address: Option<Address>,
        #[command(flatten)]
        only: Conditions,
    },
    /// Show one item, with the steps of a workflow, the effects of a lock or the result of a call
    Show {
        #[command(flatten)]
        item: OneItem,
        /// Wait up to this time for the result of --call, such as 30s
        #[arg(long, value_name = "DURATION", value_parser = duration::parse, conflicts_with = "address")]
        wait: Option<Duration>,
    },
    /// Cancel a workflow, a task, an asynchronous call or a timer, or release a lock
    Cancel {
        #[command(flatten)]
        item: OneItem,
        /// End a workflow without compensation, or release a lock although the calls of its turn
        /// stay committed
        #[arg(long, conflicts_with = "call")]
        force: bool,
    },
    /// Continue paused work, skip the remaining backoff, and deliver dead letters again
    ///
    /// Two kinds of dead letters are retried only if you give their ids. The dead letter of a
    /// released lock repeats the effects of its turn. The dead letter of a signal goes to the
    /// workflows that its object has now.
    Retry {
        #[command(flatten)]
        items: Items,
        /// Replay the turn that holds a lock with the newest code of the class, instead of the code
        /// that began the turn
        #[arg(long)]
        latest: bool,
        /// Let the turn that holds a lock repeat its calls if the called objects no longer store
        /// their outcomes
        #[arg(long)]
        repeat_calls: bool,
    },
    /// Delete dead letters and ended workflows
    Purge {
        #[command(flatten)]
        items: Items,
        /// Instead, delete all messages, tasks and asynchronous calls that wait for the class
        #[arg(long)]
        queued: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Filter {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    address: Address,
    #[command(flatten)]
    only: Conditions,
}

#[derive(Debug, Args)]
pub(crate) struct Conditions {
    /// Only these kinds
    #[arg(long, value_delimiter = ',', value_parser = WorkKind::ALL.map(WorkKind::as_str))]
    kind: Vec<String>,
    /// Only these states [default: all but done and cancelled]
    #[arg(long, value_delimiter = ',', value_parser = WorkState::ALL.map(WorkState::as_str))]
    state: Vec<String>,
}

#[derive(Debug, Args)]
pub(crate) struct OneItem {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]", required_unless_present = "call")]
    address: Option<Address>,
    #[command(flatten)]
    only: Conditions,
    /// Instead, an asynchronous call, by the id that `oprc invoke --async` has printed
    #[arg(long, value_name = "ID", conflicts_with_all = ["address", "kind", "state"])]
    call: Option<String>,
    /// The id, as ls prints it [default: the only workflow, or else the only item]
    work: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct Items {
    #[command(flatten)]
    filter: Filter,
    /// Ids, as ls prints them [default: all that the command applies to]
    work: Vec<String>,
}

pub(crate) async fn run(client: &Client, command: WorkCommand) -> Result<()> {
    match command {
        WorkCommand::Ls { address, only } => match address {
            Some(address) => {
                let request = Filter { address, only }.get(client, &[]);
                request.list("items", |items| text::table(&items)).await
            }
            None => project::list(client, &only.kind, &only.state).await,
        },
        WorkCommand::Show { item, wait } => match &item.call {
            Some(id) => call::show(client, id, wait).await,
            None => show(client, item).await,
        },
        WorkCommand::Cancel { item, force } => match &item.call {
            Some(id) => call::cancel(client, id).await,
            None => cancel(client, item, force).await,
        },
        WorkCommand::Retry {
            items,
            latest,
            repeat_calls,
        } => {
            let request = items
                .post(client, "retry")
                .switch("latest", latest)
                .switch("repeat_calls", repeat_calls);
            let text = |WorkCount { count }| format!("retried {}", counted(count, "item"));
            request.show(text).await
        }
        WorkCommand::Purge { items, queued } => {
            let request = items.post(client, "purge").switch("queued", queued);
            let text = |WorkCount { count }| format!("deleted {}", counted(count, "item"));
            request.show(text).await
        }
    }
}

async fn show(client: &Client, item: OneItem) -> Result<()> {
    let (filter, id) = item.resolve(client).await?;
    if !matches!(id.as_str(), "retry" | "purge") {
        let request = filter.get(client, &[&id]);
        return request.show(|work| text::description(&work)).await;
    }

    // The path of a timer or a task with such a name is that of the verb.
    let request = filter.get(client, &[]).query("id", [&id]);
    let work = only(request.items(None, 2).await?.items)?;
    client.print(&work, &text::description(&work))
}

async fn cancel(client: &Client, item: OneItem, force: bool) -> Result<()> {
    let is_class = item
        .address
        .as_ref()
        .is_some_and(|address| address.object.is_none());
    if item.work.is_none() && is_class {
        return Err(Failure::usage(
            "name the object, or add an id from `oprc work ls`",
        ));
    }

    let (filter, id) = item.resolve(client).await?;
    let request = filter.post(client, &[&id, "cancel"]);
    request.switch("force", force).send().await?;
    if filter.only.kind == ["workflow"] && !force {
        return client.report(&format!(
            "cancelled {id}; its next sleep, signal or interruptible step fails, and --force ends it at once"
        ));
    }
    client.report(&format!("cancelled {id}"))
}

fn only(mut found: Vec<WorkDocument>) -> Result<WorkDocument> {
    if found.len() > 1 {
        let usage = "several items match; name the object, and an id from `oprc work ls`, \
                     which lists ended workflows with `--state done,cancelled`";
        return Err(Failure::usage(usage));
    }
    found.pop().ok_or_else(|| Failure::usage("no work matches"))
}

impl Filter {
    fn get<'c>(&self, client: &'c Client, below: &[&str]) -> Request<'c> {
        self.add_to(client.get(&self.path(below)))
    }

    fn post<'c>(&self, client: &'c Client, below: &[&str]) -> Request<'c> {
        self.add_to(client.post(&self.path(below)))
    }

    fn path<'a>(&'a self, below: &[&'a str]) -> Vec<&'a str> {
        class_path(&self.address.class, &[&["work"], below].concat())
    }

    fn add_to<'c>(&self, request: Request<'c>) -> Request<'c> {
        request
            .query("object", &self.address.object)
            .query("kind", &self.only.kind)
            .query("state", &self.only.state)
    }
}

impl OneItem {
    /// Returns the id that the user has given or has left out, and a filter that finds it.
    async fn resolve(self, client: &Client) -> Result<(Filter, String)> {
        let mut filter = Filter {
            address: self
                .address
                .ok_or_else(|| Failure::usage("name a class or an object"))?,
            only: self.only,
        };
        if let Some(id) = self.work {
            return Ok((filter, id));
        }

        // A workflow comes first, because its steps are items too.
        let mut found: Vec<WorkDocument> = Vec::new();
        if filter.only.kind.is_empty() {
            let workflows = filter.get(client, &[]).query("kind", ["workflow"]);
            found = workflows.items(None, 2).await?.items;
        }
        if found.is_empty() {
            found = filter.get(client, &[]).items(None, 2).await?.items;
        }
        if found.is_empty() && filter.only.kind.is_empty() && filter.only.state.is_empty() {
            let workflows = filter.get(client, &[]).query("kind", ["workflow"]);
            found = workflows
                .query("state", ["done", "cancelled"])
                .items(None, 2)
                .await?
                .items;
        }
        let work = only(found)?;
        filter.only.kind = vec![work.kind];
        Ok((filter, work.id))
    }
}

impl Items {
    fn post<'c>(&self, client: &'c Client, verb: &str) -> Request<'c> {
        self.filter.post(client, &[verb]).query("id", &self.work)
    }
}

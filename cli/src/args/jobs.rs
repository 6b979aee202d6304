//! `oprc call tasks` and `oprc call workflows`.

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::object_address::Address;

/// `oprc call tasks`.
#[derive(Debug, Args)]
pub(crate) struct TasksArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: TaskAction,
    /// The object that has started the tasks; for ls also a class
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// With cancel: the key of the task
    #[arg(value_name = "KEY")]
    pub(crate) key: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call tasks`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum TaskAction {
    /// List the unfinished tasks
    Ls,
    /// Stop one of them; its reply is the failure `cancelled`
    Cancel,
}

/// `oprc call workflows`.
#[derive(Debug, Args)]
pub(crate) struct WorkflowsArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: WorkflowAction,
    /// The object of the workflows; for ls also a class
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// With show and cancel: the id of the workflow, as ls prints it [default: the only one of the object]
    #[arg(value_name = "WORKFLOW")]
    pub(crate) id: Option<String>,
    /// With cancel: end the workflow without running its code, so without compensation
    #[arg(long)]
    pub(crate) force: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc call workflows`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum WorkflowAction {
    /// List the unfinished workflows
    Ls,
    /// Show the steps of one of them
    Show,
    /// Let the step that it waits for fail, so that it compensates and ends
    Cancel,
}

//! `oprc call tasks` and `oprc call workflows`: lists and cancels those that are unfinished, and
//! shows the steps of a workflow.

use clap::{Args, Subcommand};
use oprc_gateway::documents::{JobDocument, StepDocument, TimelineDocument};

use crate::arguments::address::{OfAddress, OfObject};
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output;
use crate::terminal::relative_time::{age, between};

#[derive(Debug, Subcommand)]
pub(crate) enum TaskCommand {
    /// List the unfinished tasks
    Ls(OfAddress),
    /// Stop a task; its reply is the failure `cancelled`
    Cancel {
        #[command(flatten)]
        of: OfObject,
        /// The key of the task
        #[arg(value_name = "KEY")]
        task: String,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum WorkflowCommand {
    /// List the unfinished workflows
    Ls(OfAddress),
    /// Show the steps of a workflow
    Show(OfWorkflow),
    /// Let the step that a workflow waits for fail, so that it compensates and ends
    Cancel {
        #[command(flatten)]
        of: OfWorkflow,
        /// End it without running its code, so without compensation
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct OfWorkflow {
    #[command(flatten)]
    object: OfObject,
    /// The id of the workflow, as ls prints it [default: the only one of the object]
    workflow: Option<String>,
}

pub(super) async fn tasks(client: &Client, command: TaskCommand) -> Result<()> {
    match command {
        TaskCommand::Ls(of) => {
            let path = of.address.path(&["tasks"]);
            client.get(&path).list("tasks", task_table).await
        }
        TaskCommand::Cancel { of, task } => {
            let path = of.address.path(&["tasks", &task, "cancel"]);
            client.post(&path).send().await.map(drop)
        }
    }
}

pub(super) async fn workflows(client: &Client, command: WorkflowCommand) -> Result<()> {
    match command {
        WorkflowCommand::Ls(of) => {
            let path = of.address.path(&["workflows"]);
            client.get(&path).list("workflows", workflow_table).await
        }
        WorkflowCommand::Show(of) => {
            let id = workflow_id(client, &of).await?;
            let path = of.object.address.path(&["workflows", &id]);
            client.get(&path).show(timeline).await
        }
        WorkflowCommand::Cancel { of, force } => {
            let id = workflow_id(client, &of).await?;
            let path = of.object.address.path(&["workflows", &id, "cancel"]);
            client.post(&path).switch("force", force).send().await?;
            client.report(if force {
                "the workflow ends without compensation"
            } else {
                "the workflow is cancelled; it runs on while it compensates"
            })
        }
    }
}

/// The id that the user has given, or that of the object's only workflow.
async fn workflow_id(client: &Client, of: &OfWorkflow) -> Result<String> {
    if let Some(id) = &of.workflow {
        return Ok(id.clone());
    }
    let request = client.get(&of.object.address.path(&["workflows"]));
    let usage = match &request.items::<JobDocument>(None, 2).await?.items[..] {
        [only] => return Ok(only.id.clone()),
        [] => "the object has no unfinished workflow",
        _ => "the object has several workflows; add an id from ls",
    };
    Err(Failure::usage(usage))
}

fn task_table(tasks: Vec<JobDocument>) -> String {
    let header = ["object", "key", "task", "state", "attempt", "age"];
    let row = |job: JobDocument| {
        let state = state(&job);
        let attempt = job.attempts.to_string();
        let age = age(job.started_at_ms);
        [job.object, job.id, job.method, state, attempt, age]
    };
    output::table(header, tasks.into_iter().map(row))
}

fn workflow_table(workflows: Vec<JobDocument>) -> String {
    let header = ["object", "id", "workflow", "state", "step", "age"];
    let row = |job: JobDocument| {
        let state = state(&job);
        let age = age(job.started_at_ms);
        let step = job.step.unwrap_or_default();
        [job.object, job.id, job.method, state, step, age]
    };
    output::table(header, workflows.into_iter().map(row))
}

/// Such as `retrying, cancelled; last failure: ...`.
fn state(job: &JobDocument) -> String {
    let mut text = job.state.clone();
    text.extend(job.cancelled.then_some(", cancelled"));
    text.extend(job.failure.iter().map(|it| format!("; last failure: {it}")));
    text
}

fn timeline(document: TimelineDocument) -> String {
    let job = document.workflow;
    let now = document.now_ms;
    let at = |ms| format!("+{}", between(job.started_at_ms, ms));
    let row = |step: StepDocument| {
        let took = between(step.begun_at_ms, step.ended_at_ms.unwrap_or(now));
        let action = format!("{} {}", step.kind, step.target.unwrap_or_default());
        let state = match (step.outcome, step.ended_at_ms, step.due_at_ms) {
            (Some(outcome), ..) => format!("{}: {outcome}", step.state),
            (_, None, Some(due)) if due <= now => "due".to_owned(),
            (_, None, Some(due)) => format!("{}, due in {}", step.state, between(now, due)),
            _ => step.state,
        };
        [at(step.begun_at_ms), step.name, action, took, state]
    };
    let id = &job.id;
    let method = &job.method;
    let age = between(job.started_at_ms, now);
    let header = ["begun", "step", "does", "took", "state"];
    let mut parts = vec![
        format!("{method} {id}, started {age} ago: {}", state(&job)),
        output::table(header, document.steps.into_iter().map(row)),
    ];
    if !document.signals.is_empty() {
        let signals = document.signals.into_iter();
        let rows = signals.map(|signal| [at(signal.sent_at_ms), signal.name, signal.payload]);
        parts.push(output::table(["sent", "kept signal", "payload"], rows));
    }
    let retry =
        |id| format!("it is the dead letter {id}; `oprc call dead-letters retry` continues it");
    parts.extend(job.dead_letter.map(retry));
    parts.join("\n\n")
}

//! `oprc call tasks` and `oprc call workflows`: lists and cancels those that are unfinished, and shows the steps of a workflow.

use oprc_gateway::{JobDocument, StepDocument, TimelineDocument};
use reqwest::Method;

use super::pagination::{self, Page};
use super::relative_time::{age, between};
use crate::args::{Format, TaskAction, TasksArgs, WorkflowAction, WorkflowsArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::object_address::Address;
use crate::output;

pub(crate) async fn tasks(args: TasksArgs) -> Result<(), Failure> {
    let (client, format) = (Client::new(&args.client)?, args.client.output);
    let mut path = listing(&args.address, "tasks");
    match (args.action, &args.address.object, &args.key) {
        (TaskAction::Ls, _, None) => {
            pagination::show(&client, format, &path, "tasks", task_table).await
        }
        (TaskAction::Cancel, Some(_), Some(key)) => {
            path.extend([key.as_str(), "cancel"]);
            let request = client.request(Method::POST, &path);
            client.send(request).await.map(drop)
        }
        _ => Err(usage("use `ls CLASS[/ID]` or `cancel CLASS/ID KEY`")),
    }
}

pub(crate) async fn workflows(args: WorkflowsArgs) -> Result<(), Failure> {
    let (client, format) = (Client::new(&args.client)?, args.client.output);
    let mut path = listing(&args.address, "workflows");
    let id = match (args.action, &args.address.object, args.id) {
        (WorkflowAction::Ls, _, None) => {
            return pagination::show(&client, format, &path, "workflows", workflow_table).await;
        }
        (WorkflowAction::Ls, _, Some(_)) => return Err(usage("ls takes no id of a workflow")),
        (_, None, _) => return Err(usage("show and cancel need an object: CLASS/ID")),
        (_, _, Some(id)) => id,
        (_, _, None) => only_workflow(&client, &path).await?,
    };
    path.push(&id);
    if args.action == WorkflowAction::Show {
        let body = client.get(&path, &[]).await?.body;
        return match format {
            Format::Json => output::json_text(&body),
            Format::Table => output::line(&timeline(client.parse(&body)?)),
        };
    }
    path.push("cancel");
    let request = client.request(Method::POST, &path);
    client.send(request.query(&[("force", args.force)])).await?;
    match format {
        Format::Json => Ok(()),
        Format::Table if args.force => output::line("the workflow ends without compensation"),
        Format::Table => output::line("the workflow is cancelled; it runs on while it compensates"),
    }
}

fn usage(text: &str) -> Failure {
    Failure::Usage(text.to_owned())
}

/// The path of a listing of a class or an object.
fn listing<'a>(address: &'a Address, name: &'a str) -> Vec<&'a str> {
    let class = address.class.as_str();
    match &address.object {
        Some(object) => vec!["classes", class, "objects", object.as_str(), name],
        None => vec!["classes", class, name],
    }
}

/// The id of the only workflow in the listing at `path`.
async fn only_workflow(client: &Client, path: &[&str]) -> Result<String, Failure> {
    match &Page::collect(client, path, &[], None, 2).await?.items[..] {
        [only] => Ok(client.parse::<JobDocument>(only.get().as_bytes())?.id),
        [] => Err(usage("the object has no unfinished workflow")),
        _ => Err(usage("the object has several workflows; add an id from ls")),
    }
}

fn task_table(tasks: Vec<JobDocument>) -> String {
    let header = ["object", "key", "task", "state", "attempt", "age"];
    let row = |job: JobDocument| {
        let (state, attempt, age) = (
            state(&job),
            job.attempts.to_string(),
            age(job.started_at_ms),
        );
        [job.object, job.id, job.method, state, attempt, age]
    };
    output::table(header, tasks.into_iter().map(row))
}

fn workflow_table(workflows: Vec<JobDocument>) -> String {
    let header = ["object", "id", "workflow", "state", "step", "age"];
    let row = |job: JobDocument| {
        let (state, age) = (state(&job), age(job.started_at_ms));
        let step = job.step.unwrap_or_default();
        [job.object, job.id, job.method, state, step, age]
    };
    output::table(header, workflows.into_iter().map(row))
}

/// Such as `retrying, cancelled; last failure: ...`.
fn state(job: &JobDocument) -> String {
    let mut text = job.state.clone();
    text.extend(job.cancelled.then_some(", cancelled"));
    text.extend(
        job.failure
            .iter()
            .flat_map(|it| ["; last failure: ", it.as_str()]),
    );
    text
}

fn timeline(document: TimelineDocument) -> String {
    let (job, now) = (document.workflow, document.now_ms);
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
    let (id, method, age) = (&job.id, &job.method, between(job.started_at_ms, now));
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

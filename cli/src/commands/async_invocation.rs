//! `oprc call show`: shows the state and the result of an asynchronous call, or cancels it.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::args::{Format, InvocationAction, InvocationArgs};
use crate::client::{Client, Response};
use crate::failure::Failure;
use crate::message;
use crate::output;
use crate::problem::Problem;

/// Longest wait of one request; a longer one takes several requests.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Accepted<'a> {
    id: &'a str,
}

#[derive(Deserialize)]
struct Invocation<'a> {
    #[serde(borrow)]
    state: &'a str,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    #[serde(borrow)]
    problem: Option<&'a RawValue>,
    attempts: Option<u32>,
    workflow: Option<String>,
}

/// Prints the id of an accepted call.
pub(crate) fn show_id(client: &Client, format: Format, response: &Response) -> Result<(), Failure> {
    match format {
        Format::Json => output::json_text(&response.body),
        Format::Table => output::line(
            client
                .parse_borrowed::<Accepted<'_>>(text(client, response)?)?
                .id,
        ),
    }
}

pub(crate) async fn run(args: InvocationArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    if args.action == Some(InvocationAction::Cancel) {
        let response = client
            .send(client.request(Method::POST, &["invocations", &args.id, "cancel"]))
            .await?;
        let invocation: Invocation<'_> = client.parse_borrowed(text(&client, &response)?)?;
        if args.client.output == Format::Json {
            return output::json_text(&response.body);
        }
        if invocation.workflow.is_some() {
            message::print("note: the workflow is cancelled; it runs on while it compensates");
        } else if invocation.state == "failed" && invocation.attempts.is_some() {
            message::print("note: it remains a dead letter; see `oprc call dead-letters`");
        }
        return output::line(invocation.state);
    }
    let deadline = Instant::now() + args.wait.unwrap_or_default();
    loop {
        let left = deadline
            .saturating_duration_since(Instant::now())
            .min(REQUEST_WAIT_MAX);
        let wait = format!("{}ms", left.as_millis());
        let query = [("wait", wait.as_str())];
        let query = if left.is_zero() { &[][..] } else { &query[..] };
        let response = client.get(&["invocations", &args.id], query).await?;
        let invocation: Invocation<'_> = client.parse_borrowed(text(&client, &response)?)?;
        let is_final = matches!(invocation.state, "done" | "failed");
        if is_final || Instant::now() >= deadline {
            return show(args.client.output, &response, &invocation);
        }
    }
}

/// Prints the invocation. A failed call is an error, like that of a synchronous call. A successful call has a
/// problem if its result was too large to be stored.
fn show(format: Format, response: &Response, invocation: &Invocation<'_>) -> Result<(), Failure> {
    match format {
        Format::Json => output::json_text(&response.body)?,
        Format::Table => {
            output::line(invocation.state)?;
            if let Some(id) = &invocation.workflow {
                message::print(&format!(
                    "its steps: oprc call workflows show CLASS/ID {id}"
                ));
            }
            if let Some(result) = invocation.result {
                output::json_text(result.get().as_bytes())?;
            }
        }
    }
    let problem = invocation
        .problem
        .and_then(|problem| Problem::parse(problem.get().as_bytes()));
    match problem {
        Some(problem) if invocation.state == "failed" => Err(Failure::Problem(Box::new(problem))),
        Some(problem) if format == Format::Table => {
            let failed = invocation
                .attempts
                .map(|attempts| format!("{attempts} attempts have failed: "));
            message::print(&format!("note: {}{problem}", failed.unwrap_or_default()));
            Ok(())
        }
        _ => Ok(()),
    }
}

fn text<'a>(client: &Client, response: &'a Response) -> Result<&'a str, Failure> {
    std::str::from_utf8(&response.body)
        .map_err(|error| client.unexpected_response(&error.to_string()))
}

//! `--call`: shows and cancels a client's own asynchronous call.

use std::time::{Duration, Instant};

use oprc_gateway::documents::InvocationDocument;
use serde_json::value::RawValue;

use crate::client::{Client, parse_json};
use crate::failure::{Failure, Result};
use crate::problem::Problem;
use crate::terminal::output;

/// Longest wait of one request; a longer one takes several requests.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(30);

/// Prints the call. A failed call is an error, like that of a synchronous call. A successful call
/// has a problem if its result was too large to be stored.
pub(super) async fn show(client: &Client, id: &str, wait: Option<Duration>) -> Result<()> {
    let deadline = Instant::now() + wait.unwrap_or_default();
    let (call, response) = loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let wait = format!("{}ms", left.min(REQUEST_WAIT_MAX).as_millis());
        let request = client.get(&["invocations", id]).query("wait", [wait]);
        let response = request.send().await?;
        let call: InvocationDocument = parse_json(&response.body)?;
        let has_stopped = matches!(call.state.as_str(), "done" | "failed" | "paused");
        if has_stopped || Instant::now() >= deadline {
            break (call, response);
        }
    };
    client.show(&response, |call: InvocationDocument| call.state)?;
    if let Some(id) = &call.workflow {
        client.note(&format!("its steps: oprc work show CLASS {id}"));
    }
    if let Some(result) = call.result.filter(|_| !client.prints_json) {
        output::json(&result)?;
    }
    let problem = call.problem.as_deref().map_or("", RawValue::get);
    match (Problem::parse(problem.as_bytes()), call.attempts) {
        (Some(problem), _) if call.state == "failed" => {
            return Err(Failure::Problem(Box::new(problem)));
        }
        (Some(problem), _) if call.state == "paused" => {
            client.note("note: the workflow has not ended; `oprc work retry` continues it");
            return Err(Failure::Problem(Box::new(problem)));
        }
        (Some(last), Some(n)) => client.note(&format!("note: {n} attempts have failed: {last}")),
        (Some(problem), None) => client.note(&format!("note: {problem}")),
        (None, _) => {}
    }
    Ok(())
}

pub(super) async fn cancel(client: &Client, id: &str) -> Result<()> {
    let text = |call: InvocationDocument| {
        if call.workflow.is_some() {
            client.note(
                "note: the workflow is cancelled; its calls and tasks continue, and its \
                         next wait fails",
            );
        } else if call.state == "failed" && call.attempts.is_some() {
            client.note("note: it remains a dead letter; see `oprc work ls CLASS`");
        }
        call.state
    };
    client.post(&["invocations", id, "cancel"]).show(text).await
}

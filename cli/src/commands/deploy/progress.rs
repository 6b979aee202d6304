//! Follows a deployment that the server has accepted until it ends, and shows its state.

use std::time::Duration;

use oprc_gateway::documents::{DeploymentDocument, ProjectResult};
use oprc_types::id::ClassName;
use serde_json::value::RawValue;
use tokio::time::sleep;

use crate::arguments::address::class_path;
use crate::client::{Client, Response, parse_json, retried};
use crate::failure::{Failure, Result};
use crate::problem::Problem;
use crate::terminal::output;

/// The pause between two readings is 2 % of the deployment's time so far, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// How long the command repeats requests that fail, for example while a gateway restarts.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// Without a terminal, the command prints a line for each new state, and repeats it after this
/// time.
const LINE_INTERVAL_MS: u64 = 30_000;

/// Decides which states get a line of their own.
#[derive(Default)]
struct PlainLines {
    state: String,
    elapsed_ms: u64,
}

/// Waits for the end of the deployment that `response` describes. `class` is one of its
/// classes, and `subject` names all of them.
///
/// # Errors
/// The problem of the deployment, or its state cannot be read for [`RETRY_TIME`].
pub(super) async fn follow(
    client: &Client,
    class: &ClassName,
    subject: &str,
    mut response: Response,
) -> Result<ProjectResult> {
    // It is cleared when it is dropped.
    let status_line = output::status_line();
    let mut lines = PlainLines::default();
    loop {
        let deployment: DeploymentDocument = parse_json(&response.body)?;
        if let Some(problem) = &deployment.problem {
            return Err(failure(problem));
        }
        if let Some(result) = deployment.result {
            return Ok(result);
        }
        let text = text(&deployment, subject);
        if status_line.is_hidden() && lines.is_due(&deployment) {
            client.note(&text);
        }
        status_line.set_message(text);
        let elapsed = Duration::from_millis(deployment.elapsed_ms.unwrap_or(0));
        sleep((elapsed / 50).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        let request = client.get(&class_path(class, &["deployments", &deployment.id]));
        response = retried(RETRY_TIME, Failure::is_transient, || request.send()).await?;
    }
}

/// The failure for a problem document inside a successful response.
pub(super) fn failure(problem: &RawValue) -> Failure {
    match Problem::parse(problem.get().as_bytes()) {
        Some(problem) => Failure::Problem(Box::new(problem)),
        None => Failure::unexpected("the deployment failed without a problem document"),
    }
}

fn text(deployment: &DeploymentDocument, subject: &str) -> String {
    let state = match deployment.state.as_str() {
        "waiting" => "waiting for the compiler",
        "indexing" => "building indexes",
        "trying-workflows" => "trying the waiting workflows",
        "trying-upgrade" => &trial_text(deployment),
        state => state,
    };
    let seconds = deployment.elapsed_ms.unwrap_or(0) / 1_000;
    format!("deploying {subject}: {state} ({seconds} s)")
}

fn trial_text(deployment: &DeploymentDocument) -> String {
    const WIDTH: usize = 20;
    let done = "#".repeat(deployment.percent.unwrap_or(0) as usize * WIDTH / 100);
    let objects = deployment.objects.unwrap_or(0);
    format!("trying the upgrade hook [{done:WIDTH$}] {objects} objects")
}

impl PlainLines {
    fn is_due(&mut self, deployment: &DeploymentDocument) -> bool {
        let elapsed_ms = deployment.elapsed_ms.unwrap_or(0);
        let is_due = deployment.state != self.state
            || elapsed_ms.saturating_sub(self.elapsed_ms) >= LINE_INTERVAL_MS;
        if is_due {
            self.state.clone_from(&deployment.state);
            self.elapsed_ms = elapsed_ms;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn trial_has_a_bar() {
        let document = r#"{"id": "1", "state": "trying-upgrade", "objects": 900, "percent": 25}"#;
        assert_eq!(
            text(&serde_json::from_str(document).unwrap(), "Cart"),
            "deploying Cart: trying the upgrade hook [#####               ] 900 objects (0 s)"
        );
    }

    #[test]
    fn line_is_printed_for_a_new_state_and_after_a_long_time() {
        let mut lines = PlainLines::default();
        let states = [
            ("waiting", 1_000),
            ("compiling", 2_000),
            ("compiling", 1_999 + LINE_INTERVAL_MS),
            ("compiling", 2_000 + LINE_INTERVAL_MS),
            ("distributing", 33_000),
        ];
        let deployments = states.map(|(state, ms)| {
            let document = format!(r#"{{"id": "1", "state": "{state}", "elapsed_ms": {ms}}}"#);
            serde_json::from_str::<DeploymentDocument>(&document).unwrap()
        });
        let due = deployments.iter().filter(|state| lines.is_due(state));
        assert_eq!(
            due.map(|state| text(state, "Cart")).collect::<Vec<_>>(),
            [
                "deploying Cart: waiting for the compiler (1 s)",
                "deploying Cart: compiling (2 s)",
                "deploying Cart: compiling (32 s)",
                "deploying Cart: distributing (33 s)",
            ]
        );
    }
}

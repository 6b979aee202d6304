//! Follows a deployment that the server has accepted until it ends, and shows its state.

use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::ProgressBar;
use oprc_types::id::ClassName;
use reqwest::StatusCode;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;

use crate::client::{Client, Response};
use crate::failure::Failure;
use crate::problem::Problem;
use crate::{message, output};

/// The pause between two readings is 2 % of the deployment's time so far, within these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// How long the command repeats requests that fail, for example while a gateway restarts.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// Without a terminal, the command prints a line for each new state, and repeats it after this time.
const LINE_INTERVAL_MS: u64 = 30_000;

/// The server's document.
#[derive(Deserialize)]
struct Deployment {
    id: String,
    state: String,
    #[serde(default)]
    elapsed_ms: u64,
    result: Option<Box<RawValue>>,
    #[serde(default)]
    unchanged: bool,
    problem: Option<Box<RawValue>>,
}

/// Decides which states get a line of their own.
#[derive(Default)]
struct PlainLines {
    state: String,
    elapsed_ms: u64,
}

/// Waits for the end of the deployment that `accepted` describes. Returns the response that a request without
/// `Prefer: respond-async` would have got. With `quiet`, only a terminal shows the progress.
///
/// # Errors
/// The problem of the deployment, or its state cannot be read for [`RETRY_TIME`].
pub(super) async fn follow(
    client: &Client,
    class: &ClassName,
    accepted: Response,
    quiet: bool,
) -> Result<Response, Failure> {
    let status_line = output::status_line();
    let result = poll(client, class, accepted, &status_line, quiet).await;
    status_line.finish_and_clear();
    result
}

async fn poll(
    client: &Client,
    class: &ClassName,
    mut response: Response,
    status_line: &ProgressBar,
    quiet: bool,
) -> Result<Response, Failure> {
    let mut lines = PlainLines::default();
    loop {
        let deployment: Deployment = client.parse(&response.body)?;
        if let Some(problem) = &deployment.problem {
            return Err(Problem::parse(problem.get().as_bytes()).map_or_else(
                || client.unexpected_response("the deployment failed without a problem document"),
                |problem| Failure::Problem(Box::new(problem)),
            ));
        }
        if let Some(result) = &deployment.result {
            response.body = Bytes::from(result.get().to_owned());
            response.status = if deployment.unchanged {
                StatusCode::OK
            } else {
                StatusCode::CREATED
            };
            return Ok(response);
        }
        let text = deployment.text(class);
        if status_line.is_hidden() && !quiet && lines.is_due(&deployment) {
            message::print(&text);
        }
        status_line.set_message(text);
        sleep(Duration::from_millis(deployment.elapsed_ms / 50).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        response = read_again(client, class, &deployment.id).await?;
    }
}

/// Reads the state, and repeats the request after a transient failure.
async fn read_again(client: &Client, class: &ClassName, id: &str) -> Result<Response, Failure> {
    let mut first_failure = None;
    loop {
        let path = ["classes", class.as_str(), "deployments", id];
        match client.get(&path, &[]).await {
            Err(failure)
                if failure.is_transient()
                    && first_failure.get_or_insert_with(Instant::now).elapsed() < RETRY_TIME =>
            {
                sleep(PAUSE_MAX).await;
            }
            response => return response,
        }
    }
}

impl Deployment {
    fn text(&self, class: &ClassName) -> String {
        let state = match self.state.as_str() {
            "waiting" => "waiting for the compiler",
            "compiling" => "compiling",
            "distributing" => "distributing",
            _ => "running",
        };
        format!("deploying {class}: {state} ({} s)", self.elapsed_ms / 1_000)
    }
}

impl PlainLines {
    fn is_due(&mut self, deployment: &Deployment) -> bool {
        let is_due = deployment.state != self.state
            || deployment.elapsed_ms.saturating_sub(self.elapsed_ms) >= LINE_INTERVAL_MS;
        if is_due {
            self.state.clone_from(&deployment.state);
            self.elapsed_ms = deployment.elapsed_ms;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn line_is_printed_for_a_new_state_and_after_a_long_time() {
        let class = ClassName::parse("Cart").unwrap();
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
            serde_json::from_str::<Deployment>(&document).unwrap()
        });
        let due = deployments.iter().filter(|state| lines.is_due(state));
        assert_eq!(
            due.map(|state| state.text(&class)).collect::<Vec<_>>(),
            [
                "deploying Cart: waiting for the compiler (1 s)",
                "deploying Cart: compiling (2 s)",
                "deploying Cart: compiling (32 s)",
                "deploying Cart: distributing (33 s)",
            ]
        );
    }
}

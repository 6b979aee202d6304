//! The control API of a test server, on a loopback port of its own. Each request is a `POST` with a
//! JSON object:
//!
//! | path | body | effect |
//! | --- | --- | --- |
//! | `/advance` | `{"ms": 60000}` | advances the clock, then waits until no message is due |
//! | `/wait-until-idle` | `{}` | waits until no message, timer or schedule is due |
//! | `/crash` | `{"at": "after-turn", "pass": 1}` | the server crashes when it gets there, and starts again |
//! | `/restart` | `{}` | kills the server and starts it again |
//!
//! The response is `{"now_ms": 1767225600000}`, or `{"detail": "..."}` with an error status. A web
//! page cannot send these requests: browsers ask before they send JSON to another origin, and this
//! API does not permit it. A page whose own host name points to this machine (DNS rebinding) is
//! rejected because of this name.

use axum::extract::State;
use axum::http::header::HOST;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use axum::routing::post;
use axum::{Json, Router};
use oprc_types::loopback::is_loopback;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

use super::instructions::{Instruction, Reply};
use super::server_process::Action;
use crate::failure::Result;

/// A request of a test, and where its reply goes.
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) reply: oneshot::Sender<Reply>,
}

type Requests = State<mpsc::Sender<Request>>;
type Response = Result<Json<Value>, (StatusCode, Json<Value>)>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Advance {
    ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Crash {
    at: String,
    #[serde(default = "first_pass")]
    pass: u64,
}

fn first_pass() -> u64 {
    1
}

/// The routes of the API. They send their requests to `requests`.
pub(super) fn routes(requests: mpsc::Sender<Request>) -> Router {
    Router::new()
        .route("/advance", post(advance))
        .route("/wait-until-idle", post(wait_until_idle))
        .route("/crash", post(crash))
        .route("/restart", post(restart))
        .with_state(requests)
        .layer(from_fn(check_host))
}

async fn check_host(request: axum::extract::Request, next: Next) -> axum::response::Response {
    if is_for_this_machine(request.headers()) {
        return next.run(request).await;
    }
    let detail = "the header Host must be localhost or a loopback address";
    (
        StatusCode::MISDIRECTED_REQUEST,
        Json(json!({ "detail": detail })),
    )
        .into_response()
}

fn is_for_this_machine(headers: &HeaderMap) -> bool {
    let host = headers
        .get(HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|host| is_loopback(host.host()))
}

async fn advance(requests: Requests, Json(Advance { ms }): Json<Advance>) -> Response {
    send(requests, Action::Execute(Instruction::Advance { ms })).await
}

async fn wait_until_idle(requests: Requests, Json(Nothing {}): Json<Nothing>) -> Response {
    send(requests, Action::Execute(Instruction::WaitUntilIdle)).await
}

async fn crash(requests: Requests, Json(Crash { at, pass }): Json<Crash>) -> Response {
    send(
        requests,
        Action::Execute(Instruction::CrashAt { point: at, pass }),
    )
    .await
}

async fn restart(requests: Requests, Json(Nothing {}): Json<Nothing>) -> Response {
    send(requests, Action::Restart).await
}

async fn send(State(requests): Requests, action: Action) -> Response {
    let failed = |status, detail: &str| Err((status, Json(json!({ "detail": detail }))));
    let (reply, result) = oneshot::channel();
    // a failure drops `reply`
    let _ = requests.send(Request { action, reply }).await;
    match result.await {
        Ok(Reply::Done { now_ms }) => Ok(Json(json!({ "now_ms": now_ms }))),
        Ok(Reply::Failed { reason }) => failed(StatusCode::BAD_REQUEST, &reason),
        Err(_) => failed(StatusCode::SERVICE_UNAVAILABLE, "the test server has ended"),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    #[test]
    fn host_names_of_web_pages_are_rejected() {
        for (host, expected) in [
            ("127.0.0.1:4000", true),
            ("localhost:4000", true),
            ("[::1]:4000", true),
            ("rebind.evil.example:4000", false),
            ("127.0.0.1.evil.example", false),
            ("", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, HeaderValue::from_static(host))]);
            assert_eq!(is_for_this_machine(&headers), expected, "{host}");
        }
        assert!(!is_for_this_machine(&HeaderMap::new()));
    }
}

//! Keeps a browser's `EventSource` alive through a transient fault.
//!
//! An `EventSource` reconnects after the end of a response with status 200, and never after another
//! status (HTML standard, 9.2.3). So it gets a transient fault as a stream that ends at once. It
//! accepts nothing but `text/event-stream`. A client that accepts another type too gets the status
//! and the problem document.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{ACCEPT, CACHE_CONTROL};
use axum::http::{Method, StatusCode};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse as _, Response};
use futures::stream;
use serde_json::json;

use crate::error::{ApiError, public, retry_after_ms};
use crate::http::operation::Operation;

/// The shortest time after which the client reconnects.
const RETRY_MS_MIN: u64 = 1_000;

/// Whether a request has the form that `EventSource` sends.
pub(super) fn is_event_source(request: &Request) -> bool {
    let accepted = request.headers().get_all(ACCEPT);
    request.method() == Method::GET && accepted.iter().eq(["text/event-stream"])
}

/// Whether the same request may succeed later.
pub(super) fn is_transient(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS
            | StatusCode::SERVICE_UNAVAILABLE
            | StatusCode::GATEWAY_TIMEOUT
    )
}

/// Returns a stream with one block, which says when to reconnect and why. The block has no id, so
/// the client keeps its position.
pub(super) fn ended_stream(error: &ApiError, operation: &Operation) -> Response {
    let problem = error.problem();
    let reason = public(problem.kind()).as_str();
    let retry_ms = retry_after_ms(problem).unwrap_or(0).max(RETRY_MS_MIN);
    let block = Event::default().retry(Duration::from_millis(retry_ms));
    // The names of events in the stream of an HTTP handler belong to the class.
    let block = if operation.is_class_http() {
        block.comment(reason)
    } else {
        let data = json!({ "reason": reason, "detail": problem.detail });
        block.event("end").data(data.to_string())
    };
    let blocks = Sse::new(stream::iter([Ok::<_, Infallible>(block)]));
    ([(CACHE_CONTROL, "no-store")], blocks).into_response()
}

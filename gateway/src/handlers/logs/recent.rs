//! The newest log lines of all hosts as a JSON document.

use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{ACCEPT, CACHE_CONTROL, HeaderValue};
use oprc_types::id::ClassName;
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

use super::follow;
use super::line::{LogLineDocument, merge_newest};
use super::log_query::{HostPages, LogQuery, read_hosts};
use crate::http::api_error::ApiError;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, events, json};

/// Timeout for the lines of a host.
const READ_MS: u64 = 2_000;

/// The newest log lines of a class.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LogLineList {
    /// Ordered by the time on the hosts' clocks, oldest first.
    items: Vec<LogLineDocument>,
    /// Hosts that did not respond in time, so that their lines are missing.
    missing: Vec<String>,
}

/// `GET /classes/{class}/logs`: responds with a document, or with a stream if the client accepts
/// `text/event-stream`.
pub(crate) async fn read(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let query = LogQuery::parse(context.query())?;
    context.state.find_class(class, context.deadline.at).await?;
    if accepts_event_stream(context) {
        return Ok(events(follow::open(context, class, query)?));
    }
    let deadline = context
        .deadline
        .at
        .min(Instant::now() + Duration::from_millis(READ_MS));
    let caller = context.caller.name();
    let HostPages {
        pages,
        missing,
        place,
    } = read_hosts(context.state, caller, class, &query, deadline).await?;
    let missing = missing.iter().map(ToString::to_string).collect();
    let bytes: usize = pages.iter().map(|(_, page)| page.encoded_len()).sum();
    let class = class.clone();
    let encode = move || {
        let _place = place;
        let items = merge_newest(&class, pages, query.tail);
        Ok(json(StatusCode::OK, &LogLineList { items, missing })?)
    };
    let mut response = context.encode(bytes, encode).await?;
    // log lines may contain secrets
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn accepts_event_stream(context: &RequestContext<'_>) -> bool {
    let accepted = context
        .headers()
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok());
    accepted.flat_map(|value| value.split(',')).any(|range| {
        range
            .split(';')
            .next()
            .is_some_and(|kind| kind.trim().eq_ignore_ascii_case("text/event-stream"))
    })
}

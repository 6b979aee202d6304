//! The handler, and the newest log lines of all hosts as a JSON document.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::CACHE_CONTROL;
use axum::response::{IntoResponse, Response};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{LOG_TAIL_DEFAULT, LOG_TAIL_MAX};
use oprc_types::wire::ReadLogs;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::follow::follow;
use super::hosts::{newest_lines, read_hosts};
use super::line::{LogLineDocument, merge_newest};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Path, Query, accepts_event_stream};

/// Timeout for the lines of a host.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Which lines to read.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LogParams {
    /// The maximum number of lines. If there are more, the newest are returned.
    #[param(maximum = 1000, default = 100)]
    tail: Option<usize>,
    /// Only lines of this object's turns.
    #[param(pattern = "^.+$")]
    object: Option<String>,
}

impl LogParams {
    fn to_read(&self, class: &ClassName) -> Result<ReadLogs> {
        let tail = self.tail.unwrap_or(LOG_TAIL_DEFAULT);
        if tail > LOG_TAIL_MAX {
            let detail = format!("tail = {tail} is not allowed; it may be 0 to {LOG_TAIL_MAX}");
            return Err(ApiError::invalid(detail));
        }
        let object = self.object.as_deref().map(ObjectId::parse).transpose()?;
        Ok(newest_lines(class, object.as_ref(), tail))
    }
}

/// The newest log lines of a class.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LogLineList {
    /// Ordered by the time on the hosts' clocks, oldest first.
    pub items: Vec<LogLineDocument>,
    /// Hosts that did not respond in time, so that their lines are missing.
    pub missing: Vec<String>,
}

/// Read the output of a class
///
/// Returns the newest lines that the hosts have in memory. Requires the permission `deploy` for the
/// class, because the output may contain data that callers must not see.
///
/// With `Accept: text/event-stream`, further lines follow as Server-Sent Events while the class
/// prints them. Blocks without a name contain a `LogLine`. `event: gap` reports that lines of a
/// host are missing at this point. `event: end` is the last block. Comments keep the connection
/// alive.
#[utoipa::path(get, path = "/api/v1/classes/{class}/logs", operation_id = "readLogs", params(LogParams),
    responses((status = 200, description = "The lines, oldest first.", headers(("Cache-Control")),
        content((LogLineList = "application/json"), (String = "text/event-stream")))))]
pub(crate) async fn read(
    context: Context,
    Path(class): Path<ClassName>,
    Query(params): Query<LogParams>,
    headers: HeaderMap,
) -> Result<Response> {
    let read = params.to_read(&class)?;
    context.find_class(&class).await?;
    if accepts_event_stream(&headers) {
        return follow(context, class, read);
    }
    // the layers count no request of this route, because it can be a stream
    let _permit = context.state.limits.admin_requests.take(None, 1)?;
    context.state.require_live_hosts()?;
    let mut pages = Vec::new();
    let mut missing = Vec::new();
    for (host, page) in read_hosts(&context, &read, TIMEOUT).await {
        match page {
            Some(page) => pages.push((host, page)),
            None => missing.push(host.to_string()),
        }
    }
    let items = merge_newest(&class, pages, read.tail as usize);
    let document = Json(LogLineList { items, missing });
    // log lines may contain secrets
    Ok(([(CACHE_CONTROL, "no-store")], document).into_response())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::query;

    #[test]
    fn invalid_parameters_are_rejected() {
        let class = ClassName::parse("C").unwrap();
        let parse = |text: &str| query::<LogParams>(text)?.to_read(&class);
        assert_eq!(
            parse("").unwrap(),
            newest_lines(&class, None, LOG_TAIL_DEFAULT)
        );
        let read = parse(&format!("tail={LOG_TAIL_MAX}&object=alice")).unwrap();
        assert_eq!(
            (read.tail as usize, read.object.as_deref()),
            (LOG_TAIL_MAX, Some("alice"))
        );
        assert_eq!(parse("tail=0").unwrap().tail, 0);
        for invalid in [&format!("tail={}", LOG_TAIL_MAX + 1), "tail=x", "object=."] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}

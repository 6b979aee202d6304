//! Reads one version of an object from the cluster, as lines.

use std::time::Duration;

use oprc_gateway::documents::FieldListing;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{MIB, PAGE_ITEMS_MAX};

use super::line::{Line, ObjectLines};
use crate::arguments::address::class_path;
use crate::client::{Client, Request, Response, parse_json, retried};
use crate::commands::objects::field_pages::until_unchanged;
use crate::failure::{Failure, Result};

/// How long a request is repeated while the server restarts, elects a leader or is overloaded.
const RETRY_TIME: Duration = Duration::from_secs(30);
/// A line ends with the page that brings it to this size. Even if that page consists of escapes,
/// the line stays below the 16 MiB that `duckdb` accepts by default.
const LINE_BYTES: usize = MIB;

/// An object as it was at one moment.
pub(super) struct ObjectCopy {
    pub(super) lines: ObjectLines,
    pub(super) etag: String,
    /// The number of its timers; `None` if the cluster does not count them.
    pub(super) timers: Option<u64>,
}

/// Sends a request that is safe to repeat, until it has a lasting answer or the time is over.
pub(super) async fn send_retried(request: &Request<'_>) -> Result<Response> {
    retried(RETRY_TIME, Failure::is_transient, || request.send()).await
}

/// Reads an object. Returns `None` if it, or its class, does not exist.
///
/// # Errors
/// A request fails, or the object changes during each attempt.
pub(super) async fn read_object(
    client: &Client,
    class: &ClassName,
    id: &ObjectId,
) -> Result<Option<ObjectCopy>> {
    let hint = "stop its writes for this time, with `oprc class read-only CLASS on`";
    let read = || read_pages(client, class, id);
    match until_unchanged(&format!("{class}/{id}"), hint, read).await {
        Err(failure) if failure.code() == "not-found" => Ok(None),
        result => result.map(Some),
    }
}

/// Reads all pages. Fails with `version-mismatch` if the object changes after the first.
async fn read_pages(client: &Client, class: &ClassName, id: &ObjectId) -> Result<ObjectCopy> {
    let path = class_path(class, &["objects", id.as_str(), "fields"]);
    let mut lines = ObjectLines::new(id.clone());
    let mut line = next_line(&lines);
    let mut line_bytes = 0;
    let mut cursor: Option<String> = None;
    let mut etag: Option<String> = None;
    loop {
        let request = client
            .get(&path)
            .switch("exact", true)
            .query("limit", [PAGE_ITEMS_MAX])
            .query("cursor", cursor)
            .header("if-match", etag);
        let response = send_retried(&request).await?;
        let page: FieldListing = parse_json(&response.body)?;

        line.object_expires_at_ms = page.object_expires_at_ms;
        line.more = page.next.is_some();
        for field in page.items {
            line.add(field);
        }
        if !line.more {
            lines.push(&line)?;
            return Ok(ObjectCopy {
                lines,
                etag: response.etag()?,
                timers: page.timers,
            });
        }

        line_bytes += response.body.len();
        if line_bytes >= LINE_BYTES {
            lines.push(&line)?;
            line = next_line(&lines);
            line_bytes = 0;
        }
        cursor = page.next;
        etag = Some(response.etag()?);
    }
}

/// The line that follows `lines`, without fields yet.
fn next_line(lines: &ObjectLines) -> Line {
    Line {
        id: lines.id.to_string(),
        part: (lines.count > 0).then_some(lines.count),
        state_version: lines.state_version.or(Some(1)),
        ..Line::default()
    }
}

//! Streams log lines as Server-Sent Events: first the newest lines, then further ones as guests
//! print them.
//!
//! Each host waits for lines after the last one that it returned. The gateway requests the next
//! lines only after the client read the previous ones. So the lines for a slow client remain on the
//! hosts. If a host drops lines that the client has not received, the stream contains a `gap`
//! event.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::ready;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use oprc_types::access::Action;
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::ReadLogs;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::hosts::read_host;
use super::line::LogLineDocument;
use crate::context::Context;
use crate::error::Result;

/// Time for which a host waits for a line before it returns an empty page.
const WAIT_MS: u64 = 15_000;
/// Time for the whole response of a host.
const TIMEOUT: Duration = Duration::from_millis(WAIT_MS + 10_000);
/// Pause after a host did not respond, and before a client reconnects.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Opens a stream of the lines that `read` selects.
///
/// # Errors
/// `overloaded` if the gateway has its maximum of streams.
pub(super) fn follow(context: Context, class: ClassName, mut read: ReadLogs) -> Result<Response> {
    let permit = context.state.limits.admit_stream(&context.caller)?;
    read.wait_ms = WAIT_MS;
    let end = wait_for_end(context.clone(), class.clone()).shared();
    let (reader, name) = (context.clone(), class.clone());
    let lines = appearing_hosts(&context).flat_map_unordered(None, move |host| {
        let host = HostLines {
            context: context.clone(),
            class: class.clone(),
            host,
            read: read.clone(),
        };
        stream::unfold(host, HostLines::next_page)
            .flat_map(stream::iter)
            .boxed()
    });
    let lines = reader.while_permitted(Action::Deploy, &name, lines);
    let opening = Event::default().retry(RETRY_PAUSE).comment("following");
    let events = stream::once(ready(opening))
        .chain(lines.take_until(end.clone()))
        .chain(stream::once(end))
        .map(move |event| {
            let _permit = &permit;
            Ok::<_, Infallible>(event)
        });
    let events = Sse::new(events).keep_alive(KeepAlive::new().text("alive"));
    // neither caches nor proxies may store or buffer the stream
    let headers = [("cache-control", "no-store"), ("x-accel-buffering", "no")];
    Ok((headers, events).into_response())
}

/// Waits until the caller loses its permission, the class is removed, or the gateway shuts down.
/// Returns the last event.
async fn wait_for_end(context: Context, class: ClassName) -> Event {
    let mut views = context.state.mesh.directory().watch_catalog();
    let removal = views.wait_for(|view| view.class(class.as_str()).is_none());
    let (reason, detail) = tokio::select! {
        _ = context.permission_lost(Action::Deploy, &class) => ("denied", "the key or token no longer permits this stream"),
        true = removal.map(|view| view.is_ok()) => ("class-removed", "the class was removed"),
        () = context.state.shutdown.cancelled() => ("stopping", "the gateway is shutting down; reconnect"),
    };
    let data = format!(r#"{{"reason":"{reason}","detail":"{detail}"}}"#);
    Event::default().event("end").data(data)
}

/// Every host once, as soon as it is alive.
fn appearing_hosts(context: &Context) -> impl Stream<Item = NodeId> + use<> {
    let live = context.state.mesh.directory().watch_live_nodes();
    stream::unfold((live, BTreeSet::new()), |(mut live, mut seen)| async {
        let now = live.wait_for(|now| !now.is_subset(&seen)).await.ok()?;
        let host = *now.difference(&seen).next()?;
        drop(now);
        seen.insert(host);
        Some((host, (live, seen)))
    })
}

/// The lines of one host.
struct HostLines {
    context: Context,
    class: ClassName,
    host: NodeId,
    /// The next request, with the position in the host's lines.
    read: ReadLogs,
}

impl HostLines {
    /// Waits for the next lines, also while the host is lost, because it may return. `None` once
    /// the mesh is closed.
    async fn next_page(mut self) -> Option<(Vec<Event>, Self)> {
        let host = self.host;
        let mut live = self.context.state.mesh.directory().watch_live_nodes();
        live.wait_for(|live| live.contains(&host)).await.ok()?;
        let deadline = Instant::now() + TIMEOUT;
        let Some(page) = read_host(&self.context, host, self.read.clone(), deadline).await else {
            sleep(RETRY_PAUSE).await;
            return Some((Vec::new(), self));
        };
        self.read.after = Some(page.read_up_to);
        let mut events = Vec::new();
        if page.gap {
            let data = json!({ "host": host.to_string() });
            events.push(Event::default().event("gap").data(data.to_string()));
        }
        for line in page.items {
            let document = LogLineDocument::new(&self.class, host, line);
            // serialization cannot fail: the document contains only strings and numbers
            events.extend(Event::default().json_data(document));
        }
        Some((events, self))
    }
}

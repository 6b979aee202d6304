//! Subscriptions as Server-Sent Events (HTML standard, 9.2): blocks of lines, separated by empty
//! lines.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, HeaderMap, HeaderName};
use axum::response::sse::{self, Sse};
use axum::response::{IntoResponse as _, Response};
use futures::StreamExt as _;
use oprc_types::id::{ClassName, ObjectId};
use serde::Deserialize;
use utoipa::IntoParams;

use super::item::{Item, Subscription};
use super::registry::Hubs;
use super::schema::Event;
use super::subscribe::subscribe;
use super::subscription_request::{SubscriptionRequest, invalid_event_id};
use crate::context::Context;
use crate::error::Result;
use crate::http::{Path, Query};

const EVENT_STREAM: &str = "text/event-stream";
/// The id of the last event that the client received (HTML standard, 9.2.4). It takes precedence
/// over the query, because a browser repeats the original query when it reconnects.
const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// Tells nginx not to hold back the response.
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");
/// The time after which a disconnected client reconnects.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WatchParams {
    /// Only events that change a field whose key begins with this text.
    keys: Option<String>,
    /// Resume after the event with this id; `oldest` begins with the oldest stored event.
    since: Option<String>,
    /// Add the values of the changed fields to the events.
    #[param(default = false)]
    values: Option<bool>,
}

impl WatchParams {
    fn into_request(
        self,
        prefix: Option<String>,
        headers: &HeaderMap,
    ) -> Result<SubscriptionRequest> {
        let since = match headers.get(LAST_EVENT_ID) {
            Some(id) if !id.is_empty() => id.to_str().map_err(|_| invalid_event_id())?,
            _ => self.since.as_deref().unwrap_or_default(),
        };
        let request = SubscriptionRequest::new(
            prefix.unwrap_or_default(),
            self.keys.unwrap_or_default(),
            since,
        )?;
        Ok(request.with_values(self.values.unwrap_or_default()))
    }
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only the OpenAPI document uses this type")]
struct ResumeHeader {
    /// Resume after the event with this id; takes precedence over `since`.
    #[param(
        rename = "Last-Event-ID",
        nullable = false,
        pattern = "^[A-Za-z0-9_-]*$"
    )]
    id: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PrefixParam {
    /// Only objects whose ids begin with this text.
    prefix: Option<String>,
}

/// Stream the commits of an object
///
/// Server-Sent Events. Blocks without a name contain an `Event`. `event: gap` reports that events
/// are missing at this point. `event: end` is the last block. Comments keep the connection alive.
#[utoipa::path(
    get, path = "/api/v1/classes/{class}/objects/{id}/events", operation_id = "watchObject", params(WatchParams, ResumeHeader),
    responses((status = 200, description = "The stream. It continues until the client closes it.",
        body = Event, content_type = EVENT_STREAM, headers(("Cache-Control"))))
)]
pub(crate) async fn of_object(
    context: Context,
    State(hubs): State<Arc<Hubs>>,
    Path((class, object)): Path<(ClassName, ObjectId)>,
    Query(params): Query<WatchParams>,
    headers: HeaderMap,
) -> Result<Response> {
    let request = params.into_request(None, &headers)?;
    let subscription = subscribe(&context, &hubs, &class, Some(&object), request);
    Ok(respond(subscription.await?))
}

/// Stream the commits of all objects of a class
///
/// Server-Sent Events, as for one object.
#[utoipa::path(
    get, path = "/api/v1/classes/{class}/events", operation_id = "watchClass", params(PrefixParam, WatchParams, ResumeHeader),
    responses((status = 200, description = "The stream. It continues until the client closes it.",
        body = Event, content_type = EVENT_STREAM, headers(("Cache-Control"))))
)]
pub(crate) async fn of_class(
    context: Context,
    State(hubs): State<Arc<Hubs>>,
    Path(class): Path<ClassName>,
    Query(PrefixParam { prefix }): Query<PrefixParam>,
    Query(params): Query<WatchParams>,
    headers: HeaderMap,
) -> Result<Response> {
    let request = params.into_request(prefix, &headers)?;
    let subscription = subscribe(&context, &hubs, &class, None, request);
    Ok(respond(subscription.await?))
}

fn respond(subscription: Subscription) -> Response {
    let blocks = subscription.map(|item| Ok::<_, Infallible>(block(&item)));
    let head = [(CACHE_CONTROL, "no-store"), (ACCEL_BUFFERING, "no")];
    (head, Sse::new(blocks)).into_response()
}

fn block(item: &Item) -> sse::Event {
    let mut block = sse::Event::default();
    if let Item::Opened(_) = item {
        block = block.retry(RECONNECT_DELAY);
    }
    if let Some(name) = item.name() {
        block = block.event(name);
    }
    if let Some(position) = item.position() {
        block = block.id(position);
    }
    match item.json() {
        Some(data) => block.data(data),
        None if matches!(item, Item::Opened(_)) => block.comment("watching"),
        None => block.comment("heartbeat"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use oprc_types::events::EventCursor;
    use oprc_types::id::{ClassId, PartitionId};

    use super::*;
    use crate::events::item::{Gap, GapReason};
    use crate::testing::headers;

    #[test]
    fn last_event_id_takes_precedence_over_the_query() {
        let parse = |since: &str, last: &str| {
            let params = WatchParams {
                since: Some(since.to_owned()),
                ..WatchParams::default()
            };
            params.into_request(None, &headers(&[("last-event-id", last)]))
        };
        let begin_at =
            |since: &str| SubscriptionRequest::new(String::new(), String::new(), since).unwrap();
        let id = EventCursor::single(ClassId(1), PartitionId(2), 3).id();
        let later = EventCursor::single(ClassId(1), PartitionId(2), 4).id();
        assert_eq!(parse("", "").unwrap(), begin_at(""));
        assert_eq!(parse("oldest", "").unwrap(), begin_at("oldest"));
        assert_eq!(parse(&id, "").unwrap(), begin_at(&id));
        assert_eq!(parse(&id, &later).unwrap(), begin_at(&later));
        assert!(parse("", "no id").is_err() && parse("x", "").is_err());
    }

    #[tokio::test]
    async fn items_become_blocks() {
        let gap = Gap {
            is_before_start: false,
            position: "AQ".into(),
            class: "C".parse().unwrap(),
            object: Some("o".parse().unwrap()),
            reason: GapReason::Trimmed,
        };
        for (item, expected) in [
            (
                Item::Opened("AQ".into()),
                "retry: 1000\nid: AQ\n: watching\n\n",
            ),
            (Item::Heartbeat("AQ".into()), "id: AQ\n: heartbeat\n\n"),
            (
                Item::Gap(gap.into()),
                "event: gap\nid: AQ\ndata: {\"id\":\"AQ\",\"class\":\"C\",\"object\":\"o\",\"reason\":\"trimmed\"}\n\n",
            ),
        ] {
            let response = respond(futures::stream::iter([item]).boxed());
            assert_eq!(response.headers()["content-type"], EVENT_STREAM);
            assert_eq!(response.headers()[CACHE_CONTROL], "no-store");
            let text = axum::body::to_bytes(response.into_body(), usize::MAX)
                .await
                .unwrap();
            assert_eq!(text, expected);
        }
    }
}

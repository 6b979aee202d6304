//! `GET /classes/{class}/live-query?where=status=open`: streams the objects that a query finds, and then how the result
//! changes, as Server-Sent Events.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::Consistency;
use tokio::time::Instant;

use crate::auth::Caller;
use crate::event_stream::hubs::{EventBody, StreamEnd};
use crate::event_stream::live_query_changes::{LIVE_QUERY_OBJECTS_MAX, LiveQuery};
use crate::event_stream::{SubscriptionRequest, subscribe};
use crate::handlers::object_query::ClassQuery;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, events};
use crate::shared_state::GatewayState;

/// A live query takes a share of the gateway's live queries like a class with at least this many partitions, because it
/// also needs memory for its result.
const PARTITIONS_MIN: usize = 16;

/// `GET .../live-query`.
pub(crate) async fn watch(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["where"])?;
    let conditions = query.all("where").map(str::to_owned).collect();
    let stream = open(
        context.state,
        context.caller,
        context.deadline.at,
        class,
        conditions,
    )
    .await?;
    Ok(events(stream))
}

/// Opens a stream with the result of a query and its changes.
///
/// # Errors
/// `invalid` without conditions or a fitting index; `payload-too-large` if the query finds too many objects; `overloaded` if
/// the gateway has the maximum number of streams, or the caller no memory for the result; those of
/// [`subscribe`] and [`ClassQuery::read_page`].
pub(crate) async fn open(
    state: &Arc<GatewayState>,
    caller: &Caller,
    deadline: Instant,
    class: &ClassName,
    conditions: Vec<String>,
) -> Result<EventBody, ApiError> {
    if conditions.is_empty() {
        return Err(ApiError::invalid("a live query needs a condition").hint(
            "add where=status=open, for example; the events of a class contain all its objects",
        ));
    }
    // an old replica may lack changes whose events were delivered before the subscription
    let consistency = match state.consistency(None) {
        Consistency::Stale => Consistency::Lease,
        current => current,
    };
    let query = ObjectQuery {
        conditions,
        ..ObjectQuery::default()
    };
    let query = ClassQuery::plan(state, deadline, class, query, consistency).await?;
    if query.plan.is_scan {
        // it would work until the class has grown, and then fail when its client reconnects
        return Err(query.plan.missing_index("a live query needs one").into());
    }
    let partitions: usize = query.sets.iter().map(Vec::len).sum();
    let permit = state
        .live_queries
        .take(caller.name(), partitions.max(PARTITIONS_MIN));
    let permit = permit.map_err(|reached| reached.error("partitions in live queries"))?;
    // subscribed first: each later change has an event
    let request = SubscriptionRequest::for_query(query.plan.conditions.clone());
    let stream = subscribe(state, caller, deadline, class, None, request).await?;
    let mut live = LiveQuery::new(stream.memory_charge());
    let mut after = Bytes::new();
    loop {
        let page = query
            .read_page(state, caller.name(), deadline, &after, PAGE_ITEMS_MAX)
            .await?;
        for found in &page.items {
            live.add(&found.object).map_err(result_too_large)?;
        }
        match page.items.last() {
            Some(last) if page.more => after = last.position.clone(),
            _ => break,
        }
    }
    stream.prepend(live.complete());
    Ok(stream.rewritten(
        Box::new(move |chunk, queue| live.convert(chunk, queue)),
        permit,
    ))
}

/// The error for a failure of [`LiveQuery::add`].
fn result_too_large(end: StreamEnd) -> ApiError {
    if end == StreamEnd::Slow {
        let detail = "the streams of this caller use its share of the memory for events";
        return ApiError::new(Code::Overloaded, detail)
            .execution(Execution::NotRun)
            .hint("close other streams, or add conditions");
    }
    let detail = format!("the query finds more than {LIVE_QUERY_OBJECTS_MAX} objects");
    ApiError::new(Code::PayloadTooLarge, detail)
        .execution(Execution::NotRun)
        .hint("add conditions")
}

//! `GET /classes/{class}/objects?where=status=open&order=-due`: finds objects by the values of their fields. It
//! reads one index in all logs, or lets the partitions scan their objects, and merges the results.

use bytes::Bytes;
use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, find_page, partition_sets};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{Answer, Consistency, Op, QueryMatch, QueryObjects, QueryPage};
use prost::Message as _;
use tokio::time::Instant;

use crate::handlers::object_listing::{self, ObjectSummary, grid_of};
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::{ListingKind, decode_position, encode_position};
use crate::http::request::query_params::{CONSISTENCY, Query, page_parameters};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json, with_staleness};
use crate::shared_state::GatewayState;

/// When a client may repeat a query whose index is being built.
const BUILD_RETRY_MS: u64 = 1_000;

/// `GET .../objects`. Without conditions, order and fields, lists the objects by their ids.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let all = [
        "where",
        "order",
        "field",
        "prefix",
        "limit",
        "cursor",
        CONSISTENCY,
    ];
    let query = Query::parse(context.query(), &all)?;
    if ["where", "order", "field"]
        .iter()
        .all(|name| query.all(name).next().is_none())
    {
        return object_listing::list(context, class).await;
    }
    let query = Query::parse(context.query(), page_parameters(ListingKind::Query))?;
    let wanted = ObjectQuery {
        conditions: query.all("where").map(str::to_owned).collect(),
        order: query.one("order")?.unwrap_or_default().to_owned(),
        fields: query.all("field").map(str::to_owned).collect(),
        after: query
            .one("cursor")?
            .map(position)
            .transpose()?
            .unwrap_or_default(),
    };
    let has_fields = !wanted.fields.is_empty();
    let limit = query.page_limit()?;
    let consistency = query.consistency()?;
    let page = find(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        wanted,
        limit,
        consistency,
    )
    .await?;
    let next = next_cursor(&page);
    let ItemPage {
        items, stale_ms, ..
    } = page;
    let bytes: usize = items.iter().map(QueryMatch::encoded_len).sum();
    let encode = move || {
        let summary = |found| ObjectSummary::of_match(found, has_fields);
        let items = items.into_iter().map(summary).collect::<Result<_, _>>()?;
        Ok(json(StatusCode::OK, &Listing::with_cursor(items, next))?)
    };
    Ok(with_staleness(
        context.encode(bytes, encode).await?,
        stale_ms,
    ))
}

/// The position in a cursor.
///
/// # Errors
/// `invalid` if the cursor is not from a query.
pub(crate) fn position(cursor: &str) -> Result<Bytes, ApiError> {
    decode_position(ListingKind::Query, cursor).map(Bytes::from)
}

/// The cursor of the page after this one; `None` if it is the last page.
pub(crate) fn next_cursor(page: &ItemPage<QueryMatch>) -> Option<String> {
    let last = page.items.last().filter(|_| page.more);
    last.map(|last| encode_position(ListingKind::Query, &last.position))
}

/// Reads a page of the objects that a query finds.
///
/// # Errors
/// `invalid` for a malformed query or a scan beyond its limits, `unavailable` while the index is being built.
pub(crate) async fn find(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    query: ObjectQuery,
    limit: usize,
    consistency: Option<Consistency>,
) -> Result<ItemPage<QueryMatch>, ApiError> {
    let query = ClassQuery::plan(
        state,
        deadline,
        class,
        query,
        state.consistency(consistency),
    )
    .await?;
    query
        .read_page(state, caller, deadline, &query.plan.after, limit)
        .await
}

/// A planned query, and the partitions to read.
pub(crate) struct ClassQuery {
    class: ClassName,
    pub(crate) plan: QueryObjects,
    /// See [`partition_sets`].
    pub(crate) sets: Vec<Vec<u64>>,
}

impl ClassQuery {
    /// Plans a query with [`ObjectQuery::plan`].
    ///
    /// # Errors
    /// `not-found` for the class; `invalid` for a malformed query.
    pub(crate) async fn plan(
        state: &GatewayState,
        deadline: Instant,
        class: &ClassName,
        query: ObjectQuery,
        consistency: Consistency,
    ) -> Result<Self, ApiError> {
        // before the wait: decoded lists take far more memory than their request counts
        query.check_limits()?;
        let (view, deployed) = state.find_class(class, deadline).await?;
        let plan = QueryObjects {
            consistency: consistency as i32,
            ..query.plan(&deployed)?
        };
        Ok(Self {
            class: class.clone(),
            sets: partition_sets(grid_of(&view, &deployed)?, &plan),
            plan,
        })
    }

    /// Reads the next `limit` objects after a position.
    ///
    /// # Errors
    /// Those of [`GatewayState::call`] and [`index_not_ready`].
    pub(crate) async fn read_page(
        &self,
        state: &GatewayState,
        caller: &str,
        deadline: Instant,
        after: &Bytes,
        limit: usize,
    ) -> Result<ItemPage<QueryMatch>, ApiError> {
        let send = |group, query| async move {
            let page = query_log(state, caller, deadline, &self.class, group, query).await?;
            if page.is_built {
                Ok(page)
            } else {
                Err(index_not_ready(&self.class, &self.plan))
            }
        };
        find_page(&self.plan, self.sets.clone(), after, limit, send).await
    }
}

/// The error of a query that needs an index which a partition does not have: `invalid` for a scan beyond its limits,
/// `unavailable` while the index is being built.
pub(crate) fn index_not_ready(class: &ClassName, query: &QueryObjects) -> ApiError {
    if query.is_scan {
        return query.scan_too_large().into();
    }
    let detail = format!("the index {} of the class is being built", query.index.name);
    ApiError::new(Code::Unavailable, detail)
        .execution(Execution::NotRun)
        .retry_after_ms(BUILD_RETRY_MS)
        .hint(format!(
            "repeat the query later; `oprc describe {class}` shows the state of the index"
        ))
}

/// Reads a page from the log of the partition `group`.
///
/// # Errors
/// Those of [`GatewayState::call`].
pub(crate) async fn query_log(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    group: u64,
    query: QueryObjects,
) -> Result<QueryPage, ApiError> {
    let target = Target::partition_read(class, group, query.consistency());
    let operation = |revision| {
        Op::QueryObjects(QueryObjects {
            revision,
            ..query.clone()
        })
    };
    match state
        .call(caller, target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Matches(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
}

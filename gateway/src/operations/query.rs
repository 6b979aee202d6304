//! Finds and counts objects by the values of their fields. A query reads one index in all groups,
//! or lets the partitions scan their objects, and merges the results.

use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, Total, count_matches, find_page, partition_sets};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::QUERY_COUNT_MAX;
use oprc_types::wire::{
    Condition, Consistency, CountObjects, QueryCount, QueryMatch, QueryObjects, QueryPage,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::listing::grid_of;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::ListingKind;
use crate::http::page_token::{decode_position, encode_position};

/// When a client may repeat a query whose index is being built.
const BUILD_RETRY_MS: u64 = 1_000;

/// The number of objects that a query finds.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObjectCount {
    pub count: u64,
    /// There are more objects: a request counts at most 100,000.
    pub more: bool,
}

/// The position in a cursor.
///
/// # Errors
/// `invalid` if the cursor is not from a query.
pub(crate) fn position(cursor: &str) -> Result<Bytes> {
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
/// `invalid` for a malformed query or a scan beyond its limits, `unavailable` while the index is
/// being built.
pub(crate) async fn find(
    context: &Context,
    class: &ClassName,
    query: ObjectQuery,
    limit: usize,
    consistency: Option<Consistency>,
) -> Result<ItemPage<QueryMatch>> {
    let (plan, sets) = plan_query(context, class, query, consistency).await?;
    let plan = &plan;
    let send = |partition, query| async move {
        let page = query_group(context, class, partition, query).await?;
        if page.is_built {
            Ok(page)
        } else {
            Err(index_not_ready(class, plan))
        }
    };
    let mut page = find_page(plan, sets, &plan.after, limit, send).await?;
    plan.end_page(&mut page.items);
    Ok(page)
}

/// Counts the objects of a class that meet all conditions, up to [`QUERY_COUNT_MAX`]. Returns the
/// maximum age of the data, too.
///
/// # Errors
/// As [`find`].
pub(crate) async fn count_objects(
    context: &Context,
    class: &ClassName,
    conditions: Vec<Condition>,
    consistency: Option<Consistency>,
) -> Result<(ObjectCount, Option<u64>)> {
    let query = ObjectQuery {
        conditions,
        ..ObjectQuery::default()
    };
    let (plan, sets) = plan_query(context, class, query, consistency).await?;
    let send = |partition, query| count_in_group(context, class, partition, query);
    let (Total { count, more }, stale_ms) =
        count_matches(&plan, sets, QUERY_COUNT_MAX, send).await?;
    Ok((ObjectCount { count, more }, stale_ms))
}

/// Returns the result of [`ObjectQuery::plan`], and the [`partition_sets`] to read.
async fn plan_query(
    context: &Context,
    class: &ClassName,
    query: ObjectQuery,
    consistency: Option<Consistency>,
) -> Result<(QueryObjects, Vec<Vec<PartitionId>>)> {
    // before the wait: decoded lists take far more memory than their request counts
    query.check_limits()?;
    let (view, deployed) = context.find_class(class).await?;
    let plan = QueryObjects {
        consistency: context.state.consistency(consistency) as i32,
        ..query.plan(&deployed, view.version())?
    };
    let sets = partition_sets(grid_of(&view, &deployed)?, &plan);
    Ok((plan, sets))
}

/// Counts in the group of `partition`.
async fn count_in_group(
    context: &Context,
    class: &ClassName,
    partition: PartitionId,
    query: QueryObjects,
) -> Result<QueryCount> {
    let target = Target::partition_read(class, partition, query.consistency());
    let operation = |revision| {
        CountObjects(QueryObjects {
            revision,
            ..query.clone()
        })
    };
    let counted = context.call(target, Idempotency::Safe, operation).await?;
    if !counted.is_built {
        return Err(index_not_ready(class, &query));
    }
    Ok(counted)
}

/// The error of a query that needs an index which a partition does not have: `invalid` for a scan
/// beyond its limits, `unavailable` while the index is being built.
fn index_not_ready(class: &ClassName, query: &QueryObjects) -> ApiError {
    if query.is_scan {
        return query.scan_too_large().into();
    }
    let detail = format!("the index {} of the class is being built", query.index.name);
    ApiError::new(Code::Unavailable, detail)
        .execution(Execution::NotRun)
        .retry_after_ms(BUILD_RETRY_MS)
        .hint(format!(
            "repeat the query later; `oprc class describe {class}` shows the state of the index"
        ))
}

/// Reads a page from the group of `partition`.
///
/// # Errors
/// Those of [`Context::call`].
pub(crate) async fn query_group(
    context: &Context,
    class: &ClassName,
    partition: PartitionId,
    query: QueryObjects,
) -> Result<QueryPage> {
    let target = Target::partition_read(class, partition, query.consistency());
    let operation = |revision| QueryObjects {
        revision,
        ..query.clone()
    };
    context.call(target, Idempotency::Safe, operation).await
}

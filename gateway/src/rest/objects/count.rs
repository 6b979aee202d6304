//! `GET /classes/{class}/object-count?where=status=open`: counts the objects that a query finds. It
//! counts the rows of an index in all groups, in short steps, and ends at [`QUERY_COUNT_MAX`].

use axum::response::{IntoResponse, Response};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{Total, count_matches};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::QUERY_COUNT_MAX;
use oprc_types::wire::{Condition, Consistency, CountObjects, QueryCount, QueryObjects};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::query::{ClassQuery, WhereParam, index_not_ready, parse_conditions};
use crate::context::Context;
use crate::error::Result;
use crate::http::{ConsistencyParam, Json, Path, Query, with_staleness};

/// The number of objects that a query finds.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObjectCount {
    pub count: u64,
    /// There are more objects: a request counts at most 100,000.
    pub more: bool,
}

/// Count objects
///
/// Counts up to 100,000 objects. Without `where`, those of the whole class.
#[utoipa::path(get, path = "/api/v1/classes/{class}/object-count", operation_id = "countObjects", params(WhereParam, ConsistencyParam),
    responses((status = 200, description = "The number.", body = ObjectCount, headers(("Oprc-Stale-Ms")))))]
pub(crate) async fn read(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(consistency): Query<ConsistencyParam>,
) -> Result<Response> {
    let conditions = parse_conditions(&conditions)?;
    let (count, stale_ms) = count_objects(&context, &class, conditions, consistency.get()).await?;
    Ok(with_staleness(Json(count).into_response(), stale_ms))
}

/// Counts the objects of a class that meet all conditions. Returns the maximum age of the data,
/// too.
///
/// # Errors
/// `invalid` for a malformed condition or a scan beyond its limits, `unavailable` while the index
/// is being built.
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
    let query = ClassQuery::plan(
        context,
        class,
        query,
        context.state.consistency(consistency),
    )
    .await?;
    let ClassQuery { plan, sets, .. } = query;
    let send = |partition, query| count_in_group(context, class, partition, query);
    let (Total { count, more }, stale_ms) =
        count_matches(&plan, sets, QUERY_COUNT_MAX, send).await?;
    Ok((ObjectCount { count, more }, stale_ms))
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

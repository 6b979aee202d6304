//! Finds and counts objects by the values of their fields. A query reads one index in all groups,
//! or lets the partitions scan their objects, and merges the results.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{Found, ItemPage, PlannedQuery, QueryHosts, Total};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::{ObjectQuery, QueryOutput, QueryRequest};
use oprc_types::limits::QUERY_COUNT_MAX;
use oprc_types::wire::{
    Condition, Consistency, CountObjects, EndSession, QueryCount, QueryMatch, QueryObjects,
    QueryPage,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::ListingKind;
use crate::http::page_token::{decode_position, encode_position};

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

/// Plans the query of a client.
///
/// # Errors
/// Those of [`Context::find_class`] and [`PlannedQuery::new`].
pub(super) async fn plan(
    context: &Context,
    class: &ClassName,
    request: QueryRequest,
    consistency: Option<Consistency>,
) -> Result<PlannedQuery> {
    // before the wait: decoded lists take far more memory than their request counts
    request.query.check_limits()?;
    let (view, deployed) = context.find_class(class).await?;
    let consistency = context.state.consistency(consistency);
    Ok(PlannedQuery::new(request, &deployed, &view, consistency)?)
}

/// Runs the query of a client.
///
/// # Errors
/// `invalid` for a malformed query or a scan beyond its limits, `unavailable` while the index is
/// being built.
pub(super) async fn run(
    context: &Context,
    class: &ClassName,
    request: QueryRequest,
    consistency: Option<Consistency>,
) -> Result<Found> {
    let run = async {
        let query = plan(context, class, request, consistency).await?;
        let hosts = ClassHosts { context, class };
        Box::pin(query.run_alone(&hosts, context.deadline.at)).await
    };
    Ok(run.await.map_err(as_fault_of_client)?.found)
}

/// A client has written its own query, so a missing index is a fault of its request.
pub(super) fn as_fault_of_client(error: ApiError) -> ApiError {
    if error.problem().kind() != Code::MissingIndex {
        return error;
    }
    ApiError::from(Problem {
        code: Code::Invalid as i32,
        ..error.problem().clone()
    })
}

/// Reads a page of the objects that a query finds.
///
/// # Errors
/// Those of [`run`].
pub(crate) async fn find(
    context: &Context,
    class: &ClassName,
    query: ObjectQuery,
    limit: usize,
    consistency: Option<Consistency>,
) -> Result<ItemPage<QueryMatch>> {
    let request = QueryRequest::new(query, QueryOutput::Page(limit), true);
    match run(context, class, request, consistency).await? {
        Found::Objects(page) => Ok(page),
        Found::Count(..) | Found::Groups(..) => Err(other_result()),
    }
}

/// Counts the objects of a class that meet all conditions, up to [`QUERY_COUNT_MAX`]. Returns the
/// maximum age of the data, too.
///
/// # Errors
/// Those of [`run`].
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
    let request = QueryRequest::new(query, QueryOutput::Count(QUERY_COUNT_MAX), true);
    match run(context, class, request, consistency).await? {
        Found::Count(Total { count, more }, stale_ms) => {
            Ok((ObjectCount { count, more }, stale_ms))
        }
        Found::Objects(_) | Found::Groups(..) => Err(other_result()),
    }
}

pub(super) fn other_result() -> ApiError {
    ApiError::new(Code::Internal, "the query has a result of another kind")
}

/// The hosts of a class, as one request of a client reaches them.
pub(super) struct ClassHosts<'a> {
    pub(super) context: &'a Context,
    pub(super) class: &'a ClassName,
}

impl QueryHosts for ClassHosts<'_> {
    type Error = ApiError;

    fn page(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryPage>> {
        Box::pin(query_group(self.context, self.class, partition, query))
    }

    fn count(
        &self,
        partition: PartitionId,
        query: QueryObjects,
    ) -> BoxFuture<'_, Result<QueryCount>> {
        let target = Target::partition_read(self.class, partition, query.consistency());
        let operation = move |revision| {
            CountObjects(QueryObjects {
                revision,
                ..query.clone()
            })
        };
        Box::pin(self.context.call(target, Idempotency::Safe, operation))
    }

    fn end_session(&self, request: EndSession) -> BoxFuture<'_, bool> {
        let target = Target::Partition(request.partition);
        let operation = move |_| request.clone();
        let ended = self.context.call(target, Idempotency::Safe, operation);
        Box::pin(async move { ended.await.is_ok_and(|ended| ended.is_valid) })
    }

    fn catalog(&self) -> Arc<CatalogView> {
        self.context.state.catalog()
    }

    fn code(error: &ApiError) -> Code {
        error.problem().kind()
    }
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

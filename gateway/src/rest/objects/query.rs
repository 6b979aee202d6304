//! `GET /classes/{class}/objects?where=status=open&order=-due`: finds objects by the values of
//! their fields. It reads one index in all groups, or lets the partitions scan their objects, and
//! merges the results.

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, find_page, partition_sets};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::{ObjectQuery, parse_condition};
use oprc_types::wire::{Condition, Consistency, QueryMatch, QueryObjects, QueryPage};
use serde::Deserialize;
use utoipa::IntoParams;

use super::listing::{ObjectSummary, fetch_page, grid_of};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::page_token::{decode_position, encode_position};
use crate::http::{
    ConsistencyParam, Json, Listing, ListingKind, Page, PageParams, Path, Query, with_staleness,
};

/// When a client may repeat a query whose index is being built.
const BUILD_RETRY_MS: u64 = 1_000;

/// The conditions of a query.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WhereParam {
    /// Only objects that meet all these conditions: a field, one of `=`, `!=`, `<`, `<=`, `>`,
    /// `>=`, `^=` (begins with) and `@=` (has the element), and a value. A class with many objects
    /// needs an index for them.
    #[serde(default, rename = "where")]
    #[param(example = json!(["status=open"]))]
    pub(crate) conditions: Vec<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ListParams {
    /// Order the objects by these fields of an index, separated by commas; `-` stands for
    /// descending order.
    order: Option<String>,
    /// Return these fields with each object.
    #[serde(default)]
    field: Vec<String>,
    /// Only objects whose ids begin with this text.
    prefix: Option<String>,
}

/// List or find objects
///
/// Ordered by id, or like the index that `where` and `order` need. These and `field` exclude
/// `prefix`.
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects", operation_id = "listObjects",
    params(WhereParam, ListParams, PageParams, ConsistencyParam),
    responses((status = 200, description = "A page.", body = Listing<ObjectSummary>, headers(("Oprc-Stale-Ms")))))]
pub(crate) async fn list(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(params): Query<ListParams>,
    Query(page): Query<PageParams>,
    Query(consistency): Query<ConsistencyParam>,
) -> Result<Response> {
    let has_fields = !params.field.is_empty();
    if conditions.is_empty() && params.order.is_none() && !has_fields {
        let wanted = Page {
            prefix: params.prefix.unwrap_or_default(),
            consistency: consistency.get(),
            ..page.page(ListingKind::Object)?
        };
        let page = fetch_page(&context, &class, &wanted).await?;
        let items = page.items.into_iter().map(ObjectSummary::from).collect();
        let listing = Listing::page(ListingKind::Object, items, page.more, |last| {
            last.id.clone()
        });
        return Ok(with_staleness(Json(listing).into_response(), page.stale_ms));
    }
    if params.prefix.is_some() {
        let detail = "query parameter prefix cannot be combined with where, order or field";
        return Err(ApiError::invalid(detail));
    }
    let after = page.cursor.as_deref().map(position).transpose()?;
    let wanted = ObjectQuery {
        conditions: parse_conditions(&conditions)?,
        order: params.order.unwrap_or_default(),
        fields: params.field,
        after: after.unwrap_or_default(),
    };
    let page = find(&context, &class, wanted, page.limit()?, consistency.get()).await?;
    let next = next_cursor(&page);
    let items = page
        .items
        .into_iter()
        .map(|found| ObjectSummary::of_match(found, has_fields));
    let listing = Listing::with_cursor(items.collect::<Result<_, _>>()?, next);
    Ok(with_staleness(Json(listing).into_response(), page.stale_ms))
}

/// Reads the conditions of a URL.
///
/// # Errors
/// Those of [`parse_condition`].
pub(crate) fn parse_conditions(texts: &[String]) -> Result<Vec<Condition>> {
    let conditions = texts.iter().map(|text| parse_condition(text));
    Ok(conditions.collect::<Result<_, _>>()?)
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
    let query = ClassQuery::plan(
        context,
        class,
        query,
        context.state.consistency(consistency),
    )
    .await?;
    let mut page = query.read_page(context, &query.plan.after, limit).await?;
    query.plan.end_page(&mut page.items);
    Ok(page)
}

/// A planned query, and the partitions to read.
pub(crate) struct ClassQuery {
    class: ClassName,
    pub(crate) plan: QueryObjects,
    /// See [`partition_sets`].
    pub(crate) sets: Vec<Vec<PartitionId>>,
}

impl ClassQuery {
    /// Plans a query with [`ObjectQuery::plan`].
    ///
    /// # Errors
    /// `not-found` for the class; `invalid` for a malformed query.
    pub(crate) async fn plan(
        context: &Context,
        class: &ClassName,
        query: ObjectQuery,
        consistency: Consistency,
    ) -> Result<Self> {
        // before the wait: decoded lists take far more memory than their request counts
        query.check_limits()?;
        let (view, deployed) = context.find_class(class).await?;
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
    /// Those of [`Context::call`] and [`index_not_ready`].
    pub(crate) async fn read_page(
        &self,
        context: &Context,
        after: &Bytes,
        limit: usize,
    ) -> Result<ItemPage<QueryMatch>> {
        let send = |partition, query| async move {
            let page = query_group(context, &self.class, partition, query).await?;
            if page.is_built {
                Ok(page)
            } else {
                Err(index_not_ready(&self.class, &self.plan))
            }
        };
        find_page(&self.plan, self.sets.clone(), after, limit, send).await
    }
}

/// The error of a query that needs an index which a partition does not have: `invalid` for a scan
/// beyond its limits, `unavailable` while the index is being built.
pub(crate) fn index_not_ready(class: &ClassName, query: &QueryObjects) -> ApiError {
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

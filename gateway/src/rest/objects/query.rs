//! Lists, finds and counts the objects of a class, as in
//! `GET /classes/{class}/objects?where=status=open&order=-due`.

use axum::response::{IntoResponse, Response};
use oprc_types::id::ClassName;
use oprc_types::indexes::{ObjectQuery, parse_condition};
use oprc_types::wire::Condition;
use serde::Deserialize;
use utoipa::IntoParams;

use super::query_schema::{QueryRequest, QueryResult};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{
    ConsistencyParam, JSON, Json, JsonText, Listing, ListingKind, Page, PageParams, Path, Query,
    bytes, with_staleness,
};
use crate::operations::json_query;
use crate::operations::listing::{ObjectSummary, fetch_page, matches_json};
use crate::operations::query::{ObjectCount, count_objects, find, next_cursor, position};
use crate::operations::walk::{WalkRequest, WalkStep, walk_step};

/// The conditions of a query.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WhereParam {
    /// Only objects that meet all these conditions: a field, one of `=`, `!=`, `<`, `<=`, `>`,
    /// `>=`, `^=` (begins with), `@=` (has the element) and `~=` (has words that begin with these),
    /// and a value. A class with many objects needs an index for them.
    #[serde(default, rename = "where")]
    #[param(example = json!(["status=open"]))]
    conditions: Vec<String>,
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

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WalkParams {
    /// A walk without a cursor begins after the object with this id.
    after_id: Option<String>,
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
        ..ObjectQuery::default()
    };
    let page = find(&context, &class, wanted, page.limit()?, consistency.get()).await?;
    let next = next_cursor(&page);
    let listing = matches_json(&page.items, has_fields, next.as_deref());
    Ok(with_staleness(bytes(JSON, listing), page.stale_ms))
}

/// Count objects
///
/// Counts up to 100,000 objects. Without `where`, those of the whole class.
#[utoipa::path(get, path = "/api/v1/classes/{class}/object-count", operation_id = "countObjects", params(WhereParam, ConsistencyParam),
    responses((status = 200, description = "The number.", body = ObjectCount, headers(("Oprc-Stale-Ms")))))]
pub(crate) async fn count(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(consistency): Query<ConsistencyParam>,
) -> Result<Response> {
    let conditions = parse_conditions(&conditions)?;
    let (count, stale_ms) = count_objects(&context, &class, conditions, consistency.get()).await?;
    Ok(with_staleness(Json(count).into_response(), stale_ms))
}

/// Query objects
///
/// Finds, counts or aggregates objects by the values of their fields, or reads them by their ids.
/// The request and the result are those of `objects.run-query` in a component. A class with many
/// objects needs an index for the query.
#[utoipa::path(post, path = "/api/v1/classes/{class}/query", operation_id = "queryObjects",
    params(WhereParam, ConsistencyParam), request_body = QueryRequest,
    responses((status = 200, description = "The result.", body = QueryResult, headers(("Oprc-Stale-Ms")))))]
pub(crate) async fn run(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(consistency): Query<ConsistencyParam>,
    JsonText(request): JsonText,
) -> Result<Response> {
    let conditions = parse_conditions(&conditions)?;
    let run = json_query::run(&context, &class, &request, conditions, consistency.get());
    let (result, stale_ms) = run.await?;
    Ok(with_staleness(bytes(JSON, result), stale_ms))
}

/// Walk all objects
///
/// Runs one step of a query that needs no index. A step examines up to 10,000 objects in the order
/// of their ids. Repeat the request with `next` as its `cursor`, until `next` is null.
#[utoipa::path(post, path = "/api/v1/classes/{class}/walk", operation_id = "walkObjects",
    params(WhereParam, WalkParams), request_body = WalkRequest,
    responses((status = 200, description = "A step.", body = WalkStep)))]
pub(crate) async fn walk(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(WalkParams { after_id }): Query<WalkParams>,
    Json(request): Json<WalkRequest>,
) -> Result<Json<WalkStep>> {
    let conditions = parse_conditions(&conditions)?;
    let step = walk_step(&context, &class, request, conditions, after_id);
    Box::pin(step).await.map(Json)
}

/// Reads the conditions of a URL.
///
/// # Errors
/// Those of [`parse_condition`].
fn parse_conditions(texts: &[String]) -> Result<Vec<Condition>> {
    let conditions = texts.iter().map(|text| parse_condition(text));
    Ok(conditions.collect::<Result<_, _>>()?)
}

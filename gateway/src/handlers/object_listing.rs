//! `GET /classes/{class}/objects`: lists the objects of a class, ordered by id. It queries all partitions of
//! the class's grid and merges their lists.

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, PartialAnswer, merge_pages};
use oprc_types::catalog::{CatalogView, Class, Grid};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::OBJECT_ID_BYTES_MAX;
use oprc_types::wire::{Answer, ListObjects, ObjectEntry, ObjectPage, Op, QueryMatch};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::handlers::object_json::field_map;
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::Page;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json, with_staleness};
use crate::shared_state::GatewayState;

/// An object in a listing.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ObjectSummary {
    id: String,
    /// The number of commits.
    version: u64,
    /// The requested fields that the object has; absent if the request names no fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Map<String, Value>")]
    fields: Option<Box<RawValue>>,
    /// Requested fields that are too large for a listing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    omitted: Vec<String>,
}

impl From<ObjectEntry> for ObjectSummary {
    fn from(entry: ObjectEntry) -> Self {
        Self {
            id: entry.id,
            version: entry.tag.version,
            fields: None,
            omitted: Vec::new(),
        }
    }
}

impl ObjectSummary {
    /// An object that a query has found, with its fields if the query names some.
    pub(crate) fn of_match(found: QueryMatch, has_fields: bool) -> Result<Self, ApiError> {
        let fields = has_fields.then(|| field_map(&found.fields)).transpose()?;
        Ok(Self {
            fields,
            omitted: found.omitted,
            ..found.object.into()
        })
    }
}

/// `GET .../objects`.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let wanted = Page::parse(context.query(), ListingKind::Object)?;
    let page = fetch_page(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        &wanted,
    )
    .await?;
    let items = page.items.into_iter().map(ObjectSummary::from).collect();
    let listing = Listing::page(ListingKind::Object, items, page.more, |last| {
        last.id.clone()
    });
    Ok(with_staleness(
        json(StatusCode::OK, &listing)?,
        page.stale_ms,
    ))
}

/// Reads a page of a class's objects from the cluster.
pub(crate) async fn fetch_page(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    page: &Page,
) -> Result<ItemPage<ObjectEntry>, ApiError> {
    ObjectId::check_prefix(&page.prefix)?;
    page.check_after(OBJECT_ID_BYTES_MAX)?;
    let (view, deployed) = state.find_class(class, deadline).await?;
    let fetch = |groups: Vec<u64>, after, limit| {
        let query = ListObjects {
            class: class.as_str().to_owned(),
            group: groups[0],
            prefix: page.prefix.clone(),
            after,
            limit,
            consistency: state.consistency(page.consistency) as i32,
            revision: 0,
            class_id: 0,
        };
        async move {
            let answer = list_partition(state, caller, deadline, class, query).await?;
            Ok(vec![PartialAnswer { groups, answer }])
        }
    };
    let partitions = &grid_of(&view, &deployed)?.partitions;
    let sets = partitions.iter().map(|info| vec![info.group]).collect();
    drop(view);
    drop(deployed);
    merge_pages(sets, &page.after, page.limit, fetch).await
}

/// The grid that stores the objects of a class.
pub(crate) fn grid_of<'v>(view: &'v CatalogView, class: &Class) -> Result<&'v Grid, ApiError> {
    view.grid(&class.grid).ok_or_else(|| {
        ApiError::new(
            Code::Internal,
            format!("the catalog has no grid {:?} for the class", class.grid),
        )
    })
}

async fn list_partition(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    query: ListObjects,
) -> Result<ItemPage<ObjectEntry>, ApiError> {
    let target = Target::partition_read(class, query.group, query.consistency());
    let operation = |revision| {
        Op::ListObjects(ListObjects {
            revision,
            ..query.clone()
        })
    };
    match state
        .call(caller, target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Objects(ObjectPage {
            items,
            more,
            stale_ms,
        }) => Ok(ItemPage {
            items,
            more,
            stale_ms,
        }),
        _ => Err(ApiError::unexpected_answer()),
    }
}

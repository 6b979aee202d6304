//! Queries for objects by the values of their fields.

use bytes::Bytes;
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::QueryMatch;

use super::object_messages::{self, object_state};
use super::pb;
use super::request_parsing::{GrpcRequest, consistency, first_page};
use crate::auth::Permission;
use crate::handlers::{object_count, object_query};
use crate::http::api_error::ApiError;
use crate::shared_state::GatewayState;

/// Reads a page of objects.
pub(super) async fn find(
    state: &GatewayState,
    request: GrpcRequest<pb::FindRequest>,
) -> Result<pb::FindResponse, ApiError> {
    let GrpcRequest {
        message,
        caller,
        deadline,
        ..
    } = request;
    let class = ClassName::parse(&message.class_name)?;
    caller.check(Permission::InClass(Action::Read, &class))?;
    let first = first_page(
        String::new(),
        String::new(),
        message.page_size,
        message.consistency,
    )?;
    let after = match message.cursor.as_str() {
        "" => Bytes::new(),
        cursor => object_query::position(cursor)?,
    };
    let pb::FindRequest {
        conditions,
        order,
        fields,
        ..
    } = message;
    let query = ObjectQuery {
        conditions,
        order,
        fields,
        after,
    };
    let page = object_query::find(
        state,
        caller.name(),
        deadline.at,
        &class,
        query,
        first.limit,
        first.consistency,
    )
    .await?;
    let next = object_query::next_cursor(&page).unwrap_or_default();
    let objects = page
        .items
        .into_iter()
        .map(found_object)
        .collect::<Result<_, _>>()?;
    Ok(pb::FindResponse {
        objects,
        next,
        stale_ms: page.stale_ms,
    })
}

fn found_object(found: QueryMatch) -> Result<pb::FoundObject, ApiError> {
    Ok(pb::FoundObject {
        id: found.object.id,
        state: Some(object_state(found.object.tag)?),
        fields: object_messages::fields(found.fields),
        omitted: found.omitted,
    })
}

/// Counts objects.
pub(super) async fn count(
    state: &GatewayState,
    request: GrpcRequest<pb::CountRequest>,
) -> Result<pb::CountResponse, ApiError> {
    let GrpcRequest {
        message,
        caller,
        deadline,
        ..
    } = request;
    let class = ClassName::parse(&message.class_name)?;
    caller.check(Permission::InClass(Action::Read, &class))?;
    let consistency = consistency(message.consistency)?;
    let (counted, stale_ms) = object_count::count_objects(
        state,
        caller.name(),
        deadline.at,
        &class,
        message.conditions,
        consistency,
    )
    .await?;
    Ok(pb::CountResponse {
        count: counted.count,
        more: counted.more,
        stale_ms,
    })
}

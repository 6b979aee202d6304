//! `/classes/{class}/objects/{id}/fields`: reads and writes single fields as raw bytes, and lists the fields
//! of an object.

use std::future::ready;

use hyper::StatusCode;
use hyper::header::ETAG;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, FIELD_VALUE_BYTES_MAX};
use oprc_types::wire::{
    Answer, Consistency, FieldPage, FieldRead, FieldWrite, ListFields, Op, ReadField, WriteMode,
};
use prost::Message as _;
use tokio::time::Instant;

use crate::handlers::object_json::write_fields;
use crate::handlers::objects::{AppliedWrite, conditional, write_from_request};
use crate::http::api_error::ApiError;
use crate::http::request::body::RequestBody;
use crate::http::request::etag;
use crate::http::request::page_token;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{CONSISTENCY, Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, JSON, OCTETS, bytes, empty};
use crate::shared_state::GatewayState;

/// `GET .../fields/{key}`.
pub(crate) async fn read(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
) -> Result<ApiResponse, ApiError> {
    let consistency = Query::parse(context.query(), &[CONSISTENCY])?.consistency()?;
    let field = fetch(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        object,
        key,
        consistency,
    )
    .await?;
    let full = ready(Ok(bytes(StatusCode::OK, OCTETS, field.value)));
    conditional(context.headers(), field.tag, field.stale_ms, full).await
}

/// Reads a field from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
    consistency: Option<Consistency>,
) -> Result<FieldRead, ApiError> {
    let consistency = state.consistency(consistency);
    let operation = |revision| {
        Op::ReadField(ReadField {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            key: key.as_str().to_owned(),
            consistency: consistency as i32,
            revision,
            class_id: 0,
        })
    };
    let target = Target::object_read(class, object, consistency);
    match state
        .call(caller, target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Field(field) => Ok(field),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// `PUT .../fields/{key}`: the body becomes the value, independently of its media type. Responds with 201 if
/// this creates the object.
pub(crate) async fn write(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read(body, FIELD_VALUE_BYTES_MAX).await?;
    let field = FieldWrite {
        key: key.as_str().to_owned(),
        value: Some(body.bytes.clone()),
    };
    respond(write_from_request(context, class, object, WriteMode::Merge, vec![field]).await?)
}

/// `DELETE .../fields/{key}`.
pub(crate) async fn delete(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let field = FieldWrite {
        key: key.as_str().to_owned(),
        value: None,
    };
    respond(write_from_request(context, class, object, WriteMode::DeleteField, vec![field]).await?)
}

fn respond(write: AppliedWrite) -> Result<ApiResponse, ApiError> {
    let AppliedWrite { written, id } = write;
    let mut response = empty(if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::NO_CONTENT
    });
    if let Some(tag) = written.tag {
        response.headers_mut().insert(ETAG, etag::render(tag)?);
    }
    id.add_headers(response, written.replayed)
}

/// `GET .../fields`: a page of fields, ordered by key, with values in the same form as in the object
/// document.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    let wanted = Page::parse(context.query(), ListingKind::Field)?;
    let page = fetch_page(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        object,
        &wanted,
    )
    .await?;
    let last = page.items.last().filter(|_| page.more);
    let next = last.map(|last| page_token::encode(ListingKind::Field, &last.key));
    let FieldPage { tag, stale_ms, .. } = page;
    let answer_bytes = page.encoded_len();
    let full = context.encode(answer_bytes, move || {
        let text = write_fields(&page.items, next.as_deref());
        Ok(bytes(StatusCode::OK, JSON, text.into()))
    });
    conditional(context.headers(), tag, stale_ms, full).await
}

/// Reads a page of fields from the cluster.
pub(crate) async fn fetch_page(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    object: &ObjectId,
    page: &Page,
) -> Result<FieldPage, ApiError> {
    if page.prefix.len() > FIELD_KEY_BYTES_MAX || page.prefix.chars().any(char::is_control) {
        return Err(
            ApiError::invalid("the prefix is not the beginning of any field key").hint(format!(
                "send up to {FIELD_KEY_BYTES_MAX} bytes of UTF-8 without control characters"
            )),
        );
    }
    page.check_after(FIELD_KEY_BYTES_MAX)?;
    let consistency = state.consistency(page.consistency);
    let operation = |revision| {
        Op::ListFields(ListFields {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            prefix: page.prefix.clone(),
            after: page.after.clone(),
            limit: page.limit as u32,
            consistency: consistency as i32,
            revision,
            class_id: 0,
        })
    };
    let target = Target::object_read(class, object, consistency);
    match state
        .call(caller, target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Fields(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
}

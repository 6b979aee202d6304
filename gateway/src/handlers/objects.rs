//! `/classes/{class}/objects/{id}`: reads and writes whole objects as JSON documents. Each write is a turn on
//! the object's leader, which also checks the preconditions.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{ETAG, HeaderMap};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::{DECODED_ITEM_BYTES, REQUEST_BYTES_MAX};
use oprc_types::wire::{
    Answer, Consistency, FieldWrite, Object, ObjectAddress, Op, Precondition, Tag, WriteMode,
    WriteObject, Written,
};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

use crate::handlers::object_json::{WriteKind, read_object, write_object};
use crate::http::api_error::ApiError;
use crate::http::request::body::{DETACHED_BYTES_MAX, RequestBody, detached, reserve_expanded};
use crate::http::request::etag;
use crate::http::request::etag::ReadCondition;
use crate::http::request::idempotency_key::IdempotencyKey;
use crate::http::request::query_params::{CONSISTENCY, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, JSON, bytes, empty, json, with_staleness};
use crate::shared_state::GatewayState;

/// `GET .../objects/{id}`.
pub(crate) async fn read(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    let consistency = Query::parse(context.query(), &[CONSISTENCY])?.consistency()?;
    let found = fetch(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        object,
        consistency,
    )
    .await?;
    let Object { tag, stale_ms, .. } = found;
    let full = async move {
        let text = document(context.state, context.caller.name(), class, object, found).await?;
        Ok(bytes(StatusCode::OK, JSON, text))
    };
    conditional(context.headers(), tag, stale_ms, full).await
}

/// The JSON document of an object, for `caller`.
///
/// # Errors
/// `overloaded` if too many large responses wait for a thread.
pub(crate) async fn document(
    state: &GatewayState,
    caller: &str,
    class: &ClassName,
    object: &ObjectId,
    found: Object,
) -> Result<Bytes, ApiError> {
    let answer_bytes = found.encoded_len();
    let class = class.clone();
    let object = object.clone();
    let encode = move || {
        let text = write_object(&class, &object, found.tag.version, &found.fields);
        Ok(Bytes::from(text))
    };
    state.encoder.run(caller, answer_bytes, encode).await
}

/// Reads an object with all its fields from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    object: &ObjectId,
    consistency: Option<Consistency>,
) -> Result<Object, ApiError> {
    let consistency = state.consistency(consistency);
    let operation = |revision| {
        Op::ReadObject(ObjectAddress {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            consistency: consistency as i32,
            revision,
        })
    };
    let target = Target::object_read(class, object, consistency);
    match state
        .call(caller, target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::Object(found) => Ok(found),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// The response to a read: `full` with the `ETag` and the age of the data, or 304 if the client has this
/// version.
pub(crate) async fn conditional(
    headers: &HeaderMap,
    tag: Tag,
    stale_ms: Option<u64>,
    full: impl Future<Output = Result<ApiResponse, ApiError>>,
) -> Result<ApiResponse, ApiError> {
    let condition = etag::for_read(headers, tag)?;
    let mut response = match condition {
        ReadCondition::Send => full.await?,
        ReadCondition::NotModified => empty(StatusCode::NOT_MODIFIED),
    };
    response.headers_mut().insert(ETAG, etag::render(tag)?);
    Ok(with_staleness(response, stale_ms))
}

/// `PUT .../objects/{id}` replaces the object, `PATCH` changes some fields. Both create the object if needed.
pub(crate) async fn write(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    kind: WriteKind,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read_json(body, REQUEST_BYTES_MAX).await?;
    let fields = read_object(&body.bytes, class, object, kind)?;
    let mode = if kind == WriteKind::Replace {
        WriteMode::Replace
    } else {
        WriteMode::Merge
    };
    let AppliedWrite { written, id } =
        write_from_request(context, class, object, mode, fields).await?;
    let tag = written.tag.ok_or_else(ApiError::unexpected_answer)?;
    let status = if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let document = ObjectVersion {
        class: class.as_str(),
        id: object.as_str(),
        version: tag.version,
    };
    let mut response = json(status, &document)?;
    response.headers_mut().insert(ETAG, etag::render(tag)?);
    id.add_headers(response, written.replayed)
}

/// The version of an object after a write.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ObjectVersion<'a> {
    class: &'a str,
    id: &'a str,
    /// The number of commits.
    version: u64,
}

/// `DELETE .../objects/{id}`.
pub(crate) async fn delete(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let mode = WriteMode::Delete;
    let AppliedWrite { written, id } =
        write_from_request(context, class, object, mode, Vec::new()).await?;
    id.add_headers(empty(StatusCode::NO_CONTENT), written.replayed)
}

/// A write that took effect, with the key that identifies it.
pub(crate) struct AppliedWrite {
    pub(crate) written: Written,
    pub(crate) id: IdempotencyKey,
}

/// Writes an object with the preconditions and the idempotency key from the request's headers.
pub(crate) async fn write_from_request(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    mode: WriteMode,
    fields: Vec<FieldWrite>,
) -> Result<AppliedWrite, ApiError> {
    let id = IdempotencyKey::from_headers(context.headers(), context.caller.name())?;
    let write = ObjectWrite {
        mode,
        fields,
        precondition: etag::for_write(context.headers())?,
    };
    let written = apply_write(
        context.state,
        context.caller.name(),
        context.deadline.at,
        class,
        object,
        write,
        &id,
    )
    .await?;
    Ok(AppliedWrite { written, id })
}

/// A change of an object and its precondition.
pub(crate) struct ObjectWrite {
    pub(crate) mode: WriteMode,
    pub(crate) fields: Vec<FieldWrite>,
    pub(crate) precondition: Option<Precondition>,
}

/// Copies the values of a small write out of their request; see [`detached`].
fn with_detached_values(mut fields: Vec<FieldWrite>) -> Vec<FieldWrite> {
    let values = fields.iter().filter_map(|field| field.value.as_deref());
    if values.map(<[u8]>::len).sum::<usize>() <= DETACHED_BYTES_MAX {
        for field in &mut fields {
            field.value = field.value.take().map(detached);
        }
    }
    fields
}

/// The memory that a waiting write takes besides its body: the list of fields with their keys, and its copy in the present attempt.
fn decoded_bytes(fields: &[FieldWrite]) -> usize {
    let key_bytes: usize = fields.iter().map(|field| field.key.len()).sum();
    2 * (key_bytes + fields.len() * DECODED_ITEM_BYTES)
}

/// Writes an object for `caller`. Writes with the same `id` take effect once.
///
/// # Errors
/// `overloaded` if the caller has no memory for the fields; those of [`GatewayState::call`].
pub(crate) async fn apply_write(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    class: &ClassName,
    object: &ObjectId,
    write: ObjectWrite,
    id: &IdempotencyKey,
) -> Result<Written, ApiError> {
    let _memory = reserve_expanded(&state.admission, caller, decoded_bytes(&write.fields))?;
    let message = WriteObject {
        class: class.as_str().to_owned(),
        object: object.as_str().to_owned(),
        precondition: write.precondition,
        mode: write.mode as i32,
        fields: with_detached_values(write.fields),
        revision: 0,
        invocation: id.invocation.clone(),
        keyed: id.from_client,
        consistency: state.consistency(None) as i32,
        class_id: 0,
    };
    let operation = |revision| {
        Op::WriteObject(WriteObject {
            revision,
            ..message.clone()
        })
    };
    match state
        .call(
            caller,
            Target::Object(class, object),
            deadline,
            Idempotency::Deduplicated,
            operation,
        )
        .await
    {
        Ok(Answer::Written(written)) => Ok(written),
        Ok(_) => Err(ApiError::unexpected_answer()),
        Err(error) => Err(error.invocation(&id.invocation)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_write_does_not_keep_its_body() {
        let body = Bytes::from(vec![b'7'; DETACHED_BYTES_MAX + 1]);
        let write = |bytes| {
            let field = |value| FieldWrite {
                key: "k".into(),
                value: Some(value),
            };
            with_detached_values(vec![field(body.slice(..1)), field(body.slice(1..bytes))])
        };
        let _small = write(DETACHED_BYTES_MAX);
        assert!(body.is_unique());
        let _large = write(DETACHED_BYTES_MAX + 1);
        assert!(!body.is_unique());
    }
}

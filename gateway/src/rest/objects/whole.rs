//! Reads and writes whole objects as JSON documents.

use axum::http::header::{ETAG, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Tag, WriteMode, Written};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{
    ConsistencyParam, IdempotencyKey, Json, JsonText, Path, PreferLenient, Query, ReadCondition,
    ReadConditions, WriteCondition, etag, prefers_lenient, with_staleness,
};
use crate::operations::bulk_write::{BulkWriteRequest, BulkWriteResult, replace_objects};
use crate::operations::object_json::{ObjectDocument, WriteKind, WriteRequest};
use crate::operations::objects::{DeferredDeletion, ObjectWrite, apply_write, fetch};

/// The class and the object in a path.
pub(crate) type ObjectPath = Path<(ClassName, ObjectId)>;

/// Read an object with all its fields
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "readObject",
    params(ConsistencyParam, ReadConditions),
    responses(
        (status = 200, description = "The object.", body = ObjectDocument, headers(("ETag"), ("Oprc-Stale-Ms"))),
        (status = 304, description = "The client has the current version.", headers(("ETag"), ("Oprc-Stale-Ms")))))]
pub(crate) async fn read(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(consistency): Query<ConsistencyParam>,
    headers: HeaderMap,
) -> Result<Response> {
    let found = fetch(&context, &class, &object, consistency.get()).await?;
    let document = ObjectDocument::new(&class, &object, found.tag.version, &found.fields)?;
    conditional(
        &context,
        &headers,
        found.tag,
        found.stale_ms,
        Json(document),
    )
}

/// The response to a read: `full` with the `ETag` and the age of the data, or 304 if the client has
/// this version.
pub(super) fn conditional(
    context: &Context,
    headers: &HeaderMap,
    tag: Tag,
    stale_ms: Option<u64>,
    full: impl IntoResponse,
) -> Result<Response> {
    let history = etag::history(context);
    let mut response = match etag::for_read(headers, tag, history)? {
        ReadCondition::Send => full.into_response(),
        ReadCondition::NotModified => StatusCode::NOT_MODIFIED.into_response(),
    };
    response
        .headers_mut()
        .insert(ETAG, etag::render(tag, history)?);
    Ok(with_staleness(response, stale_ms))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WriteParams {
    /// Write values that do not fit the state that the class declares.
    #[param(default = false)]
    force: Option<bool>,
    /// Fire no triggers, as for a restore. This needs the scope `deploy` too.
    #[param(default = false)]
    skip_triggers: Option<bool>,
    /// Names a task with many writes, such as an import. The audit log has one record for all.
    #[param(min_length = 1, max_length = 1024)]
    batch: Option<String>,
}

impl WriteParams {
    /// # Errors
    /// Those of [`ObjectWrite::in_batch`].
    pub(super) fn apply(self, write: ObjectWrite) -> Result<ObjectWrite> {
        let force = self.force.unwrap_or_default();
        let write = write.skipping_triggers(self.skip_triggers.unwrap_or_default());
        write.forced(force).in_batch(self.batch)
    }
}

/// Replace all fields of an object; create it if needed
#[utoipa::path(put, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "replaceObject",
    params(WriteParams, WriteCondition, IdempotencyKey, PreferLenient), request_body = WriteRequest,
    responses(
        (status = 200, description = "The object was changed.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 201, description = "The object was created.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn replace(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(params): Query<WriteParams>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    headers: HeaderMap,
    JsonText(text): JsonText,
) -> Result<Response> {
    let write = ObjectWrite::of_document(&text, &class, &object, WriteKind::Replace)?;
    let write = params.apply(write)?.only_if(precondition);
    let write = write.lenient(prefers_lenient(&headers));
    let written = apply_write(&context, &class, &object, write, &id).await?;
    respond_with_version(&context, &class, &object, &written, id)
}

/// Set or delete some fields of an object; create it if needed
#[utoipa::path(patch, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "changeObject",
    params(WriteParams, WriteCondition, IdempotencyKey, PreferLenient), request_body = WriteRequest,
    responses(
        (status = 200, description = "The object was changed.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 201, description = "The object was created.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn change(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(params): Query<WriteParams>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    headers: HeaderMap,
    JsonText(text): JsonText,
) -> Result<Response> {
    let write = ObjectWrite::of_document(&text, &class, &object, WriteKind::Merge)?;
    let write = params.apply(write)?.only_if(precondition);
    let write = write.lenient(prefers_lenient(&headers));
    let written = apply_write(&context, &class, &object, write, &id).await?;
    respond_with_version(&context, &class, &object, &written, id)
}

/// Replace or create many objects
///
/// Each object is written as by a PUT, and succeeds or fails alone. The conditions and the
/// idempotency key apply to each object.
#[utoipa::path(post, path = "/api/v1/classes/{class}/writes", operation_id = "replaceObjects",
    params(WriteParams, WriteCondition, IdempotencyKey, PreferLenient), request_body = BulkWriteRequest,
    responses((status = 200, description = "The writes that have failed.", body = BulkWriteResult,
        headers(("Oprc-Invocation-Id"), ("Retry-After")))))]
pub(crate) async fn replace_many(
    context: Context,
    Path(class): Path<ClassName>,
    Query(params): Query<WriteParams>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    headers: HeaderMap,
    JsonText(text): JsonText,
) -> Result<Response> {
    let write = params.apply(ObjectWrite::new(WriteMode::Replace, Vec::new()))?;
    let write = write
        .only_if(precondition)
        .lenient(prefers_lenient(&headers));
    let result = Box::pin(replace_objects(&context, &class, &text, write, &id)).await?;
    let seconds = result.retry_after_ms.map(|ms| ms.div_ceil(1_000));
    let retry_after = seconds.map(|seconds| [(RETRY_AFTER, seconds)]);
    id.add_headers((retry_after, Json(result)).into_response(), false)
}

/// The version of an object after a write.
#[derive(Serialize, ToSchema)]
pub(crate) struct ObjectVersion<'a> {
    class: &'a str,
    id: &'a str,
    /// The number of commits.
    version: u64,
}

fn respond_with_version(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    written: &Written,
    id: IdempotencyKey,
) -> Result<Response> {
    let tag = written.tag.ok_or_else(ApiError::malformed_answer)?;
    let status = if written.created {
        StatusCode::CREATED
    } else {
        StatusCode::OK
    };
    let version = ObjectVersion {
        class: class.as_str(),
        id: object.as_str(),
        version: tag.version,
    };
    let response = (
        status,
        [(ETAG, etag::render(tag, etag::history(context))?)],
        Json(version),
    );
    id.add_headers(response.into_response(), written.replayed)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EraseParam {
    /// Also make the object's events, task output, stored results and dead letters unreadable. The
    /// object need not exist then.
    #[param(default = false)]
    erase: Option<bool>,
}

/// Delete an object
///
/// If the object has workflows, they are cancelled, and it is deleted when they have ended. The
/// request need not be repeated. Until then, changes by clients are refused with 409.
#[utoipa::path(delete, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "deleteObject",
    params(EraseParam, WriteCondition, IdempotencyKey),
    responses((status = 204, description = "The object was deleted.", headers(("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 202, description = "The deletion waits for workflows.", body = DeferredDeletion,
            headers(("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn delete(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(EraseParam { erase }): Query<EraseParam>,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
) -> Result<Response> {
    let write = ObjectWrite::of_deletion(erase.unwrap_or_default()).only_if(precondition);
    let written = apply_write(&context, &class, &object, write, &id).await?;
    let response = match DeferredDeletion::of(&class, &object, &written) {
        Some(deferred) => (StatusCode::ACCEPTED, Json(deferred)).into_response(),
        None => StatusCode::NO_CONTENT.into_response(),
    };
    id.add_headers(response, written.replayed)
}

//! Reads and writes whole objects as JSON documents. Each write is a turn on the object's leader,
//! which also checks the preconditions.

use std::collections::BTreeMap;

use axum::http::header::ETAG;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassId, ClassName, FieldKey, ObjectId};
use oprc_types::limits::KIB;
use oprc_types::wire::{
    AwaitedWorkflow, Consistency, FieldWrite, Object, ObjectAddress, Precondition, Tag, WriteMode,
    WriteObject, Written,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::json::{ObjectDocument, WriteKind, WriteRequest, read_object};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{
    ConsistencyParam, IdempotencyKey, Json, JsonText, Path, Query, ReadCondition, ReadConditions,
    WriteCondition, etag, with_staleness,
};

/// The values of a write up to this size are copied out of their request. The caches of a host keep
/// no larger ones.
const DETACHED_BYTES_MAX: usize = 256 * KIB;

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
    conditional(&headers, found.tag, found.stale_ms, Json(document))
}

/// Reads an object with all its fields from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    consistency: Option<Consistency>,
) -> Result<Object> {
    let consistency = context.state.consistency(consistency);
    let operation = |revision| ObjectAddress {
        class: class.to_string(),
        object: object.to_string(),
        consistency: consistency as i32,
        revision,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

/// The response to a read: `full` with the `ETag` and the age of the data, or 304 if the client has
/// this version.
pub(super) fn conditional(
    headers: &HeaderMap,
    tag: Tag,
    stale_ms: Option<u64>,
    full: impl IntoResponse,
) -> Result<Response> {
    let mut response = match etag::for_read(headers, tag)? {
        ReadCondition::Send => full.into_response(),
        ReadCondition::NotModified => StatusCode::NOT_MODIFIED.into_response(),
    };
    response.headers_mut().insert(ETAG, etag::render(tag)?);
    Ok(with_staleness(response, stale_ms))
}

/// Replace all fields of an object; create it if needed
#[utoipa::path(put, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "replaceObject",
    params(WriteCondition, IdempotencyKey), request_body = WriteRequest,
    responses(
        (status = 200, description = "The object was changed.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 201, description = "The object was created.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn replace(
    context: Context,
    Path((class, object)): ObjectPath,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    JsonText(text): JsonText,
) -> Result<Response> {
    let kind = WriteKind::Replace;
    write_document(&context, &class, &object, kind, precondition, id, &text).await
}

/// Set or delete some fields of an object; create it if needed
#[utoipa::path(patch, path = "/api/v1/classes/{class}/objects/{id}", operation_id = "changeObject",
    params(WriteCondition, IdempotencyKey), request_body = WriteRequest,
    responses(
        (status = 200, description = "The object was changed.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed"))),
        (status = 201, description = "The object was created.", body = ObjectVersion,
            headers(("ETag"), ("Oprc-Invocation-Id"), ("Idempotency-Replayed")))))]
pub(crate) async fn change(
    context: Context,
    Path((class, object)): ObjectPath,
    WriteCondition(precondition): WriteCondition,
    id: IdempotencyKey,
    JsonText(text): JsonText,
) -> Result<Response> {
    let kind = WriteKind::Merge;
    write_document(&context, &class, &object, kind, precondition, id, &text).await
}

/// Writes the object document in `text`, and responds with the new version.
async fn write_document(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    kind: WriteKind,
    precondition: Option<Precondition>,
    id: IdempotencyKey,
    text: &Bytes,
) -> Result<Response> {
    let write = ObjectWrite::of_document(text, class, object, kind)?.only_if(precondition);
    let written = apply_write(context, class, object, write, &id).await?;
    respond_with_version(class, object, &written, id)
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
    let response = (status, [(ETAG, etag::render(tag)?)], Json(version));
    id.add_headers(response.into_response(), written.replayed)
}

/// A deletion that takes effect when the object's workflows have ended.
#[derive(Serialize, ToSchema)]
pub(crate) struct DeferredDeletion {
    /// The ids of up to 100 workflows that it waits for.
    workflows: Vec<String>,
    /// The same for people, with a line for each workflow, and the remedy for a paused one.
    pub(crate) detail: String,
}

impl DeferredDeletion {
    /// `None` if the write has taken effect.
    pub(crate) fn of(class: &ClassName, object: &ObjectId, written: &Written) -> Option<Self> {
        if !written.is_deferred {
            return None;
        }

        let address = format!("{class}/{object}");
        let mut lines = vec![format!(
            "{address} will be deleted when its cancelled workflows have ended"
        )];
        let mut workflows = Vec::new();
        for AwaitedWorkflow {
            id,
            method,
            is_paused,
        } in &written.workflows
        {
            workflows.push(id.clone());
            lines.push(if *is_paused {
                format!(
                    "{id} ({method}) is paused. If it stays so, fix the cause and run \
                     `oprc work retry {address} {id}`, \
                     or skip its compensation with `oprc work cancel {address} {id} --force`"
                )
            } else {
                format!("{id} ({method}) has not ended yet")
            });
        }
        let detail = lines.join("\n");
        Some(Self { workflows, detail })
    }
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

/// A change of an object and its precondition.
pub(crate) struct ObjectWrite {
    pub(crate) mode: WriteMode,
    pub(crate) fields: Vec<FieldWrite>,
    /// When some of `fields` expire, in milliseconds since the Unix epoch.
    pub(crate) expires_at_ms: BTreeMap<String, u64>,
    pub(crate) object_expires_at_ms: Option<u64>,
    pub(crate) precondition: Option<Precondition>,
}

impl ObjectWrite {
    /// A write without a precondition, which sets no times of expiry.
    pub(crate) fn new(mode: WriteMode, fields: Vec<FieldWrite>) -> Self {
        Self {
            mode,
            fields,
            expires_at_ms: BTreeMap::new(),
            object_expires_at_ms: None,
            precondition: None,
        }
    }

    /// Writes the object document in `text`.
    ///
    /// # Errors
    /// Those of [`read_object`].
    pub(crate) fn of_document(
        text: &Bytes,
        class: &ClassName,
        object: &ObjectId,
        kind: WriteKind,
    ) -> Result<Self> {
        let document = read_object(text, class, object, kind)?;
        let mode = match kind {
            WriteKind::Replace => WriteMode::Replace,
            WriteKind::Merge => WriteMode::Merge,
        };
        Ok(Self {
            expires_at_ms: document.expires_at_ms,
            object_expires_at_ms: document.object_expires_at_ms,
            ..Self::new(mode, document.fields)
        })
    }

    /// Sets a field, or deletes it if `value` is `None`.
    pub(crate) fn of_field(key: &FieldKey, value: Option<Bytes>) -> Self {
        let mode = value
            .as_ref()
            .map_or(WriteMode::DeleteField, |_| WriteMode::Merge);
        let key = key.to_string();
        Self::new(mode, vec![FieldWrite { key, value }])
    }

    /// Deletes the object; see [`EraseParam`] for `erase`.
    pub(crate) fn of_deletion(erase: bool) -> Self {
        Self::new(WriteMode::of_deletion(erase), Vec::new())
    }

    /// The same write with this precondition.
    pub(crate) fn only_if(self, precondition: Option<Precondition>) -> Self {
        Self {
            precondition,
            ..self
        }
    }
}

/// Copies the values of a small write out of their request. A host in this process may keep them in
/// its cache, and counts only their length; a slice would keep the whole body.
fn with_detached_values(mut fields: Vec<FieldWrite>) -> Vec<FieldWrite> {
    let values = fields.iter().filter_map(|field| field.value.as_deref());
    if values.map(<[u8]>::len).sum::<usize>() <= DETACHED_BYTES_MAX {
        for field in &mut fields {
            field.value = field.value.as_deref().map(Bytes::copy_from_slice);
        }
    }
    fields
}

/// Writes an object. Writes with the same `id` take effect once.
///
/// # Errors
/// Those of [`Context::call`].
pub(crate) async fn apply_write(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    write: ObjectWrite,
    id: &IdempotencyKey,
) -> Result<Written> {
    let fields = with_detached_values(write.fields);
    let operation = |revision| WriteObject {
        class: class.to_string(),
        object: object.to_string(),
        precondition: write.precondition.clone(),
        mode: write.mode as i32,
        fields: fields.clone(),
        expires_at_ms: write.expires_at_ms.clone(),
        object_expires_at_ms: write.object_expires_at_ms,
        revision,
        invocation: id.invocation.clone(),
        keyed: id.from_client,
        consistency: context.state.consistency(None) as i32,
        class_id: ClassId::NONE,
    };
    let target = Target::Object(class, object);
    context
        .call(target, Idempotency::Idempotent, operation)
        .await
        .map_err(|error| error.invocation(&id.invocation))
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

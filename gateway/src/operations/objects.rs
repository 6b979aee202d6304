//! Reads and writes objects without their methods. Each write is a turn on the object's leader,
//! which also checks the preconditions.

use std::collections::BTreeMap;

use bytes::Bytes;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::id::{ClassId, ClassName, FieldKey, ObjectId};
use oprc_types::limits::KIB;
use oprc_types::version::Feature;
use oprc_types::wire::{
    AwaitedWorkflow, Consistency, FieldWrite, Object, ObjectAddress, Precondition, WriteMode,
    WriteObject, Written,
};
use serde::Serialize;
use utoipa::ToSchema;

use super::object_json::{WriteDocument, WriteKind, read_object};
use crate::audit::record_write;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::IdempotencyKey;

/// The values of a write up to this size are copied out of their request. The caches of a host keep
/// no larger ones.
const DETACHED_BYTES_MAX: usize = 256 * KIB;

/// The name of a batch.
const BATCH_BYTES_MAX: usize = KIB;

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

/// A change of an object and its precondition.
#[derive(Clone)]
pub(crate) struct ObjectWrite {
    pub(crate) mode: WriteMode,
    pub(crate) fields: Vec<FieldWrite>,
    /// When some of `fields` expire, in milliseconds since the Unix epoch.
    pub(crate) expires_at_ms: BTreeMap<String, u64>,
    pub(crate) object_expires_at_ms: Option<u64>,
    pub(crate) precondition: Option<Precondition>,
    /// The values are not checked against the declared state.
    force: bool,
    skips_triggers: bool,
    /// That check accepts all that a method can store.
    is_lenient: bool,
    /// What the audit log records in place of this write.
    pub(super) batch: Option<String>,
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
            force: false,
            skips_triggers: false,
            is_lenient: false,
            batch: None,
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
        Ok(Self::new(mode, Vec::new()).with_document(document))
    }

    /// The same write with the fields and the expiry times of `document`.
    pub(super) fn with_document(self, document: WriteDocument) -> Self {
        Self {
            fields: document.fields,
            expires_at_ms: document.expires_at_ms,
            object_expires_at_ms: document.object_expires_at_ms,
            ..self
        }
    }

    /// Sets a field, or deletes it if `value` is `None`.
    pub(crate) fn of_field(key: &FieldKey, value: Option<Bytes>) -> Self {
        let mode = value
            .as_ref()
            .map_or(WriteMode::DeleteField, |_| WriteMode::Merge);
        let key = key.to_string();
        Self::new(mode, vec![FieldWrite { key, value }])
    }

    /// Deletes the object. `erase` also makes its events and stored results unreadable.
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

    /// The same write, which with `force` is not checked against the declared state.
    pub(crate) fn forced(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// The same write, which with `skips_triggers` fires no triggers.
    pub(crate) fn skipping_triggers(self, skips_triggers: bool) -> Self {
        Self {
            skips_triggers,
            ..self
        }
    }

    /// The same write, whose values with `is_lenient` come from a backup or an export.
    pub(crate) fn lenient(self, is_lenient: bool) -> Self {
        Self { is_lenient, ..self }
    }

    /// The same write as a part of the batch with this name.
    ///
    /// # Errors
    /// `invalid` for a name that is empty or too long.
    pub(crate) fn in_batch(self, batch: Option<String>) -> Result<Self> {
        if (batch.as_ref()).is_some_and(|name| !(1..=BATCH_BYTES_MAX).contains(&name.len())) {
            let detail = format!("the name of a batch has 1 to {BATCH_BYTES_MAX} bytes");
            return Err(ApiError::invalid(detail));
        }
        Ok(Self { batch, ..self })
    }

    /// Checks the options of the write against the caller and the active cluster version.
    ///
    /// # Errors
    /// Those of [`check_skipping_triggers`].
    pub(super) async fn check_options(
        &mut self,
        context: &Context,
        class: &ClassName,
    ) -> Result<()> {
        if self.skips_triggers {
            Box::pin(check_skipping_triggers(context, class)).await?;
        }
        if self.is_lenient {
            let version = context.load_catalog().await?.version();
            self.is_lenient = version.has(Feature::StoredValueChecks);
        }
        Ok(())
    }

    /// The request to a host, without the revision of the class.
    pub(super) fn into_request(
        self,
        context: &Context,
        class: &ClassName,
        object: &ObjectId,
        id: &IdempotencyKey,
    ) -> WriteObject {
        WriteObject {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            precondition: self.precondition,
            mode: self.mode as i32,
            fields: self.fields,
            expires_at_ms: self.expires_at_ms,
            object_expires_at_ms: self.object_expires_at_ms,
            force: self.force,
            skips_triggers: self.skips_triggers,
            is_lenient: self.is_lenient,
            revision: 0,
            invocation: id.invocation.clone(),
            keyed: id.from_client,
            consistency: context.state.consistency(None) as i32,
            class_id: ClassId::NONE,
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
/// Those of [`ObjectWrite::check_options`], [`record_write`], [`Context::admit_call`] and
/// [`send_write`].
pub(crate) async fn apply_write(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    mut write: ObjectWrite,
    id: &IdempotencyKey,
) -> Result<Written> {
    write.check_options(context, class).await?;
    let batch = write.batch.take();
    let request = write.into_request(context, class, object, id);
    record_write(context, class, &request, batch.as_deref()).await?;

    let written = async {
        let _permit = context.admit_call(class).await?;
        send_write(context, class, object, request).await
    };
    (written.await).map_err(|error| error.invocation(&id.invocation))
}

/// Sends a write that is recorded and admitted to the leader of its object.
///
/// # Errors
/// Those of [`crate::state::GatewayState::call`].
pub(super) async fn send_write(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    mut request: WriteObject,
) -> Result<Written> {
    request.fields = with_detached_values(request.fields);
    let operation = |revision| WriteObject {
        revision,
        ..request.clone()
    };
    let (target, deadline) = (Target::Object(class, object), context.deadline.at);
    (context
        .state
        .call(target, deadline, Idempotency::Idempotent, operation))
    .await
}

/// Checks that the caller may write without the triggers of `class`. Triggers can enforce rules,
/// such as an audit trail, so only a caller who could remove them by a deployment may skip them.
///
/// # Errors
/// `denied`; `conflict` if the active cluster version lacks the feature.
async fn check_skipping_triggers(context: &Context, class: &ClassName) -> Result<()> {
    context
        .caller
        .check(Permission::InClass(Action::Deploy, class))?;
    let active = context.load_catalog().await?.version();
    Ok(active.require(Feature::ObjectCopies, "a write without triggers")?)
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

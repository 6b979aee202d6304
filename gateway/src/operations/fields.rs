//! Reads single fields, and pages of the fields of an object.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassId, ClassName, FieldKey, ObjectId};
use oprc_types::limits::FIELD_KEY_BYTES_MAX;
use oprc_types::version::Feature;
use oprc_types::wire::{Consistency, FieldPage, FieldRead, ListFields, ReadField};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::object_json::FieldValue;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Listing, ListingKind, Page};

/// A field of an object.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Field)]
pub struct FieldDocument {
    pub key: String,
    pub value: FieldValue,
    /// When the field expires, in milliseconds since the Unix epoch; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
}

/// A page of the fields of an object.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct FieldListing {
    pub items: Vec<FieldDocument>,
    /// The cursor of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
    /// When the object expires unless it is written before; absent for never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_expires_at_ms: Option<u64>,
    /// The number of timers and delayed messages that the object's methods have set. Only the last
    /// page of a listing with `exact` has it, from cluster version 33 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timers: Option<u64>,
}

impl FieldListing {
    /// # Errors
    /// Those of `to_json`, which converts each value.
    pub(crate) fn new(page: &FieldPage, to_json: fn(&[u8]) -> Result<FieldValue>) -> Result<Self> {
        let items = page.items.iter().map(|field| {
            to_json(&field.value).map(|value| FieldDocument {
                expires_at_ms: page.expires_at_ms.get(&field.key).copied(),
                key: field.key.clone(),
                value,
            })
        });
        let items = items.collect::<Result<_, _>>()?;

        let position = |last: &FieldDocument| last.key.clone();
        let Listing { items, next } = Listing::page(ListingKind::Field, items, page.more, position);
        Ok(Self {
            items,
            next,
            object_expires_at_ms: page.object_expires_at_ms,
            timers: page.timers,
        })
    }
}

/// Reads a field from the cluster, by default with the gateway's consistency.
pub(crate) async fn fetch(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    key: &FieldKey,
    consistency: Option<Consistency>,
) -> Result<FieldRead> {
    let consistency = context.state.consistency(consistency);
    let operation = |revision| ReadField {
        session: None,
        class: class.to_string(),
        object: object.to_string(),
        key: key.to_string(),
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

/// Reads a page of fields from the cluster. With `counts_timers`, the last page also has the number
/// of the object's timers, if the active cluster version has that feature.
pub(crate) async fn fetch_page(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    page: &Page,
    counts_timers: bool,
) -> Result<FieldPage> {
    if page.prefix.len() > FIELD_KEY_BYTES_MAX || page.prefix.chars().any(char::is_control) {
        return Err(
            ApiError::invalid("no valid field key can begin with this prefix").hint(format!(
                "send up to {FIELD_KEY_BYTES_MAX} bytes of UTF-8 without control characters"
            )),
        );
    }
    page.check_after(FIELD_KEY_BYTES_MAX)?;
    let consistency = context.state.consistency(page.consistency);
    let counts_timers = counts_timers
        && context
            .load_catalog()
            .await?
            .version()
            .has(Feature::ObjectCopies);
    let operation = |revision| ListFields {
        counts_timers,
        class: class.to_string(),
        object: object.to_string(),
        prefix: page.prefix.clone(),
        after: page.after.clone(),
        limit: page.limit as u32,
        consistency: consistency as i32,
        revision,
        class_id: ClassId::NONE,
    };
    let target = Target::object_read(class, object, consistency);
    context.call(target, Idempotency::Safe, operation).await
}

//! `/classes/{class}/objects/{id}/timers`: lists and cancels the timers that an object has set.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::wire::{CancelTimer, ListTimers, Timer};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::whole::ObjectPath;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query};

/// A message with a name that is not due yet.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Timer)]
pub struct TimerDocument {
    pub name: String,
    /// Milliseconds since the Unix epoch.
    pub due_at_ms: u64,
    /// The receiving class.
    pub class: String,
    /// The receiving object; null for a function.
    pub object: Option<String>,
    pub method: String,
}

impl From<Timer> for TimerDocument {
    fn from(timer: Timer) -> Self {
        Self {
            name: timer.name,
            due_at_ms: timer.due_ms,
            class: timer.class,
            object: Some(timer.object).filter(|object| !object.is_empty()),
            method: timer.method,
        }
    }
}

/// List the timers that an object has set, ordered by name
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/timers", operation_id = "listTimers", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<TimerDocument>)))]
pub(crate) async fn list(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<TimerDocument>>> {
    let page = page.page(ListingKind::Timer)?;
    let operation = |revision| ListTimers {
        class: class.to_string(),
        object: object.to_string(),
        after: page.after.clone(),
        limit: page.limit as u32,
        revision,
    };
    let target = Target::Object(&class, &object);
    let page = context.call(target, Idempotency::Safe, operation).await?;
    let items = page.items.into_iter().map(TimerDocument::from).collect();
    let name = |last: &TimerDocument| last.name.clone();
    Ok(Json(Listing::page(
        ListingKind::Timer,
        items,
        page.more,
        name,
    )))
}

/// Cancel a timer
#[utoipa::path(delete, path = "/api/v1/classes/{class}/objects/{id}/timers/{timer}", operation_id = "cancelTimer",
    responses((status = 204, description = "The timer was cancelled.")))]
pub(crate) async fn cancel(
    context: Context,
    Path((class, object, name)): Path<(ClassName, ObjectId, FieldKey)>,
) -> Result<StatusCode> {
    let operation = |revision| CancelTimer {
        class: class.to_string(),
        object: object.to_string(),
        name: name.to_string(),
        revision,
    };
    let target = Target::Object(&class, &object);
    context.call(target, Idempotency::None, operation).await?;
    Ok(StatusCode::NO_CONTENT)
}

//! `/classes/{class}/objects/{id}/timers`: lists and cancels the timers that an object has set.

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::wire::{Answer, CancelTimer, ListTimers, Op, Timer};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty, json};

/// A message with a name that is not due yet.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Timer")]
pub(crate) struct TimerDocument {
    name: String,
    /// Milliseconds since the Unix epoch.
    due_at_ms: u64,
    /// The receiving class.
    class: String,
    /// The receiving object; null for a function.
    object: Option<String>,
    method: String,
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

/// `GET .../timers`: ordered by name.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    let page = Page::parse(context.query(), ListingKind::Timer)?;
    let operation = |revision| {
        Op::ListTimers(ListTimers {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            after: page.after.clone(),
            limit: page.limit as u32,
            revision,
        })
    };
    let target = Target::Object(class, object);
    match context
        .call(target, Idempotency::Natural, operation)
        .await?
    {
        Answer::Timers(timers) => {
            let bytes = timers.encoded_len();
            let items: Vec<TimerDocument> =
                timers.items.into_iter().map(TimerDocument::from).collect();
            let page = Listing::page(ListingKind::Timer, items, timers.more, |last| {
                last.name.clone()
            });
            let encode = move || Ok(json(StatusCode::OK, &page)?);
            context.encode(bytes, encode).await
        }
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// `DELETE .../timers/{name}`.
pub(crate) async fn cancel(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    name: &FieldKey,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let operation = |revision| {
        Op::CancelTimer(CancelTimer {
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            name: name.as_str().to_owned(),
            revision,
        })
    };
    let target = Target::Object(class, object);
    match context.call(target, Idempotency::None, operation).await? {
        Answer::TimerCancelled(_) => Ok(empty(StatusCode::NO_CONTENT)),
        _ => Err(ApiError::unexpected_answer()),
    }
}

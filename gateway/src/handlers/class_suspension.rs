//! `/classes/{class}/read-only` and `/classes/{class}/quarantine/{method}`: PUT begins a suspension, and DELETE ends it.

use hyper::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::id::{ClassName, MethodName};
use oprc_types::wire::{Answer, ChangeSuspension, Op, Revision};

use crate::handlers::audit::change_catalog;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty};

/// Makes a class read-only, or quarantines a method, or ends that. Responds once this gateway has the new revision of the class, so
/// that the client's next call is refused, or runs again.
pub(crate) async fn change(
    context: &RequestContext<'_>,
    class: &ClassName,
    method: Option<&MethodName>,
    suspended: bool,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let deadline = context.deadline.at;
    context
        .state
        .load_catalog(deadline)
        .await?
        .check_suspensions()?;
    let change = ChangeSuspension {
        class: class.as_str().to_owned(),
        method: method.map(|method| method.as_str().to_owned()),
        suspended,
    };
    let answer = change_catalog(
        context,
        Op::ChangeSuspension(change),
        deadline,
        Idempotency::Natural,
    )
    .await?;
    let Answer::SuspensionChanged(Revision { revision }) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(revision, None, deadline)
        .await
    {
        tracing::warn!(%class, "this gateway has not received the new suspension of the class yet");
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

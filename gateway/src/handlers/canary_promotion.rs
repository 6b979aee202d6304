//! `POST /classes/{class}/promote`: makes the canary the only version of the class.

use oprc_types::id::ClassName;
use oprc_types::wire::{Op, Promotion};

use crate::handlers::deploy::redeploy;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::ApiResponse;

/// `POST .../promote`. Responds like a deployment.
pub(crate) async fn promote(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    redeploy(
        context,
        class,
        Op::Promote(Promotion {
            class: class.as_str().to_owned(),
            scopes: context.caller.deployment_scopes(),
        }),
    )
    .await
}

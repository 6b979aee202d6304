//! Whether the process runs and can serve calls, and its metrics.

use axum::response::Response;
use oprc_telemetry::metrics::CONTENT_TYPE;
use oprc_types::error::{Code, Execution};
use serde::Serialize;
use utoipa::ToSchema;

use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, bytes};

/// The state of the gateway.
#[derive(Serialize, ToSchema)]
pub(crate) struct Health {
    /// `ok` or `ready`.
    status: &'static str,
    /// In the response of `/readyz`, true if `oprc dev` or `oprc test-server` has started this
    /// server; otherwise absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    development: bool,
}

/// Check that the gateway responds
#[utoipa::path(get, path = "/healthz", responses((status = 200, description = "The gateway responds.", body = Health)))]
pub(crate) async fn health() -> Json<Health> {
    Json(Health {
        status: "ok",
        development: false,
    })
}

/// Check that the gateway can serve calls
///
/// It can if it has a current catalog and reaches a majority of working hosts in some partition,
/// until it shuts down.
#[utoipa::path(get, path = "/readyz", operation_id = "readiness",
    responses((status = 200, description = "The gateway can serve calls.", body = Health)))]
pub(crate) async fn ready(context: Context) -> Result<Json<Health>> {
    context.state.check_ready()?;
    Ok(Json(Health {
        status: "ready",
        development: context.state.config.made_up_users.is_some(),
    }))
}

/// Read the metrics of this process for Prometheus
#[utoipa::path(get, path = "/metrics",
    responses((status = 200, description = "The metrics.", body = String, content_type = CONTENT_TYPE)))]
pub(crate) async fn metrics(context: Context) -> Result<Response> {
    // concurrent requests share one page, so this needs no limit
    match context.state.metrics_page.text().await {
        Ok(text) => Ok(bytes(CONTENT_TYPE, text.to_string())),
        Err(error) => {
            Err(ApiError::new(Code::Internal, error.to_string()).execution(Execution::NotRun))
        }
    }
}

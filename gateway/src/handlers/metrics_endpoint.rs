//! `GET /metrics`: the metrics of this process in the text format of Prometheus.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use oprc_telemetry::metrics::CONTENT_TYPE;
use oprc_types::error::{Code, Execution};

use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::response::{ApiResponse, bytes};
use crate::shared_state::GatewayState;

/// `GET /metrics`. Concurrent requests share one page, so that this needs no admission control.
pub(crate) async fn read(
    state: &GatewayState,
    query: Option<&str>,
) -> Result<ApiResponse, ApiError> {
    Query::parse(query, &[])?;
    match state.metrics_page.text().await {
        Ok(text) => {
            let text = Bytes::copy_from_slice(text.as_bytes());
            Ok(bytes(
                StatusCode::OK,
                HeaderValue::from_static(CONTENT_TYPE),
                text,
            ))
        }
        Err(error) => {
            Err(ApiError::new(Code::Internal, error.to_string()).execution(Execution::NotRun))
        }
    }
}

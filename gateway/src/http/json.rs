//! JSON documents in requests and responses.

use axum::body::Bytes;
use axum::extract::{FromRequest, OptionalFromRequest, Request};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use oprc_types::error::{Code, Execution};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::body::aborted;
use super::media_type::{expect_json, json_text};
use super::response::{JSON, bytes};
use crate::error::{ApiError, Result};

/// As axum's `Json`, with the errors of the gateway. It also accepts the media types that `curl -d`
/// and `fetch` send by default.
///
/// `Option<Json<T>>` is `None` for an empty body.
pub(crate) struct Json<T>(pub(crate) T);

/// The text of a JSON body, for a handler that parses it without copies.
pub(crate) struct JsonText(pub(crate) Bytes);

impl<S: Sync> FromRequest<S> for JsonText {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self> {
        let (parts, body) = request.into_parts();
        let body = body.collect().await.map_err(|error| aborted(&error))?;
        expect_json(&parts.headers)?;
        json_text(&parts.headers, &body.to_bytes()).map(Self)
    }
}

impl<S: Sync, T: DeserializeOwned> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self> {
        let JsonText(text) = JsonText::from_request(request, &()).await?;
        serde_json::from_slice(&text).map(Self).map_err(|error| {
            ApiError::invalid(format!("invalid request body: {error}"))
                .hint("see /openapi.json for the members of the body")
        })
    }
}

impl<S: Sync, T: DeserializeOwned> OptionalFromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Option<Self>> {
        if axum::body::HttpBody::is_end_stream(request.body()) {
            return Ok(None);
        }
        <Self as FromRequest<()>>::from_request(request, &())
            .await
            .map(Some)
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        match serde_json::to_vec(&self.0) {
            Ok(text) => bytes(JSON, text),
            Err(error) => {
                let error = ApiError::new(
                    Code::Internal,
                    format!("cannot serialize the response: {error}"),
                );
                error.execution(Execution::Unknown).into_response()
            }
        }
    }
}

//! `POST /classes/{class}/rollback`: deploys an earlier version of the class again, with a new version
//! number.

use oprc_types::id::ClassName;
use oprc_types::wire::{Op, Rollback};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::handlers::deploy::redeploy;
use crate::http::api_error::ApiError;
use crate::http::request::body::RequestBody;
use crate::http::request::media_type::json_text;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::ApiResponse;

/// Maximum size of the request body.
const BODY_BYTES_MAX: usize = 1_024;

/// The version to deploy again. The whole body is optional.
#[derive(Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RollbackRequest {
    /// The version number; by default the version before the current one.
    #[schemars(range(min = 1))]
    to: Option<u64>,
}

impl RollbackRequest {
    fn parse(body: &[u8]) -> Result<Self, ApiError> {
        if body.trim_ascii().is_empty() {
            return Ok(Self::default());
        }
        // serde would also accept an array with the members in order
        let is_object = body.trim_ascii_start().starts_with(b"{");
        let parsed = if is_object {
            serde_json::from_slice(body)
        } else {
            Err(serde::de::Error::custom("it is not a JSON object"))
        };
        let request: Self = parsed.map_err(|error| {
            ApiError::invalid(format!("invalid request body: {error}"))
                .hint("send {\"to\": VERSION}, or no body for the previous version")
        })?;
        if request.to == Some(0) {
            return Err(ApiError::invalid(
                "to = 0 is not allowed: the first version is 1",
            ));
        }
        Ok(request)
    }
}

/// `POST .../rollback`. Responds like a deployment.
pub(crate) async fn roll_back(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read(body, BODY_BYTES_MAX).await?;
    let RollbackRequest { to } =
        RollbackRequest::parse(&json_text(context.headers(), &body.bytes)?)?;
    let scopes = context.caller.deployment_scopes();
    let rollback = Rollback {
        class: class.as_str().to_owned(),
        version: to,
        scopes,
    };
    redeploy(context, class, Op::RollBack(rollback)).await
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn version_is_optional_and_malformed_bodies_are_rejected() {
        for body in ["", " \n", "{}", "{\"to\": null}"] {
            assert_eq!(
                RollbackRequest::parse(body.as_bytes()).unwrap(),
                RollbackRequest { to: None },
                "{body}"
            );
        }
        assert_eq!(
            RollbackRequest::parse(b"{\"to\": 3}").unwrap(),
            RollbackRequest { to: Some(3) }
        );
        for body in [
            "3",
            "[3]",
            "{\"to\": \"3\"}",
            "{\"to\": 0}",
            "{\"to\": -1}",
            "{\"version\": 3}",
            "{",
            "null",
        ] {
            assert!(RollbackRequest::parse(body.as_bytes()).is_err(), "{body}");
        }
    }
}

//! The handlers that give one class a new version: a deployment, a rollback, and the promotion of a
//! canary. Each does what its counterpart in `project.rs` does for a project of one class.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use oprc_types::id::ClassName;
use oprc_types::wire::{Promotion, Rollback};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::preview::DeploymentPreview;
use super::query::{DeployOptions, LimitParams, ManifestParams};
use super::request::DeployForm;
use super::result::{DeployResult, ProjectResult};
use super::status::DeploymentDocument;
use super::submit::{self, Outcome, redeploy};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Octets, Path, Prefer, Query};

/// What a deployment has deployed, or what it would change.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum DeployOutcome {
    Deployed(DeployResult),
    Preview(DeploymentPreview),
}

/// Deploy a class
///
/// The body is either the component, with the manifest's settings in the query, or a multipart body
/// with the component and the manifest.
///
/// With `canary`, the version serves only a percentage of the class's objects until it is promoted
/// or rolled back. Until then, deployments without `canary` are rejected.
#[utoipa::path(put, path = "/api/v1/classes/{class}", operation_id = "deployClass",
    params(ManifestParams, DeployOptions, Prefer, LimitParams),
    request_body(content((Octets = "application/wasm"), (DeployForm = "multipart/form-data"))),
    responses((status = 200, description = "Nothing changed, or the result of `dry_run`.", body = DeployOutcome),
        (status = 201, description = "The version was deployed.", body = DeployResult),
        (status = 202, description = "With `Prefer: respond-async`: the state of the deployment, which may be `done` already.",
            body = DeploymentDocument, headers(("Location"), ("Preference-Applied")))))]
pub(crate) async fn deploy(
    context: Context,
    Path(class): Path<ClassName>,
    Query(options): Query<DeployOptions>,
    Query(settings): Query<ManifestParams>,
    request: Request,
) -> Result<Response> {
    let manifest = settings.manifest(request.uri())?;
    match submit::deploy(&context, Some(&class), manifest, &options, request).await? {
        Outcome::Deployed(result) => Ok(respond(result)),
        Outcome::Planned {
            mut classes,
            refusal,
        } => match refusal {
            Some(problem) => Err(problem.into()),
            None => Ok(Json(classes.pop().map(DeployOutcome::Preview)).into_response()),
        },
        Outcome::Accepted(response) => Ok(response),
    }
}

/// Responds with the only class of `result`.
fn respond(mut result: ProjectResult) -> Response {
    let status = result.status();
    let outcome = result.classes.pop().map(DeployOutcome::Deployed);
    (status, Json(outcome)).into_response()
}

/// The version to deploy again. The whole body is optional.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RollbackRequest {
    /// The version number; by default the version before the current one.
    #[schema(minimum = 1)]
    to: Option<u64>,
}

/// Deploy an earlier version again, or end the canary
#[utoipa::path(post, path = "/api/v1/classes/{class}/rollback", operation_id = "rollBackClass", request_body = Option<RollbackRequest>,
    responses((status = 200, description = "Nothing changed.", body = DeployResult),
        (status = 201, description = "The version was deployed, with a new number.", body = DeployResult)))]
pub(crate) async fn roll_back(
    context: Context,
    Path(class): Path<ClassName>,
    request: Option<Json<RollbackRequest>>,
) -> Result<Response> {
    let version = request.and_then(|Json(request)| request.to);
    if version == Some(0) {
        let detail = "to = 0 is not allowed: the first version is 1";
        return Err(ApiError::invalid(detail));
    }
    let op = Rollback {
        classes: vec![class.to_string()],
        version,
        scopes: context.caller.deployment_scopes(),
    };
    redeploy(&context, op).await.map(respond)
}

/// Make the canary the only version of a class
#[utoipa::path(post, path = "/api/v1/classes/{class}/promote", operation_id = "promoteCanary",
    responses((status = 201, description = "The canary was promoted.", body = DeployResult)))]
pub(crate) async fn promote(context: Context, Path(class): Path<ClassName>) -> Result<Response> {
    let classes = vec![class.to_string()];
    let scopes = context.caller.deployment_scopes();
    redeploy(&context, Promotion { classes, scopes })
        .await
        .map(respond)
}

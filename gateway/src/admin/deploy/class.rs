//! `PUT /classes/{class}`: does what `project.rs` does, for a project of one class.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use oprc_types::id::ClassName;
use serde::Serialize;
use utoipa::ToSchema;

use super::preview::DeploymentPreview;
use super::query::DeployOptions;
use super::request::DeployForm;
use super::result::{DeployResult, ProjectResult};
use super::status::DeploymentDocument;
use super::submit::{self, Outcome};
use crate::context::Context;
use crate::error::Result;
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
/// The body is either the component, or a multipart body with the component and the manifest.
/// Without a manifest, a deployed class keeps the settings of its last one.
///
/// With `canary`, the version serves only a percentage of the class's objects until it is promoted
/// or rolled back. Until then, deployments without `canary` are rejected.
#[utoipa::path(put, path = "/api/v1/classes/{class}", operation_id = "deployClass",
    params(DeployOptions, Prefer),
    request_body(content((Octets = "application/wasm"), (DeployForm = "multipart/form-data"))),
    responses((status = 200, description = "Nothing changed, or the result of `dry_run`.", body = DeployOutcome),
        (status = 201, description = "The version was deployed.", body = DeployResult),
        (status = 202, description = "With `Prefer: respond-async`: the state of the deployment, which may be `done` already.",
            body = DeploymentDocument, headers(("Location"), ("Preference-Applied")))))]
pub(crate) async fn deploy(
    context: Context,
    Path(class): Path<ClassName>,
    Query(options): Query<DeployOptions>,
    request: Request,
) -> Result<Response> {
    match submit::deploy(&context, Some(&class), &options, request).await? {
        Outcome::Deployed(result) => Ok(respond(result)),
        Outcome::Planned {
            mut classes,
            refusal,
            ..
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

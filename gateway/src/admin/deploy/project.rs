//! `/deployments`: the handlers that give the classes of a project new versions, all at once.

use std::collections::BTreeSet;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use oprc_types::access::Action;
use oprc_types::error::excerpt;
use oprc_types::id::ClassName;
use oprc_types::version::Feature;
use oprc_types::wire::{Promotion, Rollback};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::preview::ProjectPlan;
use super::query::DeployOptions;
use super::request::DeployForm;
use super::result::ProjectResult;
use super::status::DeploymentDocument;
use super::submit::{self, Outcome, check_consent, redeploy};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result, problem_document};
use crate::http::{Json, Prefer, Query};

/// What a deployment has deployed, or what it would do.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum ProjectOutcome {
    Deployed(ProjectResult),
    Planned(ProjectPlan),
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Selection {
    /// Deploy only this class of the manifest. Without a name in the manifest, it is required.
    class: Option<String>,
}

/// Deploy the classes of a project
///
/// All classes of the manifest get their new versions at the same moment, or none does. New indexes
/// are built before that. A refusal has the reasons of all classes. The caller needs the scope
/// `deploy` for each class.
#[utoipa::path(post, path = "/api/v1/deployments", operation_id = "deployProject",
    params(Selection, DeployOptions, Prefer),
    request_body(content((DeployForm = "multipart/form-data"))),
    responses((status = 200, description = "Nothing changed, or the result of `dry_run`.", body = ProjectOutcome),
        (status = 201, description = "The versions were deployed.", body = ProjectResult),
        (status = 202, description = "With `Prefer: respond-async`: the state of the deployment, which may be `done` already.",
            body = DeploymentDocument, headers(("Location"), ("Preference-Applied")))))]
pub(crate) async fn deploy(
    context: Context,
    Query(Selection { class }): Query<Selection>,
    Query(options): Query<DeployOptions>,
    request: Request,
) -> Result<Response> {
    let class = class.as_deref().map(ClassName::parse).transpose()?;
    let outcome = submit::deploy(&context, class.as_ref(), &options, request).await;
    let subject = class.as_ref().map_or("project", ClassName::as_str);
    let outcome = outcome.map_err(|error| error.on("deploy", subject))?;
    Ok(match outcome {
        Outcome::Deployed(result) => respond(result),
        Outcome::Planned {
            classes,
            refusal,
            warnings,
        } => {
            let refusal = refusal.as_ref().and_then(problem_document);
            let plan = ProjectPlan {
                classes,
                refusal,
                warnings,
            };
            Json(ProjectOutcome::Planned(plan)).into_response()
        }
        Outcome::Accepted(response) => response,
    })
}

/// What to roll back.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RollbackRequest {
    /// The caller needs the scope `deploy` for each.
    classes: BTreeSet<String>,
    /// For a single class, the version to deploy again; by default the one before the current one.
    #[schema(minimum = 1)]
    to: Option<u64>,
    /// The fields in which the earlier code may drop newer members, each as `CLASS.FIELD`.
    #[serde(default)]
    lose_state: Vec<String>,
    /// Switch even if waiting workflows would pause in that code.
    #[serde(default)]
    pause_workflows: bool,
    /// Switch even if that code would reject waiting timers or messages.
    #[serde(default)]
    fail_messages: bool,
    /// The changes that do not refuse the switch, by their names in the hint of the refusal.
    #[serde(default)]
    accept: Vec<String>,
}

/// What to promote.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PromotionRequest {
    /// The caller needs the scope `deploy` for each.
    classes: BTreeSet<String>,
    /// Switch even if waiting workflows would pause in that code.
    #[serde(default)]
    pause_workflows: bool,
    /// Switch even if that code would reject waiting timers or messages.
    #[serde(default)]
    fail_messages: bool,
    /// The changes that do not refuse the switch, by their names in the hint of the refusal.
    #[serde(default)]
    accept: Vec<String>,
}

/// Undo the last deployment of a project, or deploy an earlier version of a class again
///
/// The classes that were changed last get their previous versions at the same moment, or lose their
/// canaries. Classes that this change has left alone or has created stay as they are. If that
/// change was a rollback, the request fails with `conflict` unless it has `to`.
#[utoipa::path(post, path = "/api/v1/deployments/rollback", operation_id = "rollBackProject", request_body = RollbackRequest,
    responses((status = 200, description = "Nothing changed.", body = ProjectResult),
        (status = 201, description = "The versions were deployed, with new numbers.", body = ProjectResult)))]
pub(crate) async fn roll_back(
    context: Context,
    Json(RollbackRequest {
        classes,
        to,
        lose_state,
        pause_workflows,
        fail_messages,
        accept,
    }): Json<RollbackRequest>,
) -> Result<Response> {
    let result = async {
        let op = Rollback {
            classes: authorized(&context, &classes)?,
            version: to,
            scopes: context.caller.deployment_scopes(),
            pause_workflows,
            fail_messages,
            lose_state,
            accepted: accept,
        };
        check_consent(&context, &op.accepted).await?;
        if !op.lose_state.is_empty() {
            let version = context.load_catalog().await?.version();
            version.require(Feature::StoredValueChecks, "a rollback with lose_state")?;
        }
        if to == Some(0) {
            let detail = "to = 0 is not allowed: the first version is 1";
            return Err(ApiError::invalid(detail));
        }
        if to.is_some() && classes.len() > 1 {
            let detail = "the member `to` is only for a single class, because each class has its \
                          own version numbers";
            return Err(ApiError::invalid(detail).hint("name one class, or omit to"));
        }
        redeploy(&context, op).await.map(respond)
    };
    result
        .await
        .map_err(|error| error.on("roll back", subject(&classes)))
}

/// Promote all canaries of a project at the same moment
#[utoipa::path(post, path = "/api/v1/deployments/promote", operation_id = "promoteProject", request_body = PromotionRequest,
    responses((status = 201, description = "The canaries were promoted.", body = ProjectResult)))]
pub(crate) async fn promote(
    context: Context,
    Json(PromotionRequest {
        classes,
        pause_workflows,
        fail_messages,
        accept,
    }): Json<PromotionRequest>,
) -> Result<Response> {
    let result = async {
        let op = Promotion {
            classes: authorized(&context, &classes)?,
            scopes: context.caller.deployment_scopes(),
            pause_workflows,
            fail_messages,
            accepted: accept,
        };
        check_consent(&context, &op.accepted).await?;
        redeploy(&context, op).await.map(respond)
    };
    result
        .await
        .map_err(|error| error.on("promote", subject(&classes)))
}

/// Returns the names, if there are any and the caller may deploy each of these classes.
fn authorized(context: &Context, classes: &BTreeSet<String>) -> Result<Vec<String>> {
    if classes.is_empty() {
        return Err(ApiError::invalid("member classes names no class"));
    }
    for class in classes {
        let class = ClassName::parse(class)?;
        context.check(Permission::InClass(Action::Deploy, &class))?;
    }
    Ok(classes.iter().cloned().collect())
}

/// The subject of an error about these classes.
fn subject(classes: &BTreeSet<String>) -> String {
    match classes.first() {
        Some(class) if classes.len() == 1 => excerpt(class).to_string(),
        _ => "project".to_owned(),
    }
}

fn respond(result: ProjectResult) -> Response {
    (result.status(), Json(ProjectOutcome::Deployed(result))).into_response()
}

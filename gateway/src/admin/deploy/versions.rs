//! The handlers that give a class a new version: a deployment, a rollback, and the promotion of a
//! canary.
//!
//! The gateway buffers an uploaded component and sends it to a host, which compiles, checks and
//! deploys it. If the host fails, the gateway tries another one. It responds once it has the new
//! revision of the catalog, so that the client's next call runs the new code. With
//! `Prefer: respond-async`, it responds with the state of the deployment instead.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::limits::{DEADLINE_MS_MAX, DEPLOY_MS_MAX};
use oprc_types::wire::{
    Deploy, DeployAnswer, DeployCanary, Deployed, Operation, PreviewDeployment, Promotion, Rollback,
};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout, timeout_at};
use utoipa::ToSchema;

use super::component::Component;
use super::preview::DeploymentPreview;
use super::query::{DeployOptions, LimitParams, ManifestParams};
use super::request::{DeployForm, read_body};
use super::result::DeployResult;
use super::status::{self, DeploymentDocument, DeploymentId};
use crate::admin::requests::await_revision;
use crate::audit::{audited, change_catalog};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Octets, Path, Prefer, Query, accepted, prefers_async, timed_out};

/// Number of further hosts that the gateway tries.
const OTHER_HOSTS_MAX: usize = 2;

/// How long the gateway keeps a component that the host has received, to send it to another one if
/// that host fails. A long compilation must not occupy the memory for request bodies.
const RESEND_TIME: Duration = Duration::from_secs(10);

/// Time that a deployment has to finish when the gateway stops. A compilation can take much longer.
const SHUTDOWN_TIME: Duration = Duration::from_secs(3);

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
    options.check()?;
    let respond_async = prefers_async(request.headers());
    let upload = with_time(&context, context.state.config.upload_ms);
    let body = read_body(&context, &class, settings.manifest(request.uri())?, request);
    let body = timeout_at(upload.deadline.at, body).await;
    let (component, mut manifest) = body.map_err(|_| timed_out())??;

    // the key can have been revoked during the upload
    context.check(Permission::InClass(Action::Deploy, &class))?;
    let _permit = context.state.limits.admin_requests.take(1)?;
    let caller = &context.caller;
    caller.limit_deployment(&class, &mut manifest.settings)?;
    let deploy = Deploy {
        class: class.to_string(),
        digest: component.digest.clone(),
        settings: manifest.settings,
        force: options.force,
        respond_async,
    };
    let (host, answer) = match options.canary {
        canary_percent if options.dry_run => {
            let op = Box::new(PreviewDeployment {
                deploy,
                canary_percent,
            });
            let (_, checked) = send_deployment(&context, &upload, component, op).await?;
            let view = context.state.catalog();
            let preview = DeploymentPreview::new(view.class(class.as_str()), &checked.class);
            return Ok(Json(DeployOutcome::Preview(preview)).into_response());
        }
        Some(percent) => {
            let op = Box::new(DeployCanary { deploy, percent });
            send_deployment(&context, &upload, component, op).await?
        }
        None => send_deployment(&context, &upload, component, Box::new(deploy)).await?,
    };

    // the default deadline can have passed during the upload and the compilation
    let context = with_time(&context, DEADLINE_MS_MAX);
    match answer {
        DeployAnswer::Deployed(deployed) => Ok(respond(&context, &deployed, Some(host)).await),
        DeployAnswer::Accepted(state) => {
            let number = state.number;
            let id = DeploymentId { host, number };
            let state = status::respond(&context, &class, id, state).await;
            accepted(state, format!("/api/v1/classes/{class}/deployments/{id}"))
        }
    }
}

/// The same request with at least `ms` from now, unless the client has set its deadline.
fn with_time(context: &Context, ms: u64) -> Context {
    context.until(context.deadline.with_default_ms(ms))
}

/// Runs [`deploy_on_any_host`] with a description for the audit log, until the gateway stops.
async fn send_deployment<O: Operation>(
    context: &Context,
    upload: &Context,
    component: Component,
    op: O,
) -> Result<(NodeId, O::Answer)> {
    let op = audited(context, op)?;
    let deployment = Box::pin(deploy_on_any_host(context, upload, component, &op));
    unless_stopped(context, deployment).await
}

/// Sends the component and then `op` to the catalog's leader, or to another host if that one fails.
/// Returns the host with its answer.
///
/// `upload` is the request with the deadline for sending the component.
async fn deploy_on_any_host<O: Operation>(
    context: &Context,
    upload: &Context,
    component: Component,
    op: &O,
) -> Result<(NodeId, O::Answer)> {
    let cluster = &context.state.cluster;
    let upload_deadline = upload.deadline.at;
    let mut failed_hosts = BTreeSet::new();
    loop {
        let host = cluster.choose_host(&failed_hosts, upload_deadline).await?;
        let result = match component.send(upload, host).await {
            Ok(()) => {
                // the time for the compilation starts after the upload
                let compilation = with_time(context, DEPLOY_MS_MAX);
                let call = compilation.call(Target::Node(host), Idempotency::None, |_| op.clone());
                let mut answer = Box::pin(call);
                let Ok(result) = timeout(RESEND_TIME, &mut answer).await else {
                    drop(component);
                    return Ok((host, answer.await?));
                };
                result
            }
            // an upload alone deploys nothing
            Err(error) => Err(error.execution(Execution::NotRun)),
        };
        failed_hosts.insert(host);
        let has_other_host = failed_hosts.len() <= OTHER_HOSTS_MAX
            && !context.state.live_hosts().is_subset(&failed_hosts);
        match result {
            Err(error) if has_other_host && can_retry_elsewhere(error.problem()) => {}
            result => return Ok((host, result?)),
        }
    }
}

/// Whether the deployment had no effect, and failed for a reason that does not apply to other
/// hosts.
fn can_retry_elsewhere(problem: &Problem) -> bool {
    let of_one_host = [Code::Unavailable, Code::NoQuorum, Code::NotLeader];
    problem.execution() == Execution::NotRun && of_one_host.contains(&problem.kind())
}

/// Waits for a deployment, but only [`SHUTDOWN_TIME`] longer once the gateway stops.
async fn unless_stopped<T>(
    context: &Context,
    deployment: impl Future<Output = Result<T>>,
) -> Result<T> {
    let stopped = async {
        context.state.shutdown.cancelled().await;
        sleep(SHUTDOWN_TIME).await;
    };
    tokio::select! {
        result = deployment => result,
        () = stopped => Err(ApiError::new(Code::Unavailable, "the gateway is stopping")
            .execution(Execution::Unknown)
            .hint("deploy again: a deployment that has taken effect is not repeated")),
    }
}

/// Responds once this gateway knows the version. `host` is known to have it.
async fn respond(context: &Context, deployed: &Deployed, host: Option<NodeId>) -> Response {
    await_revision(context, deployed.revision, host).await;
    let status = if deployed.unchanged {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    let outcome = DeployOutcome::Deployed(DeployResult::new(deployed));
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
        class: class.to_string(),
        version,
        scopes: context.caller.deployment_scopes(),
    };
    redeploy(&context, op).await
}

/// Make the canary the only version of a class
#[utoipa::path(post, path = "/api/v1/classes/{class}/promote", operation_id = "promoteCanary",
    responses((status = 201, description = "The canary was promoted.", body = DeployResult)))]
pub(crate) async fn promote(context: Context, Path(class): Path<ClassName>) -> Result<Response> {
    let class = class.to_string();
    let scopes = context.caller.deployment_scopes();
    redeploy(&context, Promotion { class, scopes }).await
}

/// Deploys a component that the cluster already has.
async fn redeploy(
    context: &Context,
    op: impl Operation<Answer = Box<Deployed>>,
) -> Result<Response> {
    // a host may have to fetch and compile the component first
    let context = with_time(context, DEPLOY_MS_MAX);
    let answer = Box::pin(change_catalog(&context, op, Idempotency::None));
    let deployed = unless_stopped(&context, answer).await?;
    Ok(respond(&context, &deployed, None).await)
}

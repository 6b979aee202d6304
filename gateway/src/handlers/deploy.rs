//! `PUT /classes/{class}`: deploys a component. The gateway buffers it and sends it to a host, which
//! compiles, checks and deploys it. If the host fails, the gateway tries another one. It responds once it has
//! the new revision of the catalog, so that the client's next call runs the new code. With `Prefer: respond-async`, it
//! responds with the state of the deployment instead.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::limits::{COMPONENT_BYTES_MAX, DEADLINE_MS_MAX, DEPLOY_MS_MAX, MANIFEST_BYTES_MAX};
use oprc_types::manifest::Manifest;
use oprc_types::wire::{Answer, Deploy, DeployCanary, Deployed, Op, PreviewDeployment};
use tokio::time::{Instant, sleep, timeout};

use crate::handlers::async_invocations::prefers_async;
use crate::handlers::audit::{audited, change_catalog};
use crate::handlers::component_upload::{ComponentUpload, UploadedComponent};
use crate::handlers::deploy_result::DeployResult;
use crate::handlers::manifest_params::{DeployOptions, expect_name, manifest_from_query};
use crate::handlers::{deployment_preview, deployment_status};
use crate::http::api_error::ApiError;
use crate::http::request::body::{RequestBody, too_large};
use crate::http::request::media_type::content_type;
use crate::http::request::multipart::MultipartReader;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};
use crate::shared_state::GatewayState;

/// Allowance for boundaries and part headers in a multipart body.
const MULTIPART_EXTRA_BYTES: usize = 64 * 1024;
/// Number of further hosts that the gateway tries.
const OTHER_HOSTS_MAX: usize = 2;
/// How long the gateway keeps a component that the host has received, to send it to another one if that host fails. A long
/// compilation must not occupy the memory for request bodies.
const RESEND_TIME: Duration = Duration::from_secs(10);
/// Time that a deployment has to finish when the gateway stops. A compilation can take much longer.
const SHUTDOWN_TIME: Duration = Duration::from_secs(3);

/// A deployment as the client requested it.
struct DeployRequest {
    component: UploadedComponent,
    manifest: Manifest,
    options: DeployOptions,
}

/// `PUT /classes/{class}`.
pub(crate) async fn deploy(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    let deadline = context
        .deadline
        .with_default_ms(context.state.config.upload_ms);
    let mut request = match content_type(context.headers()).as_str() {
        "multipart/form-data" => read_multipart(context, class, body, deadline).await?,
        // `application/x-www-form-urlencoded` is curl's default; the host checks the content in any case
        ""
        | "application/wasm"
        | "application/octet-stream"
        | "application/x-www-form-urlencoded" => {
            read_component(context, class, body, deadline).await?
        }
        other => {
            return Err(ApiError::unsupported_media_type(
                other,
                "application/wasm, multipart/form-data",
            ));
        }
    };
    context.recheck_permission(context.permission)?;
    context
        .caller
        .limit_deployment(class, &mut request.manifest.settings)?;
    let is_dry_run = request.options.dry_run;
    let deployment = Box::pin(deploy_on_any_host(context, class, request, deadline));
    let (host, answer) = unless_stopped(context.state, deployment).await?;
    let deployed = match answer {
        Answer::Deployed(deployed) => deployed,
        Answer::Deployment(status) => {
            return deployment_status::respond_accepted(context, class, host, status).await;
        }
        _ => return Err(ApiError::unexpected_answer()),
    };
    if is_dry_run {
        let current = context.state.catalog().classes.get(class.as_str()).cloned();
        let preview = move || deployment_preview::respond(current.as_deref(), &deployed);
        return context.describe(preview).await;
    }
    let deadline = context.deadline.with_default_ms(DEADLINE_MS_MAX);
    if !context
        .state
        .wait_for_revision(deployed.revision, Some(host), deadline)
        .await
    {
        tracing::warn!(%class, "this gateway has not received the deployed version yet");
    }
    context.describe(move || respond(&deployed)).await
}

/// Deploys on the catalog's leader, or on another host if that one fails. Returns the host, too.
async fn deploy_on_any_host(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut request: DeployRequest,
    deadline: Instant,
) -> Result<(NodeId, Answer), ApiError> {
    let mut failed_hosts = BTreeSet::new();
    loop {
        let host = context.state.choose_host(&failed_hosts, deadline).await?;
        match deploy_on(context, host, class, &mut request, deadline).await {
            Ok(answer) => return Ok((host, answer)),
            Err(error)
                if can_retry_elsewhere(error.problem())
                    && request.component.can_be_sent()
                    && failed_hosts.len() < OTHER_HOSTS_MAX =>
            {
                failed_hosts.insert(host);
                if context.state.live_hosts().is_subset(&failed_hosts) {
                    return Err(error);
                }
            }
            Err(error) => return Err(error),
        }
    }
}

/// Waits for a deployment, but only [`SHUTDOWN_TIME`] longer once the gateway stops.
async fn unless_stopped<T>(
    state: &GatewayState,
    deployment: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let stopped = async {
        state.shutdown.cancelled().await;
        sleep(SHUTDOWN_TIME).await;
    };
    tokio::select! {
        result = deployment => result,
        () = stopped => Err(ApiError::new(Code::Unavailable, "the gateway is stopping")
            .execution(Execution::Unknown)
            .hint("deploy again: a deployment that has taken effect is not repeated")),
    }
}

async fn deploy_on(
    context: &RequestContext<'_>,
    host: NodeId,
    class: &ClassName,
    request: &mut DeployRequest,
    deadline: Instant,
) -> Result<Answer, ApiError> {
    // an old host would ignore what it does not know of the settings
    context
        .state
        .load_catalog(deadline)
        .await?
        .check_settings(&request.manifest.settings)?;
    let digest = request
        .component
        .send(
            context.state,
            host,
            context.caller.deployable_classes(),
            deadline,
        )
        .await
        .map_err(|error| {
            match error.problem().kind() {
                // an upload alone deploys nothing
                Code::Unavailable | Code::NoQuorum | Code::Deadline => {
                    error.execution(Execution::NotRun)
                }
                _ => error,
            }
        })?;
    // the time for the compilation starts after the upload
    let deadline = context.deadline.with_default_ms(DEPLOY_MS_MAX);
    let deploy = Deploy {
        class: class.as_str().to_owned(),
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        settings: request.manifest.settings.clone(),
        force: request.options.force,
        deployable: context.caller.deployable_classes(),
        respond_async: prefers_async(context.headers()),
    };
    let op = match request.options {
        DeployOptions {
            dry_run: true,
            canary,
            ..
        } => Op::PreviewDeployment(Box::new(PreviewDeployment {
            deploy,
            canary_percent: canary,
        })),
        DeployOptions { canary: None, .. } => {
            audited(context, Op::Deploy(Box::new(deploy))).await?
        }
        DeployOptions {
            canary: Some(percent),
            ..
        } => {
            audited(
                context,
                Op::DeployCanary(Box::new(DeployCanary { deploy, percent })),
            )
            .await?
        }
    };
    let answer =
        context
            .state
            .call_admitted(Target::Node(host), deadline, Idempotency::None, |_| {
                op.clone()
            });
    let mut answer = Box::pin(answer); // it is large
    if let Ok(answer) = timeout(RESEND_TIME, &mut answer).await {
        return answer;
    }
    request.component.release();
    answer.await
}

/// Whether the deployment had no effect, and failed for a reason that does not apply to other hosts.
fn can_retry_elsewhere(problem: &Problem) -> bool {
    problem.execution() == Execution::NotRun
        && matches!(
            problem.kind(),
            Code::Unavailable | Code::NoQuorum | Code::NotLeader
        )
}

/// Deploys a component that the cluster already has, for a rollback or a promotion. Responds like [`deploy`].
pub(crate) async fn redeploy(
    context: &RequestContext<'_>,
    class: &ClassName,
    op: Op,
) -> Result<ApiResponse, ApiError> {
    // a host may have to fetch and compile the component first
    let deadline = context.deadline.with_default_ms(DEPLOY_MS_MAX);
    let answer = Box::pin(change_catalog(context, op, deadline, Idempotency::None)); // it is large
    let answer = unless_stopped(context.state, answer).await?;
    let Answer::Deployed(deployed) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(deployed.revision, None, deadline)
        .await
    {
        tracing::warn!(%class, "this gateway has not received the deployed version yet");
    }
    context.describe(move || respond(&deployed)).await
}

fn respond(deployed: &Deployed) -> Result<ApiResponse, ApiError> {
    let status = if deployed.unchanged {
        StatusCode::OK
    } else {
        StatusCode::CREATED
    };
    Ok(json(status, &DeployResult::new(deployed))?)
}

/// Reads a body that consists of the component. The query contains the manifest.
async fn read_component(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut body: RequestBody,
    deadline: Instant,
) -> Result<DeployRequest, ApiError> {
    let query = context.query().map(str::to_owned);
    let parse = move || manifest_from_query(query.as_deref());
    let manifest = context.describe(parse).await?;
    let options = DeployOptions::beside_manifest(context.query())?;
    expect_name(&manifest, class)?;
    check_declared_size(&body, COMPONENT_BYTES_MAX)?;
    let mut upload = ComponentUpload::new(&context.state.admission, context.caller.name());
    while let Some(chunk) = body.next_chunk(deadline).await? {
        upload.push(chunk)?;
    }
    Ok(DeployRequest {
        component: upload.finish()?,
        manifest,
        options,
    })
}

/// Reads a body with the part `component` and optionally the part `manifest`, in any order.
async fn read_multipart(
    context: &RequestContext<'_>,
    class: &ClassName,
    body: RequestBody,
    deadline: Instant,
) -> Result<DeployRequest, ApiError> {
    let options = DeployOptions::without_manifest(context.query())?;
    check_declared_size(
        &body,
        COMPONENT_BYTES_MAX + MANIFEST_BYTES_MAX + MULTIPART_EXTRA_BYTES,
    )?;
    let mut parts = MultipartReader::new(context.headers(), body, deadline).await?;
    let mut component = None;
    let mut manifest = None;
    while let Some(mut part) = parts.next_part().await? {
        match part.name() {
            "component" if component.is_none() => {
                let mut upload =
                    ComponentUpload::new(&context.state.admission, context.caller.name());
                while let Some(chunk) = part.next_chunk().await? {
                    upload.push(chunk)?;
                }
                component = Some(upload.finish()?);
            }
            "manifest" if manifest.is_none() => {
                let text = part.text(MANIFEST_BYTES_MAX).await?;
                let parse = move || Manifest::parse(&text).map_err(ApiError::from);
                let parsed = context.describe(parse).await?;
                expect_name(&parsed, class)?;
                manifest = Some(parsed);
            }
            name @ ("component" | "manifest") => {
                return Err(ApiError::invalid(format!(
                    "the body contains the part {name:?} twice"
                )));
            }
            name => {
                return Err(ApiError::invalid(format!("unknown part {name:?}"))
                    .hint("send a part named component, and optionally one named manifest"));
            }
        }
    }
    match component {
        Some(component) => Ok(DeployRequest {
            component,
            manifest: manifest.unwrap_or_default(),
            options,
        }),
        None => Err(
            ApiError::invalid("the multipart body has no part named component")
                .hint("send the .wasm file as part component: curl -F component=@FILE.wasm"),
        ),
    }
}

/// Rejects a body with a too large `Content-Length` before reading it.
fn check_declared_size(body: &RequestBody, bytes_max: usize) -> Result<(), ApiError> {
    match body.declared_bytes() {
        Some(declared) if declared > bytes_max as u64 => Err(too_large(COMPONENT_BYTES_MAX)),
        _ => Ok(()),
    }
}

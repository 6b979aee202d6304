//! Sends deployments, rollbacks and promotions to a host, for one class or for several.
//!
//! The gateway buffers the uploaded components and sends them to a host, which compiles, checks and
//! deploys them. If the host fails, the gateway tries another one. It responds once it has the new
//! revision of the catalog, so that the client's next call runs the new code. With
//! `Prefer: respond-async`, it responds with the state of the deployment instead.

use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use oprc_mesh::cluster_client::{Attempts, Candidates, Idempotency, Target, no_host};
use oprc_types::access::Action;
use oprc_types::catalog::Class;
use oprc_types::consent::check_accepted;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::limits::{DEADLINE_MS_MAX, DEPLOY_MS_MAX};
use oprc_types::wire::{
    ClassDeployment, Deploy, DeployAnswer, DeployedClasses, Operation, PreviewDeployment,
};
use tokio::time::{sleep, timeout_at};

use super::component::Component;
use super::preview::DeploymentPreview;
use super::query::DeployOptions;
use super::request::{Upload, UploadedClass, read_body};
use super::result::ProjectResult;
use super::status::{self, DeploymentId};
use crate::admin::requests::await_revision;
use crate::audit::{audited, change_catalog};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{accepted, prefers_async, timed_out};

/// Number of hosts that the gateway tries.
const HOSTS_MAX: usize = 3;

/// The gateway keeps a component that the host has received, to send it to another host if that
/// host stops or fails. At this interval, it checks whether it can spare the memory.
const MEMORY_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A long compilation gives up its components if more than this part of the memory for request
/// bodies is in use.
const SPARE_MEMORY_DIVISOR: usize = 4;

/// Time that a deployment has to finish when the gateway stops. A compilation can take much longer.
const SHUTDOWN_TIME: Duration = Duration::from_secs(3);

/// How the request of a deployment ends.
pub(super) enum Outcome {
    Deployed(ProjectResult),
    /// Of a dry run.
    Planned {
        classes: Vec<DeploymentPreview>,
        refusal: Option<Problem>,
        warnings: Vec<String>,
    },
    /// The response with the state of a deployment that continues.
    Accepted(Response),
}

/// Reads a deployment as [`read_body`] does, and runs it.
pub(super) async fn deploy(
    context: &Context,
    class: Option<&ClassName>,
    options: &DeployOptions,
    request: Request,
) -> Result<Outcome> {
    options.check()?;
    check_consent(context, &options.accept).await?;
    let respond_async = prefers_async(request.headers());
    let upload = with_time(context, context.state.config.upload_ms);
    let body = read_body(context, class, request);
    let body = timeout_at(upload.deadline.at, body).await;
    let Upload {
        components,
        classes,
        has_manifest,
    } = body.map_err(|_| timed_out())??;

    let first = classes[0].name.clone();
    let classes = classes
        .into_iter()
        .map(|class| authorize(context, class, has_manifest));
    let mut deploy = Deploy {
        classes: classes.collect::<Result<_>>()?,
        force: options.force,
        canary_percent: options.canary,
        respond_async,
        pause_workflows: options.pause_workflows,
        fail_messages: options.fail_messages,
        reversible: options.reversible,
        unconfine: options.unconfine,
        accepted: options.accept.clone(),
    };
    options.add_consents(&mut deploy.classes)?;
    let _permit = context.state.limits.admin_requests.take(None, 1)?;
    let hosts = unless_stopped(context, deploying_hosts(&upload, &deploy.classes[0])).await;
    let hosts = hosts.map_err(|error| error.execution(Execution::NotRun))?;

    if options.dry_run {
        let op = Box::new(PreviewDeployment { deploy });
        let (_, plan) = send_deployment(context, &upload, hosts, components, op).await?;
        let view = context.state.catalog();
        let preview =
            |class: &Class| DeploymentPreview::new(view.class(&class.name), class, &context.caller);
        return Ok(Outcome::Planned {
            classes: plan.classes.iter().map(preview).collect(),
            refusal: plan.refusal,
            warnings: plan.warnings,
        });
    }
    let (host, answer) =
        send_deployment(context, &upload, hosts, components, Box::new(deploy)).await?;

    // the default deadline can have passed during the upload and the compilation
    let context = with_time(context, DEADLINE_MS_MAX);
    match answer {
        DeployAnswer::Deployed(deployed) => {
            await_revision(&context, deployed.revision(), Some(host)).await;
            Ok(Outcome::Deployed(ProjectResult::new(
                &deployed,
                &context.caller,
            )))
        }
        DeployAnswer::Accepted(state) => {
            let number = state.number;
            let id = DeploymentId { host, number };
            let state = status::respond(&context, &first, id, state).await;
            let location = format!("/api/v1/classes/{first}/deployments/{id}");
            accepted(state, location).map(Outcome::Accepted)
        }
    }
}

/// Checks the names in the option `accept`. A host of an older release would ignore them.
pub(super) async fn check_consent(context: &Context, accepted: &[String]) -> Result<()> {
    if !accepted.is_empty() {
        check_accepted(accepted, context.load_catalog().await?.version())?;
    }
    Ok(())
}

/// Limits a class to what its deployer may reach. Without a manifest, it keeps its settings.
fn authorize(
    context: &Context,
    class: UploadedClass,
    has_manifest: bool,
) -> Result<ClassDeployment> {
    // the key can have been revoked during the upload
    context.check(Permission::InClass(Action::Deploy, &class.name))?;
    let mut settings = match context.state.catalog().class(class.name.as_str()) {
        Some(current) if !has_manifest => current.settings.of_manifest(),
        _ => class.manifest.settings,
    };
    context
        .caller
        .limit_deployment(&class.name, &mut settings)?;

    // Here, because a host of an older release would ignore what it does not know.
    let active = context.state.catalog().version();
    settings.check_version(active)?;
    for index in &settings.indexes {
        index.check_version(active)?;
    }
    Ok(ClassDeployment {
        class: class.name.to_string(),
        digest: class.digest,
        settings,
        lose_state: Vec::new(),
        keeps_settings: !has_manifest,
    })
}

/// Deploys components that the cluster already has.
pub(super) async fn redeploy(
    context: &Context,
    op: impl Operation<Answer = DeployedClasses>,
) -> Result<ProjectResult> {
    // hosts may have to fetch and compile the components first
    let context = with_time(context, DEPLOY_MS_MAX);
    let answer = Box::pin(change_catalog(&context, op, Idempotency::None));
    let deployed = unless_stopped(&context, answer).await?;
    await_revision(&context, deployed.revision(), None).await;
    Ok(ProjectResult::new(&deployed, &context.caller))
}

/// The same request with at least `ms` from now, unless the client has set its deadline.
fn with_time(context: &Context, ms: u64) -> Context {
    context.until(context.deadline.with_default_ms(ms))
}

/// The reachable hosts of the grid of `class`, the catalog's leader first. A deployment needs space
/// on its host, and runs code of the class there. If the grid has no hosts at all, any host can say
/// why the deployment is refused.
async fn deploying_hosts(upload: &Context, class: &ClassDeployment) -> Result<Vec<NodeId>> {
    let state = &upload.state;
    let mut hosts = state.cluster.catalog_hosts(upload.deadline.at).await?;

    let view = state.catalog();
    let will_serve = |node| view.will_serve_class(node, &class.class, &class.settings);
    if view.nodes.iter().any(|node| will_serve(NodeId(node.id))) {
        hosts.retain(|host| will_serve(*host));
    }
    Ok(hosts)
}

/// Runs [`deploy_on_any_host`] with a description for the audit log, until the gateway stops.
async fn send_deployment<O: Operation>(
    context: &Context,
    upload: &Context,
    hosts: Vec<NodeId>,
    components: Vec<Component>,
    op: O,
) -> Result<(NodeId, O::Answer)> {
    let op = audited(context, op)?;
    let deployment = Box::pin(deploy_on_any_host(context, upload, hosts, components, &op));
    unless_stopped(context, deployment).await
}

/// Sends the components and then `op` to the first of `hosts`, or to another one if that fails.
/// Returns the host with its answer.
///
/// `upload` is the request with the deadline for sending the components.
async fn deploy_on_any_host<O: Operation>(
    context: &Context,
    upload: &Context,
    mut hosts: Vec<NodeId>,
    components: Vec<Component>,
    op: &O,
) -> Result<(NodeId, O::Answer)> {
    let mut attempts = Attempts::new(&context.state.mesh);
    let mut last_error = ApiError::from(no_host());
    for number in 1..=HOSTS_MAX {
        let Some(host) = attempts.choose(&hosts, Idempotency::None) else {
            break;
        };
        hosts.retain(|other| *other != host);
        if number == HOSTS_MAX {
            hosts.clear(); // so that the last upload is not cancelled
        }

        let others = || Candidates::AnyOf(hosts.clone());
        let sending = Box::pin(send_all(&components, upload, host));
        let sent = attempts
            .wait(host, Idempotency::Safe, others, sending)
            .await;
        let result = match sent.map_err(ApiError::from).flatten() {
            Ok(()) => {
                // the time for the compilation starts after the upload
                let compilation = with_time(context, DEPLOY_MS_MAX);
                let call = compilation.call(Target::Node(host), Idempotency::None, |_| op.clone());
                let mut answer = Box::pin(call);
                tokio::select! {
                    result = &mut answer => result,
                    () = memory_is_needed(context) => {
                        drop(components);
                        return Ok((host, answer.await?));
                    }
                }
            }
            // an upload alone deploys nothing
            Err(error) => Err(error.execution(Execution::NotRun)),
        };
        match result {
            Err(error) if can_retry_elsewhere(error.problem()) => last_error = error,
            result => return Ok((host, result?)),
        }
    }
    Err(last_error)
}

/// Ends at the first check at which requests use much of the memory for their bodies.
async fn memory_is_needed(context: &Context) {
    let memory = &context.state.limits.body_memory;
    loop {
        sleep(MEMORY_CHECK_INTERVAL).await;
        if memory.in_use() > memory.units_max() / SPARE_MEMORY_DIVISOR {
            return;
        }
    }
}

async fn send_all(components: &[Component], upload: &Context, host: NodeId) -> Result<()> {
    for component in components {
        component.send(upload, host).await?;
    }
    Ok(())
}

/// Whether the deployment had no effect, and failed for a reason that does not apply to other
/// hosts.
fn can_retry_elsewhere(problem: &Problem) -> bool {
    let of_one_host = [
        Code::Unavailable,
        Code::NoQuorum,
        Code::NotLeader,
        Code::DiskFull,
    ];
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

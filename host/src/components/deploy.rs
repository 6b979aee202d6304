//! Deploys, rolls back and promotes classes.
//!
//! Any host can deploy. It checks and compiles the uploaded component and replicates it to the
//! catalog's voters. Only then does it commit the new revision through the catalog's leader. The
//! audit log then has the given operation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_mesh::PeerNetwork;
use oprc_odgm::{NewRevision, Odgm};
use oprc_telemetry::failpoint::failpoint;
use oprc_types::access::Scopes;
use oprc_types::catalog::Class;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_types::indexes::check_indexed_fields;
use oprc_types::triggers::check_against_methods;
use oprc_types::wire::{
    AuditedOperation, ChunkStored, Deploy, DeployAnswer, Deployed, DeploymentStart,
    DeploymentStatus, FetchComponent, PreviewDeployment, Promotion, PutChunk, ReadDeployment,
    Rollback,
};
use oprc_wasm::LoadPurpose;
use tokio::time::{Instant, timeout_at};

use super::class_registry::{ClassRegistry, component_missing, egress_policy};
use super::deployments::{Deployments, NewDeployment};

/// How long the catalog's voters may take to store a component.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// Time before the deadline for the response that the component is still being compiled.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);
/// The time after which a deployment fails. The component store keeps an unused component for
/// longer.
const DEPLOYMENT_TIME_MAX: Duration = Duration::from_mins(50);
/// How long the answer waits for a deployment with `respond_async`. Most end sooner, and their
/// clients need not poll.
const ASYNC_WAIT: Duration = Duration::from_secs(1);

/// The parts of the host that changes of classes use.
#[derive(Clone)]
pub(crate) struct DeployContext {
    pub(crate) odgm: Arc<Odgm>,
    pub(crate) peers: Arc<dyn PeerNetwork>,
    pub(crate) classes: Arc<ClassRegistry>,
    pub(crate) deployments: Deployments,
}

/// Stores a chunk of an uploaded component.
///
/// # Errors
/// `disk-full`, and the errors of the component store.
pub(crate) async fn upload(host: &DeployContext, chunk: PutChunk) -> Result<ChunkStored, Problem> {
    host.odgm.check_disk_space()?;
    host.classes.runtime.components().put(chunk).await
}

/// Deploys a component as a new revision of its class, or as its canary for a percentage of the
/// objects. Returns the result, or with `respond_async` the state. The deployment continues if the
/// future is dropped.
///
/// # Errors
/// `invalid-component` with the reason, `unavailable` if no host stores the component, `no-quorum`,
/// `conflict`, `overloaded`, `unauthenticated` if its key has lost its validity, `deadline` while
/// the deployment continues. For a canary also `not-found` for the class, and `invalid` for the
/// percentage.
pub(crate) async fn deploy(
    host: &DeployContext,
    deploy: Deploy,
    canary_percent: Option<u32>,
    operation: &AuditedOperation,
    deadline: Instant,
) -> Result<DeployAnswer, Problem> {
    let class = ClassName::parse(&deploy.class)?;
    let respond_async = deploy.respond_async;
    let deployment = NewDeployment {
        class: class.clone(),
        digest: Digest::from_bytes(&deploy.digest)?,
        keeps_result: respond_async,
    };
    let start = host.odgm.catalog().deployment_start(&class, now_ms());
    let waiter = host.deployments.begin(deployment, |progress| {
        let host = host.clone();
        let operation = operation.clone();
        Box::pin(async move {
            let prepare = async {
                let deadline = Instant::now() + DEPLOYMENT_TIME_MAX;
                let revision = check_revision(&host, deploy, canary_percent, deadline).await?;
                progress.begin_distribution();
                failpoint("before-spread");
                let replicated = replicate(&host, &revision.digest, deadline).await;
                replicated.map_err(|problem| problem.on("deploy", &revision.class))?;
                Ok(revision)
            };
            let mut revision = progress.unless_replaced(Box::pin(prepare)).await?;
            revision.start = Some(start);
            failpoint("before-revision");
            let deployed = host.odgm.catalog().deploy(revision, &operation).await;
            failpoint("after-revision");
            deployed
        })
    })?;
    let until = deadline - RESPONSE_MARGIN;
    if !respond_async {
        let result = waiter.result(until).await.ok_or_else(still_running)?;
        return result.map(Box::new).map(DeployAnswer::Deployed);
    }
    let read = ReadDeployment {
        class: class.as_str().to_owned(),
        number: waiter.number,
    };
    match waiter.result(until.min(Instant::now() + ASYNC_WAIT)).await {
        // as an error, so that the gateway can try another host
        Some(Err(problem)) => Err(problem),
        _ => status(host, &read).map(DeployAnswer::Accepted),
    }
}

fn still_running() -> Problem {
    Problem::new(Code::Deadline, "the deployment has not ended yet, and continues")
        .with_execution(Execution::Unknown)
        .hint("deploy again with Prefer: respond-async to follow it: the host waits for the same compilation")
}

/// Returns the state of a deployment.
///
/// # Errors
/// Those of [`Deployments::status`].
pub(crate) fn status(
    host: &DeployContext,
    read: &ReadDeployment,
) -> Result<Box<DeploymentStatus>, Problem> {
    let is_queued = |digest: &Digest| host.classes.runtime.compiler().is_queued(digest);
    let is_purged = |class| host.odgm.catalog().is_purged(class);
    let status = host.deployments.status(read, is_queued, is_purged)?;
    Ok(Box::new(status))
}

/// Checks a deployment like [`deploy`], without deploying anything. Returns the class as it would
/// be.
///
/// # Errors
/// As [`deploy`], except for those of storing the component and the revision.
pub(crate) async fn preview(
    host: &DeployContext,
    request: PreviewDeployment,
    deadline: Instant,
) -> Result<Box<Deployed>, Problem> {
    let revision = check_revision(host, request.deploy, request.canary_percent, deadline).await?;
    let deployed = host.odgm.catalog().preview(revision)?;
    Ok(Box::new(deployed))
}

/// Compiles the component of a deployment, adds its declarations to the settings, and checks these
/// against it.
async fn check_revision(
    host: &DeployContext,
    mut deploy: Deploy,
    canary_percent: Option<u32>,
    deadline: Instant,
) -> Result<NewRevision, Problem> {
    let runtime = &host.classes.runtime;
    let odgm = &host.odgm;
    let class = ClassName::parse(&deploy.class)?;
    let digest = Digest::from_bytes(&deploy.digest)?;
    if deploy.force {
        runtime.compiler().forget_refusal(&digest);
    }
    let team = deploy.settings.team();
    let purpose = LoadPurpose::Deployment;
    let load = host.classes.load_component(&digest, &class, team, purpose);
    let component = match load_until(deadline, load).await {
        Ok(component) => component,
        Err(mut problem) => {
            // an invalid component is deleted, unless a class uses it from before a change of the
            // host's checks
            if problem.kind() == Code::InvalidComponent && !odgm.catalog().refers_to(&digest) {
                runtime.remove(digest).await;
            }
            problem.operation.clear();
            return Err(problem.on("deploy", &class));
        }
    };
    let (methods, doc) = component.declare(&class, &mut deploy.settings)?;
    let generic = component.is_generic();
    let serves_http = component.serves_http();
    egress_policy(&deploy.settings)?;
    check_against_methods(&class, &deploy.settings, &methods, generic)?;
    component
        .check_calls(&class, &deploy.settings)
        .map_err(|problem| problem.on("deploy", &class))?;
    let state = Box::pin(component.describe_state(&class, &deploy.settings)).await;
    let state = state.map_err(|problem| problem.on("deploy", &class))?;
    check_indexed_fields(&deploy.settings.indexes, state.as_ref())
        .map_err(|problem| problem.on("deploy", &class))?;
    Ok(NewRevision {
        class,
        digest,
        settings: deploy.settings,
        methods,
        generic,
        serves_http,
        state,
        doc,
        deployed_at_ms: now_ms(),
        force: deploy.force,
        canary: canary_percent,
        start: None,
    })
}

/// Deploys an earlier version of a class again. Checks first that its component still loads, so
/// that the next call does not fail.
///
/// # Errors
/// `not-found` for an unknown class or version, `conflict` if there is no earlier version or the
/// class is removed meanwhile, `denied` if the version can reach more than the caller,
/// `invalid-component` if the component no longer loads, `unavailable`, `no-quorum`.
pub(crate) async fn roll_back(
    host: &DeployContext,
    request: Rollback,
    operation: &AuditedOperation,
    deadline: Instant,
) -> Result<Box<Deployed>, Problem> {
    let class = ClassName::parse(&request.class)?;
    let catalog = host.odgm.catalog();
    let target = catalog.rollback_target(&class, request.version);
    let target = target.map(|target| target.without_methods());
    let mut version = request.version;
    let is_limited = !request.scopes.is_empty();
    let scopes = is_limited.then(|| Scopes::from_words(request.scopes.iter().map(String::as_str)));
    if let Some(scopes) = &scopes {
        let target = target.as_ref().map_err(Clone::clone)?;
        target
            .check_reach(scopes)
            .map_err(|problem| problem.with_execution(Execution::NotRun))?;
        version = Some(target.version); // exactly the one that was checked
    }
    // the catalog here may lag, so an unknown version is for the catalog's leader to decide
    if let Ok(target) = target {
        load_and_replicate(host, &class, &target, deadline)
            .await
            .map_err(|problem| problem.on("roll back", &class))?;
        // That can take long. After a purge, the version number names other code, whose reach was
        // not checked.
        let class_id = catalog.view().class(class.as_str()).map(|now| now.id);
        if class_id != Some(target.id) {
            return Err(DeploymentStart::replaced().on("roll back", &class));
        }
    }
    let deployed = catalog
        .rollback(&class, version, now_ms(), operation)
        .await?;
    host.deployments.replace(&class);
    Ok(Box::new(deployed))
}

/// Deploys the canary of a class for all its objects.
///
/// # Errors
/// `not-found` for the class, `conflict` if it has no canary, `denied` if this can reach more than
/// the caller, `unavailable`, `no-quorum`.
pub(crate) async fn promote(
    host: &DeployContext,
    request: Promotion,
    operation: &AuditedOperation,
    deadline: Instant,
) -> Result<Box<Deployed>, Problem> {
    let class = ClassName::parse(&request.class)?;
    let catalog = host.odgm.catalog();
    let canary = catalog
        .view()
        .class(class.as_str())
        .and_then(|class| class.canary.as_ref())
        .map(|canary| canary.class.without_methods());
    if let Some(canary) = canary {
        load_and_replicate(host, &class, &canary, deadline)
            .await
            .map_err(|problem| problem.on("promote", &class))?;
    }
    let deployed = catalog.promote(request, now_ms(), operation).await?;
    host.deployments.replace(&class);
    Ok(Box::new(deployed))
}

/// Checks that the component of `target` loads on this host, and replicates it to the catalog's
/// voters.
async fn load_and_replicate(
    host: &DeployContext,
    class: &ClassName,
    target: &Class,
    deadline: Instant,
) -> Result<(), Problem> {
    let digest = Digest::from_bytes(&target.digest)?;
    let team = target.settings.team();
    let purpose = LoadPurpose::Calls;
    let load = host.classes.load_component(&digest, class, team, purpose);
    load_until(deadline, load)
        .await
        .map_err(component_missing)?;
    replicate(host, &digest, deadline).await
}

/// Waits for the load of a component. At the deadline its compilation goes on, so that the same
/// deployment succeeds later.
async fn load_until<T>(
    deadline: Instant,
    load: impl Future<Output = Result<T, Problem>>,
) -> Result<T, Problem> {
    if let Ok(loaded) = timeout_at(deadline - RESPONSE_MARGIN, load).await {
        return loaded;
    }
    let detail = "the component is still being compiled, and that goes on";
    Err(Problem::not_run(Code::Deadline, detail)
        .hint("deploy it again: the host then waits for the same compilation"))
}

/// Waits until a majority of the catalog's voters store the component durably. So the loss of this
/// host never loses the component of a committed revision.
async fn replicate(
    host: &DeployContext,
    digest: &Digest,
    deadline: Instant,
) -> Result<(), Problem> {
    let own_id = host.odgm.node_id();
    let voters = host.odgm.catalog_voters();
    let deadline = deadline.min(Instant::now() + REPLICATION_TIMEOUT);
    let mut fetches: FuturesUnordered<_> = voters
        .iter()
        .filter(|voter| **voter != own_id)
        .map(|voter| {
            let digest = Bytes::copy_from_slice(digest.as_bytes());
            let fetch = FetchComponent {
                digest,
                from: own_id.0,
            };
            host.peers.request(*voter, fetch, deadline)
        })
        .collect();
    let is_stored_here = host.classes.runtime.components().renew(digest);
    let mut copies = usize::from(is_stored_here && voters.contains(&own_id));
    let mut last_error = String::new();
    while copies <= voters.len() / 2 {
        match fetches.next().await {
            Some(Ok(_)) => copies += 1,
            Some(Err(problem)) => last_error = format!("; {problem}"),
            None => {
                let detail = format!(
                    "{copies} of the {} voters of the catalog store the component{last_error}",
                    voters.len()
                );
                return Err(Problem::not_run(Code::NoQuorum, detail));
            }
        }
    }
    Ok(())
}

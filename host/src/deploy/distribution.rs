//! Brings the components of a deployment to the hosts before any call needs them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest, NodeId};
use oprc_types::limits::DEPLOY_MS_MAX;
use oprc_types::wire::{ChunkStored, Deployed, Empty, FetchComponent, PutChunk};
use tokio::time::{Instant, timeout};

use super::context::DeployContext;

/// How long the catalog's voters may take to store a component.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a deployment waits for the compiler of another host. It leaves a request time for the
/// other steps.
const COMPILATION_TIMEOUT: Duration = Duration::from_millis(DEPLOY_MS_MAX / 2);
/// How long it waits at least for the slower hosts, once most have compiled.
const COMPILATION_GRACE_MIN: Duration = Duration::from_secs(15);
/// How often it checks meanwhile whether these hosts have fallen sick.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Stores a chunk of an uploaded component.
///
/// # Errors
/// `disk-full`, and the errors of the component store.
pub(crate) async fn upload(host: &DeployContext, chunk: PutChunk) -> Result<ChunkStored, Problem> {
    host.odgm.check_disk_space()?;
    host.classes.runtime.components().put(chunk).await
}

/// Stores a component that another host distributes, and compiles it if that host asks for it.
///
/// # Errors
/// `unavailable` if no host provides it; those of the compiler.
pub(crate) async fn receive(
    host: &DeployContext,
    fetch: &FetchComponent,
) -> Result<Empty, Problem> {
    let classes = &host.classes;
    let digest = Digest::from_bytes(&fetch.digest)?;
    classes
        .fetcher
        .fetch(digest, Some(NodeId(fetch.from)))
        .await?;
    if let Some(class) = &fetch.compile_for {
        classes
            .runtime
            .compile(&digest, &ClassName::parse(class)?)
            .await?;
    }
    Ok(Empty {})
}

/// Makes the components of the `planned` versions durable, and waits until the healthy hosts of
/// their grids have compiled them: that can take longer than a call may wait.
///
/// # Errors
/// `no-quorum`.
pub(super) async fn distribute(
    host: &DeployContext,
    planned: &[Deployed],
    deadline: Instant,
) -> Result<(), Problem> {
    let mut components = BTreeMap::new();
    for Deployed { class, .. } in planned {
        components.insert(&class.digest, &class.name);
    }
    let has_changes = planned.iter().any(|it| !it.unchanged);

    let own_id = host.odgm.node_id();
    let mut compilations = FuturesUnordered::new();
    let mut pending = BTreeSet::new();
    for (digest, class) in components {
        replicate(host, &Digest::from_bytes(digest)?, deadline).await?;
        for node in hosts_that_run(host, planned, digest)
            .into_iter()
            .filter(|node| has_changes && *node != own_id)
        {
            let fetch = FetchComponent {
                digest: digest.clone(),
                from: own_id.0,
                compile_for: Some(class.clone()),
            };
            pending.insert((node, class));
            compilations.push(
                compile_on(host, node, fetch, deadline)
                    .map(move |()| (node, class))
                    .boxed(),
            );
        }
    }

    // With this host, half of the others are a majority. A sick one among the rest must not hold up
    // a rollback.
    let began = Instant::now();
    for _ in 0..compilations.len().div_ceil(2) {
        let done = compilations.next().await;
        pending.retain(|it| Some(*it) != done);
    }
    let grace = began.elapsed().max(COMPILATION_GRACE_MIN);
    let end = Instant::now() + grace;
    while !pending.is_empty() && Instant::now() < end {
        if let Ok(done) = timeout(HEALTH_CHECK_INTERVAL, compilations.next()).await {
            pending.retain(|it| Some(*it) != done);
        } else if !pending.iter().any(|(node, _)| host.peers.is_healthy(*node)) {
            break;
        }
    }
    if !pending.is_empty() {
        tracing::info!("a deployment goes on without the hosts that still compile");
    }
    Ok(())
}

/// The live hosts that will run the component with this digest.
fn hosts_that_run(host: &DeployContext, planned: &[Deployed], digest: &Bytes) -> BTreeSet<NodeId> {
    let view = host.odgm.catalog().view();
    let mut live = host.peers.watch_live_nodes().borrow().clone();
    live.retain(|node| {
        planned.iter().any(|Deployed { class, .. }| {
            class.digest == *digest && view.will_serve_class(*node, &class.name, &class.settings)
        })
    });
    live
}

/// Waits until `node` has compiled a component, has failed, or is gone. One sick host must not
/// prevent a deployment; it tries again when it learns of the new version.
async fn compile_on(host: &DeployContext, node: NodeId, fetch: FetchComponent, deadline: Instant) {
    let deadline = deadline.min(Instant::now() + COMPILATION_TIMEOUT);
    let mut live = host.peers.watch_live_nodes();
    let gone = async { drop(live.wait_for(|live| !live.contains(&node)).await) };
    tokio::select! {
        () = gone => {}
        answer = host.peers.request(node, fetch, deadline) => {
            if let Err(problem) = answer {
                tracing::info!(host = %node, %problem, "a host has not compiled a component in advance");
            }
        }
    }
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
                compile_for: None,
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

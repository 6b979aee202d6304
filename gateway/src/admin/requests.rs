//! How the handlers send their operations to hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::{Execution, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::Operation;
use tokio::time::Instant;

use crate::context::Context;
use crate::error::Result;

/// Sends an operation that changes no stored data. The limits of the target's class do not apply.
pub(super) async fn send<O: Operation>(
    context: &Context,
    to: Target<'_>,
    op: O,
) -> Result<O::Answer> {
    let state = &context.state;
    let deadline = context.deadline.at;
    let answer = state.call(to, deadline, Idempotency::Safe, |_| op.clone());
    answer.await
}

/// Sends changes that can be repeated without harm, one after another, and returns their answers.
/// The limits of classes do not apply.
///
/// # Errors
/// That of the first change that fails. Its outcome is `unknown` if others have succeeded before.
pub(super) async fn send_changes<O: Operation>(
    context: &Context,
    changes: Vec<(Target<'_>, O)>,
) -> Result<Vec<O::Answer>> {
    let state = &context.state;
    let deadline = context.deadline.at;
    let mut answers = Vec::new();
    for (to, op) in changes {
        let answer = state.call(to, deadline, Idempotency::Idempotent, |_| op.clone());
        match answer.await {
            Ok(answer) => answers.push(answer),
            Err(error) if answers.is_empty() => return Err(error),
            Err(error) => return Err(error.execution(Execution::Unknown)),
        }
    }
    Ok(answers)
}

/// Sends an operation to several hosts at the same time. Each has up to `timeout` for its answer,
/// within the request's deadline.
pub(super) async fn ask_hosts<O: Operation>(
    context: &Context,
    hosts: BTreeSet<NodeId>,
    op: &O,
    timeout: Duration,
) -> Vec<(NodeId, Result<O::Answer, Problem>)> {
    let mesh = &context.state.mesh;
    let deadline = context.deadline.at.min(Instant::now() + timeout);
    let ask = |host| async move { (host, mesh.request(host, op.clone(), deadline).await) };
    join_all(hosts.into_iter().map(ask)).await
}

/// Waits until this gateway has a revision of the catalog, so that the client's next request sees
/// the change.
///
/// The change has taken effect in any case, so the deadline ends the wait without an error.
pub(super) async fn await_revision(context: &Context, revision: u64, host: Option<NodeId>) {
    let cluster = &context.state.cluster;
    let deadline = context.deadline.at;
    if !cluster.wait_for_revision(revision, host, deadline).await {
        tracing::warn!(
            revision,
            "this gateway has not received the changed catalog yet"
        );
    }
}

/// The partitions of all grids.
pub(super) async fn partition_ids(context: &Context) -> Result<Vec<PartitionId>> {
    let view = context.load_catalog().await?;
    Ok(view.partitions().map(|partition| partition.id).collect())
}

//! Builds the indexes that new versions add, while the old versions still serve all calls.

use std::time::Duration;

use oprc_mesh::listings::{partition_sets, read_partitions};
use oprc_types::Backoff;
use oprc_types::catalog::{CatalogView, Class, Index};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{Deployed, QueryObjects};
use tokio::time::{Instant, sleep, timeout_at};

use super::context::DeployContext;
use crate::problems::is_transient;

/// The pauses between the checks of an index.
const BACKOFF: Backoff = Backoff::from_millis(10, 500);
/// How long one check waits for a partition.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

const NO_SPACE_HINT: &str = "the new indexes need space: delete objects, add disk space, or first \
                             deploy a higher storage_mib without them";

/// Returns when all partitions have the indexes that the `planned` versions add to deployed
/// classes. A canary uses the indexes of its class until it is promoted.
///
/// # Errors
/// `deadline`; the error of a partition that cannot build an index, as at a storage quota.
pub(super) async fn build_indexes(
    host: &DeployContext,
    planned: &[Deployed],
    deadline: Instant,
) -> Result<(), Problem> {
    let mut backoff = BACKOFF;
    loop {
        let pause = backoff.next_delay();
        match timeout_at(deadline, advance(host, planned)).await {
            Ok(Ok(true)) => return Ok(()),
            Ok(Err(problem)) if problem.kind() == Code::DiskFull => {
                return Err(problem.hint(NO_SPACE_HINT));
            }
            Ok(Err(problem)) if !is_transient(&problem) => {
                return Err(problem.with_execution(Execution::NotRun));
            }
            _ if Instant::now() + pause >= deadline => return Err(still_building()),
            _ => sleep(pause).await,
        }
    }
}

/// Asks for the new indexes, and returns whether all are built.
async fn advance(host: &DeployContext, planned: &[Deployed]) -> Result<bool, Problem> {
    keep_indexes(host, planned).await?;
    let view = host.odgm.catalog().view();
    for (current, added) in added_indexes(&view, planned) {
        for index in added {
            if !is_built(host, &view, current, index).await? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Asks for the new indexes of all classes, or renews them if they are about to end.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`; `conflict` if a class was removed.
pub(super) async fn keep_indexes(
    host: &DeployContext,
    planned: &[Deployed],
) -> Result<(), Problem> {
    let catalog = host.odgm.catalog();
    let view = catalog.view();
    for (current, added) in added_indexes(&view, planned) {
        catalog.prepare_indexes(current, &added, now_ms()).await?;
    }
    Ok(())
}

/// The deployed classes that the `planned` versions replace, each with the indexes that it lacks.
pub(super) fn added_indexes<'v>(
    view: &'v CatalogView,
    planned: &[Deployed],
) -> Vec<(&'v Class, Vec<Index>)> {
    let with_added = |next: &Deployed| {
        let is_replaced =
            |current: &&Class| current.id == next.class.id && next.canary_percent == 0;
        let current = view.class(&next.class.name).filter(is_replaced)?;
        let existing = current.stored_indexes();
        let mut added = next.class.stored_indexes();
        added.retain(|index| !existing.contains(index));
        Some((current, added))
    };
    planned.iter().filter_map(with_added).collect()
}

/// Whether all partitions answer a query of the index.
async fn is_built(
    host: &DeployContext,
    view: &CatalogView,
    class: &Class,
    index: Index,
) -> Result<bool, Problem> {
    let Some(grid) = view.grids.iter().find(|grid| grid.name == class.grid) else {
        return Ok(false);
    };
    let query = QueryObjects {
        class_id: class.id,
        revision: class.revision,
        ..QueryObjects::of_index_state(class.name.clone(), index)
    };
    let send = |partition, query: QueryObjects| {
        let until = Instant::now() + CHECK_TIMEOUT;
        host.objects.send_to_partition(partition, query, until)
    };
    for partitions in partition_sets(grid, &query) {
        let query = QueryObjects {
            partitions,
            ..query.clone()
        };
        let parts = read_partitions(query, send).await?;
        if !parts.iter().all(|part| part.answer.is_built) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn still_building() -> Problem {
    let detail = "the new indexes are not built yet, so no class has changed";
    Problem::not_run(Code::Deadline, detail).hint(
        "repeat the command at once, and the build continues; `oprc status` shows whether all \
         partitions have a leader",
    )
}

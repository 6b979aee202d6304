//! Removes and purges classes.
//!
//! A purge deletes the class's own grid, with the decisions of atomic methods that it stores. So it removes the class, drains the
//! grid, and only then deletes both. If it is interrupted, the class stays removed and keeps its objects.

use std::time::Duration;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::{AuditedOperation, DrainPartition, RemoveClass, Revision};
use tokio::time::Instant;

use crate::components::deploy::DeployContext;
use crate::turn::TurnExecutor;
use crate::turn::atomic::grid_drain::drain_grid;

/// How long a purge waits for the partitions of a grid.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// Time before the deadline for the response that the grid is not drained.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

/// Removes a class. With `purge`, also removes its objects.
///
/// # Errors
/// `not-found` for the class, `denied` for a suspended one, `conflict` if it is deployed meanwhile, `unavailable`, `no-quorum`.
pub(super) async fn remove_class(
    host: &DeployContext,
    turns: &TurnExecutor,
    request: RemoveClass,
    operation: &AuditedOperation,
    deadline: Instant,
) -> Result<Revision, Problem> {
    let class = ClassName::parse(&request.class)?;
    let catalog = host.odgm.catalog();
    let revision = if request.purge {
        let is_denied =
            request.keeps_suspended && catalog.view().suspension(class.as_str()).is_some();
        let drained_at = if request.force {
            None
        } else if is_denied || !has_own_grid(host, &class) {
            Some(0) // if this host's catalog lags, the purge fails rather than deletes a grid
        } else {
            Some(remove_and_drain(host, turns, &class, operation, deadline).await?)
        };
        catalog
            .purge(&class, request.keeps_suspended, drained_at, operation)
            .await?
    } else {
        catalog.remove(&class, operation).await?
    };
    host.deployments.replace(&class);
    Ok(Revision { revision })
}

fn has_own_grid(host: &DeployContext, class: &ClassName) -> bool {
    let last = host.odgm.catalog().stored_versions(class).pop();
    last.is_some_and(|last| last.settings.own_grid.is_some())
}

/// Returns the revision of the catalog at which the grid is drained; 0 if the class has changed meanwhile.
async fn remove_and_drain(
    host: &DeployContext,
    turns: &TurnExecutor,
    class: &ClassName,
    purge: &AuditedOperation,
    deadline: Instant,
) -> Result<u64, Problem> {
    let catalog = host.odgm.catalog();
    let removal = AuditedOperation {
        name: "remove-class".to_owned(),
        ..purge.clone()
    };
    match catalog.remove(class, &removal).await {
        Ok(_) => host.deployments.replace(class),
        Err(problem) if problem.kind() == Code::NotFound => {} // it was removed before
        Err(problem) => return Err(problem),
    }
    let view = catalog.view();
    if view.class(class.as_str()).is_some() {
        let detail = "this host does not know the class as removed";
        return Err(not_drained(class, detail));
    }
    let last = catalog.stored_versions(class).pop();
    let last = last.filter(|last| last.settings.own_grid.is_some());
    let Some((id, grid)) = last.and_then(|last| Some((last.id, view.grid(&last.grid)?))) else {
        return Ok(0);
    };
    let revision = view.revision;
    let partitions = grid.partitions.iter().map(|info| DrainPartition {
        group: info.group,
        class: id,
        revision,
    });
    let partitions = partitions.collect();
    drop(view);
    let until = (deadline - RESPONSE_MARGIN).min(Instant::now() + DRAIN_MAX);
    drain_grid(turns, partitions, until)
        .await
        .map_err(|problem| not_drained(class, &problem.to_string()))?;
    Ok(revision)
}

fn not_drained(class: &ClassName, cause: &str) -> Problem {
    let detail = format!(
        "class {class} was removed but not purged, because its grid may have unfinished atomic methods or messages: {cause}"
    );
    Problem::new(Code::Unavailable, detail)
        .with_execution(Execution::Unknown)
        .hint("repeat the purge when all partitions are available; if one is lost for good, an administrator can add --force")
}

//! Requests of administrators and deployers that change the catalog. The audit log records each
//! together with its effect.

use std::time::Duration;

use oprc_odgm::Odgm;
use oprc_types::catalog::{ConfigValue, NodeState, check_new_values, merge_config};
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, NodeId};
use oprc_types::wire::{
    Answer, AuditedOperation, ChangeConfig, ChangeGrid, ConfigRead, Finalized, GridChange, Op,
    RemoveClass, RemoveGrid, Revision, answer_to,
};
use tokio::time::Instant;

use crate::atomic::grid_drain::{drain_grid, drain_requests};
use crate::components::class_registry::find_class;
use crate::deploy::{self, DeployContext};
use crate::executor::TurnExecutor;

/// How long the deletion of a grid waits for its partitions.
const DRAIN_MAX: Duration = Duration::from_secs(10);
/// Time before the deadline for the response that the grid is not drained.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

/// Runs an operation that changes the catalog. `descriptions` are for the audit log.
///
/// # Errors
/// Those of the operation; `invalid` for an operation that does not change the catalog.
pub(crate) async fn change_catalog(
    host: &DeployContext,
    turns: &TurnExecutor,
    op: Op,
    descriptions: Vec<AuditedOperation>,
    deadline: Instant,
) -> Result<Answer, Problem> {
    // Only an operation on several classes has further ones.
    let description = descriptions.first().ok_or_else(unknown_change)?;
    let catalog = host.odgm.catalog();
    Ok(match op {
        Op::Deploy(request) => {
            answer_to(&request)(deploy::deploy(host, *request, descriptions, deadline).await?)
        }
        Op::RollBack(request) => {
            answer_to(&request)(deploy::roll_back(host, request, &descriptions, deadline).await?)
        }
        Op::Promote(request) => {
            answer_to(&request)(deploy::promote(host, request, &descriptions, deadline).await?)
        }
        Op::RemoveClass(request) => {
            answer_to(&request)(remove_class(host, turns, request, description, deadline).await?)
        }
        Op::SetHost(set) => {
            let revision = catalog
                .set_node_state(NodeId(set.node), set.state(), description)
                .await?;
            answer_to(&set)(Revision { revision })
        }
        Op::SplitGroup(split) => answer_to(&split)(Revision {
            revision: catalog.split_group(split, description).await?,
        }),
        Op::RecordIssuer(record) => answer_to(&record)(Revision {
            revision: catalog.record_issuer(record, description).await?,
        }),
        Op::Finalize(request) => answer_to(&request)(finalize(host, description).await?),
        Op::ChangeGrid(change) => {
            answer_to(&change)(change_grid(host, turns, change, description, deadline).await?)
        }
        Op::ChangeKey(change) => answer_to(&change)(Revision {
            revision: catalog.change_key(change, description).await?,
        }),
        Op::ChangeConfig(change) => {
            answer_to(&change)(change_config(host, change, description).await?)
        }
        Op::ChangeSuspension(change) => answer_to(&change)(Revision {
            revision: catalog.change_suspension(change, description).await?,
        }),
        Op::PruneVersions(prune) => answer_to(&prune)(Revision {
            revision: catalog.prune_versions(prune, description).await?,
        }),
        _ => return Err(unknown_change()),
    })
}

/// The problem of an audited request that contains no change of the catalog.
pub(crate) fn unknown_change() -> Problem {
    Problem::not_run(
        Code::Invalid,
        "this host does not know the requested change of the catalog",
    )
}

/// Makes the newest version of any host the active one.
///
/// # Errors
/// `conflict` if a host or a connected gateway does not support it; `unavailable`, `no-quorum`.
async fn finalize(
    host: &DeployContext,
    operation: &AuditedOperation,
) -> Result<Finalized, Problem> {
    let catalog = host.odgm.catalog();
    catalog.catch_up().await;
    let view = catalog.view();
    let (previous, newest) = (view.version(), view.newest_version());

    // The catalog checks the hosts, and can name them.
    let mut hosts = view
        .nodes
        .iter()
        .filter(|it| it.state() != NodeState::Removed);
    let are_hosts_ready = hosts.all(|node| node.cluster_version >= newest.0);
    let common = host.objects.mesh.common_version();
    if newest > previous && are_hosts_ready && common < newest {
        let detail =
            format!("a connected gateway supports only up to version {common}, not {newest}");
        let hint = "replace all gateways with the new release, and try again after 5 seconds";
        return Err(Problem::new(Code::Conflict, detail).hint(hint));
    }
    drop(view);

    Ok(Finalized {
        revision: catalog.finalize(newest, operation).await?,
        previous: previous.0,
        active: newest.0,
    })
}

/// Changes the configuration of a class. Secrets are encrypted here: they leave this function only
/// in this form.
///
/// # Errors
/// `invalid` for a name; `payload-too-large`; `not-found`; `conflict` if the host has no key for
/// secrets, or for a name of the other kind; `unavailable`, `no-quorum`.
async fn change_config(
    host: &DeployContext,
    mut change: ChangeConfig,
    operation: &AuditedOperation,
) -> Result<Revision, Problem> {
    let class = ClassName::parse(&change.class)?;
    check_new_values(&change.set)?;
    let changed_at_ms = now_ms();
    for entry in &mut change.set {
        entry.changed_at_ms = changed_at_ms;
        if let Some(ConfigValue::Text(text)) = &entry.value
            && change.secret
        {
            let keys = &host.classes.secret_keys;
            let secret = keys.encrypt(&class, &entry.name, text)?;
            entry.value = Some(ConfigValue::Secret(secret));
        }
    }
    let revision = host.odgm.catalog().change_config(change, operation).await?;
    Ok(Revision { revision })
}

/// The configuration of a class with the values in its manifest, but without the data of its
/// secrets.
///
/// # Errors
/// `not-found` for the class.
pub(crate) fn read_config(odgm: &Odgm, class: &str) -> Result<ConfigRead, Problem> {
    let class = &ClassName::parse(class)?;
    let catalog = odgm.catalog();
    let view = catalog.view();
    let manifest = &find_class(&view, class)?.settings.config;
    let mut items = merge_config(manifest, &catalog.class_config(class));
    for entry in &mut items {
        if let Some(ConfigValue::Secret(secret)) = &mut entry.value {
            secret.data.clear();
        }
    }
    Ok(ConfigRead { items })
}

/// Creates, updates or removes a grid. A removal drains it first, because its purged classes may
/// have left decisions of atomic methods and messages that other grids wait for.
///
/// # Errors
/// Those of the catalog; `conflict` if the grid is not drained.
async fn change_grid(
    host: &DeployContext,
    turns: &TurnExecutor,
    change: ChangeGrid,
    operation: &AuditedOperation,
    deadline: Instant,
) -> Result<Revision, Problem> {
    let catalog = host.odgm.catalog();
    if change.change == Some(GridChange::Remove(RemoveGrid { force: false })) {
        catalog.check_grid_change(change.clone())?;
        let view = catalog.view();
        let grid = view.grid(&change.name);
        let partitions = grid.map(|grid| drain_requests(grid, ClassId::NONE, view.revision));
        drop(view);

        let until = (deadline - RESPONSE_MARGIN).min(Instant::now() + DRAIN_MAX);
        drain_grid(&turns.transactions, partitions.unwrap_or_default(), until)
            .await
            .map_err(|cause| grid_not_drained(&cause))?;
    }

    let revision = catalog.change_grid(change, operation).await?;
    Ok(Revision { revision })
}

fn grid_not_drained(cause: &Problem) -> Problem {
    let detail = format!("the grid may have unfinished atomic methods or messages: {cause}");
    Problem::new(Code::Conflict, detail).hint(
        "try again when all partitions are available; if a partition is permanently lost, \
               add --force",
    )
}

/// Removes a class. With `purge`, also removes its objects.
///
/// A purge deletes the class's own grid, with the decisions of atomic methods that it stores. So it
/// removes the class, drains the grid, and only then deletes both. If it is interrupted, the class
/// stays removed and keeps its objects.
///
/// # Errors
/// `not-found` for the class, `denied` for a suspended one, `conflict` if it is deployed meanwhile,
/// `unavailable`, `no-quorum`.
async fn remove_class(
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

/// Returns the revision of the catalog at which the grid is drained; 0 if the class has changed
/// meanwhile.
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
    let partitions = drain_requests(grid, id, revision);
    drop(view);
    let until = (deadline - RESPONSE_MARGIN).min(Instant::now() + DRAIN_MAX);
    drain_grid(&turns.transactions, partitions, until)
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
        .hint(
            "repeat the purge when all partitions are available; if a partition is permanently \
               lost, an administrator can add --force",
        )
}

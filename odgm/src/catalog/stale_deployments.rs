//! Rejects a deployment whose class has changed, or whose API key has lost its validity, while it
//! ran.
//!
//! A deployment can compile for many minutes, and its host does not see the requests to other
//! hosts. So the checks are part of the log entry.

use oprc_types::access::TokenHash;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;
use oprc_types::version::{ClusterVersion, Feature};
use oprc_types::wire::DeploymentStart;

use super::change_set::{Accepted, CommandResult};
use super::record_keys::CatalogWrite;
use super::state::CatalogState;
use crate::catalog::records::{
    CanaryRecord, CatalogChange, CatalogCommand, CatalogItem, ClassRecord, LastChanges,
};

/// The start of a deployment of `class` that begins now.
pub(crate) fn start(state: &CatalogState, class: &str, at_ms: u64) -> DeploymentStart {
    DeploymentStart {
        revision: state.counters.revision,
        class_id: state
            .classes
            .get(class)
            .map_or(ClassId::NONE, |entry| entry.record.id),
        at_ms,
    }
}

/// Checks that the API key of a command that changes the code or configuration of a class is valid
/// at the time of the log entry.
///
/// # Errors
/// `unauthenticated`.
pub(super) fn check_key(state: &CatalogState, change: &CatalogChange) -> Result<(), Problem> {
    let is_checked = match &change.command {
        Some(CatalogCommand::ChangeConfig(_)) => true,
        _ => code_change(change).is_some(),
    };
    let Some(entry) = change.audit.as_ref().filter(|_| is_checked) else {
        return Ok(());
    };
    let at_ms = entry.at_ms;
    // The root key and JWTs have no token id.
    let Some(id) = entry.initiator().token_id else {
        return Ok(());
    };
    let is_valid = state.api_keys.values().any(|key| {
        let is_accepted = |token: &TokenHash| token.id == id && key.accepts(token, at_ms);
        key.tokens.iter().any(is_accepted)
    });
    if is_valid {
        return Ok(());
    }
    let detail = "the API key has expired or was revoked since the request began";
    Err(Problem::new(Code::Unauthenticated, detail).with_execution(Execution::NotRun))
}

/// Checks that a deployment overwrites no later change, and adds the [`LastChanges`] of the class
/// to the writes of a command. A command without an effect passes, so that a repeated deployment
/// succeeds.
///
/// # Errors
/// `conflict`.
pub(super) fn keep_order(
    state: &CatalogState,
    change: &CatalogChange,
    mut accepted: Accepted,
    index: u64,
) -> CommandResult {
    let Some((class, start)) = code_change(change).filter(|_| !accepted.writes.is_empty()) else {
        return Ok(accepted);
    };
    let before = state.classes.get(class).map(|entry| &entry.record);
    let mut last = before
        .and_then(|record| record.last_changes)
        .unwrap_or_default();
    if let Some(start) = start {
        let is_purged = start.class_id != ClassId::NONE
            && before.is_none_or(|record| record.id != start.class_id);
        if is_purged || has_later_change(last, start) {
            return Err(DeploymentStart::replaced());
        }
        last.deployment_revision = index;
        last.deployment_start_ms = last.deployment_start_ms.max(start.at_ms);
    } else {
        last.other_revision = index;
    }
    last.is_rollback = matches!(change.command, Some(CatalogCommand::Rollback(_)))
        && state
            .founding
            .is_some_and(|it| ClusterVersion(it.cluster_version).has(Feature::LastRollback));
    let written = accepted.writes.iter_mut().find_map(|write| match write {
        CatalogWrite::Put(CatalogItem::Class(record)) => Some(record),
        _ => None,
    });
    if let Some(record) = written {
        record.last_changes = Some(last);
    } else if let Some(record) = before.filter(|_| !is_purge(change)) {
        let record = ClassRecord {
            last_changes: Some(last),
            ..record.clone()
        };
        let write = CatalogWrite::Put(CatalogItem::Class(record));
        accepted.writes.push(write);
    }
    Ok(accepted)
}

fn is_purge(change: &CatalogChange) -> bool {
    matches!(&change.command, Some(CatalogCommand::Remove(remove)) if remove.purge)
}

/// Of concurrent deployments, the one that began last wins, also if another one commits first.
/// Clocks order only these.
fn has_later_change(last: LastChanges, start: DeploymentStart) -> bool {
    last.other_revision > start.revision
        || (last.deployment_revision > start.revision && last.deployment_start_ms >= start.at_ms)
}

/// The class whose code a command changes, and the start if the command is a deployment.
fn code_change(change: &CatalogChange) -> Option<(&str, Option<DeploymentStart>)> {
    match change.command.as_ref()? {
        CatalogCommand::Deploy(deploy) | CatalogCommand::Canary(CanaryRecord { deploy, .. }) => {
            Some((&deploy.class, deploy.start))
        }
        CatalogCommand::Rollback(rollback) => Some((&rollback.class, None)),
        CatalogCommand::Promote(promote) => Some((&promote.class, None)),
        CatalogCommand::Remove(remove) => Some((&remove.class, None)),
        _ => None,
    }
}

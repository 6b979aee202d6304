//! The rollback command: deploys an earlier version of a class again, as a new version. If the
//! class has a canary, the default is to end the canary.

use std::sync::Arc;

use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};

use super::change_set::{CommandResult, deployment, unchanged};
use super::state::{CatalogState, ClassEntry};
use super::{canary, classes, compatibility};
use crate::catalog::records::{DeployRecord, RollbackRecord};

/// Rolls a class back.
pub(super) fn roll_back(
    state: &CatalogState,
    rollback: &RollbackRecord,
    index: u64,
) -> CommandResult {
    let target = target(state, &rollback.class, rollback.to)?;
    let deploy = DeployRecord {
        class: target.name.clone(),
        digest: target.digest.clone(),
        settings: target.settings.clone(),
        methods: target.methods.clone(),
        generic: target.generic,
        serves_http: target.serves_http,
        doc: target.doc.clone(),
        state: target.state.clone(),
        deployed_at_ms: rollback.at_ms,
        // A rollback may remove methods that were added since.
        keep_methods: false,
        accepted: Vec::new(),
        lose_state: Vec::new(),
        start: None,
    };
    let (_, current) = state.deployed(&rollback.class)?;
    compatibility::check_rollback(current, target)?;
    // Also another version than the current one can have its content.
    if !classes::is_same(current, &deploy) {
        return classes::deploy_version(state, &deploy, Vec::new(), Vec::new(), index);
    }
    match current.canary {
        Some(_) => canary::end(state, current, rollback.at_ms, index),
        None => Ok(unchanged(state)?.with(deployment(current.clone(), None))),
    }
}

/// The versions that a rollback of `classes` restores, without their methods. It undoes the last
/// change of any of them. Classes that this change has left alone or has created stay as they are.
///
/// # Errors
/// Those of [`target`], if no class can be rolled back, or one that has had an earlier version;
/// those of [`check_not_repeated`] if `to` is 0.
pub(crate) fn targets(
    state: &CatalogState,
    classes: &[String],
    to: u64,
) -> Result<Vec<Class>, Problem> {
    let changed_at = |class: &String| {
        let last = state.deployed(class).ok()?.0.record.last_changes?;
        Some(last.deployment_revision.max(last.other_revision))
    };
    let last = classes.iter().filter_map(changed_at).max();
    let is_first_version = |class| !state.deployed(class).is_ok_and(|(_, it)| it.version > 1);

    let mut changed = Vec::new();
    let mut refusals = Vec::new();
    for class in classes.iter().filter(|class| changed_at(class) == last) {
        if to == 0 {
            check_not_repeated(state, class)?;
        }
        match target(state, class, to) {
            Ok(version) => changed.push(version.without_methods()),
            Err(problem) if is_first_version(class) => refusals.push(problem),
            // Its earlier version is deleted, so only a part of the change could be undone.
            Err(problem) => return Err(problem),
        }
    }
    match Problem::combine(&refusals) {
        Some(refusal) if changed.is_empty() => Err(refusal),
        _ => Ok(changed),
    }
}

/// Checks that the last change of a class was no rollback. After a rollback, the version before
/// the current one is the faulty version. A second operator, or a retry after a lost response, must
/// neither deploy that version again nor go further back than anybody has intended.
///
/// # Errors
/// `conflict`.
fn check_not_repeated(state: &CatalogState, class: &str) -> Result<(), Problem> {
    let last = state
        .classes
        .get(class)
        .and_then(|it| it.record.last_changes);
    if !last.is_some_and(|last| last.is_rollback) {
        return Ok(());
    }
    let detail = format!("class {class} is rolled back already, and has not been deployed since");
    let hint = format!(
        "to restore another version, name it: `oprc class rollback {class} --to VERSION`; \
         `oprc class versions {class}` lists the versions"
    );
    Err(Problem::not_run(Code::Conflict, detail).hint(hint))
}

/// The version that a rollback restores: version `to`. If `to` is 0, it is the current version of a
/// class with a canary, and otherwise the one before it.
///
/// # Errors
/// `not-found` if there is no such class or version; `conflict` if the version is the canary, or
/// there is no previous one.
fn target<'s>(state: &'s CatalogState, class: &str, to: u64) -> Result<&'s Class, Problem> {
    let (ClassEntry { versions, .. }, current) = state.deployed(class)?;
    if to == 0 {
        if current.canary.is_some() {
            return Ok(current);
        }
        let no_previous = || {
            Problem::new(
                Code::Conflict,
                format!("class {class} has no version before its current one"),
            )
            .hint("deploy the component that you want")
        };
        let previous = versions.iter().rev().nth(1);
        return previous.map(Arc::as_ref).ok_or_else(no_previous);
    }
    if current
        .canary
        .as_ref()
        .is_some_and(|canary| canary.class.version == to)
    {
        let detail = format!("version {to} of class {class} is its canary");
        return Err(
            Problem::new(Code::Conflict, detail).hint("use `oprc class promote` for a canary")
        );
    }
    let version = versions.iter().find(|version| version.version == to);
    version.map(Arc::as_ref).ok_or_else(|| {
        let first = versions[0].version;
        let last = current.version;
        let detail =
            format!("class {class} has no version {to}: versions {first} to {last} are stored");
        Problem::new(Code::NotFound, detail)
            .hint("`oprc class versions` lists the versions of a class")
    })
}

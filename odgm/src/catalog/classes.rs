//! Commands that deploy and remove classes.

use std::sync::Arc;

use oprc_types::catalog::{Canary, Class, StateShape};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::version::{ClusterVersion, Feature};
use oprc_types::wire::{Deployed, PruneVersions};

use super::broken_callers::check_callers;
use super::change_set::{ChangeSet, CommandResult, deployment, unchanged};
use super::class_grid::{choose_grid, keep_grid};
use super::lifetimes::with_lifetime_start;
use super::record_keys::CatalogKey;
use super::schedule_starts::schedule_starts;
use super::state::{CatalogState, ClassEntry, no_class};
use super::{compatibility, standby_indexes};
use crate::catalog::records::{
    CatalogChange, CatalogCommand, CatalogItem, ClassRecord, DeployRecord, PurgedName, RemoveRecord,
};

/// The newest versions of a class, which a deployment keeps for rollbacks.
pub(super) const VERSIONS_KEPT: usize = 10;
/// It deletes an older one if that was replaced at least this long ago. Until then, the calls that
/// began with it may still ask about it.
pub(super) const REPLACED_KEPT_MS: u64 = 3_600_000;
/// Beyond this number, it deletes the oldest versions in any case.
pub(super) const VERSIONS_MAX: usize = 256;

/// Deploys a new version of a class. The same component, settings and methods as before change
/// nothing.
pub(crate) fn deploy(state: &CatalogState, deploy: &DeployRecord, index: u64) -> CommandResult {
    let current = state.current(&deploy.class);
    if let Some(class) = current
        && class.canary.is_none()
        && is_same(class, deploy)
    {
        return Ok(unchanged(state)?.with(deployment(class.clone(), None)));
    }

    let mut refusals = Vec::new();
    let mut lost_state = Vec::new();
    // A removed class has no callers, but its objects have remained.
    if let Some(before) = state
        .classes
        .get(&deploy.class)
        .and_then(ClassEntry::newest)
    {
        refusals.extend(before.canary.as_deref().map(has_canary));
        refusals.extend(keep_grid(before, &deploy.settings).err());
        let rules = state.cluster_version();
        refusals.extend(compatibility::check_state(before, deploy, rules).err());
        refusals.extend(check_new_unique(before, deploy, current.is_none()).err());
        lost_state.extend(compatibility::lost_state(before, deploy, rules).into_keys());
    }
    let mut accepted = Vec::new();
    if let Some(class) = current {
        match check_callers(class, deploy, state.cluster_version()) {
            Ok(names) => accepted = names,
            Err(refusal) => refusals.push(refusal),
        }
    }
    match Problem::combine(&refusals) {
        Some(refusal) => Err(refusal),
        None => deploy_version(state, deploy, lost_state, accepted, index),
    }
}

/// Refuses a new unique index where the deployment cannot rule out duplicates. A removed class has
/// no indexes to search, and the running code cannot tell the values of a later state version.
fn check_new_unique(
    before: &Class,
    deploy: &DeployRecord,
    is_removed: bool,
) -> Result<(), Problem> {
    let version = deploy.state.as_ref().map_or(0, |state| state.version);
    let is_migration = version > before.state_version().max(1);
    let old = &before.settings.indexes;
    for index in deploy.settings.indexes.iter().filter(|it| it.is_unique) {
        let reason = if is_removed && !old.contains(index) {
            "the class is removed"
        } else if is_migration && !old.iter().any(|it| it.is_unique && it.name == index.name) {
            "the deployment also raises the state version"
        } else {
            continue;
        };
        let detail = format!(
            "the index {} cannot become unique, because {reason}",
            index.name
        );
        return Err(Problem::not_run(Code::Conflict, detail)
            .hint("deploy the class without `unique` first, and then with it"));
    }
    Ok(())
}

/// Deploys a new version of a class without further checks. A canary ends. `lost_state` and
/// `accepted` are for the reply.
pub(super) fn deploy_version(
    state: &CatalogState,
    deploy: &DeployRecord,
    lost_state: Vec<String>,
    accepted: Vec<String>,
    index: u64,
) -> CommandResult {
    let entry = state.classes.get(&deploy.class);
    let mut changes = ChangeSet::new(state, index);
    let grid = match entry.and_then(ClassEntry::newest) {
        Some(before) => keep_grid(before, &deploy.settings)?,
        None => choose_grid(state, &mut changes, deploy)?,
    };
    let record = match entry {
        Some(entry) => entry.record.clone(),
        None => ClassRecord {
            id: ClassId(changes.counters.next_class),
            name: deploy.class.clone(),
            ..ClassRecord::default()
        },
    };
    changes.counters.next_class = changes.counters.next_class.max(record.id.0 + 1);
    let mut record = ClassRecord {
        version: record.version + 1,
        removed: false,
        ..record
    };
    if deploy
        .start
        .is_some_and(|start| start.revision >= record.untried_config_revision)
    {
        record.untried_config_revision = 0;
    }
    let before = entry.and_then(ClassEntry::current);
    let class = Class {
        schedule_starts_ms: schedule_starts(before, &deploy.settings, deploy.deployed_at_ms),
        ..new_version(deploy, &record, grid, index)
    };
    // The removal of a class drops its canary, which may have had no lifetime.
    let last = entry.and_then(|entry| {
        let newest = entry.newest()?;
        (!entry.record.removed || entry.record.version == newest.version).then_some(newest)
    });
    let class = with_lifetime_start(state, last, class, deploy.deployed_at_ms);
    changes.put(CatalogItem::Class(record));
    let ended = replace_current(&mut changes, entry, class.clone());
    changes.deployed(Deployed {
        lost_state,
        accepted,
        ..deployment(class, ended)
    })
}

/// Makes `class` the current version. The previous one loses its canary, which is returned, and old
/// ones are deleted.
pub(super) fn replace_current<'s>(
    changes: &mut ChangeSet,
    entry: Option<&'s ClassEntry>,
    mut class: Class,
) -> Option<&'s Canary> {
    if let Some(before) = entry.and_then(ClassEntry::current) {
        standby_indexes::inherit(&mut class, before);
    }
    let versions = entry.map_or(&[][..], |entry| &entry.versions);
    delete_versions(changes, expired_versions(versions, class.deployed_at_ms));
    let with_canary = entry
        .and_then(ClassEntry::newest)
        .filter(|before| before.canary.is_some());
    if let Some(before) = with_canary {
        changes.put(CatalogItem::Version(Class {
            canary: None,
            ..before.clone()
        }));
    }
    changes.put(CatalogItem::Version(class));
    with_canary?.canary.as_deref()
}

/// The oldest of `versions`, which a deployment at `now_ms` deletes.
fn expired_versions(versions: &[Arc<Class>], now_ms: u64) -> &[Arc<Class>] {
    let beyond = |limit| (versions.len() + 1).saturating_sub(limit);
    let successors = versions.iter().skip(1).take(beyond(VERSIONS_KEPT));
    let is_old = |next: &&Arc<Class>| next.deployed_at_ms + REPLACED_KEPT_MS <= now_ms;
    &versions[..successors
        .take_while(is_old)
        .count()
        .max(beyond(VERSIONS_MAX))]
}

fn delete_versions(changes: &mut ChangeSet, versions: &[Arc<Class>]) {
    for class in versions {
        changes.delete(CatalogKey::Version {
            class: class.id,
            version: class.version,
        });
    }
}

/// Deletes all but the newest versions of a class, which may be a removed one.
pub(crate) fn prune_versions(
    state: &CatalogState,
    prune: &PruneVersions,
    index: u64,
) -> CommandResult {
    let entry = state.classes.get(&prune.class);
    let versions = &entry.ok_or_else(|| no_class(&prune.class))?.versions;
    let (old, kept) = versions.split_at(versions.len().saturating_sub(prune.keep.max(1) as usize));
    // The replay of a turn asks the versions of its callee whether its call can have taken effect.
    let is_dispensable = |(version, next): &(&Arc<Class>, &Arc<Class>)| {
        let has_same_calls =
            version.settings == kept[0].settings && version.methods == kept[0].methods;
        has_same_calls || next.deployed_at_ms + REPLACED_KEPT_MS <= prune.at_ms
    };
    let with_next = old.iter().zip(versions.iter().skip(1));
    let old = &old[..with_next.take_while(is_dispensable).count()];
    if old.is_empty() {
        return unchanged(state);
    }
    let mut changes = ChangeSet::new(state, index);
    delete_versions(&mut changes, old);
    changes.changed()
}

/// The version of a class that `record` counts last. Its schedules have not started.
pub(super) fn new_version(
    deploy: &DeployRecord,
    record: &ClassRecord,
    grid: String,
    index: u64,
) -> Class {
    Class {
        id: record.id,
        name: record.name.clone(),
        grid,
        revision: index,
        version: record.version,
        digest: deploy.digest.clone(),
        settings: deploy.settings.clone(),
        methods: deploy.methods.clone(),
        generic: deploy.generic,
        serves_http: deploy.serves_http,
        doc: deploy.doc.clone(),
        state: deploy.state.clone(),
        deployed_at_ms: deploy.deployed_at_ms,
        canary: None,
        schedule_starts_ms: Vec::new(),
        lifetime_since_ms: 0,
        standby_indexes: Vec::new(),
    }
}

/// Whether a deployment would not change the class.
pub(super) fn is_same(class: &Class, deploy: &DeployRecord) -> bool {
    class.digest == deploy.digest
        && class.settings == deploy.settings
        && class.methods == deploy.methods
        && class.generic == deploy.generic
        && class.serves_http == deploy.serves_http
        && given_up_names(class.state.as_ref()) == given_up_names(deploy.state.as_ref())
}

/// A new consent needs a new version, whose upgrade hook may then delete these fields.
fn given_up_names(state: Option<&StateShape>) -> &[String] {
    let given_up = state.and_then(|state| state.given_up.as_ref());
    given_up.map_or(&[], |fields| &fields.names)
}

/// The operator must decide what happens to the canary before the class can change.
fn has_canary(Canary { class, percent }: &Canary) -> Problem {
    let name = &class.name;
    let version = class.version;
    let detail =
        format!("class {name} has a canary: version {version} serves {percent}% of its objects");
    Problem::new(Code::Conflict, detail).hint(
        "promote the canary (oprc class promote) or end it (oprc class rollback) first, or deploy another canary (oprc deploy --canary)",
    )
}

/// A purge deletes the suspension with the class, also that of a class that was removed before.
fn check_not_suspended(class: &ClassRecord) -> Result<(), Problem> {
    if !class.read_only && class.quarantined.is_empty() {
        return Ok(());
    }
    let detail = format!(
        "class {} is read-only or has a quarantined method",
        class.name
    );
    Err(Problem::new(Code::Denied, detail)
        .hint("only a key with the scope admin can purge such a class"))
}

/// Checks that a purge deletes no grid whose class was deployed since its partitions were drained.
/// They may store new decisions of atomic methods.
pub(super) fn check_drained(state: &CatalogState, change: &CatalogChange) -> Result<(), Problem> {
    if let Some(CatalogCommand::Remove(remove)) = &change.command
        && let Some(drained_at) = remove.drained_at
        && let Some(entry) = state.classes.get(&remove.class)
        && let Some(last) = entry.versions.last()
        && last.settings.own_grid.is_some()
        && last.revision >= drained_at
    {
        let detail = format!("class {} was deployed during its purge", remove.class);
        return Err(Problem::new(Code::Conflict, detail).hint("repeat the purge"));
    }
    Ok(())
}

/// Removes a class. Its objects remain, and a new deployment restores the class. A purge deletes
/// both; it also works for a class that was removed before.
pub(crate) fn remove(state: &CatalogState, remove: &RemoveRecord, index: u64) -> CommandResult {
    let absent = || no_class(&remove.class);
    let entry = state.classes.get(&remove.class).ok_or_else(absent)?;
    let mut changes = ChangeSet::new(state, index);
    if remove.purge {
        if remove.keeps_suspended {
            check_not_suspended(&entry.record)?;
        }
        delete_versions(&mut changes, &entry.versions);
        if entry
            .versions
            .iter()
            .any(|version| version.settings.own_grid.is_some())
        {
            changes.delete(CatalogKey::Grid(remove.class.clone()));
        }
        changes.delete(CatalogKey::Class(remove.class.clone()));
        let active = ClusterVersion(state.founding.map_or(0, |it| it.cluster_version));
        if active.has(Feature::PurgedNames) {
            let name = remove.class.clone();
            changes.put(CatalogItem::PurgedName(PurgedName { name }));
        }
        return changes.changed();
    }
    let current = entry.current().ok_or_else(absent)?;
    changes.put(CatalogItem::Class(ClassRecord {
        removed: true,
        ..entry.record.clone()
    }));
    if current.canary.is_some() {
        changes.put(CatalogItem::Version(Class {
            canary: None,
            ..current.clone()
        }));
    }
    changes.changed()
}

/// What identifies a version and its canary.
pub(crate) fn version_summary(class: &Class) -> Class {
    let canary = class.canary.as_ref().map(|canary| Canary {
        percent: canary.percent,
        class: version_summary(&canary.class),
    });
    Class {
        id: class.id,
        name: class.name.clone(),
        revision: class.revision,
        version: class.version,
        digest: class.digest.clone(),
        deployed_at_ms: class.deployed_at_ms,
        canary: canary.map(Box::new),
        ..Class::default()
    }
}

//! Limits the number of classes, and the size of their versions and configurations. Hosts have them in memory, and gateways
//! most of them.
//!
//! One limit is for the cluster, and a smaller one for the classes of a caller that cannot deploy all. A deployment that
//! needs more space than there is deletes old versions, repeatedly the oldest one of the largest class.

use std::ops::Bound;
use std::sync::Arc;

use oprc_types::access::ClassPatterns;
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{
    CLASSES_BYTES_MAX, CLASSES_MAX, TEAM_CLASSES_BYTES_MAX, TEAM_CLASSES_MAX, TEAM_PARTITIONS_MAX,
};
use prost::Message as _;

use super::change_set::{Accepted, CatalogReply, CommandResult};
use super::record_keys::{CatalogKey, CatalogWrite};
use super::state::{CatalogState, ClassEntry, DEFAULT_GRID};
use crate::storage::records::{CanaryRecord, CatalogChange, CatalogCommand, CatalogItem};

/// Checks that the catalog has space for the class that a command deploys or configures. Adds the deletion of old versions to
/// the writes of the command.
///
/// # Errors
/// `conflict`, with the limit.
pub(super) fn make_space(
    state: &CatalogState,
    change: &CatalogChange,
    mut accepted: Accepted,
) -> CommandResult {
    let Some(name) = changed_class(change, &accepted.reply) else {
        return Ok(accepted);
    };
    if accepted.writes.is_empty() {
        return Ok(accepted);
    }
    let entry = entry_after(state.classes.get(name), &accepted.writes);
    let mut limits = Vec::new();
    if let Some(deployable) = deployable(change) {
        check_partitions(state, deployable, &accepted.writes)?;
        limits.push(SpaceLimit::of_team(deployable));
    }
    limits.push(SpaceLimit::OF_CLUSTER);
    if limits.iter().all(|limit| limit.is_far(state, &entry)) {
        return Ok(accepted);
    }
    let others = state
        .classes
        .values()
        .filter(|other| other.record.name != name);
    let mut classes: Vec<_> = others.chain([&entry]).map(ClassSpace::new).collect();
    let mut deleted = Vec::new();
    for limit in limits {
        limit.apply(state, &mut classes, &mut deleted)?;
    }
    accepted.writes.extend(deleted);
    Ok(accepted)
}

/// Checks the number of partitions of a team if a command creates a grid. Each partition is a Raft group, with memory and
/// tasks on the hosts that all teams share.
fn check_partitions(
    state: &CatalogState,
    team: &ClassPatterns,
    writes: &[CatalogWrite],
) -> Result<(), Problem> {
    let created = writes.iter().find_map(|write| match write {
        CatalogWrite::Put(CatalogItem::Grid(grid)) => Some(grid),
        _ => None,
    });
    let Some(created) = created else {
        return Ok(());
    };
    // An own grid has the name of its class.
    let of_team = state
        .grids
        .values()
        .filter(|grid| grid.name != DEFAULT_GRID && team.contain(&grid.name));
    let partitions: usize = of_team
        .chain([created])
        .map(|grid| grid.partitions.len())
        .sum();
    if partitions <= TEAM_PARTITIONS_MAX {
        return Ok(());
    }
    Err(refused(format!(
        "with class {}, the grids of the classes that this key or token can deploy would have {partitions} partitions; \
         {TEAM_PARTITIONS_MAX} are allowed",
        created.name
    )))
}

/// The class that a command deploys or configures.
fn changed_class<'c>(change: &'c CatalogChange, reply: &'c CatalogReply) -> Option<&'c str> {
    match (&change.command, reply) {
        (Some(CatalogCommand::ChangeConfig(change)), _) => Some(&change.class),
        (_, CatalogReply::Deployed(deployed)) => Some(&deployed.class.name),
        _ => None,
    }
}

/// The classes that the caller of the command can deploy; `None` for all.
fn deployable(change: &CatalogChange) -> Option<&ClassPatterns> {
    match change.command.as_ref()? {
        CatalogCommand::Deploy(deploy) | CatalogCommand::Canary(CanaryRecord { deploy, .. }) => {
            deploy.deployable.as_ref()
        }
        CatalogCommand::Rollback(rollback) => rollback.deployable.as_ref(),
        CatalogCommand::ChangeConfig(change) => change.deployable.as_ref(),
        _ => None,
    }
}

/// The class as it is after the writes of the command. It shares the versions that they do not replace.
fn entry_after(before: Option<&ClassEntry>, writes: &[CatalogWrite]) -> ClassEntry {
    let mut entry = before.cloned().unwrap_or_default();
    for write in writes {
        match write {
            CatalogWrite::Put(CatalogItem::Class(record)) => entry.put_record(record.clone()),
            CatalogWrite::Put(CatalogItem::Version(class)) => entry.put_version(class.clone()),
            CatalogWrite::Delete(CatalogKey::Version { version, .. }) => {
                entry.delete_version(*version);
            }
            _ => {}
        }
    }
    entry
}

/// What a class uses of the catalog.
struct ClassSpace<'s> {
    name: &'s str,
    bytes: u64,
    /// All versions except for the current one, oldest first.
    old: &'s [Arc<Class>],
}

impl<'s> ClassSpace<'s> {
    fn new(entry: &'s ClassEntry) -> Self {
        let old = entry
            .versions
            .split_last()
            .map(|(_, old)| old)
            .unwrap_or_default();
        Self {
            name: &entry.record.name,
            bytes: entry.total_bytes(),
            old,
        }
    }
}

/// What some classes may use of the catalog together.
struct SpaceLimit<'c> {
    /// `None` for all.
    classes: Option<&'c ClassPatterns>,
    /// Names them in errors.
    description: &'static str,
    classes_max: usize,
    bytes_max: u64,
}

impl<'c> SpaceLimit<'c> {
    const OF_CLUSTER: Self = Self {
        classes: None,
        description: "in the cluster",
        classes_max: CLASSES_MAX,
        bytes_max: CLASSES_BYTES_MAX,
    };

    fn of_team(classes: &'c ClassPatterns) -> Self {
        Self {
            classes: Some(classes),
            description: "that this key or token can deploy",
            classes_max: TEAM_CLASSES_MAX,
            bytes_max: TEAM_CLASSES_BYTES_MAX,
        }
    }

    fn covers(&self, class: &str) -> bool {
        self.classes.is_none_or(|classes| classes.contain(class))
    }

    /// Whether `entry` would fit as a further class, so that [`Self::apply`] would do nothing. This check does not read all
    /// classes. For a team it may count too many: for each pattern, all whose names begin with it.
    fn is_far(&self, state: &CatalogState, entry: &ClassEntry) -> bool {
        let fits = |classes: usize, bytes: u64| {
            classes < self.classes_max && bytes + entry.total_bytes() <= self.bytes_max
        };
        let Some(team) = self.classes else {
            return fits(state.classes.len(), state.class_bytes);
        };
        let covered = team.patterns.iter().flat_map(|pattern| {
            let first = pattern.strip_suffix('*').unwrap_or(pattern);
            let later = state
                .classes
                .range::<str, _>((Bound::Included(first), Bound::Unbounded));
            later.take_while(move |(name, _)| name.starts_with(first))
        });
        let sizes: Vec<u64> = covered.map(|(_, entry)| entry.total_bytes()).collect();
        fits(sizes.len(), sizes.iter().sum())
    }

    /// Checks the limit for `classes`, which are those after the deployment. `state` is the one before it. Deletes old
    /// versions if necessary.
    ///
    /// Where classes used more before there was a limit, they can be deployed again, but must not use even more.
    fn apply(
        &self,
        state: &CatalogState,
        classes: &mut [ClassSpace<'_>],
        deleted: &mut Vec<CatalogWrite>,
    ) -> Result<(), Problem> {
        let before = state
            .classes
            .values()
            .filter(|entry| self.covers(&entry.record.name));
        let before: Vec<u64> = before.map(ClassEntry::total_bytes).collect();
        let mut covered: Vec<_> = classes
            .iter_mut()
            .filter(|class| self.covers(class.name))
            .collect();
        if covered.len() > self.classes_max.max(before.len()) {
            let detail = format!(
                "there are {} classes {}",
                self.classes_max, self.description
            );
            return Err(refused(format!("{detail}, which is the limit")));
        }
        let bytes_max = self.bytes_max.max(before.iter().sum());
        let mut bytes: u64 = covered.iter().map(|class| class.bytes).sum();
        while bytes > bytes_max {
            let with_old = covered.iter_mut().filter(|class| !class.old.is_empty());
            // a rollback restores the version before the current one, so each class keeps it for as long as possible
            let Some(largest) = with_old.max_by_key(|class| (class.old.len() > 1, class.bytes))
            else {
                let detail = format!(
                    "the classes {} need {bytes} bytes in the catalog",
                    self.description
                );
                return Err(refused(format!("{detail}; {} are allowed", self.bytes_max)));
            };
            let old = largest.old;
            let key = CatalogKey::Version {
                class: old[0].id,
                version: old[0].version,
            };
            let freed = old[0].encoded_len() as u64;
            deleted.push(CatalogWrite::Delete(key));
            largest.old = &old[1..];
            largest.bytes -= freed;
            bytes -= freed;
        }
        Ok(())
    }
}

fn refused(detail: String) -> Problem {
    Problem::new(Code::Conflict, detail).hint(
        "delete classes that are not needed, with their objects: oprc rm CLASS --purge; classes that were removed \
         without --purge count too",
    )
}

#[cfg(test)]
#[path = "class_quota_tests.rs"]
mod tests;

//! Limits the number of classes, and the size of their versions and configurations. Hosts have them
//! in memory, and gateways most of them.
//!
//! A deployment that needs more space than there is deletes old versions, repeatedly the oldest one
//! of the largest class.

use std::sync::Arc;

use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{CLASSES_BYTES_MAX, CLASSES_MAX};
use prost::Message as _;

use super::change_set::{Accepted, CatalogReply, CommandResult};
use super::record_keys::{CatalogKey, CatalogWrite};
use super::state::{CatalogState, ClassEntry};
use crate::catalog::records::{CatalogChange, CatalogCommand, CatalogItem};

/// Checks that the catalog has space for the class that a command deploys or configures. Adds the
/// deletion of old versions to the writes of the command.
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
    if state.classes.len() < CLASSES_MAX
        && state.class_bytes + entry.total_bytes() <= CLASSES_BYTES_MAX
    {
        return Ok(accepted);
    }
    let others = state
        .classes
        .values()
        .filter(|other| other.record.name != name);
    let mut classes: Vec<_> = others.chain([&entry]).map(ClassSpace::new).collect();
    enforce_limits(state, &mut classes, &mut accepted.writes)?;
    Ok(accepted)
}

/// The class that a command deploys or configures.
fn changed_class<'c>(change: &'c CatalogChange, reply: &'c CatalogReply) -> Option<&'c str> {
    match (&change.command, reply.deployed.first()) {
        (Some(CatalogCommand::ChangeConfig(change)), _) => Some(&change.class),
        // Each part has made its own space.
        (Some(CatalogCommand::Together(_)), _) | (_, None) => None,
        (_, Some(deployed)) => Some(&deployed.class.name),
    }
}

/// The class as it is after the writes of the command. It shares the versions that they do not
/// replace.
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
            bytes: entry.total_bytes(),
            old,
        }
    }
}

/// Checks the limit for `classes`, which are those after the deployment. `state` is the one before
/// it. Deletes old versions if necessary.
///
/// Where classes used more before there was a limit, they can be deployed again, but must not use
/// even more.
fn enforce_limits(
    state: &CatalogState,
    classes: &mut [ClassSpace<'_>],
    deleted: &mut Vec<CatalogWrite>,
) -> Result<(), Problem> {
    if classes.len() > CLASSES_MAX.max(state.classes.len()) {
        return Err(refused(format!(
            "there are {CLASSES_MAX} classes in the cluster, which is the limit"
        )));
    }
    let bytes_max = CLASSES_BYTES_MAX.max(state.class_bytes);
    let mut bytes: u64 = classes.iter().map(|class| class.bytes).sum();
    while bytes > bytes_max {
        let with_old = classes.iter_mut().filter(|class| !class.old.is_empty());
        // a rollback restores the version before the current one, so each class keeps it for as
        // long as possible
        let Some(largest) = with_old.max_by_key(|class| (class.old.len() > 1, class.bytes)) else {
            return Err(refused(format!(
                "the classes need {bytes} bytes in the catalog; {CLASSES_BYTES_MAX} are allowed"
            )));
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

fn refused(detail: String) -> Problem {
    Problem::new(Code::Conflict, detail).hint(
        "delete classes that are not needed, with their objects: oprc rm CLASS --purge; classes that were removed \
         without --purge count too",
    )
}

#[cfg(test)]
#[path = "class_quota_tests.rs"]
mod tests;

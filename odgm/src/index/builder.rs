//! Defines and builds the indexes of classes in a partition, through the log.
//!
//! The leader of each partition compares the indexes that the catalog demands with those that the partition has.
//! See `storage/indexes.rs` for what the entries do.

use std::time::Duration;

use oprc_types::catalog::{ClassList, Index};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::ObjectEntry;

use super::records::{BuildIndex, DefineIndexes, IndexChange, IndexOperation};
use super::rotation::{IndexRotation, IndexStep, PendingClass};
use super::values::IndexValues;
use crate::catalog::SharedCatalog;
use crate::error::OdgmError;
use crate::partition::handle::Partition;
use crate::state_machine::CommittedState as _;
use crate::storage::GroupState;

/// Objects that one entry adds to an index. Commits wait for a few milliseconds while it is applied.
const OBJECTS_PER_ENTRY: usize = 256;
/// Size of the values that one entry reads. A single object may have more.
const BYTES_PER_ENTRY: usize = 1024 * 1024;
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// Maintains the indexes until the future is dropped. Run it only while this host leads the partition.
pub(crate) async fn maintain_indexes(partition: &Partition, catalog: &SharedCatalog) {
    let mut rotation = loop {
        match partition.state().indexed_classes() {
            Ok(stored) => break IndexRotation::new(stored.into_keys()),
            Err(error) => {
                tracing::debug!(group = partition.group(), %error, "indexes are built later");
            }
        }
        tokio::time::sleep(RETRY).await;
    };
    let mut views = catalog.watch();
    let mut known = ClassList::default();
    let mut is_changed = true;
    let mut refused_steps = 0;
    loop {
        if is_changed {
            views.mark_unchanged();
            follow_catalog(&mut rotation, &mut known, partition, catalog);
        }
        let Some((class, pending)) = rotation.next_class() else {
            if views.changed().await.is_err() {
                return;
            }
            is_changed = true;
            continue;
        };
        match take_step(partition, class, pending).await {
            Ok(true) => refused_steps = 0,
            Ok(false) => rotation.finish(class),
            // A class at its storage quota must not delay the others.
            Err(problem)
                if problem.kind() == Code::DiskFull
                    && refused_steps < rotation.pending_classes() =>
            {
                refused_steps += 1;
            }
            Err(problem) => {
                refused_steps = 0;
                tracing::debug!(group = partition.group(), class, %problem, "indexes are built later");
                let _ = tokio::time::timeout(RETRY, views.clone().changed()).await; // Either way it continues.
            }
        }
        tokio::task::yield_now().await; // A step without an entry does not wait for anything.
        let Ok(has_changed) = views.has_changed() else {
            return;
        };
        is_changed = has_changed;
    }
}

/// Passes the classes of the partition that have changed since `known` to the rotation.
fn follow_catalog(
    rotation: &mut IndexRotation,
    known: &mut ClassList,
    partition: &Partition,
    catalog: &SharedCatalog,
) {
    let view = catalog.view();
    let Some(grid) = view.grid_of(partition.group()) else {
        return;
    };
    let changed = view.classes.changes_since(known).new.into_iter();
    rotation.update(
        changed
            .map(|class| &**class)
            .filter(|class| class.grid == grid.name),
    );
    known.clone_from(&view.classes);
    rotation.forget(|classes| catalog.purged(classes));
}

/// Proposes at most one entry for the indexes of a class. Returns `false` if they are complete.
async fn take_step(
    partition: &Partition,
    class: u64,
    pending: &mut PendingClass,
) -> Result<bool, Problem> {
    if pending.step == IndexStep::Compare {
        let stored = partition.state().indexes(class)?;
        let definitions = stored.items.iter().map(|index| &index.definition);
        pending.step = if definitions.eq(&pending.indexes) {
            IndexStep::Build
        } else {
            IndexStep::Define
        };
    }
    if pending.step == IndexStep::Build {
        return build_next(partition, class).await;
    }
    let define = DefineIndexes {
        revision: pending.revision,
        indexes: pending.indexes.clone(),
    };
    change(partition, class, IndexOperation::Define(define)).await?;
    pending.step = IndexStep::Build;
    Ok(true)
}

/// Adds the next objects to an index of a class that is not built. Returns whether there was such an index.
async fn build_next(partition: &Partition, class: u64) -> Result<bool, Problem> {
    let indexes = partition.state().indexes(class)?;
    let Some(index) = indexes.items.iter().find(|index| !index.is_built) else {
        return Ok(false);
    };
    partition.check_class_space(class)?;
    let reader = partition.reader();
    let index = index.clone();
    let search = move |state: &GroupState| -> Result<BuildIndex, OdgmError> {
        let (found, more) = reader.objects(class, "", &index.built_through, OBJECTS_PER_ENTRY)?;
        let found_all = found.len();
        let objects = first_objects(found, |object| {
            value_bytes(state, class, object, &index.definition)
        })?;
        let is_last = !more && objects.len() == found_all;
        Ok(BuildIndex {
            index: index.number,
            objects,
            is_last,
        })
    };
    let build = partition.state().run_search(search).await?;
    change(partition, class, IndexOperation::Build(build)).await?;
    Ok(true)
}

/// The ids of the first objects whose values have up to [`BYTES_PER_ENTRY`] together, but of at least one.
fn first_objects(
    found: Vec<ObjectEntry>,
    value_bytes: impl Fn(&str) -> Result<usize, OdgmError>,
) -> Result<Vec<String>, OdgmError> {
    let mut first = Vec::with_capacity(found.len());
    let mut bytes = 0;
    for ObjectEntry { id, .. } in found {
        bytes += value_bytes(&id)?;
        if bytes > BYTES_PER_ENTRY && !first.is_empty() {
            break;
        }
        first.push(id);
    }
    Ok(first)
}

/// Size of the values that an index reads of an object.
fn value_bytes(
    state: &GroupState,
    class: u64,
    object: &str,
    index: &Index,
) -> Result<usize, OdgmError> {
    let Some(head) = state.head(class, object)? else {
        return Ok(0);
    };
    IndexValues::new([index]).stored_bytes(state, class, object, head)
}

async fn change(
    partition: &Partition,
    class: u64,
    operation: IndexOperation,
) -> Result<(), Problem> {
    let change = IndexChange {
        class,
        operation: Some(operation),
    };
    partition.change_indexes(change).await.map(drop)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn entry_reads_a_limited_size_of_values() {
        let found = |count: usize| {
            let object = |n: usize| ObjectEntry {
                id: n.to_string(),
                ..ObjectEntry::default()
            };
            (0..count).map(object).collect::<Vec<_>>()
        };
        let taken = |bytes: usize| first_objects(found(8), |_| Ok(bytes)).unwrap().len();
        assert_eq!(taken(BYTES_PER_ENTRY / 8), 8);
        assert_eq!(taken(BYTES_PER_ENTRY / 8 + 1), 7);
        assert_eq!(
            taken(BYTES_PER_ENTRY + 1),
            1,
            "a single object may have more"
        );
        assert_eq!(
            first_objects(found(0), |_| Ok(1)).unwrap(),
            Vec::<String>::new()
        );
    }
}

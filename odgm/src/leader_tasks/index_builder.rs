//! Defines and builds the indexes of classes in a partition, through the log.
//!
//! The leader of each partition compares the indexes that the catalog demands with those that the
//! partition has. See `index/definitions.rs` for what the entries do.
//!
//! The classes take turns, so one with many objects delays each step of another class by at most
//! one entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{Class, ClassList, Index};
use oprc_types::error::Problem;
use oprc_types::id::ClassId;
use oprc_types::wire::ObjectEntry;

use crate::catalog::SharedCatalog;
use crate::error::OdgmError;
use crate::index::IndexValues;
use crate::objects::CommittedState as _;
use crate::partition::handle::Partition;
use crate::records::{BuildIndex, DefineIndexes, IndexChange, IndexOperation, StoredIndex};
use crate::storage::ReplicaState;

/// The most objects that one entry adds to an index.
const OBJECTS_PER_ENTRY: usize = 256;
/// The work of replicas for each object, besides that for its values.
const OBJECT_OVERHEAD_BYTES: usize = 512;
/// Pause after a failure, and while all classes wait.
const RETRY: Duration = Duration::from_secs(1);

/// What a class needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Define its indexes if the partition has other ones.
    Compare,
    /// Define its indexes in any case, because an earlier definition may still take effect.
    Define,
    /// Add objects to an index that is not built.
    Build {
        /// The objects that the last entry has added; 0 if it was a definition.
        last_objects: usize,
    },
    /// Nothing before this time, at which a standby index ends.
    Wait { until_ms: u64 },
    /// Nothing: its indexes are complete.
    Done,
}

/// Maintains the indexes until the future is dropped. Run it only while this host leads the
/// partition.
pub(crate) async fn maintain_indexes(partition: &Partition, catalog: &SharedCatalog) {
    let mut views = catalog.watch();
    let mut known = ClassList::default();
    let mut pending: BTreeMap<ClassId, (Arc<Class>, Step)> = BTreeMap::new();
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(grid) = view.grid_of(partition.id()) {
            let changed = view.classes.changes_since(&known).new;
            for class in changed.into_iter().filter(|class| class.grid == grid.name) {
                let step = match pending.get(&class.id) {
                    Some((_, Step::Define)) => Step::Define,
                    _ => Step::Compare,
                };
                pending.insert(class.id, (class.clone(), step));
            }
            known.clone_from(&view.classes);
        }
        // A class that fails, for example at its storage quota, must not delay the others.
        let mut has_advanced = false;
        for (class, step) in pending.values_mut() {
            match *step {
                Step::Wait { until_ms } if partition.now_ms() < until_ms => continue,
                Step::Wait { .. } => *step = Step::Compare,
                _ => {}
            }
            match take_step(partition, class, step).await {
                Ok(()) => has_advanced = true,
                Err(problem) => {
                    tracing::debug!(partition = partition.id().0, class = class.id.0, %problem, "indexes are built later");
                }
            }
            tokio::task::yield_now().await; // A step without an entry does not wait for anything.
        }
        pending.retain(|_, (_, step)| *step != Step::Done);
        if pending.is_empty() {
            let Ok(()) = views.changed().await else {
                return;
            };
        } else if !has_advanced {
            let _ = tokio::time::timeout(RETRY, views.changed()).await; // Either way it continues.
        }
    }
}

/// Proposes at most one entry for the indexes of a class.
async fn take_step(partition: &Partition, class: &Class, step: &mut Step) -> Result<(), Problem> {
    let now_ms = partition.now_ms();
    let indexes = class.indexes_at(now_ms);

    let stored = partition.state().indexes(class.id)?;
    let definitions = stored.items.iter().map(|index| &index.definition);
    // A standby index can end at any step.
    let may_differ = *step == Step::Compare || !class.standby_indexes.is_empty();
    if may_differ && definitions.ne(&indexes) {
        *step = Step::Define;
    }
    let (operation, bytes) = if *step == Step::Define {
        let define = DefineIndexes {
            revision: class.revision,
            indexes,
        };
        (IndexOperation::Define(define), OBJECT_OVERHEAD_BYTES)
    } else if let Some(index) = stored.items.iter().find(|index| !index.is_built) {
        partition.check_class_space(class.id)?;
        let (build, bytes) = next_objects(partition, class.id, index.clone(), *step).await?;
        (IndexOperation::Build(build), bytes)
    } else {
        let ends = class.standby_indexes.iter().map(|index| index.until_ms);
        let next_end = ends.filter(|end| *end > now_ms).min();
        *step = next_end.map_or(Step::Done, |until_ms| Step::Wait { until_ms });
        return Ok(());
    };
    let last_objects = match &operation {
        IndexOperation::Build(build) => build.objects.len(),
        _ => 0,
    };
    let change = IndexChange {
        class: class.id,
        operation: Some(operation),
    };
    partition.change_indexes(change, bytes).await?;
    *step = Step::Build { last_objects };
    Ok(())
}

/// Lists the objects that the next entry adds to an index. Also returns the work for them, in
/// bytes.
async fn next_objects(
    partition: &Partition,
    class: ClassId,
    index: StoredIndex,
    step: Step,
) -> Result<(BuildIndex, usize), OdgmError> {
    let reader = partition.reader();
    let step_bytes = partition.background_step_bytes(class);
    // The next step lists the objects again that do not fit into the entry.
    let objects_max = match step {
        Step::Build { last_objects } if last_objects > 0 => OBJECTS_PER_ENTRY.min(2 * last_objects),
        _ => OBJECTS_PER_ENTRY,
    };
    let search = move |state: &ReplicaState| -> Result<(BuildIndex, usize), OdgmError> {
        let (found, more) = reader.objects(class, "", &index.built_through, objects_max)?;
        let found_all = found.len();
        let (objects, bytes) = first_objects(found, step_bytes, |object| {
            Ok(OBJECT_OVERHEAD_BYTES + value_bytes(state, class, object, &index.definition)?)
        })?;
        let is_last = !more && objects.len() == found_all;
        let build = BuildIndex {
            index: index.number,
            objects,
            is_last,
        };
        Ok((build, bytes))
    };
    partition.state().run_search(search).await
}

/// The ids of the first objects that have up to `step_bytes` together, but of at least one. Also
/// returns their bytes.
fn first_objects(
    found: Vec<ObjectEntry>,
    step_bytes: usize,
    object_bytes: impl Fn(&str) -> Result<usize, OdgmError>,
) -> Result<(Vec<String>, usize), OdgmError> {
    let mut first = Vec::with_capacity(found.len());
    let mut bytes = 0;
    for ObjectEntry { id, .. } in found {
        let with_object = bytes + object_bytes(&id)?;
        if with_object > step_bytes && !first.is_empty() {
            break;
        }
        bytes = with_object;
        first.push(id);
    }
    Ok((first, bytes))
}

/// Size of the values that an index reads of an object.
fn value_bytes(
    state: &ReplicaState,
    class: ClassId,
    object: &str,
    index: &Index,
) -> Result<usize, OdgmError> {
    let Some(head) = state.head(class, object)? else {
        return Ok(0);
    };
    IndexValues::new([index]).stored_bytes(state, class, object, head)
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
        let taken = |count, bytes: usize| {
            let (objects, bytes) = first_objects(found(count), 800, |_| Ok(bytes)).unwrap();
            (objects.len(), bytes)
        };
        assert_eq!(taken(8, 100), (8, 800));
        assert_eq!(taken(8, 101), (7, 707));
        assert_eq!(taken(8, 801), (1, 801), "a single object may have more");
        assert_eq!(taken(0, 1), (0, 0));
    }
}

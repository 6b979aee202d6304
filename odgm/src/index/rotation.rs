//! Decides which class gets the next log entry for its indexes.
//!
//! The classes take turns, and a change of the catalog does not restart the rotation. So a class that has many objects, or is
//! deployed again and again, delays each step of another class by at most one entry.

use std::collections::{BTreeMap, HashMap};

use oprc_types::catalog::{Class, Index};

/// What a class needs next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexStep {
    /// Define its indexes if the partition has other ones.
    Compare,
    /// Define its indexes in any case, because an earlier definition may still take effect.
    Define,
    /// Add objects to an index that is not built.
    Build,
}

/// A class whose indexes may be incomplete.
#[derive(Debug)]
pub(super) struct PendingClass {
    pub(crate) revision: u64,
    pub(super) indexes: Vec<Index>,
    pub(crate) step: IndexStep,
}

/// The classes of one partition that have or had indexes.
pub(super) struct IndexRotation {
    /// The last known revision of each class.
    revisions: HashMap<u64, u64>,
    pending: BTreeMap<u64, PendingClass>,
    /// The class that had the last step.
    last_class: u64,
}

impl IndexRotation {
    /// `stored` are the classes that have indexes in the partition.
    pub(crate) fn new(stored: impl Iterator<Item = u64>) -> Self {
        Self {
            revisions: stored.map(|class| (class, 0)).collect(),
            pending: BTreeMap::new(),
            last_class: 0,
        }
    }

    /// Takes over classes of the partition's grid. Only those with a new revision get further steps.
    pub(super) fn update<'c>(&mut self, classes: impl Iterator<Item = &'c Class>) {
        for class in classes {
            let is_current = match self.revisions.get(&class.id) {
                Some(revision) => *revision == class.revision,
                None => class.settings.indexes.is_empty(),
            };
            if is_current {
                continue;
            }
            self.revisions.insert(class.id, class.revision);
            let step = match self.pending.get(&class.id).map(|before| before.step) {
                Some(IndexStep::Define) => IndexStep::Define,
                _ => IndexStep::Compare,
            };
            let pending = PendingClass {
                revision: class.revision,
                indexes: class.settings.indexes.clone(),
                step,
            };
            self.pending.insert(class.id, pending);
        }
    }

    /// Forgets the classes that are purged. A class that is only removed can return with its objects and indexes.
    pub(super) fn forget(&mut self, purged: impl FnOnce(Vec<u64>) -> Vec<u64>) {
        for class in purged(self.revisions.keys().copied().collect()) {
            self.revisions.remove(&class);
            self.finish(class);
        }
    }

    /// The class that has the next step. `None` if all indexes are complete.
    pub(super) fn next_class(&mut self) -> Option<(u64, &mut PendingClass)> {
        let later = self.pending.range(self.last_class + 1..);
        let class = *later.chain(&self.pending).next()?.0;
        self.last_class = class;
        Some((class, self.pending.get_mut(&class)?))
    }

    /// The number of classes whose indexes may be incomplete.
    pub(crate) fn pending_classes(&self) -> usize {
        self.pending.len()
    }

    /// Records that the indexes of a class are complete.
    pub(crate) fn finish(&mut self, class: u64) {
        self.pending.remove(&class);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;

    fn class(id: u64, revision: u64, indexes: usize) -> Class {
        let settings = ClassSettings {
            indexes: vec![Index::default(); indexes],
            ..ClassSettings::default()
        };
        Class {
            id,
            revision,
            settings,
            ..Class::default()
        }
    }

    #[test]
    fn class_that_is_deployed_before_each_step_gets_one_step_in_each_round() {
        let mut rotation = IndexRotation::new([].into_iter());
        let steps = (1..=6).map(|revision| {
            rotation.update([class(1, revision, 1), class(2, 1, 1), class(3, 1, 1)].iter());
            rotation.next_class().unwrap().0
        });
        assert_eq!(steps.collect::<Vec<_>>(), [1, 2, 3, 1, 2, 3]);
    }

    #[test]
    fn only_changed_classes_that_have_or_had_indexes_get_steps() {
        let mut rotation = IndexRotation::new([1].into_iter());
        let mut finish_all = |classes: &[Class]| {
            rotation.update(classes.iter());
            let mut finished = Vec::new();
            while let Some((class, _)) = rotation.next_class() {
                rotation.finish(class);
                finished.push(class);
            }
            finished
        };
        let classes = [class(1, 1, 0), class(2, 1, 1), class(3, 1, 0)];
        assert_eq!(finish_all(&classes), [1, 2]);
        assert!(finish_all(&classes).is_empty());
        assert_eq!(finish_all(&[class(2, 2, 0), class(3, 2, 0)]), [2]);
    }

    #[test]
    fn unconfirmed_definition_is_repeated_until_the_class_is_purged() {
        let mut rotation = IndexRotation::new([].into_iter());
        rotation.update([class(1, 1, 1)].iter());
        rotation.next_class().unwrap().1.step = IndexStep::Define;
        rotation.update([class(1, 2, 0)].iter());
        let (_, pending) = rotation.next_class().unwrap();
        assert_eq!((pending.revision, pending.step), (2, IndexStep::Define));
        rotation.forget(|classes| classes);
        assert!(rotation.next_class().is_none() && rotation.revisions.is_empty());
    }
}

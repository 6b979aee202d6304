//! The set of all dependencies of a run or a subscription.

use std::collections::BTreeSet;

use crate::read_set::{Dependency, DependencyKind};

/// Dependencies that are kept apart. Beyond it, those in one class merge into the whole class. It
/// fits a query for 1,000 values, with a page of 1,000 objects that each include another object.
pub(super) const DEPENDENCIES_MAX: usize = 4_096;
/// The dependencies of earlier runs that [`Dependencies::widen_to`] keeps apart, besides twice the
/// number of one run.
pub(super) const EARLIER_DEPENDENCIES_MAX: usize = 256;
/// The ranges of fields that are kept apart. Beyond it, they merge into their object.
pub(super) const FIELD_RANGES_MAX: usize = 64;

/// A bounded set of dependencies.
#[derive(Debug, Clone, Default)]
pub struct Dependencies {
    all: BTreeSet<Dependency>,
    /// The most dependencies that one run has had since the last [`Self::narrow_to`].
    run_size_max: usize,
}

impl Dependencies {
    /// Whether each commit that touches `dependency` also touches one of these.
    pub fn covers(&self, dependency: &Dependency) -> bool {
        self.all.contains(dependency)
            || self.all.contains(&Dependency::on_class(&dependency.class))
            || dependency
                .widened()
                .is_some_and(|whole| self.all.contains(&whole))
    }

    /// Narrows these to `needed`, which they cover. A whole class stays, because its parts can be
    /// in other streams of events, which would begin too late.
    pub fn narrow_to(&mut self, needed: &[Dependency]) {
        self.all.retain(|own| {
            own.kind() == DependencyKind::Class && needed.iter().any(|it| it.class == own.class)
        });
        self.run_size_max = needed.len();
        self.extend(needed.iter().cloned());
    }

    /// Widens these until they cover `needed`, the dependencies of one run. If a method reads other
    /// objects in each run, they soon merge into their class, which then covers the next run.
    pub fn widen_to(&mut self, needed: &[Dependency]) {
        self.run_size_max = self.run_size_max.max(needed.len());
        let size_max = EARLIER_DEPENDENCIES_MAX + 2 * self.run_size_max;
        for dependency in needed {
            if !self.covers(dependency) {
                // The next run can have yet another range, for example one that begins at its time.
                let wide = dependency.widened().unwrap_or_else(|| dependency.clone());
                self.insert(wide, size_max);
            }
        }
    }

    fn insert(&mut self, mut dependency: Dependency, size_max: usize) {
        if self.covers(&dependency) {
            return;
        }
        if self.all.len() >= size_max {
            self.all.retain(|own| own.class != dependency.class);
            dependency = Dependency::on_class(&dependency.class);
        }
        match dependency.widened() {
            Some(whole) if dependency.kind() == DependencyKind::Fields => {
                self.all.insert(dependency);
                self.merge_fields(whole, false);
            }
            None if dependency.kind() == DependencyKind::Object => {
                self.all.insert(dependency.clone());
                self.merge_fields(dependency, true);
            }
            _ => drop(self.all.insert(dependency)),
        }
    }

    /// Replaces the ranges of fields of an object by `whole`, if there are too many or `is_due`.
    fn merge_fields(&mut self, whole: Dependency, is_due: bool) {
        let first = Dependency {
            kind: DependencyKind::Fields as i32,
            ..whole.clone()
        };
        let is_part = |own: &Dependency| {
            (own.kind, &own.subject, &own.class) == (first.kind, &first.subject, &first.class)
        };
        let parts = self.all.range(&first..).take_while(|own| is_part(own));
        let count = parts.clone().count();
        if count > FIELD_RANGES_MAX || (is_due && count > 0) {
            for part in parts.cloned().collect::<Vec<_>>() {
                self.all.remove(&part);
            }
            self.all.insert(whole);
        }
    }

    /// All of them.
    pub fn as_set(&self) -> &BTreeSet<Dependency> {
        &self.all
    }
}

impl Extend<Dependency> for Dependencies {
    fn extend<I: IntoIterator<Item = Dependency>>(&mut self, added: I) {
        for dependency in added {
            self.insert(dependency, DEPENDENCIES_MAX);
        }
    }
}

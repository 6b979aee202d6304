//! Remembers the teams of purged classes, so that what the partitions still store of them counts for a storage quota.
//!
//! This is in the memory of each host, and not in the replicated catalog: each replica deletes the data at its own time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::Class;
use parking_lot::Mutex;

use super::state::CatalogState;

/// The purged classes of one team.
#[derive(Clone)]
pub(super) struct FormerClasses {
    /// The classes that its keys can deploy.
    pub(super) deployable: ClassPatterns,
    /// The grid of each class, by its number.
    pub(super) grids: BTreeMap<u64, String>,
}

/// Each purge adds its class, because a class can begin and end between two measurements. Measurements remove them.
#[derive(Default)]
pub(crate) struct PurgedClasses {
    /// Locked after the state of the catalog.
    by_team: Mutex<BTreeMap<Team, FormerClasses>>,
}

impl PurgedClasses {
    /// Adds those of the classes that have a team, and that `state` has purged.
    pub(super) fn add(&self, classes: &[Arc<Class>], state: &CatalogState) {
        let mut by_team = self.by_team.lock();
        for class in classes.iter().filter(|class| state.is_purged(class.id)) {
            let Some(deployable) = class.settings.team_classes() else {
                continue;
            };
            let former = by_team
                .entry(Team::of(deployable))
                .or_insert_with(|| FormerClasses {
                    deployable: deployable.clone(),
                    grids: BTreeMap::new(),
                });
            former.grids.insert(class.id, class.grid.clone());
        }
    }

    /// The remembered teams. Some have no class left.
    pub(super) fn by_team(&self) -> BTreeMap<Team, FormerClasses> {
        self.by_team.lock().clone()
    }

    /// The numbers of all remembered classes.
    pub(crate) fn numbers(&self) -> BTreeSet<u64> {
        let by_team = self.by_team.lock();
        let numbers = by_team.values().flat_map(|former| former.grids.keys());
        numbers.copied().collect()
    }

    /// Forgets the `deleted` classes. Also forgets the teams that had no class left before, unless `is_needed` holds for their
    /// patterns. So at least one measurement has the team of each purge.
    pub(crate) fn forget(
        &self,
        deleted: &BTreeSet<u64>,
        is_needed: impl Fn(&ClassPatterns) -> bool,
    ) {
        self.by_team.lock().retain(|_, former| {
            let had_classes = !former.grids.is_empty();
            former.grids.retain(|class, _| !deleted.contains(class));
            had_classes || is_needed(&former.deployable)
        });
    }
}

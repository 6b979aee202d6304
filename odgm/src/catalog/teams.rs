//! Lists the classes of each team, for the measurement of their disk space.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::id::Digest;

use super::client::Catalog;
use super::purged_classes::PurgedClasses;
use super::state::CatalogState;

/// What the catalog has of one team.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct TeamClasses {
    /// The classes that its keys can deploy.
    pub(crate) deployable: ClassPatterns,
    /// The numbers of its classes, by grid.
    pub(crate) by_grid: BTreeMap<String, Vec<u64>>,
    /// The components of all their versions and canaries.
    pub(crate) components: BTreeSet<Digest>,
}

impl TeamClasses {
    /// A team without classes and components.
    pub(crate) fn new(deployable: ClassPatterns) -> Self {
        Self {
            deployable,
            ..Self::default()
        }
    }
}

impl Catalog {
    /// The teams with classes. Removed classes count, because their data stays until a purge. So do [`Self::purged_classes`].
    pub(crate) fn teams(&self) -> BTreeMap<Team, TeamClasses> {
        self.shared
            .with(|state| teams(state, self.purged_classes()))
    }

    /// The purged classes that still count for their teams on this host.
    pub(crate) fn purged_classes(&self) -> &PurgedClasses {
        &self.shared.purged_classes
    }
}

fn teams(state: &CatalogState, purged: &PurgedClasses) -> BTreeMap<Team, TeamClasses> {
    let mut teams: BTreeMap<Team, TeamClasses> = BTreeMap::new();
    for (team, former) in purged.by_team() {
        let mut classes = TeamClasses::new(former.deployable);
        for (class, grid) in former.grids {
            classes.by_grid.entry(grid).or_default().push(class);
        }
        teams.insert(team, classes);
    }
    for entry in state.classes.values() {
        let Some(newest) = entry.versions.last() else {
            continue;
        };
        let Some(deployable) = newest.settings.team_classes() else {
            continue;
        };
        let team = teams
            .entry(Team::of(deployable))
            .or_insert_with(|| TeamClasses::new(deployable.clone()));
        let in_grid = team.by_grid.entry(newest.grid.clone()).or_default();
        in_grid.push(newest.id);
        let versions = entry.versions.iter().flat_map(|class| class.variants());
        team.components
            .extend(versions.filter_map(|class| Digest::from_bytes(&class.digest).ok()));
    }
    teams
}

//! Lists the classes of each team, for the measurement of their disk space.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::catalog::Class;
use oprc_types::id::Digest;

use super::client::Catalog;
use super::state::CatalogState;
use crate::storage::team_quota::team_of;

/// What the catalog has of one team.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct TeamClasses {
    /// The numbers of its classes, by grid.
    pub(crate) by_grid: BTreeMap<String, Vec<u64>>,
    /// The components of all their versions and canaries.
    pub(crate) components: BTreeSet<Digest>,
}

impl Catalog {
    /// The teams with classes, by name. Removed classes count, because their data stays until a purge.
    pub(crate) fn teams(&self) -> BTreeMap<String, TeamClasses> {
        self.shared.with(teams)
    }
}

fn teams(state: &CatalogState) -> BTreeMap<String, TeamClasses> {
    let mut teams: BTreeMap<String, TeamClasses> = BTreeMap::new();
    for entry in state.classes.values() {
        let Some(newest) = entry.versions.last() else {
            continue;
        };
        let Some(team) = team_of(newest) else {
            continue;
        };
        let team = teams.entry(team).or_default();
        let in_grid = team.by_grid.entry(newest.grid.clone()).or_default();
        in_grid.push(newest.id);
        let versions = entry.versions.iter().flat_map(Class::variants);
        team.components
            .extend(versions.filter_map(|class| Digest::from_bytes(&class.digest).ok()));
    }
    teams
}

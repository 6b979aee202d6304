//! The teams of classes, by the numbers that commits and timers name their classes with.

use std::collections::HashMap;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::Class;

/// The teams of one revision of the catalog.
#[derive(Default)]
pub(crate) struct ClassTeams {
    by_class: HashMap<u64, Team>,
    patterns: HashMap<Team, ClassPatterns>,
}

impl ClassTeams {
    /// `classes` has the newest version of each class. Removed classes count, because their timers still fire.
    pub(crate) fn new<'c>(classes: impl Iterator<Item = &'c Class>) -> Self {
        let mut teams = Self::default();
        for class in classes {
            if let Some(patterns) = class.settings.team_classes() {
                let team = Team::of(patterns);
                teams.by_class.insert(class.id, team);
                teams
                    .patterns
                    .entry(team)
                    .or_insert_with(|| patterns.clone());
            }
        }
        teams
    }

    /// The team of a class, if it has one.
    pub(crate) fn of(&self, class: u64) -> Option<Team> {
        self.by_class.get(&class).copied()
    }

    /// The classes that a team can deploy.
    pub(crate) fn patterns(&self, team: Team) -> Option<&ClassPatterns> {
        self.patterns.get(&team)
    }

    /// Whether no class has a team.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_class.is_empty()
    }
}

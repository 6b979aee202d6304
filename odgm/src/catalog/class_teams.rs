//! The teams of classes, by the numbers that commits and timers name their classes with.

use std::collections::HashMap;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::Class;

/// The teams of one revision of the catalog.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ClassTeams {
    by_class: HashMap<u64, Team>,
    patterns: HashMap<Team, ClassPatterns>,
}

impl ClassTeams {
    /// `classes` has the newest version of each class. Removed classes count, because their timers still fire.
    pub(crate) fn new<'c>(classes: impl Iterator<Item = &'c Class>) -> Self {
        let mut teams = Self::default();
        for class in classes {
            teams.set(class.id, class.settings.team_classes());
        }
        teams
    }

    /// Sets the team of a class by the classes that the team can deploy. `None` for no team, or a purged class.
    pub(super) fn set(&mut self, class: u64, patterns: Option<&ClassPatterns>) {
        let before = self.by_class.remove(&class);
        if let Some(patterns) = patterns {
            let team = Team::of(patterns);
            self.by_class.insert(class, team);
            self.patterns
                .entry(team)
                .or_insert_with(|| patterns.clone());
        }
        if let Some(before) = before.filter(|before| self.of(class) != Some(*before))
            && !self.by_class.values().any(|team| *team == before)
        {
            self.patterns.remove(&before);
        }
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

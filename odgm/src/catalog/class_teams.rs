//! The teams of classes, by the numbers that commits and timers use, and by the names that messages use.

use std::collections::HashMap;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::catalog::Class;

/// The number of the team that all purged classes form when they send messages.
const PURGED_TEAM: u64 = u64::MAX;

/// The teams of one revision of the catalog.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ClassTeams {
    /// All classes that are not purged.
    by_class: HashMap<u64, Option<Team>>,
    /// Only classes with a team.
    by_name: HashMap<String, Team>,
    patterns: HashMap<Team, ClassPatterns>,
}

impl ClassTeams {
    /// `classes` has the newest version of each class. Removed classes count, because their timers still fire and their
    /// held turns still commit.
    pub(crate) fn new<'c>(classes: impl Iterator<Item = &'c Class>) -> Self {
        let mut teams = Self::default();
        for class in classes {
            teams.put(class);
        }
        teams
    }

    /// Adds a class, or replaces its earlier version.
    pub(super) fn put(&mut self, class: &Class) {
        let team = class.settings.team();
        if self.by_class.get(&class.id) == Some(&team) {
            return;
        }
        self.purge(class.id, &class.name);
        self.by_class.insert(class.id, team);
        if let Some((team, patterns)) = team.zip(class.settings.team_classes()) {
            self.by_name.insert(class.name.clone(), team);
            self.patterns
                .entry(team)
                .or_insert_with(|| patterns.clone());
        }
    }

    /// Forgets a class.
    pub(super) fn purge(&mut self, class: u64, name: &str) {
        self.by_name.remove(name);
        if let Some(Some(before)) = self.by_class.remove(&class)
            && !self.by_name.values().any(|team| *team == before)
        {
            self.patterns.remove(&before);
        }
    }

    /// The team of a class, if it has one.
    pub(crate) fn of(&self, class: u64) -> Option<Team> {
        *self.by_class.get(&class)?
    }

    /// The team in whose windows the messages and timers of a class count. Purged classes form a team of their own, because a
    /// team could otherwise escape its windows by a purge. The number 0 is no class.
    pub(crate) fn sender_of(&self, class: u64) -> Option<Team> {
        match self.by_class.get(&class) {
            Some(team) => *team,
            None if class == 0 => None,
            None => Team::from_number(PURGED_TEAM),
        }
    }

    /// The team of the class with this name, if it has one.
    pub(crate) fn of_name(&self, class: &str) -> Option<Team> {
        self.by_name.get(class).copied()
    }

    /// Whether a class has a team, or may have had one before its purge. Its running turns can still commit then.
    pub(crate) fn may_have_team(&self, class: u64) -> bool {
        self.by_class.get(&class) != Some(&None)
    }

    /// The classes that a team can deploy.
    pub(crate) fn patterns(&self, team: Team) -> Option<&ClassPatterns> {
        self.patterns.get(&team)
    }

    /// Whether no class has a team.
    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }
}

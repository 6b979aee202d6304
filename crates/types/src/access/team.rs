//! Teams: the classes that keys with the same `deploy` scopes have deployed.
//!
//! A key for a prefix can create many classes. If each had a share of hosts and groups, the key
//! could multiply its shares.

use sha2::{Digest as _, Sha256};

use super::class_pattern::ClassPatterns;

/// Set in the number of each team, and in that of no class.
const TEAM_BIT: u64 = 1 << 63;

/// Identifies a team.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Team(u64);

impl Team {
    /// The team of the keys that can deploy exactly these classes. Logs store its number, so the
    /// formula never changes.
    pub fn of(deployable: &ClassPatterns) -> Self {
        let mut hash = Sha256::new();
        for pattern in &deployable.patterns {
            hash.update(pattern.as_bytes());
            hash.update(b",");
        }
        let mut first = [0; 8];
        first.copy_from_slice(&hash.finalize()[..8]);
        Self(u64::from_be_bytes(first) | TEAM_BIT)
    }

    /// Its number in messages and records. It differs from the numbers of all classes.
    pub const fn number(self) -> u64 {
        self.0
    }

    /// The team with this number. `None` if no team can have it.
    pub fn from_number(number: u64) -> Option<Self> {
        (number & TEAM_BIT != 0).then_some(Self(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn team(patterns: &[&str]) -> Team {
        let patterns = patterns.iter().map(ToString::to_string).collect();
        Team::of(&ClassPatterns { patterns })
    }

    #[test]
    fn number_never_changes_and_is_not_that_of_a_class() {
        let shop = team(&["Shop*"]);
        assert_eq!(shop.number(), 0xb2ea_3846_cd23_a09f);
        assert_ne!(team(&["A", "B"]), team(&["AB"]));
        assert_eq!(Team::from_number(shop.number()), Some(shop));
        assert_eq!([0, 1].map(Team::from_number), [None; 2]);
    }
}

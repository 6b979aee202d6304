//! The disk space that a team uses on one host.

use std::fmt;

use crate::limits::MIB_U64;

/// The last measurement of a team on one host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TeamStorage {
    /// The patterns of the classes that the team's key can deploy, separated by commas. `(none)` stands for all messages for
    /// names without a team, and `(none) from PATTERNS` for the account of a team that sends them.
    #[prost(string, tag = "1")]
    pub team: String,
    /// An estimate of the space that its data and components use.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    /// With more than this, the host refuses what [`Self::consequence`] says.
    #[prost(uint64, tag = "3")]
    pub quota_bytes: u64,
}

impl TeamStorage {
    /// Whether the team uses more than its quota.
    pub const fn is_exceeded(&self) -> bool {
        self.used_bytes > self.quota_bytes
    }

    /// What happens beyond the quota, and how to make room.
    pub fn consequence(&self) -> &'static str {
        match self.team.strip_prefix("(none)") {
            None => "its writes fail: delete data",
            Some("") => {
                "each team's messages for classes without a team are limited: purge dead letters"
            }
            Some(_) => "this sender's messages for classes without a team fail: purge dead letters",
        }
    }
}

impl fmt::Display for TeamStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "team {} uses {} MiB of its storage quota of {} MiB",
            self.team,
            self.used_bytes.div_ceil(MIB_U64),
            self.quota_bytes / MIB_U64
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_team_loses_its_writes() {
        for (team, expected) in [
            ("Shop*", "its writes fail"),
            ("(none)", "are limited"),
            ("(none) from Shop*", "this sender's messages"),
        ] {
            let storage = TeamStorage {
                team: team.into(),
                ..TeamStorage::default()
            };
            assert!(storage.consequence().contains(expected), "{team}");
        }
    }
}

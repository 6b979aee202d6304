//! The disk space that a team uses on one host.

use std::fmt;

use crate::limits::MIB_U64;

/// The last measurement of a team on one host.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TeamStorage {
    /// The patterns of the classes that the team's key can deploy, separated by commas.
    #[prost(string, tag = "1")]
    pub team: String,
    /// An estimate of the space that its data and components use.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    /// With more than this, the host accepts only reads and deletions for the team's classes.
    #[prost(uint64, tag = "3")]
    pub quota_bytes: u64,
}

impl TeamStorage {
    /// Whether the team uses more than its quota.
    pub const fn is_exceeded(&self) -> bool {
        self.used_bytes > self.quota_bytes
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

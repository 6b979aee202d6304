//! The consistency levels of reads.

use std::fmt;

use clap::ValueEnum;
use oprc_types::wire;

/// Consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    /// Includes every acknowledged write; the leader answers by its lease, which relies on clocks
    Lease,
    /// Includes every acknowledged write; the leader confirms with a majority first
    Linearizable,
    /// The state of any replica, which can be old; the possible age is printed
    Stale,
}

/// The value of the query parameter.
impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lease => "lease",
            Self::Linearizable => "linearizable",
            Self::Stale => "stale",
        })
    }
}

/// What a gateway can use for requests that name no consistency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum DefaultConsistency {
    /// The leader answers by its lease; if a hypervisor has paused its machine, reads can be old
    /// for 0.8 s afterwards
    Lease,
    /// The leader confirms with a majority first, which takes one round trip between hosts
    Linearizable,
}

impl From<DefaultConsistency> for wire::Consistency {
    fn from(consistency: DefaultConsistency) -> Self {
        match consistency {
            DefaultConsistency::Lease => Self::Lease,
            DefaultConsistency::Linearizable => Self::Linearizable,
        }
    }
}

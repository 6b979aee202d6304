//! The consistency levels of reads.

use std::fmt;

use clap::ValueEnum;
use oprc_types::wire;

/// Consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    /// Includes every acknowledged write; the leader answers alone while its lease is valid, which
    /// relies on clocks
    Lease,
    /// Includes every acknowledged write; the leader confirms with a majority first
    Linearizable,
    /// Reads from any replica, whose state can be old; the command prints its maximum age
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
    /// The leader answers alone while its lease is valid; after its virtual machine was paused, it
    /// can return old data for 0.8 s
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

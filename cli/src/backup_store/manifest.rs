//! The manifest of a backup: the pieces and components that belong to it.

use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use crate::failure::{Failure, Result};

/// What belongs to one backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The active one. It decides the format of this manifest, and of the states and entries. 0
    /// if the manifest names none.
    #[serde(default)]
    pub(crate) cluster_version: u32,
    /// When the hosts took the states, in milliseconds since the Unix epoch.
    pub(crate) created_at_ms: u64,
    pub(crate) origin: Origin,
    pub(crate) groups: Vec<GroupState>,
    /// The digests of the components.
    pub(crate) components: Vec<String>,
}

/// Where and when the states were taken. An archive continues them only in the same cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The id of the cluster.
    pub(crate) cluster: String,
    /// By the clock of the host that led the catalog, in milliseconds since the Unix epoch.
    pub(crate) time_ms: u64,
}

/// The state of one group, after the entry with this term and index.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct GroupState {
    pub(crate) group: GroupId,
    pub(crate) term: u64,
    pub(crate) index: u64,
    #[serde(default)]
    pub(crate) pieces: Vec<Piece>,
}

/// A part of a group's state.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) digest: String,
    /// Where the next piece begins.
    pub(crate) end: String,
    pub(crate) bytes: u64,
}

impl GroupState {
    /// The digests of the pieces, in order.
    pub(crate) fn digests(&self) -> impl Iterator<Item = &String> {
        self.pieces.iter().map(|piece| &piece.digest)
    }
}

impl Manifest {
    /// Fails unless this program can read the backup or segment, which `name` names in the error.
    pub(crate) fn check_version(&self, name: &str) -> Result<()> {
        let found = ClusterVersion(self.cluster_version);
        if found.is_supported() {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "{name} {}",
            found.unsupported_text()
        )))
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.groups.iter().flat_map(|group| &group.pieces)
    }

    /// The size of all states.
    pub(crate) fn bytes(&self) -> u64 {
        self.pieces()
            .fold(0, |sum, piece| sum.saturating_add(piece.bytes))
    }
}

//! Settings of a host's object grid.

use std::path::PathBuf;
use std::time::Duration;

use oprc_types::id::Label;
use oprc_types::limits::{MIB_U64, SPLIT_GROUP_MIB_DEFAULT};

/// How a host without a cluster gets one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JoinConfig {
    /// Found a cluster alone.
    Alone,
    /// Found a cluster with this number of hosts, including this one, unless there is a cluster to
    /// join.
    Expect(u32),
    /// Join an existing cluster.
    Join,
}

impl JoinConfig {
    /// The number of hosts that found the cluster together; 0 if this host is not among them.
    pub(crate) fn founders(self) -> u32 {
        match self {
            Self::Alone => 1,
            Self::Expect(hosts) => hosts.max(1),
            Self::Join => 0,
        }
    }
}

/// Settings of [`crate::Odgm::open`].
#[derive(Debug, Clone)]
pub struct OdgmConfig {
    /// The directory of all durable data. It is created if it does not exist, and locked while it
    /// is open.
    pub data_dir: PathBuf,
    /// The failure zone of this host; may be empty.
    pub zone: String,
    /// The labels of this host, by which grids select it.
    pub labels: Vec<Label>,
    /// A further label. With it, this host takes only the grids whose selector has that label.
    pub reserved_for: Option<Label>,
    /// How this host gets a cluster, if it has none.
    pub joining: JoinConfig,
    /// Replicas of each partition of the default grid, if there are enough hosts. Only the
    /// founder's value counts.
    pub replicas: u32,
    /// Number of partitions of the default grid. It is fixed when the cluster is founded, and a
    /// host with another number logs a warning. `None` accepts that of the cluster, and founds one
    /// with the default.
    pub partitions: Option<u32>,
    /// Number of groups that the partitions of the default grid share at first. Only the founder's
    /// value counts.
    pub groups: u32,
    /// Whether this host splits a group that it leads: if the group is large, or if its calls need
    /// much processor time.
    pub split_groups: bool,
    /// A group is large if its partitions together use more disk space than this.
    pub split_group_bytes: u64,
    /// A host without contact for this time is replaced.
    pub replace_after: Duration,
    /// Partitions that move between hosts at the same time.
    pub moves_max: usize,
    /// The replicas of each group that has changed are verified once in this time.
    pub verify_interval: Duration,
    /// The block cache of both databases, in MiB.
    pub block_cache_mib: usize,
    /// Memory of both databases for data that is not in files yet, in MiB.
    pub write_buffer_mib: usize,
    /// Memory for the copies of often used objects, in MiB.
    pub object_cache_mib: usize,
    /// Memory for the large commits that wait for a log, in MiB. One class can use half of it.
    pub waiting_commits_mib: usize,
    /// Table files that each database can have open at the same time.
    pub database_files_max: usize,
    /// Free disk space below which the host accepts only deletions. `None` for a twentieth of the
    /// disk.
    pub disk_reserve_bytes: Option<u64>,
    /// A checkpoint is due after this number of log bytes, of all groups together.
    pub checkpoint_bytes: u64,
    /// A checkpoint is also due after this number of log entries, of all groups together.
    pub checkpoint_entries: u64,
}

impl OdgmConfig {
    /// The defaults, for this data directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            zone: String::new(),
            labels: Vec::new(),
            reserved_for: None,
            joining: JoinConfig::Alone,
            replicas: 3,
            partitions: None,
            groups: 1,
            split_groups: true,
            split_group_bytes: SPLIT_GROUP_MIB_DEFAULT * MIB_U64,
            replace_after: Duration::from_mins(5),
            moves_max: 2,
            verify_interval: Duration::from_hours(24),
            block_cache_mib: 32,
            write_buffer_mib: 64,
            object_cache_mib: 32,
            waiting_commits_mib: 256,
            database_files_max: 512,
            disk_reserve_bytes: None,
            checkpoint_bytes: 24 * MIB_U64,
            checkpoint_entries: 20_000,
        }
    }
}

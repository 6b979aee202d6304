//! The data directory with its two databases, as one open handle.

use std::sync::Arc;

use oprc_types::id::NodeId;

use super::data_dir::{DATABASES, DataDir};
use super::disk_space::DiskSpace;
use super::failure_latch::Poison;
use super::log_db::LogDb;
use super::partition_states::PartitionStates;
use super::rocksdb_options::SharedOptions;
use super::state_db::StateDb;
use crate::config::OdgmConfig;
use crate::error::OdgmError;

/// An open data directory.
pub(crate) struct Store {
    pub(crate) log: Arc<LogDb>,
    pub(crate) state: Arc<StateDb>,
    /// The partitions whose logs can be shared.
    pub(crate) partitions: Arc<PartitionStates>,
    shared: SharedOptions,
    node: NodeId,
    // Fields are dropped in order: the databases must be closed before the lock on the directory is released.
    dir: DataDir,
}

/// Memory use and block cache hits of both databases.
#[derive(Debug)]
pub(crate) struct Usage {
    /// Reads of blocks that were in the cache.
    pub(crate) hits: u64,
    /// Reads of blocks that were not.
    pub(crate) misses: u64,
    pub(crate) cache_bytes: u64,
    /// Objects in memory.
    pub(crate) object_bytes: u64,
    /// Log data that is not in table files yet.
    pub(crate) log_bytes: u64,
    /// State data that is not in table files yet.
    pub(crate) state_bytes: u64,
}

impl Store {
    /// Opens the data directory, and creates it if it does not exist.
    ///
    /// # Errors
    /// As [`DataDir::open`] and [`DataDir::ensure_node_id`]; or a database cannot be opened.
    pub(crate) fn open(config: &OdgmConfig, poison: &Poison) -> Result<Self, OdgmError> {
        let mut dir = DataDir::open(&config.data_dir)?;
        let shared = SharedOptions::new(config, dir.is_new());
        let [log, state] = DATABASES.map(|name| dir.path().join(name));
        let log = LogDb::open(&log, &shared, dir.lock().clone())?;
        let disk = DiskSpace::new(config.data_dir.clone(), config.disk_reserve_bytes);
        let state = StateDb::open(&state, &shared, poison.clone(), disk)?;
        let empty = dir.is_new() && log.groups()?.is_empty() && state.groups()?.is_empty();
        let node = dir.ensure_node_id(empty)?;
        let state = Arc::new(state);
        let partitions = Arc::new(PartitionStates::open(&state)?);
        Ok(Self {
            log: Arc::new(log),
            state,
            partitions,
            shared,
            node,
            dir,
        })
    }

    /// Memory use and block cache hits since the databases were opened.
    pub(crate) fn usage(&self) -> Usage {
        let log = self.log.cache_reads();
        let state = self.state.cache_reads();
        Usage {
            hits: log.hits + state.hits,
            misses: log.misses + state.misses,
            cache_bytes: self.shared.cache_bytes(),
            object_bytes: self.state.objects.bytes(),
            log_bytes: self.log.buffered_bytes(),
            state_bytes: self.state.buffered_bytes(),
        }
    }

    /// The id of this host.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// The data directory.
    pub(crate) fn dir(&self) -> &DataDir {
        &self.dir
    }
}

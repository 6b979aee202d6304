//! The data directory with its two databases, as one open handle.

use std::collections::BTreeSet;
use std::sync::Arc;

use oprc_types::id::{GroupId, NodeId};
use oprc_types::wire::RebuildPermit;
use rocksdb::WriteBatch;

use super::data_dir::{DATABASES, DataDir};
use super::disk_space::DiskSpace;
use super::failure_latch::Poison;
use super::group::PartitionStates;
use super::key_layout::StateId;
use super::log_db::LogDb;
use super::log_writer::LogOp;
use super::rocksdb_options::SharedOptions;
use super::state_db::StateDb;
use crate::config::OdgmConfig;
use crate::error::OdgmError;
use crate::records::{LogIdRecord, TombstoneRecord, VoteRecord};

/// An open data directory.
pub(crate) struct Store {
    pub(crate) log: Arc<LogDb>,
    pub(crate) state: Arc<StateDb>,
    /// The partitions, and the Raft group that changes each.
    pub(crate) partitions: Arc<PartitionStates>,
    /// This start has replaced damaged databases with empty ones.
    pub(crate) is_rebuilt: bool,
    shared: SharedOptions,
    node: NodeId,
    // Fields are dropped in order: the databases must be closed before the lock on the directory is
    // released.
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
    #[cfg(test)]
    pub(crate) fn open(config: &OdgmConfig, poison: &Poison) -> Result<Self, OdgmError> {
        Self::open_in(DataDir::open(&config.data_dir)?, config, poison)
    }

    /// The Raft groups that have records in one of the databases.
    pub(crate) fn groups(&self) -> Result<BTreeSet<GroupId>, OdgmError> {
        let mut owners = self.state.owners()?;
        owners.retain(|owner| !self.partitions.contains(owner.as_partition()));
        let with_state = owners.into_iter().map(StateId::as_group);
        Ok(with_state.chain(self.log.groups()?).collect())
    }

    /// Opens the databases. Creates them in a new directory, and if a rebuild is scheduled.
    ///
    /// # Errors
    /// As [`DataDir::ensure_node_id`]; or a database cannot be opened.
    pub(crate) fn open_in(
        mut dir: DataDir,
        config: &OdgmConfig,
        poison: &Poison,
    ) -> Result<Self, OdgmError> {
        let permits = dir.begin_rebuild()?;
        let shared = SharedOptions::new(config, dir.is_new() || permits.is_some());
        let [log, state] = DATABASES.map(|name| dir.path().join(name));
        let log = LogDb::open(&log, &shared, dir.lock().clone(), dir.first_write_count()?)?;
        let disk = DiskSpace::new(config.data_dir.clone(), config.disk_reserve_bytes);
        let version = dir.version().clone();
        let state = StateDb::open(&state, config, &shared, poison.clone(), disk, version)?;
        if let Some(permits) = &permits {
            log.write(votes_and_tombstones(permits), true)?;
            dir.end_rebuild()?;
        }
        let empty = dir.is_new() && log.groups()?.is_empty() && state.owners()?.is_empty();
        let node = dir.ensure_node_id(empty)?;
        let state = Arc::new(state);
        let partitions = Arc::new(PartitionStates::open(&state)?);
        Ok(Self {
            log: Arc::new(log),
            state,
            partitions,
            is_rebuilt: permits.is_some(),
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

/// The records of destroyed replicas that had followed the leaders of these permits up to their
/// entries.
fn votes_and_tombstones(permits: &[RebuildPermit]) -> WriteBatch {
    let mut batch = WriteBatch::default();
    for permit in permits {
        let RebuildPermit { term, index, .. } = *permit;
        let vote = VoteRecord {
            term,
            node: permit.leader,
            committed: true,
        };
        let tombstone = TombstoneRecord {
            last: Some(LogIdRecord { term, index }),
            state_deleted: true,
        };
        LogOp::Vote(vote).add_to(permit.group, &mut batch);
        LogOp::DestroyReplica(tombstone).add_to(permit.group, &mut batch);
    }
    batch
}

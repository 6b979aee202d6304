//! Founds a new cluster from a backup. One host gets all states, and others join it.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CATALOG_GROUP, Node};
use oprc_types::id::GroupId;
use oprc_types::version::ClusterVersion;

use super::quorum_loss::continue_alone;
use crate::catalog::SharedCatalog;
use crate::config::OdgmConfig;
use crate::error::OdgmError;
use crate::node::Odgm;
use crate::raft::{GroupContext, GroupKind, ReplayedLogs, RestoredGroup, groups_with_entries};

/// A host that does not run, and that gets the states of a backup.
pub struct RestoredCluster {
    context: GroupContext,
    age_ms: u64,
}

impl RestoredCluster {
    /// Creates the data directory of the host. It can be used only after [`Self::finish`]. `age` is
    /// that of the backup. The new cluster has the cluster version of the backup.
    ///
    /// # Errors
    /// Those of [`Odgm::prepare`]; the directory has data.
    pub async fn begin(config: OdgmConfig, age: Duration) -> Result<Self, OdgmError> {
        let path = config.data_dir.clone();
        let context = Odgm::prepare(config).await?.offline()?;
        let dir = context.store.dir();
        if dir.cluster()?.is_some() || !groups_with_entries(&context.store)?.is_empty() {
            return Err(OdgmError::NotEmpty { path });
        }
        dir.begin_restore()?;
        Ok(Self {
            context,
            age_ms: age.as_millis() as u64,
        })
    }

    /// Begins to restore the state of a group.
    ///
    /// # Errors
    /// Storage fails.
    pub async fn begin_group(&self, group: GroupId) -> Result<RestoredGroup, OdgmError> {
        RestoredGroup::begin(&self.context, group, self.kind(group), self.age_ms).await
    }

    /// Continues with the entries of an archive, instead of [`Self::finish`]. The data directory is
    /// then only temporary. `groups` may name groups that the backup does not have.
    ///
    /// The age of the backup must be zero: entries have their original effects only on the original
    /// states.
    ///
    /// # Errors
    /// Storage fails.
    pub fn replay(self, groups: &[GroupId]) -> Result<ReplayedLogs, OdgmError> {
        debug_assert_eq!(self.age_ms, 0);
        let kinds = groups.iter().map(|group| (*group, self.kind(*group)));
        ReplayedLogs::open(self.context.clone(), kinds)
    }

    fn kind(&self, group: GroupId) -> GroupKind {
        match group {
            CATALOG_GROUP => GroupKind::Catalog(Arc::new(SharedCatalog::new())),
            _ => GroupKind::SharedLog(self.context.store.partitions.clone()),
        }
    }

    /// Makes this host the only one of a new cluster, after all groups have their states.
    ///
    /// # Errors
    /// Storage fails.
    pub async fn finish(self) -> Result<(), OdgmError> {
        let context = self.context;
        let restored = Some(Node {
            id: context.node.0,
            cluster_version: ClusterVersion::newest().0,
            ..Node::default()
        });
        continue_alone(&context, restored).await?;
        context.store.dir().end_restore()
    }
}

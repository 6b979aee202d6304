//! Continues a cluster with one host after a majority of the hosts was lost for good.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::catalog::{CATALOG_GROUP, CatalogView, Node, NodeState, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, NodeId, PartitionId};

use crate::catalog::SharedCatalog;
use crate::catalog::records::{CatalogCommand, KeepHost, KeptPartition};
use crate::config::OdgmConfig;
use crate::error::OdgmError;
use crate::node::Odgm;
use crate::raft::{
    GroupContext, become_sole_voter, finish_destroying_replicas, groups_with_entries, last_entry,
    stored_partitions, take_over_groups, unapplied_changes,
};
use crate::storage::{ReplicaState, Store, random_id};

/// Numbers of classes, partitions and groups that a recovery skips. The lost hosts may have used
/// some that this host does not know.
const SKIPPED_NUMBERS: u64 = 1 << 20;

/// A host that does not run, and that could continue its cluster alone.
pub struct SurvivingHost {
    context: GroupContext,
    catalog: Arc<CatalogView>,
    /// The partitions whose data it has.
    stored: BTreeSet<PartitionId>,
}

impl SurvivingHost {
    /// Opens and locks the data directory of the host. Changes nothing of the cluster.
    ///
    /// # Errors
    /// Those of [`Odgm::prepare`]; the host belongs to no cluster.
    pub async fn open(config: OdgmConfig) -> Result<Self, OdgmError> {
        let context = Odgm::prepare(config).await?.offline()?;
        finish_destroying_replicas(&context).await?;
        let catalog = read_catalog(&context.store)?.view();
        let node = context.node.0;
        if catalog.nodes.iter().all(|other| other.id != node) {
            let problem = Problem::new(Code::Conflict, "this host belongs to no cluster");
            return Err(OdgmError::Catalog(problem));
        }
        Ok(Self {
            stored: stored_partitions(&context.store)?,
            context,
            catalog,
        })
    }

    /// This host's id.
    pub fn node_id(&self) -> NodeId {
        self.context.node
    }

    /// The other hosts of the cluster.
    pub fn other_hosts(&self) -> Vec<NodeId> {
        let hosts = self
            .catalog
            .nodes
            .iter()
            .filter(|node| node.state() != NodeState::Removed);
        hosts
            .map(|node| NodeId(node.id))
            .filter(|host| *host != self.context.node)
            .collect()
    }

    /// The number of partitions with objects.
    pub fn partitions(&self) -> usize {
        self.founded_partitions().count()
    }

    /// How many of them have no replica on this host, so that their objects are lost.
    pub fn lost_partitions(&self) -> usize {
        self.founded_partitions()
            .filter(|info| !self.stored.contains(&info.id))
            .count()
    }

    /// The term and the index of the last entry of each group on this host, by the number of the
    /// group. Of two replicas, the one with the greater pair is newer.
    ///
    /// # Errors
    /// Storage fails.
    pub fn log_ends(&self) -> Result<BTreeMap<GroupId, (u64, u64)>, OdgmError> {
        let store = &self.context.store;
        let mut ends = BTreeMap::new();
        for group in groups_with_entries(store)? {
            ends.extend(last_entry(store, group)?.map(|last| (group, (last.term, last.index))));
        }
        Ok(ends)
    }

    fn founded_partitions(&self) -> impl Iterator<Item = &PartitionInfo> {
        self.catalog.partitions().filter(|info| info.founded)
    }

    /// Makes this host the only one of its cluster, which gets a new id. The others can return only
    /// without their data. If this fails half-way, it must be repeated before the host starts.
    ///
    /// # Errors
    /// Storage fails; log and state of a group do not match; this build cannot apply an entry
    /// before a split.
    pub async fn discard_other_hosts(self) -> Result<(), OdgmError> {
        continue_alone(&self.context, None).await
    }
}

/// Makes this host the only one of its cluster.
/// `restored` describes the host if the catalog does not know it, because its states come from a
/// backup.
pub(super) async fn continue_alone(
    context: &GroupContext,
    restored: Option<Node>,
) -> Result<(), OdgmError> {
    let cluster = random_id();
    // First, so that hosts with the old data are refused whatever happens next.
    context.store.dir().store_cluster(cluster)?;
    take_over_groups(context).await?;
    let claims = context.store.partitions.claims().into_iter();
    let keep = CatalogCommand::KeepHost(KeepHost {
        node: context.node.0,
        cluster,
        partitions: claims
            .map(|(id, group)| KeptPartition { id, group })
            .collect(),
        restored,
        skipped_numbers: SKIPPED_NUMBERS,
    });
    let catalog = read_catalog(&context.store)?;
    let decide = |position| {
        let decision = catalog.decide_at(&keep.into(), position);
        Ok(decision.map_err(OdgmError::Catalog)?.entry)
    };
    become_sole_voter(context, CATALOG_GROUP, decide).await
}

/// The catalog with all entries of its log.
pub(crate) fn read_catalog(store: &Store) -> Result<SharedCatalog, OdgmError> {
    let state = ReplicaState::open(&store.state, CATALOG_GROUP)?;
    let catalog = SharedCatalog::new();
    catalog.load(state.view().catalog_records()?)?;
    for (position, change) in unapplied_changes(store, &state)? {
        catalog.apply(change.writes_at(position)?.unwrap_or_default());
    }
    Ok(catalog)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::copy_dir;

    #[tokio::test(flavor = "multi_thread")]
    async fn host_can_be_made_the_only_one_again_and_again() {
        let dir = tempfile::tempdir().unwrap();
        let config = OdgmConfig::new(dir.path());
        assert!(
            SurvivingHost::open(config.clone()).await.is_err(),
            "it belongs to no cluster"
        );
        let odgm = Odgm::open(config).await.unwrap();
        let founding = odgm.catalog().view().founding.unwrap();
        let crashed = copy_dir(dir.path());
        odgm.shutdown().await;
        drop(odgm);

        for dir in [dir.path(), crashed.path()] {
            let mut cluster = founding.cluster;
            for recovery in 1..=2 {
                let host = SurvivingHost::open(OdgmConfig::new(dir)).await.unwrap();
                assert_eq!(
                    (host.other_hosts(), host.lost_partitions()),
                    (Vec::new(), 0)
                );
                let partitions = host.partitions();
                assert!(partitions > 0);
                let store = host.context.store.clone();
                let groups = groups_with_entries(&store).unwrap();
                let recoveries = || -> Vec<u64> {
                    groups
                        .iter()
                        .map(|group| store.log.extent(*group).unwrap().vote.unwrap().term >> 32)
                        .collect()
                };
                let before = recoveries();
                host.discard_other_hosts().await.unwrap();
                let expected: Vec<u64> = before
                    .into_iter()
                    .map(|recoveries| recoveries + 1)
                    .collect();
                assert_eq!(
                    recoveries(),
                    expected,
                    "each log skips the numbers of lost entries"
                );
                drop(store);
                let odgm = Odgm::open(OdgmConfig::new(dir)).await.unwrap();
                let view = odgm.catalog().view();
                assert_eq!(
                    view.partitions().filter(|info| info.founded).count(),
                    partitions
                );
                assert_eq!(
                    view.revision >> 32,
                    recovery,
                    "partitions may know revisions that were lost"
                );
                let next = view.founding.unwrap().cluster;
                assert_ne!(next, cluster);
                cluster = next;
                odgm.shutdown().await;
            }
        }
    }

    /// A gateway that got the old catalog would take this host for one of another cluster, until
    /// its next start.
    #[tokio::test]
    async fn catalog_of_the_old_cluster_is_not_served() {
        let dir = tempfile::tempdir().unwrap();
        let odgm = Odgm::open(OdgmConfig::new(dir.path())).await.unwrap();
        let old = odgm.catalog().view().founding;
        odgm.shutdown().await;
        let copy = copy_dir(dir.path());
        let config = OdgmConfig::new(copy.path());
        let host = SurvivingHost::open(config.clone()).await.unwrap();
        host.discard_other_hosts().await.unwrap();

        let opened = Odgm::prepare(config).await.unwrap();
        let odgm = opened
            .start(Arc::new(crate::peers::NoPeers::default()))
            .await
            .unwrap();
        // The runtime has one thread, so the log is not applied yet.
        assert_eq!(odgm.catalog().view().founding, old);
        assert!(!odgm.has_found_cluster());
        odgm.ready().await.unwrap();
        assert!(odgm.has_found_cluster());
        odgm.shutdown().await;
    }
}

//! What this process knows of the cluster: the catalog, the leaders of partitions, and the live
//! hosts.
//!
//! The local host updates it directly, other hosts through announcements. All of it may be out of
//! date; the host that receives an operation decides whether it can serve it.
//!
//! Hosts of another cluster may be on the same mesh. Their partitions have the same numbers, so the
//! directory ignores them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;

use oprc_types::catalog::{CatalogView, Redundancy};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{LeaderAnnouncement, Leadership};

/// Interval at which a leader repeats which replicas are stalled, for processes that have started
/// since.
pub(crate) const STALLED_REPEAT: Duration = Duration::from_secs(10);
/// Without a repetition in this time, they no longer count as stalled: the announcement of the end
/// may be lost.
const STALLED_AGE_MAX: Duration = STALLED_REPEAT.saturating_mul(3);

/// The hosts whose replicas of a partition do not catch up.
struct StalledHosts {
    nodes: Vec<u64>,
    /// The term of the leader that has announced them.
    term: u64,
    announced_at: Instant,
}

/// The catalog, leaders and live hosts that this process knows.
pub struct Directory {
    catalog: watch::Sender<Arc<CatalogView>>,
    /// See [`Self::last_known_catalog`].
    unconfirmed_catalog: RwLock<Arc<CatalogView>>,
    leaders: RwLock<BTreeMap<PartitionId, Leadership>>,
    stalled: RwLock<BTreeMap<PartitionId, StalledHosts>>,
    nodes: watch::Sender<BTreeSet<NodeId>>,
    /// The live hosts that can commit nothing.
    unavailable: RwLock<BTreeSet<NodeId>>,
    /// The live hosts whose active cluster version this process lacks. They refuse its calls.
    newer: RwLock<BTreeSet<NodeId>>,
    /// The hosts whose answer to a ping is overdue.
    silent: RwLock<BTreeSet<NodeId>>,
    /// For members to which this process has no link, the host that forwards its calls.
    detours: watch::Sender<BTreeMap<NodeId, NodeId>>,
}

impl Default for Directory {
    fn default() -> Self {
        Self {
            catalog: watch::Sender::new(Arc::default()),
            unconfirmed_catalog: RwLock::default(),
            leaders: RwLock::default(),
            stalled: RwLock::default(),
            nodes: watch::Sender::new(BTreeSet::new()),
            unavailable: RwLock::default(),
            newer: RwLock::default(),
            silent: RwLock::default(),
            detours: watch::Sender::default(),
        }
    }
}

impl Directory {
    /// The newest known catalog; revision 0 if there is none yet.
    pub fn catalog(&self) -> Arc<CatalogView> {
        self.catalog.borrow().clone()
    }

    /// The active cluster version, as [`Self::catalog`] has it.
    pub(crate) fn version(&self) -> ClusterVersion {
        self.catalog.borrow().version()
    }

    /// As [`Self::catalog`], or else the newest one of the hosts that have not caught up since
    /// their start. That one is only for reports on a cluster without a majority: it may lack
    /// acknowledged changes.
    pub fn last_known_catalog(&self) -> Arc<CatalogView> {
        let confirmed = self.catalog();
        if confirmed.revision > 0 {
            return confirmed;
        }
        self.unconfirmed_catalog.read().clone()
    }

    /// Stores the catalog of a host that has not caught up, for [`Self::last_known_catalog`].
    pub(crate) fn update_unconfirmed_catalog(&self, view: CatalogView) {
        let mut known = self.unconfirmed_catalog.write();
        if view.revision > known.revision {
            *known = Arc::new(view);
        }
    }

    /// Reports changes of the catalog.
    pub fn watch_catalog(&self) -> watch::Receiver<Arc<CatalogView>> {
        self.catalog.subscribe()
    }

    /// The cluster that this process belongs to; 0 if it is not known yet.
    pub fn cluster(&self) -> u64 {
        cluster_of(&self.catalog.borrow())
    }

    /// Stores the catalog of another host if it is newer than the known one. Returns `false` if it
    /// belongs to another cluster.
    pub fn update_catalog(&self, view: Arc<CatalogView>) -> bool {
        self.update_catalog_and_leaders(view, &[])
    }

    /// As [`Self::update_catalog`], with the leaders that the other host knows. A task that sees
    /// the catalog also sees these.
    pub(crate) fn update_catalog_and_leaders(
        &self,
        view: Arc<CatalogView>,
        leaders: &[Leadership],
    ) -> bool {
        let mut is_own = true;
        self.catalog.send_if_modified(|known| {
            let own = cluster_of(known);
            is_own = own == 0 || cluster_of(&view) == 0 || own == cluster_of(&view);
            if !is_own {
                return false;
            }
            for leads in leaders {
                self.update_leader(*leads);
            }
            let is_newer = view.revision > known.revision;
            if is_newer {
                *known = view;
            }
            is_newer
        });
        is_own
    }

    /// Stores the catalog of the host in this process. It replaces that of another cluster, which
    /// the process may have received before.
    pub fn update_local_catalog(&self, view: Arc<CatalogView>) {
        if !self.update_catalog(view.clone()) {
            self.leaders.write().clear();
            self.catalog.send_replace(view);
        }
    }

    /// The known leader of `partition`.
    pub fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.leaders
            .read()
            .get(&partition)
            .map(|leads| NodeId(leads.node))
    }

    /// Whether a live host is known to lead any partition.
    pub(crate) fn has_live_leader(&self) -> bool {
        let alive = self.live_nodes();
        self.leaders
            .read()
            .values()
            .any(|leads| alive.contains(&NodeId(leads.node)))
    }

    /// Stores a leader, unless one of a later term is known.
    pub fn update_leader(&self, leads: Leadership) {
        let mut leaders = self.leaders.write();
        let known = leaders.entry(leads.partition).or_insert(leads);
        if leads.term >= known.term {
            *known = leads;
        }
    }

    /// Stores an announced leader, unless it belongs to another cluster or a later term is known.
    /// While the own cluster is not known, announcements that name theirs are ignored: the leaders
    /// are read together with the catalog.
    pub(crate) fn update_announced_leader(&self, announced: LeaderAnnouncement) {
        if announced.cluster == 0 || announced.cluster == self.cluster() {
            self.store_announcement(announced);
        }
    }

    /// Stores an announcement of the own cluster, unless a later term is known.
    pub(crate) fn store_announcement(&self, announced: LeaderAnnouncement) {
        let LeaderAnnouncement {
            partition,
            term,
            node,
            stalled,
            ..
        } = announced;
        let of_leader = self.leaders.read().get(&partition).map(|known| known.term);
        let of_stalled = self.stalled.read().get(&partition).map(|known| known.term);
        if Some(term) < of_leader.max(of_stalled) {
            return;
        }
        if stalled.is_empty() {
            self.update_leader(Leadership {
                partition,
                term,
                node,
            });
            self.stalled.write().remove(&partition);
            return;
        }
        // A leader without a majority repeats this too. It must not count as the leader again after
        // it was forgotten.
        let hosts = StalledHosts {
            nodes: stalled,
            term,
            announced_at: Instant::now(),
        };
        self.stalled.write().insert(partition, hosts);
    }

    /// What the partitions can lose, by the reachable hosts and the replicas that their leaders
    /// have announced as stalled.
    pub(crate) fn redundancy(&self) -> Redundancy {
        self.redundancy_at(Instant::now())
    }

    fn redundancy_at(&self, now: Instant) -> Redundancy {
        let alive = self.reachable_nodes();
        let catalog = self.catalog();
        let mut stalled = self.stalled.write();
        stalled.retain(|_, hosts| now <= hosts.announced_at + STALLED_AGE_MAX);
        Redundancy::of(
            &catalog,
            |host| alive.contains(&host),
            |partition, host| {
                let hosts = stalled.get(&partition.id);
                hosts.is_some_and(|hosts| hosts.nodes.contains(&host.0))
            },
        )
    }

    /// Forgets that `node` leads `partition`.
    pub fn forget_leader(&self, partition: PartitionId, node: NodeId) {
        let mut leaders = self.leaders.write();
        if leaders
            .get(&partition)
            .is_some_and(|leads| leads.node == node.0)
        {
            leaders.remove(&partition);
        }
    }

    /// Records that `node` served `partition` as its leader. If no leader is known, this one counts
    /// until a leader announces its term.
    pub fn record_success(&self, partition: PartitionId, node: NodeId) {
        if self.leader(partition).is_none() {
            self.update_leader(Leadership {
                partition,
                term: 0,
                node: node.0,
            });
        }
    }

    /// Records the error of `node` as the assumed leader of `partition`. If it does not lead,
    /// cannot commit or is unreachable, it no longer counts as the leader.
    pub fn record_failure(&self, partition: PartitionId, node: NodeId, problem: &Problem) {
        let leads_no_more = match problem.kind() {
            Code::NotLeader => !problem.is_handover(),
            Code::Unavailable | Code::NoQuorum => problem.execution() == Execution::NotRun,
            _ => false,
        };
        if leads_no_more {
            self.forget_leader(partition, node);
        }
    }

    /// Whether a host is alive.
    pub fn is_alive(&self, node: NodeId) -> bool {
        self.nodes.borrow().contains(&node)
    }

    /// The live hosts.
    pub fn live_nodes(&self) -> BTreeSet<NodeId> {
        self.nodes.borrow().clone()
    }

    /// Reports changes of the live hosts.
    pub fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.nodes.subscribe()
    }

    /// The live host that forwards calls to `node`, if this process has no link to that.
    pub(crate) fn detour(&self, node: NodeId) -> Option<NodeId> {
        let via = *self.detours.borrow().get(&node)?;
        (!self.is_alive(node) && self.is_alive(via)).then_some(via)
    }

    /// Whether a host is among the [`Self::reachable_nodes`].
    pub fn is_reachable(&self, node: NodeId) -> bool {
        self.is_alive(node) || self.detour(node).is_some()
    }

    /// The live hosts, and the members to which they forward calls.
    pub fn reachable_nodes(&self) -> BTreeSet<NodeId> {
        let alive = self.live_nodes();
        let detours = self.detours.borrow();
        let forwarded = detours.iter().filter(|(_, via)| alive.contains(via));
        forwarded
            .map(|(node, _)| node)
            .chain(&alive)
            .copied()
            .collect()
    }

    /// Reports changes of the detours.
    pub fn watch_detours(&self) -> watch::Receiver<BTreeMap<NodeId, NodeId>> {
        self.detours.subscribe()
    }

    pub(crate) fn set_detours(&self, detours: BTreeMap<NodeId, NodeId>) {
        if *self.detours.borrow() != detours {
            self.detours.send_replace(detours);
        }
    }

    /// Records whether a live host can commit.
    pub(crate) fn set_available(&self, node: NodeId, is_available: bool) {
        if is_available {
            self.unavailable.write().remove(&node);
        } else {
            self.unavailable.write().insert(node);
        }
    }

    /// Records the active cluster version of a host, from its answer to a ping.
    pub(crate) fn set_active_version(&self, node: NodeId, active: ClusterVersion) {
        if active > ClusterVersion::newest() {
            self.newer.write().insert(node);
        } else {
            self.newer.write().remove(&node);
        }
    }

    /// Whether a live host has a cluster version that this process lacks. The host then also
    /// refuses to send its catalog, so [`Self::catalog`] still has an earlier version.
    pub fn has_newer_host(&self) -> bool {
        !self.newer.read().is_empty()
    }

    /// Records whether the answer of a host to a ping is overdue.
    pub(crate) fn set_silent(&self, node: NodeId, is_silent: bool) {
        if is_silent {
            self.silent.write().insert(node);
        } else {
            self.silent.write().remove(&node);
        }
    }

    /// See [`crate::PeerNetwork::is_healthy`]. Pings take no detours, so a host behind one counts
    /// as healthy for as long as the detour works.
    pub(crate) fn is_healthy(&self, node: NodeId) -> bool {
        if !self.is_alive(node) {
            return self.detour(node).is_some();
        }
        !self.unavailable.read().contains(&node) && !self.silent.read().contains(&node)
    }

    /// See [`crate::Mesh::is_cut_off`].
    pub(crate) fn is_cut_off(&self) -> bool {
        let mut reachable = &self.reachable_nodes() - &self.unavailable.read();
        reachable.retain(|node| !self.newer.read().contains(node));
        let is_reached = |id: &&u64| reachable.contains(&NodeId(**id));
        let lacks_majority = |replicas: &[u64]| {
            !replicas.is_empty() && 2 * replicas.iter().filter(is_reached).count() <= replicas.len()
        };
        let catalog = self.catalog();
        let mut partitions = catalog.partitions().peekable();
        partitions.peek().is_some()
            && partitions.all(|partition| lacks_majority(&partition.current_nodes))
    }

    /// Records that a host is alive.
    pub fn add_live_node(&self, node: NodeId) {
        self.nodes.send_if_modified(|nodes| nodes.insert(node));
    }

    /// Records that a host is no longer reachable. It then leads no partition.
    pub fn remove_live_node(&self, node: NodeId) {
        self.leaders.write().retain(|_, leads| leads.node != node.0);
        self.unavailable.write().remove(&node);
        self.newer.write().remove(&node);
        self.nodes.send_if_modified(|nodes| nodes.remove(&node));
    }
}

fn cluster_of(view: &CatalogView) -> u64 {
    view.founding.map_or(0, |founding| founding.cluster)
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::{Founding, Grid, PartitionInfo};

    use super::*;

    fn catalog(cluster: u64, revision: u64) -> Arc<CatalogView> {
        let founding = Some(Founding {
            cluster,
            ..Founding::default()
        });
        Arc::new(CatalogView {
            revision,
            founding,
            ..CatalogView::default()
        })
    }

    #[test]
    fn host_with_a_newer_cluster_version_is_no_part_of_a_majority() {
        let directory = Directory::default();
        let partition = PartitionInfo {
            current_nodes: vec![1, 2, 3],
            ..PartitionInfo::default()
        };
        directory.update_catalog(Arc::new(CatalogView {
            revision: 1,
            grids: vec![Grid {
                partitions: vec![partition],
                ..Grid::default()
            }],
            ..CatalogView::default()
        }));
        (1..=4).for_each(|node| directory.add_live_node(NodeId(node)));
        let own = ClusterVersion::newest();
        let next = ClusterVersion(own.0 + 1);

        // a host of another cluster
        directory.set_active_version(NodeId(4), next);
        assert!(directory.has_newer_host() && !directory.is_cut_off());
        directory.remove_live_node(NodeId(4));
        assert!(!directory.has_newer_host());

        for (active, is_cut_off) in [(next, true), (own, false)] {
            (1..=2).for_each(|node| directory.set_active_version(NodeId(node), active));
            assert_eq!(directory.is_cut_off(), is_cut_off);
        }
    }

    #[test]
    fn stalled_replica_does_not_count_until_a_leader_says_so_or_stops_to_repeat_it() {
        let directory = Directory::default();
        let partition = PartitionInfo {
            id: PartitionId(7),
            current_nodes: vec![1, 2, 3],
            founded: true,
            ..PartitionInfo::default()
        };
        directory.update_catalog(Arc::new(CatalogView {
            revision: 1,
            grids: vec![Grid {
                partitions: vec![partition],
                ..Grid::default()
            }],
            ..CatalogView::default()
        }));
        (1..=3).for_each(|node| directory.add_live_node(NodeId(node)));
        let spare_after = |term, stalled: &[u64]| {
            directory.update_announced_leader(LeaderAnnouncement {
                partition: PartitionId(7),
                term,
                node: 1,
                cluster: 0,
                stalled: stalled.to_vec(),
            });
            directory.redundancy().spare_hosts
        };
        assert_eq!(spare_after(1, &[3]), 0);
        assert_eq!(spare_after(2, &[]), 1);
        assert_eq!(spare_after(1, &[3]), 1, "a former leader is ignored");
        assert_eq!(spare_after(2, &[3]), 0);
        let end = directory.stalled.read()[&PartitionId(7)].announced_at + STALLED_AGE_MAX;
        assert_eq!(directory.redundancy_at(end).spare_hosts, 0);
        let later = end + Duration::from_millis(1);
        assert_eq!(directory.redundancy_at(later).spare_hosts, 1);
    }

    #[test]
    fn other_clusters_are_ignored() {
        let directory = Directory::default();
        let announce = |cluster, node| {
            let announced = LeaderAnnouncement {
                partition: PartitionId(7),
                term: 9,
                node,
                cluster,
                stalled: Vec::new(),
            };
            directory.update_announced_leader(announced);
            directory.leader(PartitionId(7))
        };
        assert_eq!(announce(1, 1), None, "the own cluster is not known yet");
        assert!(directory.update_catalog(catalog(1, 5)));
        assert_eq!(announce(2, 2), None);
        assert_eq!(announce(1, 1), Some(NodeId(1)));
        assert!(!directory.update_catalog(catalog(2, 6)));
        assert_eq!((directory.cluster(), directory.catalog().revision), (1, 5));
        // a host that has no catalog yet names no cluster
        assert_eq!(announce(0, 3), Some(NodeId(3)));
    }

    #[test]
    fn local_catalog_replaces_that_of_another_cluster() {
        let directory = Directory::default();
        directory.update_catalog(catalog(2, 6));
        directory.update_leader(Leadership {
            partition: PartitionId(7),
            term: 9,
            node: 2,
        });
        directory.update_local_catalog(Arc::default());
        assert_eq!(
            directory.cluster(),
            2,
            "a host without a cluster has nothing to say"
        );
        directory.update_local_catalog(catalog(1, 3));
        assert_eq!(
            (
                directory.cluster(),
                directory.catalog().revision,
                directory.leader(PartitionId(7))
            ),
            (1, 3, None)
        );
        directory.update_local_catalog(catalog(1, 2));
        assert_eq!(directory.catalog().revision, 3);
    }

    #[test]
    fn an_older_term_or_revision_never_replaces_a_newer_one() {
        let directory = Directory::default();
        directory.update_leader(Leadership {
            partition: PartitionId(7),
            term: 3,
            node: 1,
        });
        directory.update_leader(Leadership {
            partition: PartitionId(7),
            term: 2,
            node: 2,
        });
        assert_eq!(directory.leader(PartitionId(7)), Some(NodeId(1)));
        directory.update_catalog(Arc::new(CatalogView {
            revision: 5,
            ..Default::default()
        }));
        directory.update_catalog(Arc::new(CatalogView {
            revision: 4,
            ..Default::default()
        }));
        assert_eq!(directory.catalog().revision, 5);
    }

    #[test]
    fn refusing_host_is_forgotten_and_responding_host_is_kept_until_an_announcement() {
        let directory = Directory::default();
        directory.update_leader(Leadership {
            partition: PartitionId(7),
            term: 3,
            node: 1,
        });
        directory.record_success(PartitionId(7), NodeId(2));
        assert_eq!(
            directory.leader(PartitionId(7)),
            Some(NodeId(1)),
            "the announced leader stays"
        );
        for (code, effect, forgotten) in [
            (Code::Invalid, Execution::NotRun, false),
            (Code::Unavailable, Execution::Unknown, false),
            (Code::NoQuorum, Execution::NotRun, true),
            (Code::NotLeader, Execution::Unspecified, true),
        ] {
            directory.update_leader(Leadership {
                partition: PartitionId(7),
                term: 3,
                node: 1,
            });
            directory.record_failure(
                PartitionId(7),
                NodeId(1),
                &Problem::new(code, "x").with_execution(effect),
            );
            assert_eq!(
                directory.leader(PartitionId(7)).is_none(),
                forgotten,
                "{code:?} {effect:?}"
            );
        }
        directory.record_success(PartitionId(7), NodeId(2));
        assert_eq!(directory.leader(PartitionId(7)), Some(NodeId(2)));
        directory.update_leader(Leadership {
            partition: PartitionId(7),
            term: 1,
            node: 4,
        });
        assert_eq!(directory.leader(PartitionId(7)), Some(NodeId(4)));
    }

    #[test]
    fn a_lost_node_leads_nothing_and_others_go_on() {
        let directory = Directory::default();
        for node in [1, 2] {
            directory.add_live_node(NodeId(node));
            directory.update_leader(Leadership {
                partition: PartitionId(node),
                term: 3,
                node,
            });
        }
        directory.remove_live_node(NodeId(1));
        assert_eq!(
            (
                directory.leader(PartitionId(1)),
                directory.leader(PartitionId(2))
            ),
            (None, Some(NodeId(2)))
        );
        assert_eq!(directory.live_nodes(), BTreeSet::from([NodeId(2)]));
        // back again, it is believed also with the term that it had
        directory.add_live_node(NodeId(1));
        directory.update_leader(Leadership {
            partition: PartitionId(1),
            term: 3,
            node: 1,
        });
        assert_eq!(directory.leader(PartitionId(1)), Some(NodeId(1)));
    }
}

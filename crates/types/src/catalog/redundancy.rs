//! Counts the partitions that have lost their quorum, or would lose it with one more host.

use super::{CatalogView, Grid, NodeState, PartitionInfo};
use crate::id::NodeId;

/// Numbers of partitions that are at risk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Redundancy {
    /// All partitions that exist.
    pub partitions: usize,
    /// They have a replica that is unhealthy or does not catch up, although its host is alive. It
    /// counts as lost.
    pub with_stalled_replica: usize,
    /// Most of their replicas are not alive, so they accept no writes.
    pub without_majority: usize,
    /// They have several replicas, and accept no writes after the loss of one more host.
    pub without_spare: usize,
    /// They have one replica, although the cluster has several hosts, or is meant to have them.
    /// With its disk, their data is lost.
    pub with_one_copy: usize,
    /// They keep a replica on a host that their grid does not admit, or have no host at all.
    pub misplaced: usize,
    /// Further hosts that can be lost, whichever they are, so that all partitions still accept
    /// writes.
    pub spare_hosts: usize,
}

impl Redundancy {
    /// Counts the partitions of a catalog.
    pub fn of(
        view: &CatalogView,
        is_alive: impl Fn(NodeId) -> bool,
        is_stalled: impl Fn(&PartitionInfo, NodeId) -> bool,
    ) -> Self {
        let hosts = view
            .nodes
            .iter()
            .filter(|node| node.state() != NodeState::Removed)
            .count();
        let needs_copies = hosts > 1 || is_meant_for_several_hosts(view);
        let mut redundancy = Self {
            misplaced: count_misplaced(view),
            ..Self::default()
        };
        for partition in view.partitions().filter(|partition| partition.founded) {
            let replicas = &partition.current_nodes;
            let on_live_hosts = || {
                replicas
                    .iter()
                    .map(|id| NodeId(*id))
                    .filter(|id| is_alive(*id))
            };
            let stalled = on_live_hosts()
                .filter(|id| is_stalled(partition, *id))
                .count();
            let alive = on_live_hosts().count() - stalled;
            let majority = replicas.len() / 2 + 1;
            let spare = alive.saturating_sub(majority);
            let is_first = redundancy.partitions == 0;
            redundancy.spare_hosts = if is_first {
                spare
            } else {
                spare.min(redundancy.spare_hosts)
            };
            redundancy.partitions += 1;
            redundancy.with_stalled_replica += usize::from(stalled > 0);
            redundancy.without_majority += usize::from(alive < majority);
            redundancy.without_spare += usize::from(alive == majority && replicas.len() > 2);
            redundancy.with_one_copy += usize::from(replicas.len() == 1 && needs_copies);
        }
        redundancy
    }

    /// One sentence for each risk, with what to do; empty if any host can be lost.
    pub fn warnings(self) -> Vec<String> {
        let of_all = |count: usize| format!("{count} of {} partitions", self.partitions);
        let mut warnings = Vec::new();
        if self.with_stalled_replica > 0 {
            warnings.push(format!(
                "{} have a replica that is unhealthy or does not catch up, so its host counts as lost: `oprc status` names the host; check its log, disk and network",
                of_all(self.with_stalled_replica)
            ));
        }
        if self.without_majority > 0 {
            warnings.push(format!(
                "{} accept no writes, because most of their hosts are lost or unhealthy: start or repair these hosts, or see `oprc cluster doctor` if their disks are lost",
                of_all(self.without_majority)
            ));
        }
        if self.without_spare > 0 {
            warnings.push(format!(
                "{} accept no writes if one more host is lost: start or repair the hosts that count as lost, or add others with `oprc host --join`",
                of_all(self.without_spare)
            ));
        }
        if self.with_one_copy > 0 {
            warnings.push(format!(
                "{} have one copy, and lose their data if the disk of its host is lost: run at least three hosts; `oprc host --join` adds one",
                of_all(self.with_one_copy)
            ));
        }
        if self.misplaced > 0 {
            warnings.push(format!(
                "{} partitions are not yet on the hosts that their grid selects, and may share disks with other grids: if this lasts, start hosts with the labels of the selector, or change it with `oprc cluster grid update`",
                self.misplaced
            ));
        }
        warnings
    }
}

fn count_misplaced(view: &CatalogView) -> usize {
    let of_grid = |grid: &Grid| {
        let is_foreign = |id| view.node(id).is_some_and(|node| !grid.admits(node));
        let is_misplaced = |info: &&PartitionInfo| {
            info.desired_nodes.is_empty() || info.replica_hosts().any(is_foreign)
        };
        grid.partitions.iter().filter(is_misplaced).count()
    };
    view.grids.iter().map(of_grid).sum()
}

/// Whether a cluster wants copies, and was founded with several hosts or has had three. It has one
/// host after a restore or a recovery.
///
/// The number of replicas alone does not tell: `oprc up` wants three, too. One removed host does
/// not either: each restore leaves one.
fn is_meant_for_several_hosts(view: &CatalogView) -> bool {
    view.founding.is_some_and(|founding| {
        founding.replicas > 1 && (founding.expect > 1 || view.nodes.len() >= 3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{Founding, Node};

    fn redundancy(hosts: u64, replicas: &[&[u64]], lost: &[u64]) -> Redundancy {
        Redundancy::of(
            &view(hosts, replicas),
            |node| !lost.contains(&node.0),
            |_, _| false,
        )
    }

    fn view(hosts: u64, replicas: &[&[u64]]) -> CatalogView {
        let partition = |replicas: &&[u64]| PartitionInfo {
            desired_nodes: replicas.to_vec(),
            current_nodes: replicas.to_vec(),
            founded: true,
            ..PartitionInfo::default()
        };
        CatalogView {
            nodes: (1..=hosts)
                .map(|id| Node {
                    id,
                    ..Node::default()
                })
                .collect(),
            grids: vec![Grid {
                partitions: replicas.iter().map(partition).collect(),
                ..Grid::default()
            }],
            ..CatalogView::default()
        }
    }

    #[test]
    fn one_copy_is_a_risk_if_a_single_host_is_left_of_a_cluster() {
        let with_one_copy = |expect, replicas, hosts| {
            let mut view = view(hosts, &[&[1]]);
            for node in &mut view.nodes[1..] {
                node.state = NodeState::Removed as i32;
            }
            view.founding = Some(Founding {
                cluster: 7,
                expect,
                replicas,
                groups: 1,
                partitions: 16,
                cluster_version: 0,
                timeless_keys_since_ms: 0,
                is_recovered: false,
                first_issuer: None,
                backups: None,
            });
            Redundancy::of(&view, |_| true, |_, _| false).with_one_copy
        };
        assert_eq!(with_one_copy(2, 3, 2), 1, "founded with several hosts");
        assert_eq!(with_one_copy(1, 3, 3), 1, "grown to three hosts");
        assert_eq!(with_one_copy(1, 3, 2), 0, "a restored single server");
        assert_eq!(with_one_copy(3, 1, 4), 0, "no copies are wanted");
    }

    #[test]
    fn replica_on_a_host_of_another_tenant_is_reported() {
        let mut view = view(4, &[&[1, 2, 3], &[2, 3, 4]]);
        view.nodes[0].reserved_for = Some("tenant=a".into());

        let redundancy = Redundancy::of(&view, |_| true, |_, _| false);
        assert_eq!(redundancy.misplaced, 1);
        assert!(redundancy.warnings()[0].contains("may share disks"));
    }

    #[test]
    fn stalled_replica_counts_as_lost() {
        let view = view(3, &[&[1, 2, 3]]);
        let with_lost = |lost| Redundancy::of(&view, |node| node.0 != lost, |_, node| node.0 == 3);
        let stalled = with_lost(0);
        assert_eq!((stalled.spare_hosts, stalled.without_spare), (0, 1));
        assert!(stalled.warnings()[0].contains("does not catch up"));
        assert_eq!(with_lost(1).without_majority, 1);
        assert_eq!(with_lost(3), redundancy(3, &[&[1, 2, 3]], &[3]));
    }

    #[test]
    fn three_copies_survive_one_host_and_not_two() {
        let after = |lost: &[u64]| redundancy(3, &[&[1, 2, 3]], lost);
        assert_eq!(after(&[]).warnings(), Vec::<String>::new());
        assert_eq!(
            (after(&[1]).without_spare, after(&[1]).without_majority),
            (1, 0)
        );
        assert_eq!(
            (
                after(&[1, 2]).without_spare,
                after(&[1, 2]).without_majority
            ),
            (0, 1)
        );
    }

    #[test]
    fn weakest_partition_decides_how_many_hosts_can_be_lost() {
        let five: &[u64] = &[1, 2, 3, 4, 5];
        let spare = [0, 1, 2, 3].map(|lost| redundancy(5, &[five], &five[..lost]).spare_hosts);
        assert_eq!(spare, [2, 1, 0, 0]);
        assert_eq!(redundancy(5, &[five, &[1, 2, 3], five], &[]).spare_hosts, 1);
    }

    #[test]
    fn one_copy_is_a_risk_if_there_are_several_hosts() {
        assert_eq!(redundancy(1, &[&[1]], &[]).warnings(), Vec::<String>::new());
        let two = redundancy(2, &[&[1], &[2]], &[]);
        assert_eq!((two.with_one_copy, two.without_spare), (2, 0));
        assert!(
            two.warnings()[0].starts_with("2 of 2 partitions have one copy"),
            "{:?}",
            two.warnings()
        );
        assert_eq!(redundancy(2, &[&[1], &[2]], &[2]).without_majority, 1);
    }
}

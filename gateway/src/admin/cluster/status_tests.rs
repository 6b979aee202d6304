//! Documents of the cluster, from reports of the hosts.

use oprc_types::catalog::{CATALOG_PARTITION, Grid, PartitionInfo};
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::wire::{Health, ReplicaChecksum, Verification};
use serde_json::json;

use super::*;

fn status(leader: u64, term: u64, last: u64, applied: u64) -> NodeStatus {
    let replica = ReplicaStatus {
        partition: PartitionId(7),
        term,
        leader,
        last_index: last,
        applied_index: applied,
        commits_per_minute: 60,
        size_bytes: None,
    };
    let catalog = Some(ReplicaStatus {
        partition: CATALOG_PARTITION,
        ..replica.clone()
    });
    NodeStatus {
        replicas: vec![replica],
        catalog,
        ..NodeStatus::default()
    }
}

fn view() -> CatalogView {
    let node = |id| Node {
        id,
        zone: "z".into(),
        ..Node::default()
    };
    let nodes = vec![1, 2, 3];
    let info = PartitionInfo {
        id: PartitionId(7),
        group: GroupId(7),
        slot_last: 4_095,
        desired_nodes: nodes,
        ..PartitionInfo::default()
    };
    CatalogView {
        revision: 4,
        nodes: vec![node(1), node(2), node(3)],
        grids: vec![Grid {
            name: "default".into(),
            replicas: 3,
            partitions: vec![info],
            ..Grid::default()
        }],
        ..CatalogView::default()
    }
}

#[test]
fn leader_has_the_highest_term_and_lag_is_relative_to_it() {
    let reported = HashMap::from([
        (NodeId(1), status(1, 4, 90, 90)),
        (NodeId(2), status(2, 5, 100, 98)),
    ]);
    let cluster = cluster_document(&view(), |node| node != NodeId(3), &reported, |_| None);
    let states: Vec<_> = cluster.hosts.iter().map(|node| node.state).collect();
    assert_eq!(
        states,
        [HostState::Alive, HostState::Alive, HostState::Lost]
    );
    let partition = &cluster.partitions[0].status;
    assert_eq!(partition.leader.as_deref(), Some("0000000000000002"));
    assert_eq!((partition.term, partition.applied), (Some(5), Some(98)));
    let lags: Vec<_> = partition
        .replicas
        .iter()
        .map(|replica| replica.lag)
        .collect();
    assert_eq!(lags, [Some(10), Some(2), None]);
    let counts: Vec<_> = cluster
        .hosts
        .iter()
        .map(|node| (node.leads, node.holds))
        .collect();
    assert_eq!(
        counts,
        [(Some(0), Some(1)), (Some(1), Some(1)), (None, None)]
    );
    // the catalog lists only hosts that reported a replica of it
    let catalog = &cluster.catalog;
    assert_eq!(
        (catalog.leader.as_deref(), catalog.replicas.len()),
        (Some("0000000000000002"), 2)
    );
}

#[test]
fn nodes_show_the_state_from_the_catalog() {
    let mut view = view();
    let states = [NodeState::Draining, NodeState::Down, NodeState::Removed];
    view.nodes
        .iter_mut()
        .zip(states)
        .for_each(|(node, state)| node.set_state(state));
    let states = |alive: bool| {
        let cluster = cluster_document(&view, |_| alive, &HashMap::new(), |_| None);
        cluster
            .hosts
            .iter()
            .map(|node| node.state)
            .collect::<Vec<_>>()
    };
    assert_eq!(states(true), [HostState::Draining, HostState::Down]);
    assert_eq!(states(false), [HostState::Lost, HostState::Down]);
}

#[test]
fn group_has_the_commits_of_its_partitions_from_their_leaders() {
    let mut view = view();
    let info = PartitionInfo {
        group: GroupId(9),
        ..view.grids[0].partitions[0].clone()
    };
    let partition = |id| PartitionInfo {
        id: PartitionId(id),
        ..info.clone()
    };
    view.grids[0].partitions = vec![
        partition(7),
        PartitionInfo {
            group: GroupId(8),
            ..partition(8)
        },
        partition(10),
    ];
    let replica = |partition_id, commits_per_minute, size_bytes| ReplicaStatus {
        partition: partition_id,
        leader: 2,
        commits_per_minute,
        size_bytes,
        ..ReplicaStatus::default()
    };
    let follower = NodeStatus {
        replicas: vec![replica(PartitionId(7), 900, Some(2_000))],
        ..NodeStatus::default()
    };
    let replicas = vec![
        replica(PartitionId(7), 5, Some(1_000)),
        replica(PartitionId(8), 30, None),
        replica(PartitionId(10), 600, Some(50)),
    ];
    let leader = NodeStatus {
        replicas,
        processor_percent: Some(40),
        ..NodeStatus::default()
    };
    let reported = HashMap::from([(NodeId(1), follower), (NodeId(2), leader)]);
    let cluster = cluster_document(&view, |_| true, &reported, |_| None);
    let node = NodeId(2).to_string();
    let expected = json!([
        { "group": 8, "grid": "default", "partitions": [1], "leader": node, "commits_per_minute": 30, "size_bytes": null },
        { "group": 9, "grid": "default", "partitions": [0, 2], "leader": node, "commits_per_minute": 605, "size_bytes": 2_050 },
    ]);
    assert_eq!(serde_json::to_value(&cluster.groups).unwrap(), expected);
    let loads = cluster.hosts.iter().map(|node| node.processor_percent);
    assert_eq!(loads.collect::<Vec<_>>(), [None, Some(40), None]);
}

#[test]
fn partition_names_its_next_group_during_a_split() {
    let mut view = view();
    let next = |view: &CatalogView| {
        let cluster = cluster_document(view, |_| true, &HashMap::new(), |_| None);
        serde_json::to_value(&cluster.partitions[0])
            .unwrap()
            .get("next_group")
            .cloned()
    };
    assert_eq!(next(&view), None);
    view.grids[0].partitions[0].next_group = Some(GroupId(9));
    assert_eq!(next(&view), Some(json!(9)));
}

#[test]
fn unreported_status_is_unknown() {
    let cluster = cluster_document(&view(), |_| false, &HashMap::new(), |_| Some(NodeId(1)));
    let partition = &cluster.partitions[0].status;
    assert_eq!(partition.leader.as_deref(), Some("0000000000000001"));
    assert_eq!((partition.term, partition.applied), (None, None));
    assert!(
        partition
            .replicas
            .iter()
            .all(|replica| replica.lag.is_none())
    );
}

fn health(kind: ConditionKind, group: Option<GroupId>, detail: &str) -> Health {
    let mut health = Health::default();
    health.add(kind, group, detail);
    health
}

#[test]
fn halted_replica_has_a_reason() {
    let reported = HashMap::from([(
        NodeId(2),
        NodeStatus {
            health: health(
                ConditionKind::GroupHalted,
                Some(GroupId(7)),
                "kind 9 is unknown",
            ),
            ..NodeStatus::default()
        },
    )]);
    let cluster = cluster_document(&view(), |_| true, &reported, |_| None);
    let reasons = cluster.partitions[0]
        .status
        .replicas
        .iter()
        .map(|replica| replica.halted.as_deref());
    assert_eq!(
        reasons.collect::<Vec<_>>(),
        [None, Some("kind 9 is unknown"), None]
    );
    assert_eq!(cluster.hosts[1].state, HostState::Alive);
}

#[test]
fn quarantined_replica_and_the_latest_verification_are_shown() {
    let checksums = [Some(5), Some(6), Some(5)];
    let replica = |(node, checksum)| ReplicaChecksum {
        node,
        checksum,
        is_independent: true,
    };
    let replicas = (1..).zip(checksums).map(replica).collect();
    let latest = Verification {
        group: GroupId(7),
        index: 90,
        at_ms: 4,
        replicas,
        trusted: None,
    };
    let earlier = Verification {
        index: 80,
        replicas: Vec::new(),
        ..latest.clone()
    };
    let other = Verification {
        group: GroupId(8),
        index: 99,
        ..earlier.clone()
    };
    let leader = NodeStatus {
        verifications: vec![latest, other],
        ..status(1, 5, 100, 100)
    };
    let odd = NodeStatus {
        health: health(ConditionKind::StateDamaged, Some(GroupId(7)), ""),
        verifications: vec![earlier],
        ..status(1, 5, 90, 90)
    };
    let reported = HashMap::from([(NodeId(1), leader), (NodeId(2), odd)]);
    let cluster = cluster_document(&view(), |_| true, &reported, |_| None);
    let document = serde_json::to_value(&cluster.partitions[0]).unwrap();
    let expected = json!({
        "index": 90, "at_ms": 4, "result": "differs", "differing": ["0000000000000002"], "silent": [],
    });
    assert_eq!(document["verification"], expected);
    let quarantined: Vec<_> = (0..3)
        .map(|at| document["replicas"][at].get("quarantined"))
        .collect();
    assert_eq!(quarantined, [None, Some(&json!(true)), None]);
    assert_eq!(cluster.catalog.verification, None);
}

/// The document of three live hosts. The second one has given this report, and the others are
/// healthy.
fn with_second_report(status: Option<NodeStatus>) -> ClusterDocument {
    let mut view = view();
    let partition = &mut view.grids[0].partitions[0];
    partition.founded = true;
    partition.current_nodes = vec![1, 2, 3];
    let mut reported = HashMap::from([1, 3].map(|node| (NodeId(node), NodeStatus::default())));
    reported.extend(status.map(|status| (NodeId(2), status)));
    cluster_document(&view, |_| true, &reported, |_| None)
}

#[test]
fn live_host_without_a_report_is_named_and_counts_as_a_loss() {
    let cluster = with_second_report(None);
    assert_eq!(cluster.hosts[1].reason.as_deref(), Some(NO_REPORT));
    assert_eq!(cluster.spare_hosts, 0);
}

#[test]
fn condition_is_named_and_counts_as_a_loss_if_it_prevents_writes() {
    for (kind, spare_hosts) in [(ConditionKind::WrongClock, 1), (ConditionKind::DiskFull, 0)] {
        let status = NodeStatus {
            health: health(kind, None, "why"),
            ..NodeStatus::default()
        };
        let cluster = with_second_report(Some(status));
        assert_eq!(cluster.hosts[1].conditions, [kind.name()]);
        assert_eq!(cluster.hosts[1].reason.as_deref(), Some("why"));
        assert_eq!(cluster.spare_hosts, spare_hosts);
    }
}

#[test]
fn broken_links_of_a_host_are_named_and_count_as_one_loss() {
    for unheard in [vec![1], vec![3], vec![1, 3]] {
        let first = NodeId(unheard[0]);
        let cluster = with_second_report(Some(NodeStatus {
            unheard,
            ..NodeStatus::default()
        }));
        let reason = cluster.hosts[1].reason.as_ref().unwrap();
        assert!(reason.starts_with(&format!("it gets no heartbeats from {first}")));
        assert_eq!(cluster.spare_hosts, 0);
        let last = cluster.warnings.last().unwrap();
        assert!(last.contains("if one more host is lost"), "{last}");
    }
}

#[test]
fn link_to_a_lost_host_is_not_broken() {
    let cluster = with_second_report(Some(NodeStatus {
        unheard: vec![4],
        ..NodeStatus::default()
    }));
    assert_eq!((&cluster.hosts[1].reason, cluster.spare_hosts), (&None, 1));
}

#[test]
fn failed_node_has_a_reason() {
    let failed = NodeStatus {
        health: health(ConditionKind::StorageFailed, None, "fsync failed"),
        ..NodeStatus::default()
    };
    let cluster = cluster_document(
        &view(),
        |_| true,
        &HashMap::from([(NodeId(1), failed)]),
        |_| None,
    );
    assert_eq!(
        (cluster.hosts[0].state, cluster.hosts[0].reason.as_deref()),
        (HostState::Failed, Some("fsync failed"))
    );
    assert_eq!(cluster.hosts[1].state, HostState::Alive);
    let stopping = NodeStatus {
        health: health(ConditionKind::Stopping, None, ""),
        ..NodeStatus::default()
    };
    let cluster = cluster_document(
        &view(),
        |_| true,
        &HashMap::from([(NodeId(1), stopping)]),
        |_| None,
    );
    assert_eq!(cluster.hosts[0].state, HostState::Stopping);
}

#[test]
fn stalled_replicas_of_a_deposed_leader_are_ignored() {
    let is_stalled = |follower: NodeStatus| {
        let leader = NodeStatus {
            stalled: vec![StalledReplica {
                group: GroupId(7),
                node: 2,
            }],
            ..status(1, 4, 90, 90)
        };
        let reported = HashMap::from([(NodeId(1), leader), (NodeId(2), follower)]);
        let cluster = cluster_document(&view(), |_| true, &reported, |_| None);
        cluster.partitions[0].status.replicas[1].stalled
    };
    assert!(is_stalled(status(1, 4, 80, 80)));
    assert!(!is_stalled(status(0, 5, 80, 80)));
    assert!(!is_stalled(status(3, 5, 95, 95)));
}

#[test]
fn stalled_replicas_of_a_stuck_leader_are_ignored() {
    let cluster = with_second_report(Some(NodeStatus {
        health: health(ConditionKind::DiskStuck, None, ""),
        stalled: vec![StalledReplica {
            group: GroupId(7),
            node: 1,
        }],
        ..status(2, 4, 90, 90)
    }));
    assert!(!cluster.partitions[0].status.replicas[0].stalled);
}

#[test]
fn reclaimable_bytes_and_the_oldest_backlog_of_each_class_are_shown() {
    use oprc_types::wire::{OldBacklog, StorageStatus};

    let backlog = |(class, age_ms): (&str, u64)| OldBacklog {
        class: class.to_owned(),
        age_ms,
    };
    let ages = [("Order", 200_000), ("Mail", 61_000), ("Order", 70_000)];
    let cluster = with_second_report(Some(NodeStatus {
        storage: Some(StorageStatus {
            reclaimable_bytes: 7,
            old_backlogs: ages.map(backlog).into(),
        }),
        ..NodeStatus::default()
    }));
    let reclaimable = [0, 1].map(|host| cluster.hosts[host].reclaimable_bytes);
    assert_eq!(reclaimable, [None, Some(7)]);
    let [mail, order] = &cluster.backlog_warnings[..] else {
        panic!("{:?}", cluster.backlog_warnings);
    };
    assert!(
        mail.contains("class Mail") && mail.contains("1 min"),
        "{mail}"
    );
    assert!(
        order.contains("class Order") && order.contains("3 min"),
        "{order}"
    );
}

//! When a host splits a log, and which partitions move.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Grid, Node};

use super::*;

/// Three hosts. Host 1 leads log 17 with the partitions 1 to 4.
fn view() -> CatalogView {
    let partition = |group| PartitionInfo {
        group,
        log: 17,
        desired_nodes: vec![1, 2, 3],
        current_nodes: vec![1, 2, 3],
        founded: true,
        ..PartitionInfo::default()
    };
    let node = |id| Node {
        id,
        ..Node::default()
    };
    let grid = Grid {
        name: "default".into(),
        replicas: 3,
        partitions: (1..=4).map(partition).collect(),
    };
    CatalogView {
        nodes: (1..=3).map(node).collect(),
        grids: vec![grid],
        ..CatalogView::default()
    }
}

/// The logs 17 and 18. Host 3 lacks as many entries as it may.
fn led() -> LedLogs {
    let replication = Replication {
        members: Members {
            voters: [1, 2, 3].into(),
            committed: true,
            ..Members::default()
        },
        progress: [(2, 1_000), (3, 1_000 - LAG_ENTRIES_MAX)].into(),
        last_index: 1_000,
    };
    [17, 18].map(|log| (log, replication.clone())).into()
}

#[test]
fn split_waits_for_leadership_and_complete_replicas() {
    let view = view();
    let splits = |led: &LedLogs| splittable_logs(&view, NodeId(1), led, &alive());
    assert_eq!(splits(&led()), [17]);
    assert!(splits(&LedLogs::new()).is_empty());
    assert!(splittable_logs(&view, NodeId(2), &led(), &alive()).is_empty());
    let changes: [fn(&mut Replication); 6] = [
        |log| log.members.voters = [1].into(),
        |log| log.members.learners = [4].into(),
        |log| log.members.joint = true,
        |log| log.members.committed = false,
        |log| log.last_index += 1,
        |log| {
            log.last_index = 1;
            log.progress = [(2, 1), (3, 0)].into();
        },
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut led = led();
        led.values_mut().for_each(change);
        assert!(splits(&led).is_empty(), "change {nth}");
    }
}

fn alive() -> BTreeSet<NodeId> {
    (1..=3).map(NodeId).collect()
}

#[test]
fn split_waits_for_lost_hosts_moves_and_other_splits() {
    let changes: [fn(&mut CatalogView, &mut BTreeSet<NodeId>); 3] = [
        |_, alive| alive.retain(|node| node.0 != 3),
        |view, _| view.grids[0].partitions[0].current_nodes.push(4),
        |view, _| view.grids[0].partitions[3].next_log = 18,
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let (mut view, mut alive) = (view(), alive());
        change(&mut view, &mut alive);
        let logs = splittable_logs(&view, NodeId(1), &led(), &alive);
        assert!(logs.is_empty(), "change {nth}");
    }
}

/// The numbers of partitions in the logs of a grid of 16, after a minute. `work` returns the runs and their milliseconds for an
/// interval and a partition.
fn logs_after(hosts: u64, work: fn(u32, u64) -> (u32, u64)) -> Vec<usize> {
    let mut view = view();
    let first = view.grids[0].partitions[0].clone();
    view.grids[0].partitions = (1..=16)
        .map(|group| PartitionInfo {
            group,
            ..first.clone()
        })
        .collect();
    view.nodes = (1..=hosts)
        .map(|id| Node {
            id,
            ..Node::default()
        })
        .collect();
    let mut load = Load::default();
    for interval in 0..30 {
        let of_partition = |number| {
            let (runs, ms) = work(interval, number);
            let processor_time = Duration::from_millis(ms);
            (
                number,
                GuestWork {
                    runs,
                    processor_time,
                },
            )
        };
        load.record(&view, &(1..=16).map(of_partition).collect());
        let split = view
            .logs()
            .keys()
            .find_map(|log| choose_split_by_load(&view, *log, &load));
        for number in split.into_iter().flat_map(|split| split.moved) {
            view.grids[0].partitions[number as usize - 1].log = 18 + u64::from(interval);
        }
    }
    let size = |log| view.partitions().filter(|info| info.log == log).count();
    let mut sizes: Vec<_> = view.logs().into_keys().map(size).collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn heavy_calls_get_one_log_for_each_host() {
    let heavy = |_, partition| (100, 150 + partition);
    assert_eq!(logs_after(1, heavy), [16]);
    assert_eq!(logs_after(3, heavy), [5, 5, 6]);
    assert_eq!(logs_after(6, heavy), [2, 2, 3, 3, 3, 3]);
}

#[test]
fn other_loads_keep_one_log() {
    let light = |_, _| (10_000, 1_000);
    let rare = |_, _| (1, 20);
    let bursts = |interval, _| (1, 200 * u64::from(interval % BUSY_INTERVALS_MIN));
    let one_object = |_, partition| (1, if partition == 5 { 2_000 } else { 10 });
    for (nth, work) in [light, rare, bursts, one_object].into_iter().enumerate() {
        assert_eq!(logs_after(6, work), [16], "load {nth}");
    }
}

/// `bytes` are the sizes of the partitions from 1 on. The limit is 1,000 bytes.
fn moved_by_size(view: &CatalogView, bytes: [u64; 4]) -> Option<Vec<u64>> {
    choose_split_by_size(view, &[17, 18], &(1..).zip(bytes).collect(), 1_000)
        .map(|split| split.moved)
}

#[test]
fn log_is_split_into_equal_halves_one_byte_past_the_limit() {
    assert_eq!(moved_by_size(&view(), [100, 400, 300, 200]), None);
    assert_eq!(
        moved_by_size(&view(), [100, 400, 300, 201]),
        Some(vec![3, 4])
    );
}

#[test]
fn large_partition_gets_a_log_of_its_own_and_is_not_split_further() {
    let mut view = view();
    assert_eq!(moved_by_size(&view, [0, 0, 5_000, 0]), Some(vec![3]));
    view.grids[0].partitions[2].log = 18;
    assert_eq!(moved_by_size(&view, [0, 0, 5_000, 0]), None);
    assert_eq!(moved_by_size(&view, [600, 600, 5_000, 0]), Some(vec![2]));
}

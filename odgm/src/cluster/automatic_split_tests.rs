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
    let splits = |led: &LedLogs| {
        let by_size = choose_split_by_size(&view, NodeId(1), led, &sizes([1_000; 4]));
        let by_load = choose_split_by_load(&view, NodeId(1), led, &load());
        [by_size.is_some(), by_load.is_some()]
    };
    assert_eq!(splits(&led()), [true; 2]);
    assert_eq!(splits(&LedLogs::new()), [false; 2]);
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
        assert_eq!(splits(&led), [false; 2], "change {nth}");
    }
}

/// The least load that leads to a split.
fn load() -> ClusterLoad {
    ClusterLoad {
        own: ProcessorLoad {
            machine_percent: BUSY_PERCENT_MIN,
            process_percent: BUSY_PERCENT_MIN / 2,
        },
        machines: BTreeMap::from([(2, IDLE_PERCENT_MAX + 1), (3, IDLE_PERCENT_MAX)]),
        commits: BTreeMap::from([(1, COMMITS_PER_MINUTE_MIN), (4, COMMITS_PER_MINUTE_MIN)]),
        since_last_split: INTERVAL_MIN,
    }
}

fn choose(view: &CatalogView, load: &ClusterLoad) -> Option<SplitLogCommand> {
    choose_split_by_load(view, NodeId(1), &led(), load)
}

#[test]
fn busy_host_gives_half_of_its_load_to_an_idle_one() {
    let load = ClusterLoad {
        machines: BTreeMap::from([(2, 20), (3, 10)]),
        commits: BTreeMap::from([(1, 500), (2, 900), (3, 400), (4, 100)]),
        ..load()
    };
    let split = SplitLogCommand {
        log: 17,
        partitions: 4,
        moved: vec![2, 4],
        leader: 3,
    };
    assert_eq!(choose(&view(), &load), Some(split));
}

#[test]
fn nothing_is_split_below_a_limit() {
    let view = view();
    assert!(choose(&view, &load()).is_some());
    let changes: [fn(&mut ClusterLoad); 5] = [
        |load| load.own.machine_percent -= 1,
        |load| load.own.process_percent -= 1,
        |load| load.machines = BTreeMap::from([(3, IDLE_PERCENT_MAX + 1)]),
        |load| load.commits = BTreeMap::from([(1, 900), (4, COMMITS_PER_MINUTE_MIN - 1)]),
        |load| load.since_last_split -= Duration::from_millis(1),
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut load = load();
        change(&mut load);
        assert_eq!(choose(&view, &load), None, "change {nth}");
    }
}

#[test]
fn hosts_on_one_machine_split_nothing() {
    for percent in 0..=100 {
        let load = ClusterLoad {
            own: ProcessorLoad {
                machine_percent: percent,
                process_percent: percent,
            },
            machines: BTreeMap::from([(2, percent), (3, percent)]),
            ..load()
        };
        assert_eq!(choose(&view(), &load), None, "{percent} %");
    }
}

#[test]
fn splits_wait_for_each_other() {
    let mut splitting = view();
    splitting.grids[0].partitions[3].next_log = 18;
    assert_eq!(choose(&splitting, &load()), None);
}

#[test]
fn new_log_goes_to_a_live_host_with_no_more_logs() {
    let mut view = view();
    let led_by_3 = |group| PartitionInfo {
        group,
        desired_nodes: vec![3, 1, 2],
        ..view.grids[0].partitions[0].clone()
    };
    let fifth = PartitionInfo {
        log: 18,
        ..led_by_3(5)
    };
    let sixth = PartitionInfo {
        log: 19,
        ..led_by_3(6)
    };
    view.grids[0].partitions.push(fifth);
    assert_eq!(choose(&view, &load()).unwrap().leader, 3);
    view.grids[0].partitions.push(sixth);
    assert_eq!(choose(&view, &load()), None);
    view.grids[0].partitions.truncate(4);
    view.nodes[2].set_state(NodeState::Draining);
    assert_eq!(choose(&view, &load()), None);
}

#[test]
fn busiest_log_of_the_host_is_split() {
    let mut view = view();
    view.grids[0].partitions[2..]
        .iter_mut()
        .for_each(|info| info.log = 18);
    let commits = BTreeMap::from([(1, 100), (2, 100), (3, 150), (4, 60)]);
    let split = choose(&view, &ClusterLoad { commits, ..load() }).unwrap();
    assert_eq!((split.log, split.moved), (18, vec![4]));
}

/// Sizes of the partitions from 1 on, with a limit of 1,000 bytes.
fn sizes(bytes: [u64; 4]) -> StoredSizes {
    StoredSizes {
        bytes: (1..).zip(bytes).collect(),
        log_bytes_max: 1_000,
        live_hosts: (1..=3).map(NodeId).collect(),
    }
}

fn moved_by_size(view: &CatalogView, sizes: &StoredSizes) -> Option<Vec<u64>> {
    choose_split_by_size(view, NodeId(1), &led(), sizes).map(|split| split.moved)
}

#[test]
fn log_is_split_into_equal_halves_one_byte_past_the_limit() {
    let view = view();
    assert_eq!(moved_by_size(&view, &sizes([100, 400, 300, 200])), None);
    let split = SplitLogCommand {
        log: 17,
        partitions: 4,
        moved: vec![3, 4],
        leader: 0,
    };
    let past = sizes([100, 400, 300, 201]);
    assert_eq!(
        choose_split_by_size(&view, NodeId(1), &led(), &past),
        Some(split)
    );
    assert_eq!(choose_split_by_size(&view, NodeId(2), &led(), &past), None);
}

#[test]
fn large_partition_gets_a_log_of_its_own_and_is_not_split_further() {
    let mut view = view();
    assert_eq!(
        moved_by_size(&view, &sizes([0, 0, 5_000, 0])),
        Some(vec![3])
    );
    view.grids[0].partitions[2].log = 18;
    assert_eq!(moved_by_size(&view, &sizes([0, 0, 5_000, 0])), None);
    let others_grown = sizes([600, 600, 5_000, 0]);
    assert_eq!(moved_by_size(&view, &others_grown), Some(vec![2]));
}

#[test]
fn large_log_waits_for_lost_hosts_moves_and_other_splits() {
    let changes: [fn(&mut CatalogView, &mut StoredSizes); 3] = [
        |_, sizes| sizes.live_hosts.retain(|node| node.0 != 3),
        |view, _| view.grids[0].partitions[0].current_nodes.push(4),
        |view, _| view.grids[0].partitions[3].next_log = 18,
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut view = view();
        let mut sizes = sizes([1_000; 4]);
        assert!(moved_by_size(&view, &sizes).is_some());
        change(&mut view, &mut sizes);
        assert_eq!(moved_by_size(&view, &sizes), None, "change {nth}");
    }
}

//! When a host splits a group, and which partitions move.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::{Grid, Node};
use oprc_types::id::{GroupId, PartitionId};

use super::*;

/// Three hosts. Host 1 leads group 17 with the partitions 1 to 4.
fn view() -> CatalogView {
    let partition = |id| PartitionInfo {
        id: PartitionId(id),
        group: GroupId(17),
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
        ..Grid::default()
    };
    CatalogView {
        nodes: (1..=3).map(node).collect(),
        grids: vec![grid],
        ..CatalogView::default()
    }
}

/// The groups 17 and 18. Host 3 lacks as many entries as it may.
fn led() -> LedGroups {
    let replication = Replication {
        members: Members {
            voters: [1, 2, 3].into(),
            committed: true,
            ..Members::default()
        },
        progress: [(2, 1_000), (3, 1_000 - LAG_ENTRIES_MAX)].into(),
        last_index: 1_000,
    };
    [17, 18]
        .map(|group| (GroupId(group), replication.clone()))
        .into()
}

#[test]
fn split_waits_for_leadership_and_complete_replicas() {
    let view = view();
    let splits = |led: &LedGroups| splittable_groups(&view, NodeId(1), led, &alive());
    assert_eq!(splits(&led()), [GroupId(17)]);
    assert!(splits(&LedGroups::new()).is_empty());
    assert!(splittable_groups(&view, NodeId(2), &led(), &alive()).is_empty());
    let changes: [fn(&mut Replication); 6] = [
        |group| group.members.voters = [1].into(),
        |group| group.members.learners = [4].into(),
        |group| group.members.joint = true,
        |group| group.members.committed = false,
        |group| group.last_index += 1,
        |group| {
            group.last_index = 1;
            group.progress = [(2, 1), (3, 0)].into();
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
        |view, _| view.grids[0].partitions[3].next_group = Some(GroupId(18)),
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut view = view();
        let mut alive = alive();
        change(&mut view, &mut alive);
        let groups = splittable_groups(&view, NodeId(1), &led(), &alive);
        assert!(groups.is_empty(), "change {nth}");
    }
}

/// The numbers of partitions in the groups of a grid of 16, after three minutes. `work` returns the
/// runs and their milliseconds for an interval and a partition. `writers` always have a turn in
/// flight; without any, the runs only read.
fn logs_after(hosts: u64, writers: u32, work: fn(u32, u64) -> (u32, u64)) -> Vec<usize> {
    group_sizes(hosts, 90, |interval, partition| {
        let (runs, ms) = work(interval, partition);
        CallWork {
            runs,
            processor_time: Duration::from_millis(ms),
            turns: if writers > 0 { runs } else { 0 },
            turn_time: WORK_INTERVAL * writers / 16,
            ..CallWork::default()
        }
    })
}

/// The numbers of partitions in the groups of a grid of 16, after some intervals. `work` gets an
/// interval and a partition.
fn group_sizes(hosts: u64, intervals: u32, work: impl Fn(u32, u64) -> CallWork) -> Vec<usize> {
    let mut view = view();
    let first = view.grids[0].partitions[0].clone();
    view.grids[0].partitions = (1..=16)
        .map(|id| PartitionInfo {
            id: PartitionId(id),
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
    for interval in 0..intervals {
        let of_partition = |number| (PartitionId(number), work(interval, number));
        load.record((1..=16).map(of_partition).collect());
        let split = view
            .groups()
            .keys()
            .find_map(|group| choose_split_by_load(&view, *group, &load));
        for number in split.into_iter().flat_map(|split| split.moved) {
            view.grids[0].partitions[number.0 as usize - 1].group =
                GroupId(18 + u64::from(interval));
        }
    }
    let size = |group| view.partitions().filter(|info| info.group == group).count();
    let mut sizes: Vec<_> = view.groups().into_keys().map(size).collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn heavy_calls_and_many_light_ones_get_one_log_for_each_host() {
    let heavy: fn(u32, u64) -> (u32, u64) = |_, partition| (100, 150 + partition);
    let light = |_, _| (1_000, 10);
    let reads = |_, _| (1_000, 0);
    for (writers, work) in [(4, heavy), (512, light), (0, reads)] {
        assert_eq!(logs_after(1, writers, work), [16]);
        assert_eq!(logs_after(3, writers, work), [5, 5, 6]);
        assert_eq!(logs_after(6, writers, work), [2, 2, 3, 3, 3, 3]);
    }
}

#[test]
fn other_loads_keep_one_log() {
    let light = |_, _| (10_000, 1_000);
    let rare = |_, _| (1, 20);
    let bursts = |interval, _| (1, 200 * u64::from(interval % 4));
    let one_object = |_, partition| (1, if partition == 5 { 2_000 } else { 10 });
    for (nth, work) in [light, rare, bursts, one_object].into_iter().enumerate() {
        assert_eq!(logs_after(6, 64, work), [16], "load {nth}");
    }
}

/// The work of a partition in an interval with heavy calls.
fn heavy(turns: u32, cross_partition_commits: u32) -> CallWork {
    CallWork {
        runs: 100,
        processor_time: Duration::from_millis(150),
        turns,
        cross_partition_commits,
        ..CallWork::default()
    }
}

#[test]
fn split_needs_a_minute_of_load() {
    let is_split = |is_busy: &dyn Fn(u32) -> bool| {
        let work = |interval, _| {
            if is_busy((WORK_INTERVAL * interval).as_secs() as u32) {
                heavy(0, 0)
            } else {
                CallWork::default()
            }
        };
        group_sizes(3, 150, work).len() > 1
    };
    for start in [0, 100] {
        assert!(!is_split(&|second| (start..start + 58).contains(&second)));
        assert!(is_split(&|second| (start..start + 60).contains(&second)));
    }
    assert!(is_split(&|second| second % 30 != 10), "short pauses");
    assert!(!is_split(&|second| second % 40 < 30), "long pauses");
}

#[test]
fn group_with_many_transactions_is_not_split_by_load() {
    let groups = |turns, linked| group_sizes(3, 90, |_, _| heavy(turns, linked)).len();
    assert_eq!(groups(100, 9), 3);
    assert_eq!(groups(100, 10), 1);
    assert_eq!(groups(2, 2), 1, "reads beside transactions");

    let rare = |_, partition| heavy(u32::from(partition == 1), u32::from(partition == 1));
    assert_eq!(group_sizes(3, 90, rare).len(), 3);
    let ended = |interval, _| heavy(100, if interval < 40 { 100 } else { 0 });
    assert_eq!(group_sizes(3, 60, ended).len(), 1);
    assert_eq!(group_sizes(3, 90, ended).len(), 3);
}

/// `bytes` are the sizes of the partitions from 1 on. The limit is 1,000 bytes.
fn moved_by_size(view: &CatalogView, bytes: [u64; 4]) -> Option<Vec<PartitionId>> {
    choose_split_by_size(
        view,
        &[17, 18].map(GroupId),
        &(1..).map(PartitionId).zip(bytes).collect(),
        1_000,
    )
    .map(|split| split.moved)
}

#[test]
fn log_is_split_into_equal_halves_one_byte_past_the_limit() {
    assert_eq!(moved_by_size(&view(), [100, 400, 300, 200]), None);
    assert_eq!(
        moved_by_size(&view(), [100, 400, 300, 201]),
        Some(vec![PartitionId(3), PartitionId(4)])
    );
}

#[test]
fn large_partition_gets_a_log_of_its_own_and_is_not_split_further() {
    let mut view = view();
    assert_eq!(
        moved_by_size(&view, [0, 0, 5_000, 0]),
        Some(vec![PartitionId(3)])
    );
    view.grids[0].partitions[2].group = GroupId(18);
    assert_eq!(moved_by_size(&view, [0, 0, 5_000, 0]), None);
    assert_eq!(
        moved_by_size(&view, [600, 600, 5_000, 0]),
        Some(vec![PartitionId(2)])
    );
}

//! The limits on the number of series for partitions and grids.

use super::*;
use oprc_types::catalog::{Grid, PartitionInfo};

fn group(group: u64, is_leader: bool, lag: u64) -> GroupSnapshot {
    GroupSnapshot {
        group,
        term: 1,
        is_leader,
        leader: None,
        is_hibernating: false,
        has_lost_quorum: false,
        lag_max: lag,
        lag,
        purged_index: 0,
    }
}

fn grid(name: String, groups: impl Iterator<Item = u64>) -> Grid {
    let partition = |group| PartitionInfo {
        group,
        ..PartitionInfo::default()
    };
    Grid {
        name,
        replicas: 1,
        partitions: groups.map(partition).collect(),
    }
}

#[test]
fn number_of_partitions_with_own_series_is_limited() {
    for count in [PARTITIONS_MAX as u64, PARTITIONS_MAX as u64 + 1] {
        let view = CatalogView {
            grids: vec![grid("g".into(), 1..=count)],
            ..CatalogView::default()
        };
        let groups: Vec<GroupSnapshot> = (1..=count).map(|id| group(id, id % 2 == 0, 3)).collect();
        let grids = Grids::new(&view, &groups);
        assert_eq!(grids.partitions.len(), PARTITIONS_MAX);
        let summary = &grids.grids["g"];
        assert_eq!(
            (summary.led + summary.followed, summary.lag, summary.lag_max),
            (count, count / 2 * 3, 3)
        );
    }
}

#[test]
fn grids_past_the_limit_are_combined() {
    let names = (0..GRIDS_MAX + 2).map(|at| format!("g{at:04}"));
    let grids = (1..)
        .zip(names)
        .map(|(id, name)| grid(name, id..=id))
        .collect();
    let view = CatalogView {
        grids,
        ..CatalogView::default()
    };
    let groups: Vec<GroupSnapshot> = (1..=GRIDS_MAX as u64 + 2)
        .map(|id| group(id, true, 1))
        .collect();
    let grids = Grids::new(&view, &groups);
    assert_eq!(grids.grids.len(), GRIDS_MAX + 1);
    assert_eq!(
        (grids.grids[OVERFLOW].led, grids.grids[OVERFLOW].lag),
        (2, 2)
    );
    assert!(
        grids
            .partitions
            .iter()
            .all(|partition| partition.grid != OVERFLOW)
    );
}

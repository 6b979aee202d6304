//! The limits on the number of series for partitions and grids.

use super::*;
use oprc_types::catalog::{Grid, PartitionInfo};
use oprc_types::id::PartitionId;

fn grid(name: String, partitions: impl Iterator<Item = u64>) -> Grid {
    let partition = |id| PartitionInfo {
        id: PartitionId(id),
        ..PartitionInfo::default()
    };
    Grid {
        name,
        replicas: 1,
        partitions: partitions.map(partition).collect(),
        ..Grid::default()
    }
}

#[test]
fn number_of_partitions_with_own_series_is_limited() {
    for count in [PARTITIONS_MAX as u64, PARTITIONS_MAX as u64 + 1] {
        let view = CatalogView {
            grids: vec![grid("g".into(), 1..=count)],
            ..CatalogView::default()
        };
        let partitions: BTreeMap<PartitionId, u64> =
            (1..=count).map(|id| (PartitionId(id), id)).collect();
        let grids = series(&view, &partitions);
        assert_eq!(grids.partitions.len(), PARTITIONS_MAX);
        assert_eq!(grids.grids["g"].len() as u64, count);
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
    let partitions: BTreeMap<PartitionId, u64> = (1..=GRIDS_MAX as u64 + 2)
        .map(|id| (PartitionId(id), id))
        .collect();
    let grids = series(&view, &partitions);
    assert_eq!(grids.grids.len(), GRIDS_MAX + 1);
    assert_eq!(grids.grids[OVERFLOW].len(), 2);
    assert!(grids.partitions.iter().all(|(grid, ..)| *grid != OVERFLOW));
}

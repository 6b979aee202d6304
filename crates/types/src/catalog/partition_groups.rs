//! Which Raft group orders the commits of each partition.
//!
//! Several partitions can share a group, so that one log entry has commits to all of them.

use std::collections::BTreeMap;

use super::view::{CatalogView, PartitionInfo};
use crate::id::GroupId;

impl PartitionInfo {
    /// Whether the partition uses the group with this number, or moves to it.
    pub fn uses_group(&self, group: GroupId) -> bool {
        self.group == group || self.next_group == Some(group)
    }

    /// Whether the partition moves to another group by a split.
    pub fn is_changing_group(&self) -> bool {
        self.next_group.is_some()
    }
}

impl CatalogView {
    /// All groups of partitions by number, each with one of its partitions, which has the group's
    /// placement.
    pub fn groups(&self) -> BTreeMap<GroupId, &PartitionInfo> {
        let mut groups = BTreeMap::new();
        for info in self.partitions() {
            groups.entry(info.group).or_insert(info);
            if let Some(next_group) = info.next_group {
                groups.entry(next_group).or_insert(info);
            }
        }
        groups
    }

    /// Whether partitions move from this group to a new one.
    pub fn is_splitting(&self, group: GroupId) -> bool {
        self.partitions()
            .any(|info| info.group == group && info.is_changing_group())
    }

    /// A partition that uses the group with this number, or moves to it.
    pub fn group(&self, group: GroupId) -> Option<&PartitionInfo> {
        self.partitions().find(|info| info.uses_group(group))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::{CATALOG_GROUP, Grid};
    use crate::id::PartitionId;

    #[test]
    fn partitions_are_found_by_their_present_and_their_next_group() {
        let partition = |id, group, next_group: Option<u64>| PartitionInfo {
            id: PartitionId(id),
            group: GroupId(group),
            next_group: next_group.map(GroupId),
            ..PartitionInfo::default()
        };
        let partitions = vec![
            partition(1, 7, None),
            partition(2, 8, None),
            partition(3, 8, Some(9)),
            partition(4, 8, Some(9)),
        ];
        let view = CatalogView {
            grids: vec![Grid {
                name: "default".into(),
                replicas: 1,
                partitions,
                ..Grid::default()
            }],
            ..CatalogView::default()
        };
        let groups: Vec<(GroupId, PartitionId)> = view
            .groups()
            .into_iter()
            .map(|(group, info)| (group, info.id))
            .collect();
        assert_eq!(
            groups,
            [
                (GroupId(7), PartitionId(1)),
                (GroupId(8), PartitionId(2)),
                (GroupId(9), PartitionId(3))
            ]
        );
        assert_eq!(
            view.group(GroupId(9)).map(|info| info.id),
            Some(PartitionId(3))
        );
        assert_eq!(
            view.group(GroupId(2)),
            None,
            "this is the number of a partition"
        );
        assert_eq!(view.group(CATALOG_GROUP), None);
        assert!(
            view.is_splitting(GroupId(8))
                && !view.is_splitting(GroupId(9))
                && !view.is_splitting(GroupId(7))
        );
    }
}

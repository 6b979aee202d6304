//! Which log orders the commits of each partition.
//!
//! A log is a Raft group. Several partitions can share one, so that one log entry has commits to all of them.

use std::collections::BTreeMap;

use super::view::{CatalogView, PartitionInfo};

impl PartitionInfo {
    /// Whether the partition uses the log with this number, or moves to it.
    pub fn uses_log(&self, log: u64) -> bool {
        self.log == log || (self.next_log == log && log != 0)
    }

    /// Whether the partition moves to another log by a split.
    pub fn is_changing_log(&self) -> bool {
        self.next_log != 0
    }
}

impl CatalogView {
    /// All logs of partitions by number, each with one of its partitions, which has the log's placement.
    pub fn logs(&self) -> BTreeMap<u64, &PartitionInfo> {
        let mut logs = BTreeMap::new();
        for info in self.partitions() {
            logs.entry(info.log).or_insert(info);
            if info.next_log != 0 {
                logs.entry(info.next_log).or_insert(info);
            }
        }
        logs
    }

    /// Whether partitions move from this log to a new one.
    pub fn is_splitting(&self, log: u64) -> bool {
        self.partitions()
            .any(|info| info.log == log && info.next_log != 0)
    }

    /// A partition that uses the log with this number, or moves to it.
    pub fn log(&self, log: u64) -> Option<&PartitionInfo> {
        self.partitions().find(|info| info.uses_log(log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Grid;

    #[test]
    fn partitions_are_found_by_their_present_and_their_next_log() {
        let partition = |group, log, next_log| PartitionInfo {
            group,
            log,
            next_log,
            ..PartitionInfo::default()
        };
        let partitions = vec![
            partition(1, 7, 0),
            partition(2, 8, 0),
            partition(3, 8, 9),
            partition(4, 8, 9),
        ];
        let view = CatalogView {
            grids: vec![Grid {
                name: "default".into(),
                replicas: 1,
                partitions,
            }],
            ..CatalogView::default()
        };
        let logs: Vec<(u64, u64)> = view
            .logs()
            .into_iter()
            .map(|(log, info)| (log, info.group))
            .collect();
        assert_eq!(logs, [(7, 1), (8, 2), (9, 3)]);
        assert_eq!(view.log(9).map(|info| info.group), Some(3));
        assert_eq!(view.log(2), None, "this is the number of a partition");
        assert_eq!(view.log(0), None);
        assert!(view.is_splitting(8) && !view.is_splitting(9) && !view.is_splitting(7));
    }
}

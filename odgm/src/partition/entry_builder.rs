//! Arranges the commits of one entry by partition. Commits to the same partition keep their order. Pure.

use crate::storage::records::{
    CommitBatch, CommitPart, CommitRecord, CrossPartitionCommit, PartitionCommits, SharedCommits,
};

/// The commits of the next entry.
pub(super) struct EntryBuilder {
    commits: SharedCommits,
    now_ms: u64,
}

impl EntryBuilder {
    /// An entry without commits. [`CommitBatch`] describes the numbers.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            commits: SharedCommits::default(),
            now_ms,
        }
    }

    /// Adds commits that take effect together: `commits` to `partition`, and `others` to other partitions. No part may be empty.
    /// Returns where `commits` are.
    pub(super) fn add(
        &mut self,
        partition: u64,
        commits: Vec<CommitRecord>,
        others: Vec<(u64, Vec<CommitRecord>)>,
    ) -> CommitPart {
        let first = self.add_part(partition, commits);
        if first.count > 1 || !others.is_empty() {
            let others = others
                .into_iter()
                .map(|(partition, commits)| self.add_part(partition, commits));
            let parts = [first].into_iter().chain(others).collect();
            self.commits
                .cross_partition
                .push(CrossPartitionCommit { parts });
        }
        first
    }

    fn add_part(&mut self, partition: u64, mut added: Vec<CommitRecord>) -> CommitPart {
        let partitions = &mut self.commits.partitions;
        let known = partitions
            .iter()
            .position(|known| known.partition == partition);
        let index = known.unwrap_or_else(|| {
            let batch = CommitBatch {
                commits: Vec::new(),
                now_ms: self.now_ms,
            };
            partitions.push(PartitionCommits { partition, batch });
            partitions.len() - 1
        });
        let commits = &mut partitions[index].batch.commits;
        let position = CommitPart {
            batch: index as u32,
            first: commits.len() as u32,
            count: added.len() as u32,
        };
        commits.append(&mut added);
        position
    }

    /// The indexes of the first commits of these parts among the replies of the entry, which has one for each commit, batch after batch.
    pub(super) fn reply_indexes(&self, positions: &[CommitPart]) -> Vec<usize> {
        let mut firsts = Vec::with_capacity(self.commits.partitions.len());
        let mut replies = 0;
        for partition in &self.commits.partitions {
            firsts.push(replies);
            replies += partition.batch.commits.len();
        }
        let index =
            |position: &CommitPart| firsts[position.batch as usize] + position.first as usize;
        positions.iter().map(index).collect()
    }

    pub(super) fn finish(self) -> SharedCommits {
        self.commits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_keep_their_order_and_callers_find_their_replies() {
        let named = |object: &str| CommitRecord {
            object: object.into(),
            ..CommitRecord::default()
        };
        let mut builder = EntryBuilder::new(0);
        let positions = [
            builder.add(7, vec![named("a")], Vec::new()),
            builder.add(
                3,
                vec![named("b")],
                vec![(7, vec![named("b7")]), (5, vec![named("b5")])],
            ),
            builder.add(7, vec![named("c"), named("c7")], Vec::new()),
            builder.add(5, vec![named("d")], vec![(3, vec![named("d3")])]),
        ];
        let indexes = builder.reply_indexes(&positions);
        let SharedCommits {
            partitions,
            cross_partition,
        } = builder.finish();
        let commits = partitions.iter().flat_map(|one| &one.batch.commits);
        let objects: Vec<_> = commits.map(|commit| commit.object.as_str()).collect();
        assert_eq!(objects, ["a", "b7", "c", "c7", "b", "d3", "b5", "d"]);
        assert_eq!(indexes, [0, 4, 2, 7]);
        let part = |at: &CommitPart| {
            let PartitionCommits { partition, batch } = &partitions[at.batch as usize];
            batch.commits[at.commits()]
                .iter()
                .map(|commit| (*partition, commit.object.as_str()))
        };
        let parts: Vec<Vec<_>> = cross_partition
            .iter()
            .map(|commit| commit.parts.iter().flat_map(part).collect())
            .collect();
        assert_eq!(
            parts,
            [
                vec![(3, "b"), (7, "b7"), (5, "b5")],
                vec![(7, "c"), (7, "c7")],
                vec![(5, "d"), (3, "d3")]
            ]
        );
    }
}

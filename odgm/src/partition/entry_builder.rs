//! Arranges the commits of one entry by partition. Commits to the same partition keep their order. Pure.

use oprc_types::access::Team;

use crate::catalog::ClassTeams;
use crate::storage::records::{
    CommitBatch, CommitPosition, CommitRecord, CrossPartitionCommit, PartitionCommits,
    SharedCommits,
};

/// The commits of the next entry.
pub(super) struct EntryBuilder<'t> {
    commits: SharedCommits,
    now_ms: u64,
    teams: &'t ClassTeams,
}

impl<'t> EntryBuilder<'t> {
    /// An entry without commits. [`CommitBatch`] describes the numbers.
    pub(super) fn new(now_ms: u64, teams: &'t ClassTeams) -> Self {
        Self {
            commits: SharedCommits::default(),
            now_ms,
            teams,
        }
    }

    /// Adds a commit, and those to other partitions that take effect together with it. Returns where the first one is.
    pub(super) fn add(
        &mut self,
        partition: u64,
        commit: CommitRecord,
        others: Vec<(u64, CommitRecord)>,
    ) -> CommitPosition {
        let first = self.add_part(partition, commit);
        if !others.is_empty() {
            let others = others
                .into_iter()
                .map(|(partition, commit)| self.add_part(partition, commit));
            let parts = [first].into_iter().chain(others).collect();
            self.commits
                .cross_partition
                .push(CrossPartitionCommit { parts });
        }
        first
    }

    fn add_part(&mut self, partition: u64, mut commit: CommitRecord) -> CommitPosition {
        commit.set_teams(&|class| self.teams.of(class).map_or(0, Team::number));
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
        let position = CommitPosition {
            batch: index as u32,
            commit: commits.len() as u32,
        };
        commits.push(commit);
        position
    }

    /// The indexes of these commits among the replies of the entry, which has one for each commit, batch after batch.
    pub(super) fn reply_indexes(&self, positions: &[CommitPosition]) -> Vec<usize> {
        let mut firsts = Vec::with_capacity(self.commits.partitions.len());
        let mut replies = 0;
        for partition in &self.commits.partitions {
            firsts.push(replies);
            replies += partition.batch.commits.len();
        }
        let index =
            |position: &CommitPosition| firsts[position.batch as usize] + position.commit as usize;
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
        let teams = ClassTeams::default();
        let mut builder = EntryBuilder::new(0, &teams);
        let positions = [
            builder.add(7, named("a"), Vec::new()),
            builder.add(3, named("b"), vec![(7, named("b7")), (5, named("b5"))]),
            builder.add(7, named("c"), Vec::new()),
            builder.add(5, named("d"), vec![(3, named("d3"))]),
        ];
        let indexes = builder.reply_indexes(&positions);
        let SharedCommits {
            partitions,
            cross_partition,
        } = builder.finish();
        let commits = partitions.iter().flat_map(|one| &one.batch.commits);
        let objects: Vec<_> = commits.map(|commit| commit.object.as_str()).collect();
        assert_eq!(objects, ["a", "b7", "c", "b", "d3", "b5", "d"]);
        assert_eq!(indexes, [0, 3, 2, 6]);
        let part = |at: &CommitPosition| {
            let PartitionCommits { partition, batch } = &partitions[at.batch as usize];
            (
                *partition,
                batch.commits[at.commit as usize].object.as_str(),
            )
        };
        let parts: Vec<Vec<_>> = cross_partition
            .iter()
            .map(|commit| commit.parts.iter().map(part).collect())
            .collect();
        assert_eq!(
            parts,
            [
                vec![(3, "b"), (7, "b7"), (5, "b5")],
                vec![(5, "d"), (3, "d3")]
            ]
        );
    }
}

//! Arranges the commits of one entry by partition. Commits to the same partition keep their order.
//! Pure.

use oprc_types::id::PartitionId;

use crate::records::{
    Commit, CommitBatch, CommitPart, CrossPartitionCommit, PartitionCommits, SharedCommits,
};

/// The commits of the next entry.
pub(super) struct EntryBuilder {
    commits: SharedCommits,
    /// Where the first commit of each caller is.
    firsts: Vec<CommitPart>,
    now_ms: u64,
}

impl EntryBuilder {
    /// An entry without commits. [`CommitBatch`] describes the numbers.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self {
            commits: SharedCommits::default(),
            firsts: Vec::new(),
            now_ms,
        }
    }

    /// Adds the commits of one caller, each with its partition. They take effect together.
    pub(super) fn add(&mut self, commits: Vec<(PartitionId, Commit)>) {
        let is_single = commits.len() == 1;
        let mut parts: Vec<CommitPart> = Vec::new();
        for (partition, commit) in commits {
            let added = self.push(partition, commit);
            if is_single {
                return self.firsts.push(added);
            }
            match parts.iter_mut().find(|part| part.batch == added.batch) {
                Some(part) => part.count += 1,
                None => parts.push(added),
            }
        }
        self.firsts.push(parts[0]);
        let together = CrossPartitionCommit { parts };
        self.commits.cross_partition.push(together);
    }

    fn push(&mut self, partition: PartitionId, commit: Commit) -> CommitPart {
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
        commits.push(commit);
        CommitPart {
            batch: index as u32,
            first: commits.len() as u32 - 1,
            count: 1,
        }
    }

    /// Returns the entry, and the index of each caller's reply. The entry has one reply for each
    /// commit, batch after batch.
    pub(super) fn finish(self) -> (SharedCommits, Vec<usize>) {
        let reply_index = |at: &CommitPart| {
            let before = self.commits.partitions[..at.batch as usize].iter();
            before.map(|one| one.batch.commits.len()).sum::<usize>() + at.first as usize
        };
        let indexes = self.firsts.iter().map(reply_index).collect();
        (self.commits, indexes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_keep_their_order_and_callers_find_their_replies() {
        let named = |object: &str| Commit {
            object: object.into(),
            ..Commit::default()
        };
        let mut builder = EntryBuilder::new(0);
        builder.add(vec![(PartitionId(7), named("a"))]);
        builder.add(vec![
            (PartitionId(3), named("b")),
            (PartitionId(7), named("b7")),
            (PartitionId(5), named("b5")),
        ]);
        builder.add(vec![
            (PartitionId(7), named("c")),
            (PartitionId(7), named("c7")),
        ]);
        builder.add(vec![
            (PartitionId(5), named("d")),
            (PartitionId(3), named("d3")),
        ]);
        let (entry, indexes) = builder.finish();
        let SharedCommits {
            partitions,
            cross_partition,
        } = entry;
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
                vec![
                    (PartitionId(3), "b"),
                    (PartitionId(7), "b7"),
                    (PartitionId(5), "b5")
                ],
                vec![(PartitionId(7), "c"), (PartitionId(7), "c7")],
                vec![(PartitionId(5), "d"), (PartitionId(3), "d3")]
            ]
        );
    }
}

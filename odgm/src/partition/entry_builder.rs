//! Arranges the commits and message commands of one entry by partition. Those of the same kind and
//! partition keep their order. Pure.

use oprc_types::id::PartitionId;

use crate::records::{
    Commit, CommitBatch, CommitPart, CrossPartitionCommit, MessageCommand, PartitionCommits,
    SharedCommits,
};

/// What one caller adds to an entry.
pub(super) enum Content {
    /// Commits that take effect together, each with its partition. Most callers have only one. The
    /// caller gets the reply of the first.
    Commits(Vec<(PartitionId, Commit)>),
    Command(PartitionId, Box<MessageCommand>),
}

impl Content {
    /// The number of its commits or commands.
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Commits(commits) => commits.len(),
            Self::Command(..) => 1,
        }
    }
}

/// The index of a caller's reply among those of its kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReplyIndex {
    Commit(usize),
    Command(usize),
}

/// The next entry.
pub(super) struct EntryBuilder {
    commits: SharedCommits,
    /// For each caller, the index of a partition in the entry, and of the reply in that partition.
    replies: Vec<(usize, ReplyIndex)>,
    now_ms: u64,
    expiry_lag_ms: u64,
}

impl EntryBuilder {
    /// An entry without commits. [`CommitBatch`] describes the numbers.
    pub(crate) fn new(now_ms: u64, expiry_lag_ms: u64) -> Self {
        Self {
            commits: SharedCommits::default(),
            replies: Vec::new(),
            now_ms,
            expiry_lag_ms,
        }
    }

    /// Adds the content of one caller.
    pub(super) fn add(&mut self, content: Content) {
        let reply = match content {
            Content::Commits(commits) => {
                let CommitPart { batch, first, .. } = self.add_commits(commits);
                (batch as usize, ReplyIndex::Commit(first as usize))
            }
            Content::Command(partition, command) => {
                let index = self.index_of(partition);
                let commands = &mut self.commits.partitions[index].commands;
                commands.push(*command);
                (index, ReplyIndex::Command(commands.len() - 1))
            }
        };
        self.replies.push(reply);
    }

    /// Returns the part with the first of the commits.
    fn add_commits(&mut self, commits: Vec<(PartitionId, Commit)>) -> CommitPart {
        let is_single = commits.len() == 1;
        let mut parts: Vec<CommitPart> = Vec::new();
        for (partition, commit) in commits {
            let added = self.push(partition, commit);
            if is_single {
                return added;
            }
            match parts.iter_mut().find(|part| part.batch == added.batch) {
                Some(part) => part.count += 1,
                None => parts.push(added),
            }
        }

        let first = parts[0];
        let together = CrossPartitionCommit { parts };
        self.commits.cross_partition.push(together);
        first
    }

    fn push(&mut self, partition: PartitionId, commit: Commit) -> CommitPart {
        let index = self.index_of(partition);
        let commits = &mut self.commits.partitions[index].batch.commits;
        commits.push(commit);
        CommitPart {
            batch: index as u32,
            first: commits.len() as u32 - 1,
            count: 1,
        }
    }

    /// The index of a partition in the entry. A new one is added.
    fn index_of(&mut self, partition: PartitionId) -> usize {
        let partitions = &mut self.commits.partitions;
        let known = partitions
            .iter()
            .position(|known| known.partition == partition);
        known.unwrap_or_else(|| {
            partitions.push(PartitionCommits {
                partition,
                batch: CommitBatch {
                    commits: Vec::new(),
                    now_ms: self.now_ms,
                    expiry_lag_ms: self.expiry_lag_ms,
                },
                commands: Vec::new(),
            });
            partitions.len() - 1
        })
    }

    /// Returns the entry, and the index of each caller's reply among those of the entry.
    pub(super) fn finish(self) -> (SharedCommits, Vec<ReplyIndex>) {
        let in_entry = |&(partition, reply): &(usize, ReplyIndex)| {
            let before = self.commits.partitions[..partition].iter();
            match reply {
                ReplyIndex::Commit(nth) => {
                    ReplyIndex::Commit(before.fold(nth, |sum, it| sum + it.batch.commits.len()))
                }
                ReplyIndex::Command(nth) => {
                    ReplyIndex::Command(before.fold(nth, |sum, it| sum + it.commands.len()))
                }
            }
        };
        let indexes = self.replies.iter().map(in_entry).collect();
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
        let mut builder = EntryBuilder::new(0, 0);
        builder.add(Content::Commits(vec![(PartitionId(7), named("a"))]));
        builder.add(Content::Commits(vec![
            (PartitionId(3), named("b")),
            (PartitionId(7), named("b7")),
            (PartitionId(5), named("b5")),
        ]));
        builder.add(Content::Commits(vec![
            (PartitionId(7), named("c")),
            (PartitionId(7), named("c7")),
        ]));
        builder.add(Content::Commits(vec![
            (PartitionId(5), named("d")),
            (PartitionId(3), named("d3")),
        ]));
        for partition in [3, 7, 3] {
            builder.add(Content::Command(PartitionId(partition), Box::default()));
        }
        let (entry, indexes) = builder.finish();
        let SharedCommits {
            partitions,
            cross_partition,
            ..
        } = entry;
        let commits = partitions.iter().flat_map(|one| &one.batch.commits);
        let objects: Vec<_> = commits.map(|commit| commit.object.as_str()).collect();
        assert_eq!(objects, ["a", "b7", "c", "c7", "b", "d3", "b5", "d"]);
        assert_eq!(indexes[..4], [0, 4, 2, 7].map(ReplyIndex::Commit));
        assert_eq!(indexes[4..], [1, 0, 2].map(ReplyIndex::Command));
        let part = |at: &CommitPart| {
            let PartitionCommits {
                partition, batch, ..
            } = &partitions[at.batch as usize];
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

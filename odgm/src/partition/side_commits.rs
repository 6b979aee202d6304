//! Changes of a partition that belong to no turn.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;

use super::group_command::run_command;
use super::handle::Partition;
use super::problems::not_leader;
use crate::objects::CommittedState as _;
use crate::records::{
    Change, Commit, CommitReply, IndexChange, IndexOperation, PartitionIndexes, PartitionPurge,
    PrepareRows, PurgeClass, Rejection, SharedOperation,
};

/// Attempts to commit something beside an object while its class is deployed again and again.
const ATTEMPTS_MAX: usize = 16;

impl Partition {
    /// Commits what `fill` adds to a commit that leaves an object as it is, whatever its version
    /// and the revision of its class.
    ///
    /// # Errors
    /// Those of [`Partition::commit`]; `not-leader` if `term` has ended.
    pub(crate) async fn commit_beside(
        &self,
        term: u64,
        class: ClassId,
        object: &str,
        fill: impl Fn(&mut Commit),
    ) -> Result<CommitReply, Problem> {
        for _ in 0..ATTEMPTS_MAX {
            let mut record = Commit {
                term,
                class,
                revision: self.state().class_revision(class)?,
                object: object.to_owned(),
                change: Change::Keep as i32,
                ignores_version: true,
                ..Commit::default()
            };
            fill(&mut record);
            match self.commit(record).await? {
                // A new revision of the class was committed since it was read.
                CommitReply::Rejected(Rejection::Revision { .. }) => {}
                CommitReply::Rejected(Rejection::Term { .. }) => return Err(not_leader(None)),
                reply => return Ok(reply),
            }
        }
        let detail = "the class was deployed too often during the request";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }

    /// Proposes a step of the purge of a class, and waits until it is applied.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub(crate) async fn purge(&self, purge: PurgeClass) -> Result<(), Problem> {
        let partition = self.id();
        let operation = SharedOperation::Purge(PartitionPurge { partition, purge });
        run_command(self.raft(), operation.into()).await.map(drop)
    }

    /// Gives outdated objects of a class the index rows of their upgrades.
    ///
    /// # Errors
    /// `disk-full`; `not-leader`, `no-quorum` or `unavailable`.
    pub async fn prepare_rows(&self, class: ClassId, rows: PrepareRows) -> Result<(), Problem> {
        self.check_space()?;
        let operation = Some(IndexOperation::Prepare(rows));
        self.change_indexes(IndexChange { class, operation }).await
    }

    /// Proposes a change of the indexes of a class, and waits until it is applied.
    ///
    /// # Errors
    /// Those of [`Self::purge`].
    pub(crate) async fn change_indexes(&self, change: IndexChange) -> Result<(), Problem> {
        let partition = self.id();
        let operation = SharedOperation::Indexes(PartitionIndexes { partition, change });
        run_command(self.raft(), operation.into()).await.map(drop)
    }
}

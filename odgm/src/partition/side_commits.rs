//! Changes of a partition that belong to no turn.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;
use prost::Message as _;

use super::batch_proposer::ENTRY_BYTES_MAX;
use super::bytes_in_flight::Lane;
use super::commit_work::{MESSAGE_OVERHEAD_BYTES, items_in_step};
use super::group_command::run_command;
use super::handle::Partition;
use super::problems::not_leader;
use crate::objects::CommittedState as _;
use crate::records::{
    Change, Commit, CommitReply, IndexChange, IndexOperation, PartitionIndexes, PartitionPurge,
    PrepareRows, PurgeClass, Rejection, SharedOperation, TriedUpgrade,
};

/// Attempts to commit something beside an object while its class is deployed again and again.
const ATTEMPTS_MAX: usize = 16;
/// The work of replicas for the prepared rows of one object in one index.
const PREPARED_OVERHEAD_BYTES: usize = 1_024;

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
        let (partition, class) = (self.id(), purge.class);
        // Giving up durable turns does as much as one entry may.
        let bytes = if purge.locked_objects.is_empty() {
            (1 + purge.timers.len()) * MESSAGE_OVERHEAD_BYTES
        } else {
            ENTRY_BYTES_MAX
        };
        let operation = SharedOperation::Purge(PartitionPurge { partition, purge });
        self.run_in_background(class, operation, bytes).await
    }

    /// Gives outdated objects of a class the index rows of their upgrades, with several entries if
    /// the window of the class demands that.
    ///
    /// # Errors
    /// `disk-full`; `not-leader`, `no-quorum` or `unavailable`. Earlier entries have taken effect.
    pub async fn prepare_rows(&self, class: ClassId, mut rows: PrepareRows) -> Result<(), Problem> {
        let mut upgrades = std::mem::take(&mut rows.upgrades);
        let overhead_bytes = rows.indexes.len() * PREPARED_OVERHEAD_BYTES;
        let size = |upgrade: &TriedUpgrade| upgrade.encoded_len() + overhead_bytes;
        while !upgrades.is_empty() {
            self.check_space()?;
            let count = items_in_step(upgrades.iter().map(size), self.background_step_bytes(class));
            let step = PrepareRows {
                upgrades: upgrades.drain(..count).collect(),
                ..rows.clone()
            };
            let bytes = step.upgrades.iter().map(size).sum();
            let operation = Some(IndexOperation::Prepare(step));
            self.change_indexes(IndexChange { class, operation }, bytes)
                .await?;
        }
        Ok(())
    }

    /// Proposes a change of the indexes of a class, and waits until it is applied. `bytes` is the
    /// estimated work of each replica.
    ///
    /// # Errors
    /// Those of [`Self::purge`].
    pub(crate) async fn change_indexes(
        &self,
        change: IndexChange,
        bytes: usize,
    ) -> Result<(), Problem> {
        let (partition, class) = (self.id(), change.class);
        let operation = SharedOperation::Indexes(PartitionIndexes { partition, change });
        self.run_in_background(class, operation, bytes).await
    }

    /// Proposes an entry of background work when its `bytes` fit into the window of the class, and
    /// waits until it is applied.
    async fn run_in_background(
        &self,
        class: ClassId,
        operation: SharedOperation,
        bytes: usize,
    ) -> Result<(), Problem> {
        let permit = self.wait_for_bytes(class, Lane::Background, bytes).await?;
        run_command(self.raft(), operation.into()).await?;
        permit.applied();
        Ok(())
    }
}

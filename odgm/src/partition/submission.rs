//! Checks the commits to a partition, and passes them to the proposer of its log.

use std::pin::pin;
use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::timeout;

use super::batch_proposer::{CHECK_INTERVAL, QueuedCommit};
use super::bytes_in_flight::SMALL_COMMIT_BYTES_MAX;
use super::commit_work::{CommitWork, overhead_bytes, total_bytes};
use super::handle::Partition;
use super::pending_entries::{CommitCaller, CommitResult};
use super::problems::{no_quorum, stopped_while_pending};
use crate::commit::{Commit, CommitReply, ENTRY_COMMITS_MAX};
use crate::error::OdgmError;
use crate::index::rows::ObjectWrite;
use crate::locks::apply::LockChange;
use crate::storage::class_throttles::WaitingCommit;
use crate::storage::failure_latch::Poison;
use crate::storage::records::CommitRecord;

/// Size of a commit in the log. The limits of a turn keep it far below this. If one of them has a gap, the log still gets no
/// entry that followers refuse.
const COMMIT_BYTES_MAX: usize = 192 * MIB;
/// When a commit that had no room to wait should be tried again.
const RETRY_AFTER_MS: u64 = 1_000;

/// A commit that takes effect together with another one; see [`Partition::submit_together`].
pub struct OtherCommit {
    /// The partition of its object.
    pub partition: Arc<Partition>,
    /// It has no outcome.
    pub commit: Commit,
}

/// What a cross-partition commit changes in one of the other partitions.
struct OtherPart {
    partition: Arc<Partition>,
    commits: Vec<CommitRecord>,
}

/// Fails with `write-limit` if a commit and its other parts have more than [`COMMIT_BYTES_MAX`].
fn check_bytes(first: &CommitRecord, bytes: usize) -> Result<(), Problem> {
    if bytes <= COMMIT_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the commit of object {:?} has {bytes} bytes; {COMMIT_BYTES_MAX} are allowed",
        first.object
    );
    Err(Problem::new(Code::WriteLimit, detail).with_execution(Execution::NotRun))
}

/// Returns the positions that a commit and its other parts take in an entry.
///
/// # Errors
/// `write-limit` if no entry has room for them. The commit would block all later ones of its log.
fn checked_positions(commits: &[CommitRecord], others: &[OtherPart]) -> Result<usize, Problem> {
    let of_others: usize = others.iter().map(|other| other.commits.len()).sum();
    let positions = commits.len() + of_others;
    if positions <= ENTRY_COMMITS_MAX {
        return Ok(positions);
    }
    let detail = format!(
        "the commit of object {:?} changes {positions} objects; {ENTRY_COMMITS_MAX} are allowed",
        commits[0].object
    );
    Err(Problem::new(Code::WriteLimit, detail).with_execution(Execution::NotRun))
}

/// A submitted commit. If it is dropped before the commit is proposed, the commit is cancelled.
pub struct PendingCommit {
    reply: oneshot::Receiver<CommitResult>,
    end: oneshot::Receiver<()>,
    poison: Poison,
}

/// The point at which the outcome of a submitted commit is final; see [`PendingCommit::into_end`].
pub struct CommitEnd(oneshot::Receiver<()>);

impl CommitEnd {
    /// Waits until the commit is applied or rejected, or can no longer be applied in its term.
    pub async fn wait(self) {
        let _ = self.0.await; // The sender is only dropped.
    }
}

impl PendingCommit {
    /// Waits until the commit is durable and applied, or rejected.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn reply(mut self) -> Result<CommitReply, Problem> {
        self.wait().await
    }

    /// Like [`Self::reply`]. If the future is dropped, the commit is not cancelled, and this can be called
    /// again. There is only one reply.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn wait(&mut self) -> Result<CommitReply, Problem> {
        (&mut self.reply)
            .await
            .unwrap_or_else(|_| Err(stopped_while_pending(&self.poison)))
    }

    /// The end of a commit whose reply was that its outcome is unknown. It may still take effect until then.
    pub fn into_end(self) -> CommitEnd {
        CommitEnd(self.end)
    }
}

/// Whether a commit is checked against the disk's reserve, and the limits of its class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Space {
    Needed,
    /// An earlier commit has passed the checks with the same data.
    Granted,
}

impl Partition {
    /// Commits the result of a turn. Returns when it is durable and applied, or rejected. If the future is
    /// dropped before the commit is proposed, the commit is cancelled.
    ///
    /// # Errors
    /// `disk-full` or `overloaded` at a limit of the class; `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub async fn commit(&self, commit: Commit) -> Result<CommitReply, Problem> {
        self.commit_record(commit).await
    }

    pub(crate) async fn commit_record(&self, commit: CommitRecord) -> Result<CommitReply, Problem> {
        let pending = self
            .submit_parts(vec![commit], Vec::new(), Space::Needed)
            .await?;
        pending.reply().await
    }

    /// Submits a commit without waiting for its reply. Commits are applied in the order in which they are
    /// submitted. A large commit first waits until its class has few bytes in flight.
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commit has no effect then.
    pub fn submit(&self, commit: Commit) -> impl Future<Output = Result<PendingCommit, Problem>> {
        self.submit_together(commit, Vec::new())
    }

    /// Like [`Self::submit_together`], for the end of a prepared two-phase commit. Neither a full disk nor a quota rejects it: the
    /// transaction is decided, and its changes were checked and stored when they were prepared.
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commit has no effect then.
    pub async fn submit_prepared(
        &self,
        commit: Commit,
        others: Vec<OtherCommit>,
    ) -> Result<PendingCommit, Problem> {
        let (commits, others) = self.parts(commit, others);
        self.submit_parts(commits, others, Space::Granted).await
    }

    /// Whether commits to this partition and to `other` can take effect together: they share a log.
    pub fn can_commit_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.log, &other.log)
    }

    /// Like [`Self::submit`], together with commits to other objects. All take effect with one log entry, or none does. Each is
    /// to this partition, or to one that it [can commit with](Self::can_commit_with).
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commits have no effect then.
    pub fn submit_together(
        &self,
        commit: Commit,
        others: Vec<OtherCommit>,
    ) -> impl Future<Output = Result<PendingCommit, Problem>> {
        let (commits, others) = self.parts(commit, others);
        self.submit_parts(commits, others, Space::Needed)
    }

    /// Arranges commits by partition: those to this one, beginning with `first`, and the other parts. No part is empty.
    fn parts(&self, first: Commit, rest: Vec<OtherCommit>) -> (Vec<CommitRecord>, Vec<OtherPart>) {
        let mut own = vec![first];
        let mut others: Vec<OtherPart> = Vec::new();
        for OtherCommit { partition, commit } in rest {
            let number = partition.group();
            if number == self.group() {
                own.push(commit);
            } else if let Some(part) = others
                .iter_mut()
                .find(|part| part.partition.group() == number)
            {
                part.commits.push(commit);
            } else {
                others.push(OtherPart {
                    partition,
                    commits: vec![commit],
                });
            }
        }
        (own, others)
    }

    /// Checks the parts of a commit, and queues them. The first of `commits` decides whose bytes in flight they are.
    async fn submit_parts(
        &self,
        mut commits: Vec<CommitRecord>,
        mut others: Vec<OtherPart>,
        space: Space,
    ) -> Result<PendingCommit, Problem> {
        self.check_replica()?;
        if self.log.group.has_lost_quorum() {
            return Err(no_quorum());
        }
        let mut bytes = total_bytes(&commits);
        let mut work_bytes = self.work().bytes(&commits)? + overhead_bytes(&commits);
        for other in &others {
            // The term fence would compare the terms of two logs.
            if !Arc::ptr_eq(&self.log, &other.partition.log) {
                let problem = Problem::new(Code::Internal, "the parts of a commit need one log");
                return Err(problem.with_execution(Execution::NotRun));
            }
            bytes += total_bytes(&other.commits);
            work_bytes +=
                other.partition.work().bytes(&other.commits)? + overhead_bytes(&other.commits);
        }
        check_bytes(&commits[0], bytes)?;
        let positions = checked_positions(&commits, &others)?;
        let _waiting = self.begin_wait(&commits[0], bytes, space)?;
        let permit = self
            .wait_for_bytes(commits[0].class, bytes + work_bytes)
            .await?;
        // Not `send`, whose future would store the large commit several times.
        let Ok(slot) = self.log.commits.reserve().await else {
            return Err(stopped_while_pending(&self.log.poison).with_execution(Execution::NotRun));
        };
        // After the waits, so that the commits before this one count.
        self.check_part(&mut commits, space)?;
        for other in &mut others {
            other.partition.check_part(&mut other.commits, space)?;
        }
        let (reply_sender, reply) = oneshot::channel();
        let (end_sender, end) = oneshot::channel();
        let caller = CommitCaller {
            reply: reply_sender,
            end: end_sender,
        };
        let others = others
            .into_iter()
            .map(|other| (other.partition.group(), other.commits));
        slot.send(QueuedCommit {
            partition: self.group(),
            commits,
            others: others.collect(),
            bytes: bytes + work_bytes,
            positions,
            permit,
            caller,
        });
        Ok(PendingCommit {
            reply,
            end,
            poison: self.log.poison.clone(),
        })
    }

    /// Counts the memory of a large commit while it waits.
    ///
    /// # Errors
    /// `overloaded` if too many bytes of its class wait. A durable turn is then replayed.
    fn begin_wait(
        &self,
        first: &CommitRecord,
        bytes: usize,
        space: Space,
    ) -> Result<Option<WaitingCommit<'_>>, Problem> {
        // A replay could not get these inputs again.
        let has_inputs = matches!(first.hold, Some(LockChange::AddInputs(_)));
        if bytes <= SMALL_COMMIT_BYTES_MAX || space == Space::Granted || has_inputs {
            return Ok(None);
        }
        let waiting = self.state().db().throttles.begin_wait(first.class, bytes);
        waiting.map(Some).ok_or_else(|| {
            Problem::new(
                Code::Overloaded,
                "too many large commits of the class wait for the log",
            )
            .with_execution(Execution::NotRun)
            .retry_after_ms(RETRY_AFTER_MS)
        })
    }

    /// Checks the space for commits to this partition.
    fn check_part(&self, commits: &mut [CommitRecord], space: Space) -> Result<(), Problem> {
        match space {
            Space::Needed => self.admit(commits),
            Space::Granted => Ok(()),
        }
    }

    /// Waits until a class may have these further bytes in flight. Their entry must keep the result until it has an outcome.
    ///
    /// # Errors
    /// Those of [`Self::serving_term`]: without a majority, the entries before this one may never end.
    pub(crate) async fn wait_for_bytes(
        &self,
        class: u64,
        bytes: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, Problem> {
        if bytes <= SMALL_COMMIT_BYTES_MAX {
            return Ok(None);
        }
        let limit_kib = self.log.catalog.limits_of(class).in_flight_kib;
        // Boxed, because it would make the future of each small commit larger.
        Box::pin(async {
            let mut acquired = pin!(self.log.in_flight.acquire(class, bytes, limit_kib));
            loop {
                if let Ok(permit) = timeout(CHECK_INTERVAL, &mut acquired).await {
                    return Ok(permit);
                }
                self.serving_term()?;
            }
        })
        .await
    }

    fn work(&self) -> CommitWork<'_> {
        CommitWork {
            state: self.state(),
        }
    }

    /// Returns the bytes that each replica reads and parses for the indexes of an object when it applies a write.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn index_bytes(&self, write: ObjectWrite<'_>) -> Result<usize, OdgmError> {
        self.work().index_bytes(write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_commit_is_rejected() {
        let check =
            |bytes| check_bytes(&CommitRecord::default(), bytes).map_err(|problem| problem.kind());
        assert_eq!(check(COMMIT_BYTES_MAX), Ok(()));
        assert_eq!(check(COMMIT_BYTES_MAX + 1), Err(Code::WriteLimit));
    }
}

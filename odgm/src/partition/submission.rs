//! Checks the commits to a partition, and passes them to the proposer of its log.

use std::iter::once;
use std::pin::pin;
use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassId;
use oprc_types::limits::{KIB, MIB};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::batch_proposer::{ENTRY_BYTES_MAX, Submission};
use super::bytes_in_flight::{
    BytesPermit, LIMIT_BYTES_DEFAULT, Lane, SMALL_COMMIT_BYTES_MAX, Work,
};
use super::commit_work::{MESSAGE_OVERHEAD_BYTES, index_bytes, work_bytes};
use super::conflicts::{CommitCheck, conflict, intent_writes};
use super::entry_builder::Content;
use super::handle::Partition;
use super::pending_entry::{Answer, CHECK_INTERVAL};
use super::problems::{no_quorum, stopped_while_pending, unconfirmed};
use crate::conflicts::{GroupLocks, IntentGuard};
use crate::error::OdgmError;
use crate::index::rows::ObjectWrite;
use crate::records::{
    Commit, CommitReply, ENTRY_COMMITS_MAX, LockChange, MessageCommand, MessageOperation,
    MessageReply,
};
use crate::storage::class_throttles::WaitingCommit;
use crate::storage::failure_latch::Poison;

/// Size of a commit in the log. The limits of a turn keep it far below this. If one of them has a
/// gap, the log still gets no entry that followers refuse.
const COMMIT_BYTES_MAX: usize = 192 * MIB;
/// When a commit that found the queue full should be tried again.
const RETRY_AFTER_MS: u64 = 1_000;

/// A commit that takes effect together with another one; see [`Partition::submit_together`].
pub struct OtherCommit {
    /// The partition of its object.
    pub partition: Arc<Partition>,
    /// It has no outcome.
    pub commit: Commit,
}

/// Fails with `write-limit` if no entry has capacity for commits that take effect together. They
/// would block all later ones of the log.
fn check_size(object: &str, commits: usize, bytes: usize) -> Result<(), Problem> {
    let excess = if bytes > COMMIT_BYTES_MAX {
        format!("has {bytes} bytes; {COMMIT_BYTES_MAX}")
    } else if commits > ENTRY_COMMITS_MAX {
        format!("changes {commits} objects; {ENTRY_COMMITS_MAX}")
    } else {
        return Ok(());
    };
    let detail = format!("the commit of object {object:?} {excess} are allowed");
    Err(Problem::not_run(Code::WriteLimit, detail))
}

/// A submitted commit. If it is dropped before the commit is proposed, the commit is cancelled.
pub struct PendingCommit {
    answer: oneshot::Receiver<Answer>,
    end: Option<CancellationToken>,
    poison: Poison,
}

/// The point at which the outcome of a submitted commit is final; see [`PendingCommit::into_end`].
pub struct CommitEnd(Option<CancellationToken>);

impl CommitEnd {
    /// Waits until the commit is applied or rejected, or can no longer be applied in its term.
    pub async fn wait(self) {
        if let Some(end) = self.0 {
            end.cancelled().await;
        }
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

    /// Like [`Self::reply`]. If the future is dropped, the commit is not cancelled, and this can be
    /// called again. There is only one reply.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn wait(&mut self) -> Result<CommitReply, Problem> {
        match (&mut self.answer).await {
            Ok(Answer::Commit(reply)) => Ok(reply),
            Ok(Answer::Failed(problem)) => Err(*problem),
            Ok(Answer::Unconfirmed(end)) => {
                self.end = Some(end);
                Err(unconfirmed())
            }
            Ok(Answer::Command(_)) | Err(_) => Err(stopped_while_pending(&self.poison)),
        }
    }

    /// The end of a commit whose reply was that its outcome is unknown. It may still take effect
    /// until then.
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
    /// Commits the result of a turn. Returns when it is durable and applied, or rejected. If the
    /// future is dropped before the commit is proposed, the commit is cancelled.
    ///
    /// # Errors
    /// `disk-full` or `overloaded` at a limit of the class; `not-leader`, `no-quorum` or
    /// `unavailable`, each with whether it may have taken effect.
    pub async fn commit(&self, commit: Commit) -> Result<CommitReply, Problem> {
        self.submit(commit).await?.reply().await
    }

    /// Submits a commit without waiting for its reply. Commits are applied in the order in which
    /// they are submitted. A commit first waits until it fits into the window of its class.
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commit has no effect then.
    pub fn submit(&self, commit: Commit) -> impl Future<Output = Result<PendingCommit, Problem>> {
        self.submit_together(commit, Vec::new())
    }

    /// Like [`Self::submit_together`], for the end of a prepared two-phase commit. Neither a full
    /// disk nor a quota rejects it: the transaction is decided, and its changes were checked and
    /// stored when they were prepared.
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commit has no effect then.
    pub async fn submit_prepared(
        &self,
        commit: Commit,
        others: Vec<OtherCommit>,
    ) -> Result<PendingCommit, Problem> {
        self.enqueue(commit, others, Space::Granted, None).await
    }

    /// Whether commits to this partition and to `other` can take effect together: they share a
    /// group.
    pub fn can_commit_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.log, &other.log)
    }

    /// Like [`Self::submit`], together with commits to other objects. All take effect with one log
    /// entry, or none does. Each is to this partition, or to one that it [can commit
    /// with](Self::can_commit_with).
    ///
    /// # Errors
    /// Those of [`Self::commit`]. The commits have no effect then.
    pub fn submit_together(
        &self,
        commit: Commit,
        others: Vec<OtherCommit>,
    ) -> impl Future<Output = Result<PendingCommit, Problem>> {
        self.enqueue(commit, others, Space::Needed, None)
    }

    /// Like [`Self::submit_together`], for commits that depend on a `check`.
    ///
    /// # Errors
    /// Those of [`Self::commit`]; `yield` if the check fails. The commits have no effect then.
    pub fn submit_checked(
        &self,
        commit: Commit,
        others: Vec<OtherCommit>,
        check: Option<CommitCheck>,
    ) -> impl Future<Output = Result<PendingCommit, Problem>> {
        self.enqueue(commit, others, Space::Needed, check)
    }

    /// Checks commits that take effect together, and queues them. The first one decides whose bytes
    /// in flight they are.
    fn enqueue(
        &self,
        first: Commit,
        others: Vec<OtherCommit>,
        space: Space,
        check: Option<CommitCheck>,
    ) -> impl Future<Output = Result<PendingCommit, Problem>> {
        // Outside the future, which would otherwise contain the large commit and be copied with it.
        let mut commits = Vec::with_capacity(1 + others.len());
        let mut other_partitions = Vec::with_capacity(others.len());
        commits.push((self.id(), first));
        for OtherCommit { partition, commit } in others {
            commits.push((partition.id(), commit));
            other_partitions.push(partition);
        }
        async move {
            self.check_replica()?;
            if self.log.group.has_lost_quorum() {
                return Err(no_quorum());
            }
            let partitions = || once(self).chain(other_partitions.iter().map(Arc::as_ref));
            let mut log_bytes = 0;
            let mut work = 0;
            for (partition, (_, commit)) in partitions().zip(&commits) {
                // The term fence would compare the terms of two groups.
                if !self.can_commit_with(partition) {
                    let detail = "the parts of a commit need one group";
                    return Err(Problem::not_run(Code::Internal, detail));
                }
                log_bytes += commit.bytes();
                work += work_bytes(partition.state(), commit)?;
            }
            let (_, first) = &commits[0];
            check_size(&first.object, commits.len(), log_bytes)?;
            let _waiting = self.begin_wait(first, log_bytes, space)?;
            let bytes = log_bytes + work;
            let permit = self
                .wait_for_bytes(first.class, Lane::of_commit(bytes), bytes)
                .await?;
            let slot = self.queue_slot().await?;
            // After the waits, so that the commits before this one count.
            if space == Space::Needed {
                for (partition, (_, commit)) in partitions().zip(&mut commits) {
                    partition.admit(commit)?;
                    partition.note_large_fields(commit)?;
                }
            }
            let placed = || partitions().zip(commits.iter().map(|(_, commit)| commit));
            let writes = placed().map(|(partition, commit)| (partition, ObjectWrite::of(commit)));
            let writes = intent_writes(writes)?;
            let has_session = check.as_ref().is_some_and(|check| check.session.is_some());
            let states = has_session.then(|| self.log.group.partitions());
            let session = check.as_ref().and_then(|check| {
                let (id, reads) = check.session.as_ref()?;
                let locks = GroupLocks {
                    states: states.as_deref()?,
                    decode: check.decode,
                };
                Some((locks, (id.as_str(), reads.as_slice()), commits[0].1.term))
            });

            let table = self.log.group.conflicts();
            let Some(submitting) = table.begin_submission(session)? else {
                return Err(conflict());
            };
            // A deployment turns a unique index on, then waits for the intents, and then looks for
            // duplicates. So each commit has either probed that index, or is an intent by then.
            let unique = placed().map(|(it, commit)| it.unique_indexes(commit.class).len());
            if check.is_some_and(|check| check.unique_indexes != unique.sum::<usize>()) {
                return Err(conflict());
            }
            if commits.iter().any(|(partition, _)| *partition != self.id()) {
                self.count_cross_partition_commits(commits.len());
            }
            let content = Content::Commits(commits);
            let send = |intent| self.send(slot, content, bytes, permit, Some(intent));
            Ok(PendingCommit {
                answer: submitting.finish(writes, send),
                end: None,
                poison: self.log.poison.clone(),
            })
        }
    }

    /// Queues a command that changes the partition's messages, and waits until it is applied.
    /// `bytes` and `permit` are those of [`Self::wait_for_bytes`], and `term` is the leader's term
    /// before that wait.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub(super) async fn submit_command(
        &self,
        term: u64,
        operation: MessageOperation,
        bytes: usize,
        permit: BytesPermit,
    ) -> Result<MessageReply, Problem> {
        let command = Box::new(MessageCommand {
            term,
            operation: Some(operation),
        });
        if self.log.group.has_lost_quorum() {
            return Err(no_quorum());
        }

        let slot = self.queue_slot().await?;
        let content = Content::Command(self.id(), command);
        match self.send(slot, content, bytes, permit, None).await {
            Ok(Answer::Command(reply)) => Ok(reply),
            Ok(Answer::Failed(problem)) => Err(*problem),
            Ok(Answer::Unconfirmed(_)) => Err(unconfirmed()),
            Ok(Answer::Commit(_)) | Err(_) => Err(stopped_while_pending(&self.log.poison)),
        }
    }

    /// Waits until the queue of the proposer has capacity.
    async fn queue_slot(&self) -> Result<mpsc::Permit<'_, Submission>, Problem> {
        let slot = self.log.commits.reserve().await;
        slot.map_err(|_| self.stopped_before_submission())
    }

    fn stopped_before_submission(&self) -> Problem {
        stopped_while_pending(&self.log.poison).with_execution(Execution::NotRun)
    }

    fn send(
        &self,
        slot: mpsc::Permit<'_, Submission>,
        content: Content,
        bytes: usize,
        permit: BytesPermit,
        intent: Option<IntentGuard>,
    ) -> oneshot::Receiver<Answer> {
        let (caller, answer) = oneshot::channel();
        slot.send(Submission {
            content,
            bytes,
            permit,
            intent,
            caller,
        });
        let queue = &self.log.commits;
        let queued = queue.max_capacity() - queue.capacity();
        self.log.pacing.report_queued(queued);
        answer
    }

    /// Counts the memory of a large commit while it waits.
    ///
    /// # Errors
    /// `overloaded` if too many bytes of its class wait. A durable turn is then replayed.
    fn begin_wait(
        &self,
        first: &Commit,
        bytes: usize,
        space: Space,
    ) -> Result<Option<WaitingCommit<'_>>, Problem> {
        // A replay could not get these inputs again.
        let has_inputs = matches!(first.lock_change, Some(LockChange::AddInputs(_)));
        if bytes <= SMALL_COMMIT_BYTES_MAX || space == Space::Granted || has_inputs {
            return Ok(None);
        }
        let waiting = self.state().db().throttles.begin_wait(first.class, bytes);
        waiting.map(Some).ok_or_else(|| {
            let detail = "too many large commits of the class wait for the log";
            Problem::not_run(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS)
        })
    }

    /// Waits until a class may have these further bytes in flight. Their entry must keep the result
    /// until it has an outcome.
    ///
    /// # Errors
    /// Those of [`Self::serving_term`]: without a majority, the entries before this one may never
    /// end.
    pub(super) async fn wait_for_bytes(
        &self,
        class: ClassId,
        lane: Lane,
        bytes: usize,
    ) -> Result<BytesPermit, Problem> {
        let limit_bytes = match lane {
            Lane::Small => usize::MAX,
            Lane::Large => match self.log.catalog.limits_of(class).in_flight_kib {
                0 => LIMIT_BYTES_DEFAULT,
                kib => kib as usize * KIB,
            },
            Lane::Background => LIMIT_BYTES_DEFAULT,
        };
        let work = Work {
            class,
            lane,
            bytes,
            limit_bytes,
        };
        let waiting = match self.log.in_flight.acquire(work) {
            Ok(permit) => return Ok(permit),
            Err(waiting) => waiting,
        };
        // Boxed, because it would make the future of each commit larger.
        Box::pin(async {
            let mut permit = pin!(waiting.permit());
            loop {
                if let Ok(permit) = timeout(CHECK_INTERVAL, &mut permit).await {
                    return permit.ok_or_else(|| self.stopped_before_submission());
                }
                self.serving_term()?;
            }
        })
        .await
    }

    /// The size that the next entry of background work for a class should have. It is small while
    /// a light class writes to the log.
    pub(crate) fn background_step_bytes(&self, class: ClassId) -> usize {
        let step_bytes = self.log.in_flight.step_bytes(class, Lane::Background);
        step_bytes.min(ENTRY_BYTES_MAX)
    }

    /// The messages or timers that the next entry of background work should change.
    pub(crate) fn messages_per_step(&self) -> usize {
        self.background_step_bytes(ClassId::NONE) / MESSAGE_OVERHEAD_BYTES
    }

    /// Returns the bytes that each replica reads and parses for the indexes of an object when it
    /// applies a write.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn index_bytes(&self, write: ObjectWrite<'_>) -> Result<usize, OdgmError> {
        index_bytes(self.state(), write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_commit_is_rejected() {
        let check = |bytes| check_size("o", 1, bytes).map_err(|problem| problem.kind());
        assert_eq!(check(COMMIT_BYTES_MAX), Ok(()));
        assert_eq!(check(COMMIT_BYTES_MAX + 1), Err(Code::WriteLimit));
    }
}

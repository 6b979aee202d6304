//! Checks the commits to a partition, and passes them to the proposer of its log.

use std::sync::Arc;

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use tokio::sync::oneshot;

use super::batch_proposer::QueuedCommit;
use super::commit_work::{CommitWork, total_bytes};
use super::handle::Partition;
use super::hold_ends::HoldEnds;
use super::pending_entries::{CommitCaller, CommitResult};
use super::problems::{no_quorum, stopped_while_pending};
use super::send_limits::{SendLimits, SendingPart};
use super::work_shares::QueuedWork;
use super::write_rates::WriteKind;
use crate::commit::{Commit, CommitReply, ENTRY_COMMITS_MAX};
use crate::error::OdgmError;
use crate::state_machine::ObjectWrite;
use crate::storage::failure_latch::Poison;
use crate::storage::records::CommitRecord;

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

/// A submitted commit. If it is dropped before the commit is proposed, the commit is withdrawn.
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

    /// Like [`Self::reply`]. If the future is dropped, the commit is not withdrawn, and this can be called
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

/// Whether a commit is checked against the disk's reserve, and the quotas and write rates of teams.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Space {
    Needed,
    /// An earlier commit has passed the checks with the same data.
    Granted,
}

impl Partition {
    /// Commits the result of a turn. Returns when it is durable and applied, or rejected. If the future is
    /// dropped before the commit is proposed, the commit is withdrawn.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
    pub async fn commit(&self, commit: Commit) -> Result<CommitReply, Problem> {
        self.commit_record(commit.into()).await
    }

    pub(super) async fn commit_record(&self, commit: CommitRecord) -> Result<CommitReply, Problem> {
        let pending = self
            .submit_parts(vec![commit], Vec::new(), Space::Needed)
            .await?;
        pending.reply().await
    }

    /// Submits a commit without waiting for its reply. Commits are applied in the order in which they are
    /// submitted. The end of a team's hold first waits until the outboxes have room for what it sends.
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
        let mut own = vec![CommitRecord::from(first)];
        let mut others: Vec<OtherPart> = Vec::new();
        for OtherCommit { partition, commit } in rest {
            let commit = CommitRecord::from(commit);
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

    /// Counts an entry of background work for the write rate of the class's team.
    ///
    /// # Errors
    /// `overloaded` at once, if the team is too far ahead of its rate.
    pub(crate) fn admit_background(&self, class: u64, bytes: usize) -> Result<(), Problem> {
        let Some(team) = self.team_of(class) else {
            return Ok(());
        };
        self.log
            .write_rates
            .admit_background(self.raft(), team, bytes)
    }

    /// Checks the parts of a commit, and queues them. The first of `commits` decides which class and team they count for.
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
        self.check_part(&mut commits, space)?;
        let mut other_bytes = total_bytes(&commits[1..]);
        for other in &mut others {
            // The term fence would compare the terms of two logs.
            if !Arc::ptr_eq(&self.log, &other.partition.log) {
                let problem = Problem::new(Code::Internal, "the parts of a commit need one log");
                return Err(problem.with_execution(Execution::NotRun));
            }
            other.partition.check_part(&mut other.commits, space)?;
            other_bytes += total_bytes(&other.commits);
        }
        let first = &commits[0];
        let bytes = Self::checked_bytes(first, other_bytes)?;
        let positions = checked_positions(&commits, &others)?;
        let team = self.team_of_commit(first);
        if space == Space::Needed
            && let Some(team) = team
        {
            let bytes = bytes + self.work().rewritten_bytes(first);
            let rates = &self.log.write_rates;
            rates
                .admit(self.raft(), team, bytes, WriteKind::of(first))
                .await?;
        }
        let (work_bytes, work) = self.admit_work(&commits, &others, team).await?;
        // Without this, each commit that waits for the share would need its own round of the proposer to fail.
        let has_share = work.permit.is_some() || work.team_permit.is_some();
        if has_share && self.log.group.has_lost_quorum() {
            return Err(no_quorum());
        }
        // After the share, which limits how many admitted messages are not stored yet.
        self.admit_messages(&commits, &others).await?;
        // Not `send`, whose future would store the large commit several times.
        let Ok(place) = self.log.commits.reserve().await else {
            return Err(stopped_while_pending(&self.log.poison).with_execution(Execution::NotRun));
        };
        let (reply_sender, reply) = oneshot::channel();
        let (end_sender, end) = oneshot::channel();
        let caller = CommitCaller {
            reply: reply_sender,
            end: end_sender,
        };
        let others = others
            .into_iter()
            .map(|other| (other.partition.group(), other.commits));
        place.send(QueuedCommit {
            partition: self.group(),
            commits,
            others: others.collect(),
            bytes: bytes + work_bytes,
            positions,
            work,
            caller,
        });
        Ok(PendingCommit {
            reply,
            end,
            poison: self.log.poison.clone(),
        })
    }

    /// Checks the space for commits to this partition.
    fn check_part(&self, commits: &mut [CommitRecord], space: Space) -> Result<(), Problem> {
        match space {
            Space::Needed => self.fit_into_space(commits),
            Space::Granted => Ok(()),
        }
    }

    /// Waits for the shares of a commit, and for room in the outboxes if it ends a hold. Returns the result of
    /// [`CommitWork::admit`].
    async fn admit_work(
        &self,
        commits: &[CommitRecord],
        others: &[OtherPart],
        team: Option<Team>,
    ) -> Result<(usize, QueuedWork), Problem> {
        let mut ends = HoldEnds::default();
        ends.add(self, commits);
        let mut parts = Vec::with_capacity(others.len());
        for other in others {
            ends.add(&other.partition, &other.commits);
            parts.push((other.partition.work(), &other.commits[..]));
        }
        loop {
            let admitted = self.work().admit(commits, &parts, team).await?;
            // After the share, which limits how many admitted messages are not in the outbox yet.
            if ends.admit().await? {
                return Ok(admitted);
            }
            // The other commits of the team must not wait.
            drop(admitted);
            ends.wait_for_room().await?;
        }
    }

    /// Counts the messages of all parts of a commit for the [`SendLimits`] of their partitions, or those of none.
    async fn admit_messages(
        &self,
        commits: &[CommitRecord],
        others: &[OtherPart],
    ) -> Result<(), Problem> {
        let parts = self.sending_parts(commits, others);
        if !parts.is_empty() {
            let teams = self.log.catalog.teams();
            // Boxed, because it would make the future of the usual case larger.
            Box::pin(SendLimits::admit(parts, &teams)).await?;
        }
        Ok(())
    }

    /// The parts of a commit that [`SendLimits`] apply to.
    fn sending_parts<'a>(
        &'a self,
        commits: &'a [CommitRecord],
        others: &'a [OtherPart],
    ) -> Vec<SendingPart<'a>> {
        let others = others
            .iter()
            .map(|other| (&*other.partition, &other.commits[..]));
        std::iter::once((self, commits))
            .chain(others)
            .filter(|(_, commits)| SendLimits::apply_to(commits, |class| self.sender_of(class)))
            .map(|(partition, commits)| SendingPart {
                limits: &partition.send_limits,
                state: partition.state(),
                commits,
            })
            .collect()
    }

    /// The team whose share a commit uses. A message that is settled without a turn has no class in its commit.
    fn team_of_commit(&self, commit: &CommitRecord) -> Option<Team> {
        let Some(settle) = commit.settle.as_ref().filter(|_| commit.class == 0) else {
            return self.sender_of(commit.class);
        };
        let ready = self.state().ready_entries(settle.key, 1).ok()?.pop()?;
        self.log.catalog.teams().of_name(ready.class.as_str())
    }

    fn work(&self) -> CommitWork<'_> {
        CommitWork {
            state: self.state(),
            shares: &self.log.shares,
        }
    }

    /// Returns the bytes that each replica reads and parses for the indexes of an object when it applies a write.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn index_bytes(&self, write: ObjectWrite<'_>) -> Result<usize, OdgmError> {
        self.work().index_bytes(write, &mut Vec::new())
    }
}

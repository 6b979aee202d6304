//! Commits a write set: fences it with its snapshot, proposes it to the partition, and waits for the result.
//!
//! If the object's next head can be foreseen, the next turn begins as soon as the commit is proposed.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{
    Change, Commit, CommitReply, Head, MessageEffects, OtherCommit, PendingCommit, Rejection,
    StoredOutcome,
};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::wire::Tag;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::commit_pipeline::{InFlightCommit, parse_keys};
use super::expiry_timer::expiry_timer;
use super::idempotency::IdempotencyKey;
use super::mailbox::{MailboxGuard, MailboxTicket};
use super::snapshot::TurnSnapshot;
use super::span_attributes::{mark_messages, partition};
use super::write_set::WriteSet;

/// The result of a commit.
pub(super) enum CommitResult {
    /// It is durable and applied. The object's version after it, or `None` if the object no longer exists.
    Committed(Option<Tag>),
    /// The call took effect before. The commit had no effect.
    Duplicate(Box<StoredOutcome>),
    /// It had no effect because its snapshot is out of date. The turn must run again.
    Rejected(Rejection),
}

/// Turns of other objects in the partitions of a log that commit together with one, or not at all.
#[derive(Default)]
pub(super) struct Participants {
    pub(super) turns: Vec<ParticipantTurn>,
    /// The commit of a record that no turn runs on.
    pub(super) record: Option<Commit>,
    /// Dropped when the commit is decided.
    pub(super) until_decided: Option<Box<dyn Any + Send>>,
}

/// One of [`Participants`].
pub(super) struct ParticipantTurn {
    pub(super) ticket: MailboxTicket,
    pub(super) snapshot: TurnSnapshot,
    pub(super) write_set: WriteSet,
}

/// Commits a write set that was computed from `snapshot`. `tasks` runs what outlives the caller.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`, each with whether the commit may have taken effect; `idempotency-mismatch`.
pub(super) fn commit(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    write_set: WriteSet,
    key: Option<&IdempotencyKey<'_>>,
) -> impl Future<Output = Result<CommitResult, Problem>> {
    commit_together(
        tasks,
        ticket,
        snapshot,
        write_set,
        key,
        Participants::default(),
    )
}

/// Like [`commit`], together with the turns of other objects.
///
/// # Errors
/// Those of [`commit`].
pub(super) async fn commit_together(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    mut write_set: WriteSet,
    key: Option<&IdempotencyKey<'_>>,
    linked: Participants,
) -> Result<CommitResult, Problem> {
    let span = Span::current().child(SpanKind::Internal, || "commit".into());
    if span.is_none() {
        return Box::pin(propose(tasks, ticket, snapshot, write_set, key, linked)).await;
    }
    mark_messages(&mut write_set.messages.sends);
    let fields = i64::try_from(write_set.change.writes.len()).unwrap_or(i64::MAX);
    let group = snapshot.location.partition.group();
    span.set(|| [partition(group), KeyValue::new("oprc.fields", fields)]);
    let result = span
        .within(Box::pin(propose(
            tasks, ticket, snapshot, write_set, key, linked,
        )))
        .await;
    match &result {
        Ok(CommitResult::Committed(tag)) => span.set(|| {
            // the index of the commit's own entry, or of one soon after it
            let applied = snapshot
                .location
                .partition
                .status()
                .applied_index
                .cast_signed();
            let version = tag.map_or(0, |tag| tag.version).cast_signed();
            [
                KeyValue::new("oprc.applied", applied),
                KeyValue::new("oprc.version", version),
            ]
        }),
        Ok(CommitResult::Duplicate(_)) => span.set(|| [KeyValue::new("oprc.replayed", true)]),
        Ok(CommitResult::Rejected(_)) => span.fail_as("rejected"),
        Err(problem) => span.fail(problem),
    }
    span.end();
    result
}

/// What the turns after a commit see of it before it is applied.
struct VisibleChange {
    /// The object after the commit. `None` if no turn may build on it.
    next_head: Option<Head>,
    writes: Vec<(FieldKey, Option<Bytes>)>,
}

impl VisibleChange {
    fn of(write_set: &WriteSet, snapshot: &TurnSnapshot) -> Result<Self, Problem> {
        let next_head = write_set.next_head(snapshot.head);
        let writes = if next_head.is_some() {
            parse_keys(&write_set.change.writes)?
        } else {
            Vec::new()
        };
        Ok(Self { next_head, writes })
    }

    /// Adds the proposed commit to the pipeline of its object.
    fn push(
        self,
        ticket: &MailboxTicket,
        snapshot: &TurnSnapshot,
        invocation: &str,
    ) -> PipelinedCommit {
        let commit = ticket
            .pipeline()
            .push(snapshot.term, self.next_head, self.writes, invocation);
        if snapshot.is_aborted() {
            ticket.pipeline().abort(); // it happened meanwhile, and no turn may build on this commit
        }
        PipelinedCommit {
            guard: ticket.guard(),
            commit,
        }
    }
}

/// A commit that changes nothing. Set what it is to change, and its term, which is 0.
pub(crate) fn empty_commit(class: u64, object: ObjectId, invocation: String) -> Commit {
    Commit {
        term: 0,
        class,
        revision: 0,
        object,
        base: Tag::default(),
        change: Change::Keep,
        writes: Vec::new(),
        invocation,
        outcome: None,
        emitted: Vec::new(),
        messages: MessageEffects::default(),
        hold: None,
    }
}

/// The commit of what a turn wrote. It also sets the timer that deletes the object, which no turn can see.
pub(super) fn commit_of(
    snapshot: &TurnSnapshot,
    mut write_set: WriteSet,
    invocation: &str,
) -> Commit {
    write_set
        .messages
        .sends
        .extend(expiry_timer(snapshot, &write_set.change));
    Commit {
        term: snapshot.term,
        class: snapshot.location.class,
        revision: snapshot.location.revision,
        object: snapshot.object.clone(),
        base: snapshot.base(),
        change: write_set.change.change,
        writes: write_set.change.writes,
        invocation: invocation.to_owned(),
        outcome: write_set.outcome,
        emitted: write_set.events,
        messages: write_set.messages,
        hold: write_set.hold,
    }
}

async fn propose(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    write_set: WriteSet,
    key: Option<&IdempotencyKey<'_>>,
    linked: Participants,
) -> Result<CommitResult, Problem> {
    let visible = VisibleChange::of(&write_set, snapshot)?;
    let key = key.filter(|_| write_set.outcome.is_some());
    let invocation = key.map_or("", IdempotencyKey::invocation);
    let commit = commit_of(snapshot, write_set, invocation);
    // A turn that holds its object is certain of the state that it started from.
    let mut is_aborted = commit.hold.is_none() && snapshot.is_aborted();
    let mut others = Vec::with_capacity(linked.turns.len());
    let mut other_commits = Vec::with_capacity(linked.turns.len());
    other_commits.extend(linked.record.map(|commit| OtherCommit {
        partition: snapshot.location.partition.clone(),
        commit,
    }));
    for ParticipantTurn {
        ticket,
        snapshot,
        write_set,
    } in linked.turns
    {
        is_aborted |= snapshot.is_aborted();
        let visible = VisibleChange::of(&write_set, &snapshot)?;
        other_commits.push(OtherCommit {
            partition: snapshot.location.partition.clone(),
            commit: commit_of(&snapshot, write_set, ""),
        });
        others.push((ticket, snapshot, visible));
    }
    if is_aborted {
        return Ok(CommitResult::Rejected(Rejection::Base {
            current: commit.base,
        }));
    }
    let pending = snapshot
        .location
        .partition
        .submit_together(commit, other_commits)
        .await?;
    // no await in between: the caller may disconnect at any of them
    let foreseen = visible.next_head.map(|head| head.tag);
    let pipelined = visible.push(ticket, snapshot, invocation);
    let others = others
        .into_iter()
        .map(|(ticket, snapshot, visible)| visible.push(&ticket, &snapshot, ""));
    let followed = FollowedCommit::together(
        tasks,
        pipelined,
        foreseen,
        others.collect(),
        linked.until_decided,
        pending,
    );
    if foreseen.is_some() {
        ticket.release_turn();
    }
    match followed.reply().await? {
        CommitReply::Committed(tag) => Ok(CommitResult::Committed(tag)),
        CommitReply::Duplicate(stored) => {
            let key = key.ok_or_else(|| {
                Problem::new(Code::Internal, "a commit without a key is a duplicate")
            })?;
            key.check(&stored)?;
            Ok(CommitResult::Duplicate(stored))
        }
        CommitReply::Rejected(rejection) => Ok(CommitResult::Rejected(rejection)),
    }
}

/// A commit that is being followed. If it is dropped before the commit is decided, a task follows the commit.
pub(super) struct FollowedCommit<D: Send + 'static> {
    tasks: TaskTracker,
    /// `None` after the commit is decided.
    commit: Option<UndecidedCommit<D>>,
}

/// A commit in the pipeline of its object.
pub(super) struct PipelinedCommit {
    /// Keeps the object's mailbox, to which the pipeline belongs.
    pub(super) guard: MailboxGuard,
    pub(super) commit: Arc<InFlightCommit>,
}

/// A commit with those that are linked to it.
struct UndecidedCommit<D> {
    /// Dropped when they can no longer take effect, or have.
    until_decided: D,
    commit: PipelinedCommit,
    /// The version that the next turn builds on.
    foreseen: Option<Tag>,
    linked: Vec<PipelinedCommit>,
    pending: PendingCommit,
}

impl PipelinedCommit {
    fn abort(&self) {
        self.guard.pipeline().abort();
    }

    fn complete(&self, succeeded: bool) {
        self.guard.pipeline().complete(&self.commit, succeeded);
    }
}

impl FollowedCommit<()> {
    /// Follows a commit. `foreseen` is the version that the next turn builds on. `tasks` runs what outlives the caller.
    pub(super) fn new(
        tasks: &TaskTracker,
        commit: PipelinedCommit,
        foreseen: Option<Tag>,
        pending: PendingCommit,
    ) -> Self {
        Self::together(tasks, commit, foreseen, Vec::new(), (), pending)
    }
}

impl<D: Send + 'static> FollowedCommit<D> {
    /// Follows a commit with linked ones. `until_decided` is dropped when they can no longer take effect, or have.
    pub(super) fn together(
        tasks: &TaskTracker,
        commit: PipelinedCommit,
        foreseen: Option<Tag>,
        linked: Vec<PipelinedCommit>,
        until_decided: D,
        pending: PendingCommit,
    ) -> Self {
        let commit = UndecidedCommit {
            until_decided,
            commit,
            foreseen,
            linked,
            pending,
        };
        Self {
            tasks: tasks.clone(),
            commit: Some(commit),
        }
    }

    /// Waits until the commit is durable and applied, or rejected.
    ///
    /// # Errors
    /// Those of `oprc_odgm::Partition::commit`.
    pub(super) async fn reply(mut self) -> Result<CommitReply, Problem> {
        let reply = match &mut self.commit {
            Some(commit) => commit.pending.wait().await,
            None => Err(Problem::new(
                Code::Internal,
                "the commit was followed before",
            )),
        };
        let unknown = self
            .commit
            .take()
            .and_then(|commit| commit.complete(&reply));
        if let Some(unknown) = unknown {
            self.tasks.spawn(unknown.fail_at_end());
        }
        reply
    }
}

impl<D: Send + 'static> Drop for FollowedCommit<D> {
    fn drop(&mut self) {
        let Some(commit) = self.commit.take() else {
            return;
        };
        // Without a runtime, the process ends.
        if let Ok(runtime) = Handle::try_current() {
            self.tasks.spawn_on(commit.follow(), &runtime);
        }
    }
}

impl<D> UndecidedCommit<D> {
    /// Completes the commit. If its outcome is unknown, only lets no further turn build on it, and returns it.
    fn complete(self, reply: &Result<CommitReply, Problem>) -> Option<Self> {
        if reply
            .as_ref()
            .is_err_and(|problem| problem.execution() == Execution::Unknown)
        {
            self.commit.abort();
            self.linked.iter().for_each(PipelinedCommit::abort);
            return Some(self);
        }
        let committed = match reply {
            Ok(CommitReply::Committed(tag)) => Some(*tag),
            _ => None,
        };
        self.commit
            .complete(committed.is_some_and(|tag| self.foreseen.is_none() || tag == self.foreseen));
        for linked in &self.linked {
            linked.complete(committed.is_some());
        }
        None
    }

    /// Completes the commit when its outcome is final. Until then, no turn of the object begins.
    async fn fail_at_end(self) {
        let Self {
            until_decided,
            commit,
            linked,
            pending,
            ..
        } = self;
        pending.into_end().wait().await;
        commit.complete(false);
        for linked in &linked {
            linked.complete(false);
        }
        drop(until_decided);
    }

    /// Waits for the reply in place of the caller.
    async fn follow(mut self) {
        let reply = self.pending.wait().await;
        if let Some(unknown) = self.complete(&reply) {
            unknown.fail_at_end().await;
        }
    }
}

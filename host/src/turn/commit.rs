//! Commits a write set: fences it with its snapshot, proposes it to the partition, and waits for the result.
//!
//! If the object's next head can be foreseen, the next turn begins as soon as the commit is proposed.

use std::any::Any;

use bytes::Bytes;
use oprc_odgm::{
    Change, Commit, CommitReply, Head, MessageEffects, OtherCommit, Rejection, StoredOutcome,
};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::wire::Tag;
use tokio_util::task::TaskTracker;

use super::commit_pipeline::parse_keys;
use super::expiry_timer::expiry_timer;
use super::follow_commit::{FollowedCommit, PipelinedCommit};
use super::idempotency::IdempotencyKey;
use super::mailbox::MailboxTicket;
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
pub(super) struct LinkedTurns {
    pub(super) turns: Vec<LinkedTurn>,
    /// The commit of a record that no turn runs on.
    pub(super) record: Option<Commit>,
    /// Dropped when the commit is decided.
    pub(super) until_decided: Option<Box<dyn Any + Send>>,
}

/// One of [`LinkedTurns`].
pub(super) struct LinkedTurn {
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
    commit_linked(
        tasks,
        ticket,
        snapshot,
        write_set,
        key,
        LinkedTurns::default(),
    )
}

/// Like [`commit`], together with the turns of other objects.
///
/// # Errors
/// Those of [`commit`].
pub(super) async fn commit_linked(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    mut write_set: WriteSet,
    key: Option<&IdempotencyKey<'_>>,
    linked: LinkedTurns,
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
    linked: LinkedTurns,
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
    for LinkedTurn {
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
    let followed = FollowedCommit::with_linked(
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

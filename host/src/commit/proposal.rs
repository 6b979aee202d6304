//! Commits a write set: fences it with its snapshot, proposes it to the partition, and follows it
//! to its end.
//!
//! If the object's next head can be foreseen, the next turn begins as soon as the commit is
//! proposed. Other turns then build on it, so it must be followed also if its caller disconnects.
//! Usually the caller itself does that, because a task would cost each commit two more switches. A
//! task takes over only from a caller that is gone, or that got an unknown outcome.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{
    Change, Commit, CommitCheck, CommitReply, Erasure, Head, IntentGuard, OtherCommit, Partition,
    PendingCommit, Rejection, StoredOutcome, is_time_record,
};
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, FieldKey, ObjectId};
use oprc_types::version::Feature;
use oprc_types::wire::Tag;
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use super::write_set::WriteSet;
use crate::mailbox::commit_pipeline::{InFlightCommit, SpeculativeState};
use crate::mailbox::{Mailbox, MailboxTicket};
use crate::turn::idempotency::IdempotencyKey;
use crate::turn::snapshot::TurnSnapshot;
use crate::turn::span_attributes::{mark_messages, partition};

/// The result of a commit.
pub(crate) enum CommitResult {
    /// It is durable and applied. The object's version after it, or `None` if the object no longer
    /// exists.
    Committed(Option<Tag>),
    /// The call took effect before. The commit had no effect.
    Duplicate(Box<StoredOutcome>),
    /// It had no effect because its snapshot is out of date. The turn must run again.
    Rejected(Rejection),
}

/// Turns of other objects in the partitions of a group that commit together with one, or not at
/// all.
#[derive(Default)]
pub(crate) struct Participants {
    pub(crate) turns: Vec<ParticipantTurn>,
    /// The commit of a record that no turn runs on.
    pub(crate) record: Option<Commit>,
    /// Dropped when the commit is decided.
    pub(crate) until_decided: Option<Box<dyn Any + Send>>,
    /// The default suffices for a commit that changes no field.
    pub(crate) clearance: Clearance,
}

/// The proof that a commit has passed the checks against other runs.
#[derive(Default)]
pub(crate) struct Clearance {
    /// What is left to check when the commit is queued.
    pub(crate) check: Option<CommitCheck>,
    /// They stay published until the commit is decided.
    pub(crate) intents: Vec<IntentGuard>,
}

impl From<Clearance> for Participants {
    fn from(clearance: Clearance) -> Self {
        Self {
            clearance,
            ..Self::default()
        }
    }
}

/// One of [`Participants`].
pub(crate) struct ParticipantTurn {
    pub(crate) ticket: MailboxTicket,
    pub(crate) snapshot: Box<TurnSnapshot>,
    pub(crate) write_set: WriteSet,
}

/// A commit that changes nothing. Set what it is to change, and its term, which is 0.
pub(crate) fn empty_commit(class: ClassId, object: &ObjectId, invocation: String) -> Commit {
    Commit {
        class,
        object: object.as_str().to_owned(),
        change: Change::Keep as i32,
        invocation,
        ..Commit::default()
    }
}

/// The commit of what a turn wrote.
pub(crate) fn commit_of(snapshot: &TurnSnapshot, write_set: WriteSet, invocation: &str) -> Commit {
    let mut keys = write_set.change.writes.iter().map(|write| &write.key);
    let lists_expiries = keys.any(|key| is_time_record(key))
        && (snapshot.location.catalog().version()).has(Feature::ExpiringReads);
    let has_feature = |feature| snapshot.location.catalog().version().has(feature);
    let has_indexes = (snapshot.location.catalog().class(snapshot.class.as_str()))
        .is_some_and(|class| !class.settings.indexes.is_empty());
    Commit {
        term: snapshot.term,
        class: snapshot.location.class,
        revision: snapshot.location.revision,
        object: snapshot.object.as_str().to_owned(),
        base: snapshot.base(),
        change: write_set.change.change as i32,
        writes: write_set.change.writes,
        cleared: write_set.change.cleared,
        erasure: write_set.erases.then(|| Erasure {
            class: snapshot.class.to_string(),
        }),
        stores_erasure_time: write_set.change.change.ends_incarnation()
            && has_feature(Feature::ErasureTimes),
        invocation: invocation.to_owned(),
        outcome: write_set.outcome,
        emitted: write_set.events,
        lock_change: write_set.lock_change,
        lists_expiries,
        lists_lost_values: has_indexes && has_feature(Feature::QueryOperators),
        ..Commit::default()
    }
    .with_messages(write_set.messages)
}

/// Commits a write set that was computed from `snapshot`, in one log entry with those of the
/// `participants`. `tasks` runs what outlives the caller.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`, each with whether the commit may have taken effect;
/// `idempotency-mismatch`; `yield` if the check of its [`Clearance`] fails.
pub(crate) fn commit_together(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    mut write_set: WriteSet,
    key: Option<&IdempotencyKey<'_>>,
    participants: Participants,
) -> impl Future<Output = Result<CommitResult, Problem>> {
    let span = Span::current().child(SpanKind::Internal, || "commit".into());
    let replica = &snapshot.location.partition;
    if !span.is_none() {
        mark_messages(&mut write_set.messages.sends);
        let fields = i64::try_from(write_set.change.writes.len()).unwrap_or(i64::MAX);
        span.set(|| [partition(replica.id())]);
        span.set(|| [KeyValue::new("oprc.fields", fields)]);
    }

    assert_only_turn(ticket, snapshot);
    let key = key.filter(|_| write_set.outcome.is_some());
    // Outside the future, which would otherwise contain the large write set and be copied with it.
    let planned = PlannedEntry::new(snapshot, write_set, key, participants);

    async move {
        let result = match planned {
            Ok(entry) => propose(tasks, ticket, snapshot, entry, key).await,
            Err(problem) => Err(problem),
        };
        if !span.is_none() {
            end_span(&span, replica, &result);
        }
        result
    }
}

fn end_span(span: &Span, replica: &Partition, result: &Result<CommitResult, Problem>) {
    match result {
        Ok(CommitResult::Committed(tag)) => {
            // the index of the commit's own entry, or of one soon after it
            let applied = replica.status().applied_index.cast_signed();
            let version = tag.map_or(0, |tag| tag.version).cast_signed();
            span.set(|| [KeyValue::new("oprc.applied", applied)]);
            span.set(|| [KeyValue::new("oprc.version", version)]);
        }
        Ok(CommitResult::Duplicate(_)) => span.set(|| [KeyValue::new("oprc.replayed", true)]),
        Ok(CommitResult::Rejected(_)) => span.fail_as("rejected"),
        Err(problem) => span.fail(problem),
    }
    span.end();
}

/// The commits of a turn and its participants, ready to be proposed.
struct PlannedEntry {
    commit: Commit,
    visible: VisibleChange,
    other_commits: Vec<OtherCommit>,
    other_turns: Vec<(MailboxTicket, Box<TurnSnapshot>, VisibleChange)>,
    until_decided: Option<Box<dyn Any + Send>>,
    clearance: Clearance,
}

impl PlannedEntry {
    fn new(
        snapshot: &TurnSnapshot,
        write_set: WriteSet,
        key: Option<&IdempotencyKey<'_>>,
        participants: Participants,
    ) -> Result<Box<Self>, Problem> {
        let mut other_turns = Vec::with_capacity(participants.turns.len());
        let mut other_commits = Vec::with_capacity(participants.turns.len());
        if let Some(commit) = participants.record {
            let partition = snapshot.location.partition.clone();
            other_commits.push(OtherCommit { partition, commit });
        }
        for turn in participants.turns {
            assert_only_turn(&turn.ticket, &turn.snapshot);
            let visible = VisibleChange::of(&turn.write_set, &turn.snapshot)?;
            other_commits.push(OtherCommit {
                partition: turn.snapshot.location.partition.clone(),
                commit: commit_of(&turn.snapshot, turn.write_set, ""),
            });
            other_turns.push((turn.ticket, turn.snapshot, visible));
        }

        let visible = VisibleChange::of(&write_set, snapshot)?;
        let invocation = key.map_or("", IdempotencyKey::invocation);
        Ok(Box::new(Self {
            commit: commit_of(snapshot, write_set, invocation),
            visible,
            other_commits,
            other_turns,
            until_decided: participants.until_decided,
            clearance: participants.clearance,
        }))
    }

    /// Whether one of the commits builds on a failed one. `snapshot` is that of the first. A turn
    /// that has locked its object is certain of the state that it started from.
    fn is_aborted(&self, snapshot: &TurnSnapshot) -> bool {
        let mut others = self.other_turns.iter();
        (self.commit.lock_change.is_none() && snapshot.is_aborted())
            || others.any(|(_, other, _)| other.is_aborted())
    }
}

async fn propose(
    tasks: &TaskTracker,
    ticket: &mut MailboxTicket,
    snapshot: &TurnSnapshot,
    entry: Box<PlannedEntry>,
    key: Option<&IdempotencyKey<'_>>,
) -> Result<CommitResult, Problem> {
    if entry.is_aborted(snapshot) {
        return Ok(CommitResult::Rejected(snapshot.outdated()));
    }

    let partition = &snapshot.location.partition;
    let submitted =
        partition.submit_checked(entry.commit, entry.other_commits, entry.clearance.check);
    let mut proposal = Proposal::new(submitted.await?);
    proposal.until_decided = entry.until_decided;
    proposal.intents = entry.clearance.intents;
    proposal.foreseen = entry.visible.next_head.map(|head| head.tag);
    let invocation = key.map_or("", IdempotencyKey::invocation);
    proposal.add(ticket, snapshot, entry.visible, invocation);
    for (ticket, snapshot, visible) in entry.other_turns {
        proposal.add(&ticket, &snapshot, visible, "");
    }
    if proposal.foreseen.is_some() {
        ticket.release_turn();
    }

    match proposal.reply(tasks).await? {
        CommitReply::Committed(tag) => Ok(CommitResult::Committed(tag)),
        CommitReply::Duplicate(stored) => {
            let no_key = || Problem::new(Code::Internal, "a commit without a key is a duplicate");
            key.ok_or_else(no_key)?.check(&stored)?;
            Ok(CommitResult::Duplicate(stored))
        }
        CommitReply::Rejected(rejection) => Ok(CommitResult::Rejected(rejection)),
    }
}

/// Asserts that an object has one turn at a time. A call keeps the turn from its snapshot to its
/// proposal, so no other call can have added a version to the pipeline in between.
fn assert_only_turn(ticket: &MailboxTicket, snapshot: &TurnSnapshot) {
    debug_assert!(ticket.has_turn(), "a call commits outside its turn");
    let speculative = snapshot.speculative.as_ref();
    debug_assert!(
        speculative.is_none_or(SpeculativeState::is_newest),
        "another call has committed during this turn"
    );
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
        let mut writes = Vec::new();
        if next_head.is_some() {
            for write in &write_set.change.writes {
                writes.push((FieldKey::parse(&write.key)?, write.value.clone()));
            }
        }
        Ok(Self { next_head, writes })
    }
}

/// A log entry that is proposed and not decided, with its commits in the pipelines of their
/// objects.
///
/// There must be no `await` between the submission and [`Self::reply`]: the caller may be dropped
/// at any of them, and the pipelines would then miss the entry or never complete it.
pub(crate) struct Proposal {
    /// Dropped when the entry has taken effect, or no longer can.
    until_decided: Option<Box<dyn Any + Send>>,
    /// The same holds for these.
    intents: Vec<IntentGuard>,
    commits: Vec<(Arc<Mailbox>, Arc<InFlightCommit>)>,
    /// The version of the first object that its next turn builds on.
    foreseen: Option<Tag>,
    pending: PendingCommit,
}

impl Proposal {
    pub(crate) fn new(pending: PendingCommit) -> Self {
        Self {
            until_decided: None,
            intents: Vec::new(),
            commits: Vec::new(),
            foreseen: None,
            pending,
        }
    }

    /// Adds a commit that no turn may build on to the pipeline of an object, and returns it.
    pub(crate) fn add_barrier(&mut self, mailbox: Arc<Mailbox>, term: u64) -> Arc<InFlightCommit> {
        let commit = mailbox.pipeline().push(term, None, Vec::new(), "");
        self.commits.push((mailbox, commit.clone()));
        commit
    }

    fn add(
        &mut self,
        ticket: &MailboxTicket,
        snapshot: &TurnSnapshot,
        change: VisibleChange,
        invocation: &str,
    ) {
        let pipeline = ticket.pipeline();
        let commit = pipeline.push(snapshot.term, change.next_head, change.writes, invocation);
        if snapshot.is_aborted() {
            pipeline.abort(); // an earlier commit has failed meanwhile, so no turn may build on this one
        }
        self.commits.push((ticket.guard(), commit));
    }

    /// Waits until the entry is durable and applied, or rejected. If this future is dropped, one of
    /// `tasks` follows the entry.
    ///
    /// # Errors
    /// Those of `oprc_odgm::Partition::commit`.
    pub(crate) async fn reply(self, tasks: &TaskTracker) -> Result<CommitReply, Problem> {
        let mut guard = FollowOnDrop(None, tasks);
        let reply = guard.0.insert(self).pending.wait().await;
        if let Some(proposal) = guard.0.take()
            && !proposal.complete(&reply)
        {
            tasks.spawn(proposal.fail_at_end());
        }
        reply
    }

    /// Completes the commits in their pipelines. If the outcome is unknown, only lets no further
    /// turn build on them, and returns `false`.
    fn complete(&self, reply: &Result<CommitReply, Problem>) -> bool {
        let succeeded = match reply {
            Ok(CommitReply::Committed(tag)) => {
                Some(self.foreseen.is_none() || *tag == self.foreseen)
            }
            Err(problem) if problem.execution() == Execution::Unknown => None,
            _ => Some(false),
        };
        for (mailbox, commit) in &self.commits {
            match succeeded {
                Some(succeeded) => mailbox.pipeline().complete(commit, succeeded),
                None => mailbox.pipeline().abort(),
            }
        }
        succeeded.is_some()
    }

    /// Completes the commits when the outcome of the entry is final. Until then, no turn of their
    /// objects begins.
    async fn fail_at_end(self) {
        self.pending.into_end().wait().await;
        for (mailbox, commit) in &self.commits {
            mailbox.pipeline().complete(commit, false);
        }
        drop((self.until_decided, self.intents));
    }

    /// Waits for the reply on behalf of a caller that is gone.
    async fn follow(mut self) {
        let reply = self.pending.wait().await;
        if !self.complete(&reply) {
            self.fail_at_end().await;
        }
    }
}

struct FollowOnDrop<'a>(Option<Proposal>, &'a TaskTracker);

impl Drop for FollowOnDrop<'_> {
    fn drop(&mut self) {
        // Without a runtime, the process ends.
        if let Some(proposal) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            self.1.spawn_on(proposal.follow(), &runtime);
        }
    }
}

//! Applies the commits that one log entry has for one partition, in order. Each of them sees the
//! writes of the earlier ones.

use std::ops::Range;

use super::apply::{apply_to, check_commit};
use super::entry_state::EntryState;
use super::state_write::StateWrite;
use crate::error::OdgmError;
use crate::events::{OLD_VALUES_BYTES_MAX, StoredEvent};
use crate::idempotency::{RetainedOutcomes, expire_outcomes, store_outcome};
use crate::locks::ObjectLocks;
use crate::messaging::{MessageTransaction, apply_command};
use crate::objects::CommittedState;
use crate::records::{
    Commit, CommitBatch, CommitReply, INCARNATION_POSITION_BITS, MessageCommand, MessageReply,
};

/// What the commits of a batch have decided.
pub(crate) struct AppliedBatch<'s, 'a> {
    pub(crate) writes: Vec<StateWrite<'a>>,
    pub(crate) messages: MessageTransaction<'s>,
    /// One for each commit.
    pub(crate) replies: Vec<CommitReply>,
}

/// A batch whose first commits are applied.
///
/// All methods fail if the entry contains something that this build does not know, or if a stored
/// record cannot be read. The entry must not be skipped then: other replicas apply it.
pub(crate) struct BatchApplier<'s, 'a, S> {
    commits: &'a [Commit],
    term: u64,
    index: u64,
    state: EntryState<'s, 'a, S>,
    /// The clock by which outcomes expire.
    now_ms: u64,
    applied: AppliedBatch<'s, 'a>,
}

impl<'s, 'a, S: CommittedState + RetainedOutcomes + ObjectLocks> BatchApplier<'s, 'a, S> {
    /// Begins the batch of the entry with this term and log position.
    pub(crate) fn new(
        committed: &'s S,
        messages: MessageTransaction<'s>,
        batch: &'a CommitBatch,
        term: u64,
        index: u64,
    ) -> Result<Self, OdgmError> {
        let mut writes = Vec::with_capacity(batch.commits.len() * 3 + 1);
        let now_ms = expire_outcomes(committed, batch, |write| {
            writes.push(StateWrite::Outcome(write));
        })?;

        Ok(Self {
            commits: &batch.commits,
            term,
            index,
            state: EntryState::new(committed),
            now_ms,
            applied: AppliedBatch {
                writes,
                messages,
                replies: Vec::with_capacity(batch.commits.len()),
            },
        })
    }

    /// Applies a command that changes messages. All commands come before the first commit, because
    /// they read the locks of objects as they were before the entry.
    pub(crate) fn apply_command(
        &mut self,
        command: &MessageCommand,
    ) -> Result<MessageReply, OdgmError> {
        let AppliedBatch {
            writes,
            messages,
            replies,
        } = &mut self.applied;
        debug_assert!(replies.is_empty(), "a command follows a commit");

        let reply = apply_command(messages, command, self.term)?;
        let ends = messages.events.drain(..).map(StoredEvent::of_group_end);
        writes.extend(ends.map(StateWrite::AppendEvent));
        Ok(reply)
    }

    /// Applies the remaining commits.
    pub(crate) fn finish(mut self) -> Result<AppliedBatch<'s, 'a>, OdgmError> {
        self.apply_before(self.commits.len())?;
        self.applied.writes.extend(self.state.into_object_writes());
        Ok(self.applied)
    }

    /// Applies the remaining commits before the one with index `end`, each on its own.
    pub(super) fn apply_before(&mut self, end: usize) -> Result<(), OdgmError> {
        for nth in self.applied.replies.len()..end {
            let stopped = self.check(nth..nth + 1)?;
            let mut old_values_bytes = OLD_VALUES_BYTES_MAX;
            self.decide(nth..nth + 1, stopped.as_ref(), &mut old_values_bytes)?;
        }
        Ok(())
    }

    /// Checks the fences of the next commits, which take effect together. Returns the reply of the
    /// first one that is stopped.
    pub(super) fn check(&mut self, part: Range<usize>) -> Result<Option<CommitReply>, OdgmError> {
        for commit in self.next_commits(part)? {
            self.state.open(commit.class, &commit.object)?;
            let stopped = check_commit(&self.state, &self.applied.messages, commit, self.term)?;
            if stopped.is_some() {
                return Ok(stopped);
            }
        }
        Ok(None)
    }

    /// Applies the next commits, or gives them the reply `stopped` without an effect.
    pub(super) fn decide(
        &mut self,
        part: Range<usize>,
        stopped: Option<&CommitReply>,
        old_values_bytes: &mut usize,
    ) -> Result<(), OdgmError> {
        for commit in self.next_commits(part)? {
            let AppliedBatch {
                writes,
                messages,
                replies,
            } = &mut self.applied;
            if let Some(reply) = stopped {
                replies.push(reply.clone());
                continue;
            }
            debug_assert_eq!(
                commit.term, self.term,
                "invariant 2: only turns of the entry's leader take effect"
            );

            let state = &mut self.state;
            let earlier_writes = writes.len();
            let number = (self.index << INCARNATION_POSITION_BITS) + replies.len() as u64;
            let tag = apply_to(
                state,
                messages,
                commit,
                old_values_bytes,
                number,
                self.now_ms,
                writes,
            )?;
            store_outcome(commit, number, tag, self.now_ms, |write| {
                writes.push(StateWrite::Outcome(write));
            });
            replies.push(CommitReply::Committed(tag));
            // Only later commits read the state, and most batches have none.
            if replies.len() < self.commits.len() {
                state.add(&writes[earlier_writes..]);
            }
        }
        Ok(())
    }

    /// The replies of commits that are decided.
    pub(super) fn replies(&self, part: Range<usize>) -> &[CommitReply] {
        &self.applied.replies[part]
    }

    /// The commits with these indexes. Fails unless they are the next ones, because the indexes may
    /// come from the entry.
    fn next_commits(&self, part: Range<usize>) -> Result<&'a [Commit], OdgmError> {
        let is_next = part.start == self.applied.replies.len();
        let commits = self.commits.get(part).filter(|_| is_next);
        commits.ok_or_else(|| OdgmError::corrupt("a commit in the log", "it is out of order"))
    }
}

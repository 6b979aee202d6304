//! Applies the commits that one log entry has for one partition, in order. Each of them sees the writes of the earlier ones.

use super::apply::{Fences, Target, apply_to, check_commit, target};
use super::committed_state::CommittedState;
use super::entry_state::EntryState;
use super::state_write::StateWrite;
use crate::commit::{Change, CommitReply, INCARNATION_POSITION_BITS};
use crate::error::OdgmError;
use crate::events::OLD_VALUES_BYTES_MAX;
use crate::idempotency::{RetainedOutcomes, expire_outcomes, store_outcome};
use crate::locks::apply::ObjectLocks;
use crate::messaging::apply::MessageTransaction;
use crate::storage::records::{CommitBatch, CommitRecord};

/// Applies all commits of a batch. Returns all writes, and one reply for each commit. Changes of messages are added to
/// `messages`.
#[cfg(test)]
pub(crate) fn apply_batch<'a>(
    committed: &(impl CommittedState + RetainedOutcomes + ObjectLocks),
    messages: &mut MessageTransaction<'_>,
    batch: &'a CommitBatch,
    term: u64,
    index: u64,
) -> Result<(Vec<StateWrite<'a>>, Vec<CommitReply>), OdgmError> {
    BatchApplier::new(committed, batch, term, index)?.finish(messages)
}

/// A batch whose first commits are applied.
///
/// All methods fail if the entry contains something that this build does not know, or if a stored record cannot be read. The
/// entry must not be skipped then: other replicas apply it.
pub(crate) struct BatchApplier<'s, 'a, S> {
    batch: &'a CommitBatch,
    term: u64,
    state: EntryState<'s, 'a, S>,
    /// The clock by which outcomes expire.
    now_ms: u64,
    writes: Vec<StateWrite<'a>>,
    /// Number of `writes` that `state` has. It gets them only when a later commit reads it.
    visible_writes: usize,
    /// One for each commit so far.
    replies: Vec<CommitReply>,
    /// The number of the next commit; see [`apply_to`].
    new_number: u64,
}

impl<'s, 'a, S: CommittedState + RetainedOutcomes + ObjectLocks> BatchApplier<'s, 'a, S> {
    /// Begins the batch of the entry with this term and log position.
    pub(crate) fn new(
        committed: &'s S,
        batch: &'a CommitBatch,
        term: u64,
        index: u64,
    ) -> Result<Self, OdgmError> {
        let mut writes = Vec::with_capacity(batch.commits.len() * 3 + 1);
        let now_ms = expire_outcomes(committed, batch, &mut writes)?;
        Ok(Self {
            batch,
            term,
            state: EntryState::new(committed),
            now_ms,
            writes,
            visible_writes: 0,
            replies: Vec::with_capacity(batch.commits.len()),
            new_number: index << INCARNATION_POSITION_BITS,
        })
    }

    /// Applies the remaining commits. Returns all writes, and one reply for each commit.
    pub(crate) fn finish(
        mut self,
        messages: &mut MessageTransaction<'_>,
    ) -> Result<(Vec<StateWrite<'a>>, Vec<CommitReply>), OdgmError> {
        let commits = self.batch.commits.len();
        self.apply_before(messages, commits)?;
        self.writes.extend(self.state.into_object_writes());
        Ok((self.writes, self.replies))
    }

    /// Applies the remaining commits before the one with index `end`, each on its own.
    pub(super) fn apply_before(
        &mut self,
        messages: &mut MessageTransaction<'_>,
        end: usize,
    ) -> Result<(), OdgmError> {
        for nth in self.replies.len()..end {
            match self.check(messages, nth)? {
                Fences::Passed(passed) => {
                    let mut old_values_bytes = OLD_VALUES_BYTES_MAX;
                    self.apply(messages, nth, passed, &mut old_values_bytes)?;
                }
                Fences::Stopped(reply) => self.skip(nth, reply)?,
            }
        }
        Ok(())
    }

    /// Checks the fences of the commit with index `nth` against the state so far. Only commits that take effect together with it
    /// may be applied before it.
    pub(crate) fn check(
        &mut self,
        messages: &MessageTransaction<'_>,
        nth: usize,
    ) -> Result<Fences, OdgmError> {
        let commit = self.commit(nth)?;
        self.show_writes();
        self.state.open(commit.class, commit.object.as_str())?;
        check_commit(&self.state, messages, commit, self.term)
    }

    /// What the next commit applies to.
    pub(crate) fn target(&mut self, nth: usize) -> Result<Target, OdgmError> {
        self.show_writes();
        target(&self.state, self.next_commit(nth)?)
    }

    /// Applies the next commit, which has passed the fences.
    pub(crate) fn apply(
        &mut self,
        messages: &mut MessageTransaction<'_>,
        nth: usize,
        passed: Target,
        old_values_bytes: &mut usize,
    ) -> Result<(), OdgmError> {
        let commit = self.next_commit(nth)?;
        let new_number = self.new_number;
        let after = apply_to(
            &self.state,
            messages,
            commit,
            passed,
            old_values_bytes,
            new_number,
            &mut self.writes,
        )?;
        if commit.change() != Change::Keep {
            let object = self.state.open(commit.class, commit.object.as_str())?;
            object.change(after, &commit.writes);
        }
        let tag = after.map(|head| head.tag);
        store_outcome(commit, tag, self.now_ms, &mut self.writes);
        self.end_commit(CommitReply::Committed(tag));
        Ok(())
    }

    /// Ends the next commit without an effect.
    pub(super) fn skip(&mut self, nth: usize, reply: CommitReply) -> Result<(), OdgmError> {
        self.next_commit(nth)?;
        self.end_commit(reply);
        Ok(())
    }

    fn end_commit(&mut self, reply: CommitReply) {
        self.new_number += 1;
        self.replies.push(reply);
    }

    fn commit(&self, nth: usize) -> Result<&'a CommitRecord, OdgmError> {
        let absent = || {
            OdgmError::corrupt(
                "a commit in the log",
                format!("its partition has no commit {nth}"),
            )
        };
        self.batch.commits.get(nth).ok_or_else(absent)
    }

    /// The next commit. Fails unless its index is `nth`, because this number may come from the entry.
    fn next_commit(&self, nth: usize) -> Result<&'a CommitRecord, OdgmError> {
        let commit = self.batch.commits.get(nth);
        commit.filter(|_| nth == self.replies.len()).ok_or_else(|| {
            OdgmError::corrupt(
                "a commit in the log",
                format!("commit {nth} is not the next one of its partition"),
            )
        })
    }

    fn show_writes(&mut self) {
        self.state.add(&self.writes[self.visible_writes..]);
        self.visible_writes = self.writes.len();
    }
}

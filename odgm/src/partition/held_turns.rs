//! The held turns of a partition (see [`crate::state_machine::holds`]), and the withdrawal of calls.

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;

use super::handle::Partition;
use super::problems::not_leader;
use crate::commit::{Change, CommitOutcome, CommitReply, Rejection, StoredOutcome};
use crate::error::OdgmError;
use crate::state_machine::CommittedState as _;
use crate::state_machine::holds::{HeldTurn, HeldTurns as _, HoldTotals};
use crate::storage::HeldObject;
use crate::storage::records::CommitRecord;

/// Attempts to commit something beside an object while its class is deployed again and again.
pub(super) const ATTEMPTS_MAX: usize = 16;

/// What became of a call that its caller no longer waits for.
#[derive(Debug, Clone, PartialEq)]
pub enum Withdrawal {
    /// It has not taken effect, and never will.
    Withdrawn,
    /// It took effect before. This is its outcome.
    TookEffect(Box<StoredOutcome>),
    /// It has called others itself, so it will be finished. Its outcome is not known yet.
    Unfinished,
}

impl Partition {
    /// The turn that holds an object. Cheap if there is none in the whole partition.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn held_turn(&self, class: u64, object: &ObjectId) -> Result<Option<HeldTurn>, OdgmError> {
        self.state().metered_held_turn(class, object.as_str())
    }

    /// The invocation id of the turn that holds an object. This does not read the database.
    pub fn held_invocation(&self, class: u64, object: &ObjectId) -> Option<String> {
        let held = self.state().hold_header(class, object.as_str());
        held.map(|held| held.invocation)
    }

    /// The stored inputs of a held turn, in order.
    ///
    /// # Errors
    /// The database cannot be read, or the turn has ended.
    pub fn turn_inputs(
        &self,
        class: u64,
        object: &ObjectId,
        held: &HeldTurn,
    ) -> Result<Vec<Bytes>, OdgmError> {
        self.state().turn_inputs(class, object.as_str(), held)
    }

    /// Up to `limit` held objects after `after`, ordered by class and id. The page ends early if their turns are large, so only
    /// an empty one is the last.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn held_turns(
        &self,
        after: Option<&HeldObject>,
        limit: usize,
    ) -> Result<Vec<HeldObject>, OdgmError> {
        self.state().held_turns(after, limit)
    }

    /// Like [`Self::held_turns`] for one class, after the object `after`. Also returns whether more follow.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn class_held_turns(
        &self,
        class: u64,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<HeldObject>, bool), OdgmError> {
        self.state().class_held_turns(class, after, limit)
    }

    /// When the oldest held turn began, by the partition's clock. `None` if there is none.
    pub fn oldest_hold_ms(&self) -> Option<u64> {
        self.state().oldest_hold_ms()
    }

    /// Class and id of the objects that a call or a transaction with this id holds. This does not read the database.
    pub fn held_ids_of(&self, invocation: &str) -> Vec<(u64, String)> {
        self.state().held_ids_of(invocation)
    }

    /// Whether a turn holds this object. This does not read the database.
    pub fn has_hold_on(&self, class: u64, object: &ObjectId) -> bool {
        self.state().has_hold_on(class, object.as_str())
    }

    /// Class and id of up to `limit` held objects after `after`, in this order. This does not read the database.
    pub fn held_ids(&self, after: Option<&(u64, String)>, limit: usize) -> Vec<(u64, String)> {
        self.state().held_ids(after, limit)
    }

    /// Number and size of the partition's held turns.
    pub fn hold_totals(&self) -> HoldTotals {
        self.state().hold_totals()
    }

    /// A commit that leaves an object as it is, whatever its version.
    pub(super) fn commit_beside_object(
        &self,
        class: u64,
        object: &ObjectId,
    ) -> Result<CommitRecord, Problem> {
        Ok(CommitRecord {
            term: self.leader_term()?,
            class,
            revision: self.state().class_revision(class)?,
            object: object.as_str().to_owned(),
            change: Change::Keep as i32,
            ignores_version: true,
            ..CommitRecord::default()
        })
    }

    /// Makes sure that a call never takes effect, unless it has before. `outcome` is what a later attempt of the
    /// call gets.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn withdraw_call(
        &self,
        class: u64,
        object: &ObjectId,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<Withdrawal, Problem> {
        for _ in 0..ATTEMPTS_MAX {
            let record = CommitRecord {
                invocation: invocation.to_owned(),
                outcome: Some(outcome.clone()),
                ..self.commit_beside_object(class, object)?
            };
            match self.commit_record(record).await? {
                CommitReply::Committed(_) => return Ok(Withdrawal::Withdrawn),
                CommitReply::Duplicate(stored) => return Ok(Withdrawal::TookEffect(stored)),
                CommitReply::Rejected(Rejection::Held) => return Ok(Withdrawal::Unfinished),
                CommitReply::Rejected(Rejection::Term { .. }) => return Err(not_leader(None)),
                // A new revision of the class was committed since it was read.
                CommitReply::Rejected(_) => {}
            }
        }
        let detail = "the class was deployed too often while the call was being withdrawn";
        Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun))
    }
}

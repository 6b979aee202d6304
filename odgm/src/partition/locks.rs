//! The durable turns of a partition (see [`crate::locks`]), and the cancellation of calls.

use bytes::Bytes;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ObjectId};

use super::handle::Partition;
use crate::error::OdgmError;
use crate::locks::{LockedObject, ObjectLocks as _, lock_page};
use crate::records::{CommitOutcome, CommitReply, LockTotals, ObjectLock, StoredOutcome};
use crate::storage::read_meter;

/// What became of a call that its caller no longer waits for.
#[derive(Debug, Clone, PartialEq)]
pub enum Cancellation {
    /// It has not taken effect, and never will.
    Cancelled,
    /// It took effect before. This is its outcome.
    TookEffect(Box<StoredOutcome>),
    /// It has called others itself, so it will be finished. Its outcome is not known yet.
    Unfinished,
}

impl Partition {
    /// The turn that has locked an object. Cheap if there is none in the whole partition.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn object_lock(
        &self,
        class: ClassId,
        object: &ObjectId,
    ) -> Result<Option<ObjectLock>, OdgmError> {
        // A read with a limit stops before a turn that exceeds it.
        read_meter::count(self.state().locks.turn_bytes(class, object.as_str()));
        read_meter::check()?;
        self.state().object_lock(class, object.as_str())
    }

    /// The invocation id of the turn that has locked an object. This does not read the database.
    pub fn locking_invocation(&self, class: ClassId, object: &ObjectId) -> Option<String> {
        let lock = self.state().lock_header(class, object.as_str());
        lock.map(|lock| lock.invocation)
    }

    /// The stored inputs of a durable turn, in order.
    ///
    /// # Errors
    /// The database cannot be read, or the turn has ended.
    pub fn turn_inputs(
        &self,
        class: ClassId,
        object: &ObjectId,
        lock: &ObjectLock,
    ) -> Result<Vec<Bytes>, OdgmError> {
        let source = self.state().db().newest();
        let space = self.state().space();
        let read = |number| {
            let inputs = source.get_bytes(&space.turn_inputs(class, object.as_str(), number))?;
            let missing = || OdgmError::corrupt("a durable turn", "inputs are missing");
            Ok(Bytes::copy_from_slice(&inputs.ok_or_else(missing)?))
        };
        (0..u64::from(lock.inputs)).map(read).collect()
    }

    /// Up to `limit` locked objects of a class, after the object `after`. Also returns whether more
    /// follow.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn class_object_locks(
        &self,
        class: ClassId,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<LockedObject>, bool), OdgmError> {
        lock_page(self.state(), class, after, limit)
    }

    /// When the oldest durable turn began, by the partition's clock. `None` if there is none.
    pub fn oldest_lock_ms(&self) -> Option<u64> {
        self.state().locks.oldest_ms()
    }

    /// Class and id of the objects that a call or a transaction with this id has locked. This does
    /// not read the database.
    pub fn locked_ids_of(&self, invocation: &str) -> Vec<(ClassId, String)> {
        self.state().locks.objects_of(invocation)
    }

    /// Whether a turn has locked this object. This does not read the database.
    pub fn has_lock_on(&self, class: ClassId, object: &ObjectId) -> bool {
        self.state().locks.has_object(class, object.as_str())
    }

    /// Class and id of up to `limit` locked objects after `after`, in this order. This does not
    /// read the database.
    pub fn locked_ids(
        &self,
        after: Option<&(ClassId, String)>,
        limit: usize,
    ) -> Vec<(ClassId, String)> {
        self.state().locks.objects(after, limit)
    }

    /// Number and size of the partition's durable turns.
    pub fn lock_totals(&self) -> LockTotals {
        self.state().lock_totals(None)
    }

    /// Makes sure that a call never takes effect, unless it has before. `outcome` is what a later
    /// attempt of the call gets.
    ///
    /// # Errors
    /// Those of [`Partition::commit`].
    pub async fn cancel_call(
        &self,
        class: ClassId,
        object: &ObjectId,
        invocation: &str,
        outcome: CommitOutcome,
    ) -> Result<Cancellation, Problem> {
        let commit = self.commit_beside(self.leader_term()?, class, object.as_str(), |record| {
            record.invocation = invocation.into();
            record.outcome = Some(outcome.clone());
        });
        Ok(match commit.await? {
            CommitReply::Committed(_) => Cancellation::Cancelled,
            CommitReply::Duplicate(stored) => Cancellation::TookEffect(stored),
            CommitReply::Rejected(_) => Cancellation::Unfinished,
        })
    }
}

//! Transactions of atomic methods: everything that such a method calls commits with it, or not at
//! all.
//!
//! The partition of the method's object coordinates the transaction. In every other partition, the
//! objects that the method has called are one *branch*, which its leader keeps locked. Branches are
//! prepared, the coordinator commits, and the branches follow (two-phase commit).

use super::calls::{Invoke, Invoked};
use super::empty::Empty;
use super::turn_age::TurnAge;
use crate::error::Problem;
use crate::id::{ClassId, PartitionId};

/// A request of a transaction between two hosts.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TransactionRequest {
    /// The transaction.
    #[prost(message, required, tag = "1")]
    pub transaction: Transaction,
    /// What to do. Absent if the sender is newer than this build.
    #[prost(oneof = "TransactionStep", tags = "10, 11, 12, 13, 14")]
    pub step: Option<TransactionStep>,
}

/// The transaction of one run of an atomic method.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Transaction {
    /// Random, in hexadecimal digits.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The partition that decides.
    #[prost(message, required, tag = "2")]
    pub coordinator: PartitionId,
    /// The host that runs the method.
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// The age of the outermost turn that waits for the method. If two transactions wait for each
    /// other, the older one goes on.
    #[prost(message, required, tag = "4")]
    pub age: TurnAge,
    /// The longest time that the method can still run, in milliseconds.
    #[prost(uint64, tag = "5")]
    pub left_ms: u64,
    /// See [`super::ReadSession::reserve_ms`]. `Feature::ReadSessions`.
    #[prost(uint64, tag = "6")]
    pub reserve_ms: u64,
}

/// One step of a transaction.
#[allow(
    clippy::large_enum_variant,
    reason = "as in `Op`: few at a time, and moved rather than kept"
)]
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum TransactionStep {
    /// Call a method or function within the transaction. Nothing of it is committed yet.
    #[prost(message, tag = "10")]
    Call(Invoke),
    /// Make sure that a branch can be committed whatever happens.
    #[prost(message, tag = "11")]
    Prepare(PrepareBranch),
    /// Commit or roll back a branch.
    #[prost(message, tag = "12")]
    Finish(FinishBranch),
    /// Read the decision from the leader of the coordinating partition.
    #[prost(message, tag = "13")]
    ReadDecision(ReadDecision),
    /// End all transactions that a partition coordinates, before its grid is deleted. The request
    /// names no transaction.
    #[prost(message, tag = "14")]
    Drain(DrainPartition),
}

/// A partition of a grid that is about to be deleted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct DrainPartition {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// The class that owns the grid; [`ClassId::NONE`] if all its classes are purged.
    #[prost(message, required, tag = "2")]
    pub class: ClassId,
    /// A revision of the catalog in which the grid has no deployed class.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
}

/// The objects of one partition that a transaction has called.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Branch {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// A random number. A host that lost the branch begins another one.
    #[prost(fixed64, tag = "2")]
    pub id: u64,
    /// The host that keeps the objects locked.
    #[prost(uint64, tag = "3")]
    pub node: u64,
    /// Number of objects.
    #[prost(uint32, tag = "4")]
    pub objects: u32,
    /// Number of fields, timers, messages and events that calls have changed.
    #[prost(uint32, tag = "5")]
    pub items: u32,
}

/// Calls a method or function within a transaction.
#[derive(Debug, Clone)]
pub struct CallInTransaction(pub Invoke);

impl From<CallInTransaction> for Invoke {
    fn from(request: CallInTransaction) -> Self {
        request.0
    }
}

/// The result of a call within a transaction.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CalledInTransaction {
    /// The result of a call that succeeded.
    #[prost(message, optional, tag = "1")]
    pub invoked: Option<Invoked>,
    /// Why it failed.
    #[prost(message, optional, tag = "2")]
    pub problem: Option<Problem>,
    /// The branches that the call has used, directly or through others.
    #[prost(message, repeated, tag = "3")]
    pub branches: Vec<Branch>,
    /// The call has failed after others that it made had changed something. That cannot be undone
    /// alone, so the whole transaction must be rolled back.
    #[prost(bool, tag = "4")]
    pub must_roll_back: bool,
    /// The call, or one that it made, may have changed something.
    #[prost(bool, tag = "5")]
    pub has_written: bool,
    /// What the call has read with queries, directly or through others. `Feature::ReadSessions`.
    #[prost(message, repeated, tag = "6")]
    pub reads: Vec<crate::read_set::SessionRead>,
}

/// Prepares a branch.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct PrepareBranch {
    /// The branch.
    #[prost(message, required, tag = "1")]
    pub branch: Branch,
    /// The transaction changes nothing: drop the changes, and only confirm what the calls have
    /// read.
    #[prost(bool, tag = "2")]
    pub reads_only: bool,
}

/// The result of [`PrepareBranch`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BranchPrepared {
    /// The branch has changes, and waits for the decision. Otherwise it has ended.
    #[prost(bool, tag = "1")]
    pub awaits_decision: bool,
    /// The unique keys that the branch changes. `Feature::UniqueIndexes`.
    #[prost(message, repeated, tag = "2")]
    pub unique: Vec<super::UniqueChange>,
}

/// Ends a branch.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct FinishBranch {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// Commit its changes. Otherwise they are dropped.
    #[prost(bool, tag = "2")]
    pub is_committed: bool,
}

/// Reads the [`TransactionDecision`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ReadDecision {}

/// The result of a [`TransactionStep`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct TransactionResult {
    /// Absent if the sender is newer than this build.
    #[prost(oneof = "TransactionStepResult", tags = "10, 11, 12, 13")]
    pub result: Option<TransactionStepResult>,
}

/// The results of the steps.
#[allow(
    clippy::large_enum_variant,
    reason = "as in `Answer`: few at a time, and moved rather than kept"
)]
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum TransactionStepResult {
    /// Of [`TransactionStep::Call`].
    #[prost(message, tag = "10")]
    Called(CalledInTransaction),
    /// Of [`TransactionStep::Prepare`].
    #[prost(message, tag = "11")]
    Prepared(BranchPrepared),
    /// Of [`TransactionStep::Finish`]: no object of the branch is locked any longer. Also of
    /// [`TransactionStep::Drain`].
    #[prost(message, tag = "12")]
    Finished(Empty),
    /// Of [`TransactionStep::ReadDecision`].
    #[prost(enumeration = "TransactionDecision", tag = "13")]
    Decision(i32),
}

/// Whether a transaction commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum TransactionDecision {
    /// Its method still runs, or its commit is not decided yet.
    Open = 0,
    /// It has committed.
    Committed = 1,
    /// It has not committed, and never will.
    RolledBack = 2,
}

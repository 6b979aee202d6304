//! What can happen in the model, and which rules a test can remove.

use super::transaction::{BranchKey, Host, TransactionId};

/// Something that happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    /// The leader of the payer's partition begins to run a client's call. The client may have
    /// repeated it.
    Begin { call: u8 },
    /// A run makes its next call, which locks the account.
    Call(TransactionId),
    /// A run restarts, because its next call would have to wait for an older transaction.
    Yield(TransactionId),
    /// The branch in another partition is prepared.
    Prepare {
        transaction: TransactionId,
        partition: usize,
    },
    /// The same for a transaction whose run is lost: the request is late.
    PrepareLate(BranchKey),
    /// The coordinator proposes the method's commit, which is the decision.
    Propose(TransactionId),
    /// The proposed commit is applied or rejected.
    Decide(TransactionId),
    /// A branch follows the decision to commit.
    Finish {
        transaction: TransactionId,
        host: Host,
    },
    /// The coordinator deletes the record of a decision, because all branches have followed.
    DeleteRecord(TransactionId),
    /// The leader of a locked account asks `host` for the decision, and gets an answer.
    Ask { account: usize, host: Host },
    /// A host unlocks the accounts of a transaction that has ended.
    Unlock(BranchKey),
    /// The client of a run disconnects. Other hosts do not hear of it.
    LoseRun(TransactionId),
    /// A host ends a branch because it takes the coordinator for dead.
    LoseBranch(BranchKey),
    /// The other host begins to lead a partition. The old leader has crashed, or does not notice.
    ChangeLeader { partition: usize, has_crashed: bool },
}

/// How many faults may still happen.
#[derive(Debug, Clone, Copy, Default, Hash)]
pub(super) struct Faults {
    pub(super) lost_runs: u8,
    pub(super) lost_branches: u8,
    pub(super) new_leaders: u8,
}

/// A rule of the protocol that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// A call does not wait for an older transaction.
    YoungerYields,
    /// A branch that has lost a part of its changes is not prepared.
    SameBranch,
    /// All branches are prepared before the decision.
    PreparedBeforeDecision,
    /// A prepared branch locks its accounts, and stores their changes.
    PreparedIsLocked,
    /// This includes accounts that the transaction has only read.
    ReadIsLocked,
    /// A transaction that changes nothing ends only if everything that it has read is current.
    ReadIsCurrent,
    /// `apply` rejects commits of earlier terms.
    SameTerm,
    /// The record of the decision is part of the same entry.
    RecordWithDecision,
    /// No branch is rolled back while the decision is proposed.
    NoRollbackOfProposed,
    /// Reads wait until an account is no longer locked.
    ReadsWait,
    /// A host does not answer for a transaction that still runs on it.
    RunningIsOpen,
    /// A transaction runs until its commit is decided, also if its client is gone.
    RunningUntilDecided,
    /// Only the leader of the coordinating partition knows the decision.
    LeaderDecides,
    /// Only the leader of a partition knows whether its branch has followed.
    LeaderFinishes,
    /// A branch has followed when none of its accounts is locked.
    WholeBranchFinishes,
}

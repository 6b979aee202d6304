//! The commits of a transaction, as hosts propose them.

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{Invoked, Tag};
use prost::Message as _;

use super::transaction::{LockedAccount, TransactionId};
use crate::records::{BeginLock, Change, Commit, CommitOutcome, LockChange, StoredResult};
use crate::testing::commit;

/// The class of the accounts.
pub(super) const CLASS: ClassId = ClassId(1);
/// The class of the records of decisions.
pub(super) const NO_CLASS: ClassId = ClassId(0);
pub(super) const BALANCE: &str = "balance";

/// Clients may repeat their calls for longer than any order of events lasts.
const RETENTION_MS: u64 = 1_000_000;
/// The bytes of a transaction's id, with which the stored turns of its locks begin.
const ID_BYTES: usize = 2;

impl TransactionId {
    fn name(self) -> String {
        format!("{}.{}", self.call, self.run)
    }

    /// The id of all locks of the transaction. Each account has at most one of them.
    fn lock_id(self) -> u64 {
        1 + u64::from(u16::from_be_bytes([self.call, self.run]))
    }

    fn begin_lock(self, content: &[u8]) -> LockChange {
        let turn = Bytes::from([&[self.call, self.run][..], content].concat());
        LockChange::Begin(BeginLock {
            id: self.lock_id(),
            turn,
            ..BeginLock::default()
        })
    }
}

/// The transaction that has locked an object, and what is stored with the lock.
pub(super) fn read_lock(turn: &Bytes) -> (TransactionId, &[u8]) {
    (
        TransactionId {
            call: turn[0],
            run: turn[1],
        },
        &turn[ID_BYTES..],
    )
}

/// The stored change of a locked account.
pub(super) fn read_change(turn: &Bytes) -> (TransactionId, Commit) {
    let (transaction, change) = read_lock(turn);
    (transaction, Commit::decode(change).unwrap())
}

impl LockedAccount {
    /// Changes the account.
    pub(super) fn commit(&self, transaction: TransactionId) -> Commit {
        if self.change == 0 {
            return self.keep(transaction);
        }
        let object = self.account.to_string();
        let balance = (self.balance + self.change).to_string();
        let changed = commit(
            &object,
            self.tag,
            Change::Merge,
            &[(BALANCE, Some(&balance))],
        );
        Commit {
            term: self.term,
            invocation: transaction.name(),
            ..changed
        }
    }

    /// Only checks that the account is as it was.
    pub(super) fn keep(&self, transaction: TransactionId) -> Commit {
        let unchanged = commit(&self.account.to_string(), self.tag, Change::Keep, &[]);
        Commit {
            term: self.term,
            invocation: transaction.name(),
            ..unchanged
        }
    }

    /// Locks the account, and stores its change.
    pub(super) fn prepare(&self, transaction: TransactionId) -> Commit {
        let change = self.commit(transaction).encode_to_vec();
        Commit {
            lock_change: Some(transaction.begin_lock(&change)),
            ..self.keep(transaction)
        }
    }
}

/// Adds the outcome of the client's call to the commit of its account.
pub(super) fn with_outcome(commit: Commit, call: u8, succeeds: bool) -> Commit {
    let result = if succeeds {
        StoredResult::Invoked(Invoked::default())
    } else {
        StoredResult::Failed(Problem::new(Code::FunctionError, "overdraft"))
    };
    let outcome = CommitOutcome {
        retention_ms: RETENTION_MS,
        result: Some(result),
        ..CommitOutcome::default()
    };
    Commit {
        invocation: call.to_string(),
        outcome: Some(outcome),
        ..commit
    }
}

/// Whether the client's call has succeeded.
pub(super) fn is_success(outcome: &CommitOutcome) -> bool {
    matches!(outcome.result, Some(StoredResult::Invoked(_)))
}

/// Ends the lock of an account. Its change takes effect, or is dropped.
pub(super) fn end_lock(
    transaction: TransactionId,
    term: u64,
    change: Commit,
    is_committed: bool,
) -> Commit {
    let lock_change = Some(LockChange::End(transaction.lock_id()));
    if is_committed {
        return Commit {
            term,
            lock_change,
            ..change
        };
    }
    Commit {
        term,
        lock_change,
        change: Change::Keep as i32,
        writes: Vec::new(),
        ..change
    }
}

/// Stores the decision to commit, until the branches in `partitions` have followed.
pub(super) fn decision(transaction: TransactionId, term: u64, partitions: &[usize]) -> Commit {
    let partitions: Vec<u8> = partitions
        .iter()
        .map(|partition| *partition as u8)
        .collect();
    Commit {
        lock_change: Some(transaction.begin_lock(&partitions)),
        ..decision_object(transaction, term)
    }
}

/// Deletes the decision.
pub(super) fn delete_decision(transaction: TransactionId, term: u64) -> Commit {
    Commit {
        lock_change: Some(LockChange::End(transaction.lock_id())),
        ..decision_object(transaction, term)
    }
}

fn decision_object(transaction: TransactionId, term: u64) -> Commit {
    let name = transaction.name();
    let object = commit(&name, Tag::default(), Change::Keep, &[]);
    Commit {
        term,
        class: NO_CLASS,
        revision: 0,
        invocation: name,
        ..object
    }
}

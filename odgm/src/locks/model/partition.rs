//! A partition of the model. It has one account, and applies one commit in each log entry.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::rc::Rc;

use bytes::Bytes;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Invoked, Tag};

use super::guest::{ACCOUNTS, Outcome};
use super::run::Call;
use crate::messaging::MessageTransaction;
use crate::objects::CommittedState as _;
use crate::records::{
    Change, Commit, CommitBatch, CommitOutcome, CommitReply, LockChange, ObjectLock, StoredOutcome,
    StoredResult,
};
use crate::state_machine::apply_batch;
use crate::state_machine::test_model::Model;
use crate::testing::{NoMessages, commit};

/// The id of the account in its partition.
const ACCOUNT: &str = "account";
const CLASS: ClassId = ClassId(1);
const BALANCE: &str = "balance";

/// How long the outcomes of nested calls are stored.
pub(super) const NESTED_RETENTION_MS: u64 = 1_000;
/// Clients may repeat their calls for longer than any simulation lasts.
const CLIENT_RETENTION_MS: u64 = 1_000_000;

#[derive(Clone)]
pub(super) struct Partition {
    pub(super) term: u64,
    last_index: u64,
    /// Shared by the worlds in which nothing has changed here.
    store: Rc<Model>,
    /// A hash of what later entries depend on. Outcomes are left out, because the world knows them.
    pub(super) fingerprint: u64,
}

impl Partition {
    pub(super) fn new(balance: i32) -> Self {
        let mut partition = Self {
            term: 1,
            last_index: 0,
            store: Rc::default(),
            fingerprint: 0,
        };
        let balance = balance.to_string();
        let create = commit(
            ACCOUNT,
            Tag::default(),
            Change::Merge,
            &[(BALANCE, Some(&balance))],
        );
        assert!(matches!(
            partition.apply(create, 0),
            CommitReply::Committed(Some(_))
        ));
        partition
    }

    /// Applies a commit as an entry of the current term.
    pub(super) fn apply(&mut self, record: Commit, now_ms: u64) -> CommitReply {
        self.last_index += 1;
        let batch = CommitBatch {
            commits: vec![record],
            now_ms,
            expiry_lag_ms: 0,
        };
        let mut messages =
            MessageTransaction::new(&NoMessages, PartitionId(1), self.last_index, now_ms);
        let before = self.store.clone();
        let (writes, mut replies) =
            apply_batch(&*before, &mut messages, &batch, self.term, self.last_index).unwrap();
        if !writes.is_empty() {
            let mut after = Model::clone(&before);
            after.store(writes);
            self.store = Rc::new(after);
            self.fingerprint = self.hash();
        }
        replies.remove(0)
    }

    /// New code has run for another object of the partition. From now on, `apply` rejects turns of
    /// older code.
    pub(super) fn begin_revision(&mut self, revision: u64, now_ms: u64) {
        let other = commit("other", Tag::default(), Change::Keep, &[]);
        let reply = self.apply(
            Commit {
                term: self.term,
                revision,
                ..other
            },
            now_ms,
        );
        assert_eq!(reply, CommitReply::Committed(None));
    }

    /// Applies a commit as if nothing were locked.
    pub(super) fn apply_without_locks(&mut self, record: Commit, now_ms: u64) -> CommitReply {
        let lock = Rc::make_mut(&mut self.store)
            .locks
            .remove(&(CLASS, ACCOUNT.into()));
        let reply = self.apply(record, now_ms);
        if let Some(lock) = lock {
            Rc::make_mut(&mut self.store)
                .locks
                .entry((CLASS, ACCOUNT.into()))
                .or_insert(lock);
            self.fingerprint = self.hash();
        }
        reply
    }

    pub(super) fn tag(&self) -> Tag {
        self.store.tag(ACCOUNT)
    }

    pub(super) fn balance(&self) -> i32 {
        self.store.fields(ACCOUNT)[0].1.parse().unwrap()
    }

    pub(super) fn object_lock(&self) -> Option<&ObjectLock> {
        self.store.locks.get(&(CLASS, ACCOUNT.into()))
    }

    /// The stored inputs of the durable turn.
    pub(super) fn inputs(&self) -> Vec<u8> {
        self.store.inputs.values().flatten().copied().collect()
    }

    pub(super) fn outcome(&self, call: &Call) -> Option<StoredOutcome> {
        self.store.calls.outcome(CLASS, ACCOUNT, &call.id)
    }

    /// The newest revision of the class that has committed here.
    pub(super) fn revision(&self) -> u64 {
        self.store.class_revision(CLASS).unwrap()
    }

    /// A commit of a turn that has read the account at `base`.
    pub(super) fn record(term: u64, revision: u64, base: Tag, call: &Call) -> Commit {
        Commit {
            term,
            revision,
            invocation: call.id.to_string(),
            ..commit(ACCOUNT, base, Change::Keep, &[])
        }
    }

    /// Adds what the turn ends with.
    pub(super) fn end(
        record: Commit,
        call: &Call,
        outcome: Outcome,
        balance: Option<i32>,
    ) -> Commit {
        let mut record = Commit {
            outcome: Some(stored(call, outcome)),
            ..record
        };
        if let Some(balance) = balance {
            let balance = balance.to_string();
            let write = commit(
                ACCOUNT,
                record.base,
                Change::Merge,
                &[(BALANCE, Some(&balance))],
            );
            record.change = write.change;
            record.writes = write.writes;
        }
        record
    }

    fn hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let lock = self
            .object_lock()
            .map(|lock| (lock.id, &lock.invocation, &lock.turn));
        (
            self.tag(),
            self.balance(),
            self.revision(),
            lock,
            self.inputs(),
        )
            .hash(&mut hasher);
        hasher.finish()
    }
}

/// Whether a commit continues or ends this lock.
pub(super) fn continues(record: &Commit, lock: &ObjectLock) -> bool {
    record.lock_change.as_ref().and_then(LockChange::continued) == Some(lock.id)
}

fn stored(call: &Call, outcome: Outcome) -> CommitOutcome {
    let payload = outcome
        .map(|changes| Bytes::from_iter(changes.map(|change| (change as i8).cast_unsigned())));
    CommitOutcome {
        fingerprint: vec![call.method as u8].into(),
        retention_ms: if call.is_nested() {
            NESTED_RETENTION_MS
        } else {
            CLIENT_RETENTION_MS
        },
        result: Some(StoredResult::Invoked(Invoked {
            payload,
            ..Invoked::default()
        })),
        is_nested: call.is_nested(),
        tasks: None,
    }
}

/// What a call did, by its stored outcome.
///
/// # Errors
/// It is the outcome of another call with the same id.
pub(super) fn read(call: &Call, stored: &StoredOutcome) -> Result<Outcome, String> {
    let CommitOutcome {
        fingerprint,
        result,
        ..
    } = &stored.outcome;
    if fingerprint[..] != [call.method as u8] {
        return Err(format!("another call took effect as {call:?}"));
    }
    let Some(StoredResult::Invoked(Invoked { payload, .. })) = result else {
        panic!("{result:?}")
    };
    let changes = |payload: &Bytes| -> [i32; ACCOUNTS] {
        std::array::from_fn(|n| payload[n].cast_signed().into())
    };
    Ok(payload.as_ref().map(changes))
}

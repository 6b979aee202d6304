//! A partition of the model. The commits of each log entry take effect together.

use std::collections::BTreeMap;
use std::rc::Rc;

use oprc_types::id::ClassId;
use oprc_types::wire::Tag;

use super::records::{BALANCE, CLASS, NO_CLASS, read_change, read_lock};
use super::transaction::TransactionId;
use super::transfers::{ACCOUNTS, accounts_of};
use crate::records::{Change, Commit, CommitBatch, CommitReply};
use crate::state_machine::test_model::Model;
use crate::testing::commit;

#[derive(Clone)]
pub(super) struct Partition {
    pub(super) term: u64,
    /// The number of the host that leads.
    pub(super) leader: usize,
    pub(super) view: Rc<View>,
    /// What the other host knows, if it does not notice that it no longer leads.
    pub(super) outdated_view: Option<Rc<View>>,
    last_index: u64,
    /// Shared by the worlds in which nothing has changed here.
    store: Rc<Model>,
}

/// What hosts read of the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct View {
    pub(super) accounts: BTreeMap<usize, Account>,
    /// The recorded decisions, each with the partitions whose branches must follow.
    pub(super) decisions: BTreeMap<TransactionId, Vec<usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Account {
    pub(super) tag: Tag,
    pub(super) balance: i32,
    /// The transaction that has locked the account.
    pub(super) locked_by: Option<TransactionId>,
}

impl Partition {
    pub(super) fn new(number: usize, balances: &[i32; ACCOUNTS]) -> Self {
        let create = |account: usize| {
            let balance = balances[account].to_string();
            commit(
                &account.to_string(),
                Tag::default(),
                Change::Merge,
                &[(BALANCE, Some(&balance))],
            )
        };
        let mut partition = Self {
            term: 1,
            leader: 0,
            view: Rc::default(),
            outdated_view: None,
            last_index: 0,
            store: Rc::default(),
        };
        let reply = partition.apply(accounts_of(number).map(create).collect());
        assert!(
            matches!(reply, CommitReply::Committed(Some(_))),
            "{reply:?}"
        );
        partition.view = Rc::new(View::read(&partition.store, accounts_of(number)));
        partition
    }

    /// Applies commits together, as an entry of the current term.
    pub(super) fn apply(&mut self, commits: Vec<Commit>) -> CommitReply {
        self.last_index += 1;
        let batch = CommitBatch {
            commits,
            ..CommitBatch::default()
        };
        let before = self.store.clone();
        let (writes, mut replies) =
            before.decide_together(&batch, &[batch.commits.len()], self.term, self.last_index);
        if !writes.is_empty() {
            let mut after = Model::clone(&before);
            after.store(writes);
            self.view = Rc::new(View::read(&after, self.view.accounts.keys().copied()));
            self.store = Rc::new(after);
        }
        replies.remove(0)
    }

    /// The transaction that has locked an account, and the change that it has stored.
    pub(super) fn prepared_change(&self, account: usize) -> Option<(TransactionId, Commit)> {
        let lock = self.store.locks.get(&(CLASS, account.to_string()))?;
        Some(read_change(&lock.turn))
    }

    /// Whether a transaction has locked an account.
    pub(super) fn is_locked_for(&self, transaction: TransactionId) -> bool {
        self.view
            .accounts
            .values()
            .any(|account| account.locked_by == Some(transaction))
    }

    /// Whether the state contains anything of a transaction.
    pub(super) fn refers_to(&self, transaction: TransactionId) -> bool {
        self.is_locked_for(transaction) || self.view.decisions.contains_key(&transaction)
    }

    /// Lets the other host lead.
    pub(super) fn change_leader(&mut self, has_crashed: bool) {
        self.term += 1;
        self.leader = 1 - self.leader;
        self.outdated_view = (!has_crashed).then(|| self.view.clone());
    }
}

impl View {
    fn read(store: &Model, accounts: impl Iterator<Item = usize>) -> Self {
        let holder = |class: ClassId, object: &str| {
            let lock = store.locks.get(&(class, object.to_owned()))?;
            Some(read_lock(&lock.turn).0)
        };
        let account = |account: usize| {
            let object = account.to_string();
            let balance = store.fields(&object)[0].1.parse().unwrap();
            (
                account,
                Account {
                    tag: store.tag(&object),
                    balance,
                    locked_by: holder(CLASS, &object),
                },
            )
        };
        let decisions = store
            .locks
            .iter()
            .filter(|((class, _), _)| *class == NO_CLASS)
            .map(|(_, lock)| {
                let (transaction, partitions) = read_lock(&lock.turn);
                (
                    transaction,
                    partitions
                        .iter()
                        .map(|partition| usize::from(*partition))
                        .collect(),
                )
            });
        Self {
            accounts: accounts.map(account).collect(),
            decisions: decisions.collect(),
        }
    }
}

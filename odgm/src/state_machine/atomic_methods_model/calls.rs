//! Runs of atomic methods, and the accounts that their calls lock. See `participant.rs` and
//! `transaction_scope.rs` of the host.

use super::events::{Event, Rule};
use super::partition::Account;
use super::transaction::{BranchKey, LockedAccount, Loss, Phase, Run, TransactionId};
use super::transfers::{Call, partition_of};
use super::world::World;

/// What keeps an account locked.
struct Holder {
    transaction: TransactionId,
    /// The transaction may wait for others.
    is_calling: bool,
}

impl World {
    /// The runs that can begin or call others.
    pub(super) fn next_calls(&self) -> Vec<Event> {
        let is_free = |account: usize| self.holder(account).is_none();
        let undecided = (0_u8..)
            .zip(&*self.transfers)
            .filter(|(call, _)| !self.outcomes.contains_key(call));
        let begin = undecided.filter(|(_, transfer)| is_free(transfer.payer));
        let mut events: Vec<_> = begin.map(|(call, _)| Event::Begin { call }).collect();
        for (transaction, run) in self
            .runs
            .iter()
            .filter(|(_, run)| run.phase == Phase::Calling)
        {
            let transaction = *transaction;
            let callee = self.transfer(transaction).calls[run.calls].account();
            events.push(match self.holder(callee) {
                None => Event::Call(transaction),
                Some(holder) if self.must_yield(transaction, &holder) => Event::Yield(transaction),
                Some(_) => continue, // it waits
            });
        }
        events
    }

    /// See `host/src/mailbox/wait_die.rs`.
    fn must_yield(&self, transaction: TransactionId, holder: &Holder) -> bool {
        let is_older = holder.transaction.call < transaction.call;
        holder.is_calling && is_older && !self.is_removed(Rule::YoungerYields)
    }

    /// What keeps an account locked on the leader of its partition.
    fn holder(&self, account: usize) -> Option<Holder> {
        let leader = self.leader(partition_of(account));
        let of_branch = self.branches.iter().find(|(key, branch)| {
            key.host == leader
                && branch
                    .accounts
                    .iter()
                    .any(|locked| locked.account == account)
        });
        if let Some((key, _)) = of_branch {
            return Some(Holder {
                transaction: key.transaction,
                is_calling: true,
            });
        }
        let of_run = self
            .runs
            .iter()
            .find(|(_, run)| run.host == leader && run.payer.account == account);
        if let Some((transaction, run)) = of_run {
            return Some(Holder {
                transaction: *transaction,
                is_calling: run.phase == Phase::Calling,
            });
        }
        let locked_by = self.partitions[leader.partition].view.accounts[&account].locked_by;
        locked_by.map(|transaction| Holder {
            transaction,
            is_calling: false,
        })
    }

    /// An account as its leader finds it.
    fn lock(&self, account: usize) -> LockedAccount {
        let partition = &self.partitions[partition_of(account)];
        let Account { tag, balance, .. } = partition.view.accounts[&account];
        LockedAccount {
            account,
            term: partition.term,
            tag,
            balance,
            change: 0,
        }
    }

    pub(super) fn begin(&mut self, call: u8) {
        let payer = self.transfers[usize::from(call)].payer;
        let run = Run::new(self.leader(partition_of(payer)), self.lock(payer));
        let transaction = self.unused_id(call);
        self.runs.insert(transaction, run);
    }

    /// Real ids are random. Here their numbers are used again, so that the model has few states.
    fn unused_id(&self, call: u8) -> TransactionId {
        let is_used = |transaction: &TransactionId| {
            self.runs.contains_key(transaction)
                || self
                    .branches
                    .keys()
                    .any(|key| key.transaction == *transaction)
                || self
                    .partitions
                    .iter()
                    .any(|partition| partition.refers_to(*transaction))
        };
        let mut ids = (0..=u8::MAX).map(|run| TransactionId { call, run });
        ids.find(|transaction| !is_used(transaction)).unwrap()
    }

    /// Makes the next call of a run. Its change is buffered.
    pub(super) fn call(&mut self, transaction: TransactionId) {
        let Some(mut run) = self.runs.remove(&transaction) else {
            return;
        };
        let transfer = self.transfer(transaction);
        let call = transfer.calls[run.calls];
        let mut locked = self.lock(call.account());
        match call {
            Call::Deposit { amount, .. } => locked.change = amount,
            Call::Check { least, .. } => run.has_failed = locked.balance < least,
        }
        let host = self.leader(partition_of(call.account()));
        self.branches
            .entry(BranchKey { host, transaction })
            .or_default()
            .accounts
            .push(locked);
        run.branches.entry(host.partition).or_insert(host);
        run.calls += 1;
        if !self.has_whole_branch(transaction, &run, host.partition) {
            self.roll_back(transaction, &run);
            return;
        }
        if run.has_failed || run.calls == transfer.calls.len() {
            run.phase = Phase::Preparing;
            run.payer.change = -transfer.price();
            run.has_failed |= run.payer.balance < transfer.price();
            run.succeeds_alone = transfer.succeeds(&self.balances);
        }
        self.runs.insert(transaction, run);
    }

    /// Whether the host of a branch still has all changes of the calls so far. Real hosts compare
    /// random numbers of branches. Here no account is called twice, so the accounts say the same.
    pub(super) fn has_whole_branch(
        &self,
        transaction: TransactionId,
        run: &Run,
        partition: usize,
    ) -> bool {
        let key = BranchKey {
            host: run.branches[&partition],
            transaction,
        };
        let Some(branch) = self.branches.get(&key).filter(|branch| !branch.is_prepared) else {
            return false;
        };
        let transfer = self.transfer(transaction);
        let called = transfer.calls[..run.calls].iter().map(Call::account);
        let expected = called.filter(|account| partition_of(*account) == partition);
        let found = branch.accounts.iter().map(|locked| locked.account);
        found.eq(expected) || self.is_removed(Rule::SameBranch)
    }

    pub(super) fn restart(&mut self, transaction: TransactionId) {
        if let Some(run) = self.runs.remove(&transaction) {
            self.roll_back(transaction, &run);
        }
    }

    /// Ends the branches of a run that does not commit.
    pub(super) fn roll_back(&mut self, transaction: TransactionId, run: &Run) {
        for host in run.branches.values().copied() {
            let branch = self.branches.remove(&BranchKey { host, transaction });
            if let Some(branch) = branch.filter(|branch| branch.is_prepared && self.leads(host)) {
                self.end_locks(host.partition, transaction, &branch, false);
            }
        }
    }

    /// Loses a run. Its branches remain, unless its commit is proposed: that may still take effect.
    pub(super) fn lose(&mut self, transaction: TransactionId, loss: Loss) {
        let Some(mut run) = self.runs.remove(&transaction) else {
            return;
        };
        if run.phase == Phase::Proposed {
            if loss == Loss::Client && self.is_removed(Rule::NoRollbackOfProposed) {
                self.roll_back(transaction, &run);
            }
            run.loss = loss;
            self.runs.insert(transaction, run);
            return;
        }
        if run.phase == Phase::Preparing && !self.reads_only(transaction, &run) {
            for partition in run.unprepared() {
                let key = BranchKey {
                    host: run.branches[&partition],
                    transaction,
                };
                if let Some(branch) = self.branches.get_mut(&key) {
                    branch.has_late_request = true;
                }
            }
        }
    }
}

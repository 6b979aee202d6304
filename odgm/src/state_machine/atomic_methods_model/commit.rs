//! Both phases of a commit until the decision. See `two_phase.rs` and `coordinator.rs` of the host.

use super::events::{Event, Rule};
use super::records::{decision, is_success, with_outcome};
use super::transaction::{Branch, BranchKey, LockedAccount, Loss, Phase, Run, TransactionId};
use super::transfers::partition_of;
use super::world::World;
use crate::records::CommitReply;

impl World {
    /// The branches that can be prepared, and the commits that can be proposed or decided.
    pub(super) fn next_commits(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for (transaction, run) in &self.runs {
            let transaction = *transaction;
            match run.phase {
                Phase::Calling => {}
                Phase::Preparing => {
                    let is_prepared = run.unprepared().next().is_none();
                    if is_prepared || self.is_removed(Rule::PreparedBeforeDecision) {
                        events.push(Event::Propose(transaction));
                    }
                    let prepare = |partition| Event::Prepare {
                        transaction,
                        partition,
                    };
                    events.extend(run.unprepared().map(prepare));
                }
                Phase::Proposed => events.push(Event::Decide(transaction)),
            }
        }
        let can_arrive =
            |key: &BranchKey, branch: &Branch| branch.has_late_request && self.leads(key.host);
        let late = self
            .branches
            .iter()
            .filter(|(key, branch)| can_arrive(key, branch));
        events.extend(late.map(|(key, _)| Event::PrepareLate(*key)));
        events
    }

    /// Whether a run that has made its calls changes nothing.
    pub(super) fn reads_only(&self, transaction: TransactionId, run: &Run) -> bool {
        run.has_failed || self.transfer(transaction).price() == 0
    }

    /// Prepares the branch of a run in another partition. If that fails, the method runs again.
    pub(super) fn prepare_branch(&mut self, transaction: TransactionId, partition: usize) {
        let Some(mut run) = self.runs.remove(&transaction) else {
            return;
        };
        let key = BranchKey {
            host: run.branches[&partition],
            transaction,
        };
        let reads_only = self.reads_only(transaction, &run);
        if self.has_whole_branch(transaction, &run, partition) && self.prepare(key, reads_only) {
            run.prepared.insert(partition);
            self.runs.insert(transaction, run);
        } else {
            self.roll_back(transaction, &run);
        }
    }

    /// Prepares a branch, or ends it if its transaction `reads_only`. Returns `false` if the
    /// transaction cannot commit.
    pub(super) fn prepare(&mut self, key: BranchKey, reads_only: bool) -> bool {
        let Some(mut branch) = self.branches.remove(&key) else {
            return false;
        };
        let BranchKey { host, transaction } = key;
        if reads_only {
            let is_current =
                self.leads(host) && branch.accounts.iter().all(|locked| self.is_current(locked));
            return is_current || self.is_removed(Rule::ReadIsCurrent);
        }
        if self.is_removed(Rule::ReadIsLocked) {
            branch.accounts.retain(|locked| locked.change != 0);
            if branch.accounts.is_empty() {
                return true;
            }
        }
        let locks = branch
            .accounts
            .iter()
            .map(|locked| locked.prepare(transaction))
            .collect();
        let is_locked = self.is_removed(Rule::PreparedIsLocked)
            || matches!(
                self.commit(host.partition, locks),
                CommitReply::Committed(_)
            );
        if is_locked {
            branch.is_prepared = true;
            branch.has_late_request = false;
            self.branches.insert(key, branch);
        }
        is_locked
    }

    fn is_current(&self, locked: &LockedAccount) -> bool {
        let partition = &self.partitions[partition_of(locked.account)];
        partition.term == locked.term && partition.view.accounts[&locked.account].tag == locked.tag
    }

    /// Proposes the commit of a run. If no branch waits for it, no other event can tell whether it
    /// is decided yet.
    pub(super) fn propose(&mut self, transaction: TransactionId) -> Result<(), String> {
        let Some(mut run) = self.runs.remove(&transaction) else {
            return Ok(());
        };
        let has_waiting_branch = !self.waiting_partitions(transaction, &run).is_empty();
        run.phase = Phase::Proposed;
        self.runs.insert(transaction, run);
        if has_waiting_branch {
            Ok(())
        } else {
            self.decide(transaction)
        }
    }

    /// The partitions whose branches wait for the decision.
    fn waiting_partitions(&self, transaction: TransactionId, run: &Run) -> Vec<usize> {
        if self.reads_only(transaction, run) {
            Vec::new()
        } else {
            run.other_partitions().collect()
        }
    }

    /// Applies the commit of a run: its payer, the accounts that it has called in the same
    /// partition, and the record of the decision.
    pub(super) fn decide(&mut self, transaction: TransactionId) -> Result<(), String> {
        let Some(run) = self.runs.remove(&transaction) else {
            return Ok(());
        };
        let succeeds = !run.has_failed;
        let change = |locked: &LockedAccount| {
            if succeeds {
                locked.commit(transaction)
            } else {
                locked.keep(transaction)
            }
        };
        let partition = run.host.partition;
        let local = BranchKey {
            host: run.host,
            transaction,
        };
        let mut commits = vec![with_outcome(change(&run.payer), transaction.call, succeeds)];
        if let Some(host) = run.branches.get(&partition) {
            if *host != run.host || !self.has_whole_branch(transaction, &run, partition) {
                self.roll_back(transaction, &run);
                return Ok(());
            }
            commits.extend(self.branches[&local].accounts.iter().map(change));
        }
        let waiting = self.waiting_partitions(transaction, &run);
        let mut record =
            (!waiting.is_empty()).then(|| decision(transaction, run.payer.term, &waiting));
        if !self.is_removed(Rule::RecordWithDecision) {
            commits.extend(record.take());
        }
        match self.commit(partition, commits) {
            CommitReply::Committed(_) => {
                self.branches.remove(&local);
                if let Some(record) = record.filter(|_| run.loss == Loss::Nothing) {
                    self.commit(partition, vec![record]);
                }
                return self.add_outcome(transaction, &run);
            }
            CommitReply::Duplicate(stored)
                if self.outcomes.get(&transaction.call) != Some(&is_success(&stored.outcome)) =>
            {
                return Err(format!("the client gets another outcome: {stored:?}"));
            }
            CommitReply::Duplicate(_) | CommitReply::Rejected(_) => {}
        }
        if run.loss == Loss::Nothing {
            self.roll_back(transaction, &run);
        }
        Ok(())
    }

    /// Checks that the method has the outcome that it would have alone: at the time of its
    /// decision, or, if it changes nothing, when its last call had ended.
    fn add_outcome(&mut self, transaction: TransactionId, run: &Run) -> Result<(), String> {
        let transfer = self.transfer(transaction);
        let succeeds = !run.has_failed;
        let succeeds_alone = if self.reads_only(transaction, run) {
            run.succeeds_alone
        } else {
            transfer.succeeds(&self.balances)
        };
        if succeeds != succeeds_alone {
            return Err(format!(
                "the method has the outcome {succeeds}, and alone it has {succeeds_alone}"
            ));
        }
        if succeeds {
            transfer.change(&mut self.balances);
        }
        match self.outcomes.insert(transaction.call, succeeds) {
            None => Ok(()),
            Some(earlier) => Err(format!(
                "the call took effect twice; its first outcome was {earlier}"
            )),
        }
    }
}

//! What follows a decision, and how hosts end what others have left. See `two_phase.rs` and
//! `recovery.rs` of the host.

use super::events::{Event, Rule};
use super::records::{delete_decision, end_lock};
use super::transaction::{Branch, BranchKey, Host, Loss, TransactionId};
use super::transfers::partition_of;
use super::world::World;
use crate::records::{Commit, CommitReply};

impl World {
    /// The branches that can follow a decision, the records that can be deleted, and the accounts
    /// that can be unlocked.
    pub(super) fn next_recoveries(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for partition in &self.partitions {
            for (transaction, waiting) in &partition.view.decisions {
                let transaction = *transaction;
                let is_finished =
                    |waiting: &usize| self.finished.contains(&(transaction, *waiting));
                if waiting.iter().all(is_finished) {
                    events.push(Event::DeleteRecord(transaction));
                }
                let unfinished = waiting.iter().filter(|waiting| !is_finished(waiting));
                for host in unfinished.flat_map(|waiting| hosts_of(*waiting)) {
                    if self.can_finish(transaction, host) {
                        events.push(Event::Finish { transaction, host });
                    }
                }
            }
            for (account, found) in &partition.view.accounts {
                let Some(transaction) = found.locked_by else {
                    continue;
                };
                for host in hosts_of(self.transfer(transaction).partition()) {
                    if self.read_decision(transaction, host).is_some() {
                        events.push(Event::Ask {
                            account: *account,
                            host,
                        });
                    }
                }
            }
        }
        let lost = self
            .branches
            .iter()
            .filter(|(key, branch)| self.can_unlock(**key, branch));
        events.extend(lost.map(|(key, _)| Event::Unlock(*key)));
        events
    }

    /// Whether a host can answer that the branch of a committed transaction has followed. If
    /// another leader has prepared the branch, this one first asks for the decision about each
    /// account.
    fn can_finish(&self, transaction: TransactionId, host: Host) -> bool {
        let partition = &self.partitions[host.partition];
        let has_branch = self.branches.contains_key(&BranchKey { host, transaction });
        if self.leads(host) {
            return has_branch || !partition.is_locked_for(transaction);
        }
        self.is_removed(Rule::LeaderFinishes) && partition.outdated_view.is_some() && !has_branch
    }

    /// Whether a branch keeps accounts locked for a transaction that has ended.
    fn can_unlock(&self, key: BranchKey, branch: &Branch) -> bool {
        let BranchKey { host, transaction } = key;
        let is_locked =
            branch.is_prepared && self.partitions[host.partition].is_locked_for(transaction);
        self.leads(host) && !self.runs.contains_key(&transaction) && !is_locked
    }

    /// Lets a branch follow the decision to commit.
    pub(super) fn finish(&mut self, transaction: TransactionId, host: Host) {
        let branch = self.branches.remove(&BranchKey { host, transaction });
        let is_finished = branch.is_none_or(|branch| {
            let reply = self.end_locks(host.partition, transaction, &branch, true);
            matches!(reply, CommitReply::Committed(_)) || self.is_removed(Rule::WholeBranchFinishes)
        });
        if is_finished {
            self.finished.insert((transaction, host.partition));
        }
    }

    /// Ends the locks of a prepared branch by one entry.
    pub(super) fn end_locks(
        &mut self,
        partition: usize,
        transaction: TransactionId,
        branch: &Branch,
        is_committed: bool,
    ) -> CommitReply {
        let term = self.partitions[partition].term;
        let end = |change| end_lock(transaction, term, change, is_committed);
        let ends = branch
            .accounts
            .iter()
            .map(|locked| end(locked.commit(transaction)))
            .collect();
        self.commit(partition, ends)
    }

    pub(super) fn delete_record(&mut self, transaction: TransactionId) -> Result<(), String> {
        let partition = self.transfer(transaction).partition();
        let term = self.partitions[partition].term;
        self.finished
            .retain(|(finished, _)| *finished != transaction);
        self.commit_alone(partition, delete_decision(transaction, term))
    }

    /// Ends the lock of an account as `asked` answers.
    pub(super) fn resolve(&mut self, account: usize, asked: Host) -> Result<(), String> {
        let partition = partition_of(account);
        let Some((transaction, change)) = self.partitions[partition].prepared_change(account)
        else {
            return Ok(());
        };
        let Some(is_committed) = self.read_decision(transaction, asked) else {
            return Ok(());
        };
        // The account must be unlocked first, and with it the whole branch.
        let host = self.leader(partition);
        self.branches.remove(&BranchKey { host, transaction });
        let term = self.partitions[partition].term;
        self.commit_alone(partition, end_lock(transaction, term, change, is_committed))
    }

    fn commit_alone(&mut self, partition: usize, commit: Commit) -> Result<(), String> {
        match self.commit(partition, vec![commit]) {
            CommitReply::Committed(_) => Ok(()),
            reply => Err(format!("a lock does not end: {reply:?}")),
        }
    }

    /// Whether a transaction has committed, by a host of the coordinating partition. `None` if it
    /// does not know.
    fn read_decision(&self, transaction: TransactionId, asked: Host) -> Option<bool> {
        let partition = &self.partitions[asked.partition];
        let outdated = partition
            .outdated_view
            .as_ref()
            .filter(|_| self.is_removed(Rule::LeaderDecides));
        let view = if self.leads(asked) {
            &partition.view
        } else {
            outdated?
        };
        let run = self.runs.get(&transaction).filter(|run| run.host == asked);
        let is_running = run.is_some_and(|run| match run.loss {
            Loss::Nothing => true,
            Loss::Client => !self.is_removed(Rule::RunningUntilDecided),
            Loss::Host => false,
        });
        let is_open = is_running && !self.is_removed(Rule::RunningIsOpen);
        (!is_open).then(|| view.decisions.contains_key(&transaction))
    }

    /// Lets the other host lead a partition. If the old leader has crashed, its memory is lost.
    pub(super) fn change_leader(&mut self, partition: usize, has_crashed: bool) {
        let old = self.leader(partition);
        self.partitions[partition].change_leader(has_crashed);
        if has_crashed {
            let runs = self.runs.iter().filter(|(_, run)| run.host == old);
            let lost: Vec<_> = runs.map(|(transaction, _)| *transaction).collect();
            for transaction in lost {
                self.lose(transaction, Loss::Host);
            }
            self.branches.retain(|key, _| key.host != old);
        }
        // The new leader restarts with the recorded decisions.
        let transfers = &self.transfers;
        let coordinator =
            |transaction: &TransactionId| transfers[usize::from(transaction.call)].partition();
        self.finished
            .retain(|(transaction, _)| coordinator(transaction) != partition);
    }
}

/// Both hosts of a partition.
fn hosts_of(partition: usize) -> [Host; 2] {
    [0, 1].map(|number| Host { partition, number })
}

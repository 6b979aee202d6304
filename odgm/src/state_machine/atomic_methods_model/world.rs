//! The state of all hosts and partitions, and what must always be true of it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::rc::Rc;

use super::events::{Event, Faults, Rule};
use super::partition::Partition;
use super::transaction::{Branch, BranchKey, Host, Loss, Run, TransactionId};
use super::transfers::{ACCOUNTS, PARTITIONS, Transfer};
use crate::records::{Commit, CommitReply};
use crate::state_machine::model_checker::EventModel;

/// The state of everything.
#[derive(Clone)]
pub(super) struct World {
    pub(super) partitions: [Partition; PARTITIONS],
    /// The calls of clients, who repeat them until they have an outcome.
    pub(super) transfers: Rc<[Transfer]>,
    pub(super) runs: BTreeMap<TransactionId, Run>,
    pub(super) branches: BTreeMap<BranchKey, Branch>,
    /// Branches that have followed a decision, with their partitions, as far as the coordinator
    /// knows.
    pub(super) finished: BTreeSet<(TransactionId, usize)>,
    /// Whether each decided call has succeeded.
    pub(super) outcomes: BTreeMap<u8, bool>,
    /// The balances after all committed transfers.
    pub(super) balances: [i32; ACCOUNTS],
    faults: Faults,
    removed_rule: Option<Rule>,
}

impl World {
    pub(super) fn new(
        balances: [i32; ACCOUNTS],
        transfers: &[Transfer],
        faults: Faults,
        removed_rule: Option<Rule>,
    ) -> Self {
        Self {
            partitions: std::array::from_fn(|number| Partition::new(number, &balances)),
            transfers: transfers.into(),
            runs: BTreeMap::new(),
            branches: BTreeMap::new(),
            finished: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            balances,
            faults,
            removed_rule,
        }
    }

    pub(super) fn is_removed(&self, rule: Rule) -> bool {
        self.removed_rule == Some(rule)
    }

    pub(super) fn transfer(&self, transaction: TransactionId) -> Transfer {
        self.transfers[usize::from(transaction.call)]
    }

    /// The host that leads a partition.
    pub(super) fn leader(&self, partition: usize) -> Host {
        Host {
            partition,
            number: self.partitions[partition].leader,
        }
    }

    pub(super) fn leads(&self, host: Host) -> bool {
        self.leader(host.partition) == host
    }

    /// Applies commits together, as an entry of the partition's current term.
    pub(super) fn commit(&mut self, partition: usize, mut commits: Vec<Commit>) -> CommitReply {
        let ignores_term = self.is_removed(Rule::SameTerm);
        let partition = &mut self.partitions[partition];
        for commit in commits.iter_mut().filter(|_| ignores_term) {
            commit.term = partition.term;
        }
        partition.apply(commits)
    }

    /// Checks that every account that can be read has the balance after all committed transfers,
    /// and after no other.
    fn check_accounts(&self) -> Result<(), String> {
        for (account, found) in self
            .partitions
            .iter()
            .flat_map(|partition| &partition.view.accounts)
        {
            let is_readable = found.locked_by.is_none() || self.is_removed(Rule::ReadsWait);
            let expected = self.balances[*account];
            if is_readable && found.balance != expected {
                return Err(format!(
                    "account {account} has {} instead of {expected}",
                    found.balance
                ));
            }
        }
        Ok(())
    }
}

impl EventModel for World {
    type Event = Event;

    fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for Partition {
            term,
            leader,
            view,
            outdated_view,
            ..
        } in &self.partitions
        {
            (term, leader, view, outdated_view).hash(&mut hasher);
        }
        (
            &self.runs,
            &self.branches,
            &self.finished,
            &self.outcomes,
            self.faults,
        )
            .hash(&mut hasher);
        hasher.finish()
    }

    fn next_events(&self) -> Vec<Event> {
        [
            self.next_calls(),
            self.next_commits(),
            self.next_recoveries(),
        ]
        .concat()
    }

    fn next_faults(&self) -> Vec<Event> {
        let mut events = Vec::new();
        if self.faults.lost_runs > 0 {
            // Without a call, it is as if the run had not begun.
            let runs = self
                .runs
                .iter()
                .filter(|(_, run)| run.calls > 0 && run.loss == Loss::Nothing);
            events.extend(runs.map(|(transaction, _)| Event::LoseRun(*transaction)));
        }
        if self.faults.lost_branches > 0 {
            let is_open = |key: &BranchKey, branch: &Branch| {
                !branch.is_prepared
                    && self.leads(key.host)
                    && self.runs.contains_key(&key.transaction)
            };
            let open = self
                .branches
                .iter()
                .filter(|(key, branch)| is_open(key, branch));
            events.extend(open.map(|(key, _)| Event::LoseBranch(*key)));
        }
        if self.faults.new_leaders > 0 {
            for partition in 0..PARTITIONS {
                events.push(Event::ChangeLeader {
                    partition,
                    has_crashed: false,
                });
                events.push(Event::ChangeLeader {
                    partition,
                    has_crashed: true,
                });
            }
        }
        events
    }

    fn step(&mut self, event: &Event) -> Result<(), String> {
        match *event {
            Event::Begin { call } => self.begin(call),
            Event::Call(transaction) => self.call(transaction),
            Event::Yield(transaction) => self.restart(transaction),
            Event::Prepare {
                transaction,
                partition,
            } => self.prepare_branch(transaction, partition),
            Event::PrepareLate(key) => {
                self.prepare(key, false);
            }
            Event::Propose(transaction) => self.propose(transaction)?,
            Event::Decide(transaction) => self.decide(transaction)?,
            Event::Finish { transaction, host } => self.finish(transaction, host),
            Event::DeleteRecord(transaction) => self.delete_record(transaction)?,
            Event::Ask { account, host } => self.resolve(account, host)?,
            Event::Unlock(key) => {
                self.branches.remove(&key);
            }
            Event::LoseRun(transaction) => {
                self.faults.lost_runs -= 1;
                self.lose(transaction, Loss::Client);
            }
            Event::LoseBranch(key) => {
                self.faults.lost_branches -= 1;
                self.branches.remove(&key);
            }
            Event::ChangeLeader {
                partition,
                has_crashed,
            } => {
                self.faults.new_leaders -= 1;
                self.change_leader(partition, has_crashed);
            }
        }
        self.check_accounts()
    }

    fn check_rest(&self) -> Result<(), String> {
        if self.outcomes.len() < self.transfers.len() {
            return Err(format!("only these calls have ended: {:?}", self.outcomes));
        }
        if let Some(run) = self.runs.keys().next() {
            return Err(format!("{run:?} does not end"));
        }
        for Partition { view, .. } in &self.partitions {
            if !view.decisions.is_empty()
                || view
                    .accounts
                    .values()
                    .any(|account| account.locked_by.is_some())
            {
                return Err(format!("something remains: {view:?}"));
            }
        }
        Ok(())
    }
}

//! The hosts, clients and messages of the model, and what each event does to them.

mod next_events;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::rc::Rc;

use bytes::Bytes;

use super::events::{ClientCall, Event, Faults, Rule, RunKey};
use super::guest;
use super::guest::{ACCOUNTS, Answer, Next, Outcome};
use super::partition::{Partition, continues, read};
use super::run::{AwaitedCall, Call, Run};
use crate::records::{
    BeginLock, Commit, CommitReply, LockChange, NewInputs, Rejection, StoredOutcome,
};

/// No run and no message lives longer than this.
const TICK_MS: u64 = 200;

/// The state of everything.
#[derive(Clone)]
pub(crate) struct World {
    partitions: [Partition; ACCOUNTS],
    first_balances: [i32; ACCOUNTS],
    client_calls: Rc<[Call]>,
    runs: BTreeMap<RunKey, Run>,
    late_messages: BTreeSet<Call>,
    /// All outcomes that were ever stored.
    outcomes: BTreeMap<Call, Outcome>,
    /// The calls that have left a turn, by id.
    sent: BTreeMap<Rc<str>, Call>,
    /// The newest code.
    revision: u64,
    now_ms: u64,
    faults: Faults,
    removed_rule: Option<Rule>,
}

impl World {
    pub(crate) fn new(
        balances: [i32; ACCOUNTS],
        calls: &[ClientCall],
        faults: Faults,
        removed_rule: Option<Rule>,
    ) -> Self {
        let call = |(age, call): (usize, &ClientCall)| {
            let ClientCall { account, method } = *call;
            Call {
                id: age.to_string().into(),
                account,
                method,
                age,
            }
        };
        Self {
            partitions: balances.map(Partition::new),
            first_balances: balances,
            client_calls: calls.iter().enumerate().map(call).collect(),
            runs: BTreeMap::new(),
            late_messages: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            sent: BTreeMap::new(),
            revision: 1,
            now_ms: 0,
            faults,
            removed_rule,
        }
    }

    /// Two worlds with the same number have the same future.
    pub(crate) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.partitions
            .iter()
            .for_each(|partition| (partition.term, partition.fingerprint).hash(&mut hasher));
        (&self.runs, &self.late_messages, &self.outcomes, &self.sent).hash(&mut hasher);
        (self.revision, self.now_ms, self.faults).hash(&mut hasher);
        hasher.finish()
    }

    /// Lets an event happen.
    ///
    /// # Errors
    /// A rule was broken.
    pub(crate) fn step(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Start(call) => self.start(call),
            Event::Resume { account } => self.resume(*account),
            Event::Continue(key) => self.continue_run(*key)?,
            Event::Yield(key) => self.restart(*key)?,
            Event::Cancel(key) => self.cancel(*key)?,
            Event::Repeat(key) => self.repeat_message(*key),
            Event::Lose(key) => {
                self.faults.lost_runs -= u8::from(!self.is_stale(*key));
                self.runs.remove(key);
            }
            Event::LoseMessage(call) => drop(self.late_messages.remove(call)),
            Event::NewTerm { account } => {
                self.faults.new_terms -= 1;
                self.partitions[*account].term += 1;
            }
            Event::Deploy => {
                self.faults.deployments -= 1;
                self.revision += 1;
                for partition in &mut self.partitions {
                    partition.begin_revision(self.revision, self.now_ms);
                }
            }
            Event::Tick => {
                self.faults.ticks -= 1;
                self.now_ms += TICK_MS;
                self.runs.clear();
                self.late_messages.clear();
            }
        }
        Ok(())
    }

    /// Checks that the balances are what the clients were answered, and that nothing is locked.
    ///
    /// # Errors
    /// They are not.
    pub(crate) fn check_rest(&self) -> Result<(), String> {
        let mut expected = self.first_balances;
        for call in &*self.client_calls {
            let outcome = self
                .outcomes
                .get(call)
                .ok_or_else(|| format!("{call:?} has no outcome"))?;
            let changes = outcome.unwrap_or_default();
            expected
                .iter_mut()
                .zip(changes)
                .for_each(|(balance, change)| *balance += change);
        }
        let balances: [i32; ACCOUNTS] =
            std::array::from_fn(|account| self.partitions[account].balance());
        let sum = |balances: &[i32]| balances.iter().sum::<i32>();
        if balances != expected || sum(&balances) != sum(&self.first_balances) {
            return Err(format!(
                "the balances are {balances:?}, and by the answers {expected:?}"
            ));
        }
        match self.partitions.iter().find_map(Partition::object_lock) {
            Some(lock) => Err(format!("{lock:?} remains")),
            None => Ok(()),
        }
    }

    fn is_removed(&self, rule: Rule) -> bool {
        self.removed_rule == Some(rule)
    }

    fn is_stale(&self, key: RunKey) -> bool {
        self.partitions[key.account].term != key.term
    }

    fn current_run(&self, account: usize) -> Option<&Run> {
        self.runs.get(&RunKey {
            account,
            term: self.partitions[account].term,
        })
    }

    /// The outcome of a call, if it is stored.
    fn outcome(&self, call: &Call) -> Option<StoredOutcome> {
        self.partitions[call.account].outcome(call)
    }

    /// A host may begin although the account is locked. Then `apply` rejects the turn.
    fn start(&mut self, call: &Call) {
        self.late_messages.remove(call);
        let partition = &self.partitions[call.account];
        let key = RunKey {
            account: call.account,
            term: partition.term,
        };
        let run = Run::new(
            call.clone(),
            self.revision,
            partition.tag(),
            partition.balance(),
        );
        self.runs.insert(key, run);
    }

    fn resume(&mut self, account: usize) {
        let partition = &self.partitions[account];
        let Some(lock) = partition.object_lock() else {
            return;
        };
        let mut run = Run::resume(
            account,
            lock,
            &partition.inputs(),
            partition.tag(),
            partition.balance(),
        );
        if self.is_removed(Rule::SameInputs) {
            run.recorded.clear();
        }
        if self.is_removed(Rule::SameCode) {
            run.revision = self.revision;
        }
        self.runs.insert(
            RunKey {
                account,
                term: partition.term,
            },
            run,
        );
    }

    fn continue_run(&mut self, key: RunKey) -> Result<(), String> {
        let Some(mut run) = self.runs.remove(&key) else {
            return Ok(());
        };
        if let Some(AwaitedCall { call, .. }) = run.awaits.take()
            && let Some(stored) = self.outcome(&call)
        {
            run.answers.push(Answer::Called(read(&call, &stored)?));
        }
        loop {
            let Run {
                call,
                revision,
                balance,
                answers,
                ..
            } = &run;
            match guest::run(call.account, call.method, *revision, *balance, answers) {
                Next::Read(account) => run.read(self.partitions[account].balance()),
                Next::Call { account, method } => return self.send(key, run, account, method),
                Next::End(outcome) => return self.end(key, &run, outcome),
            }
        }
    }

    /// Sends a call if the account is locked. Otherwise the run ends, and its call runs again.
    fn send(
        &mut self,
        key: RunKey,
        mut run: Run,
        account: usize,
        method: usize,
    ) -> Result<(), String> {
        if !self.prepare_effect(key, &mut run)? {
            return Ok(());
        }
        let partition = &self.partitions[key.account];
        let is_locked = partition
            .object_lock()
            .is_some_and(|lock| Some(lock.id) == run.lock_id);
        if !is_locked && !self.is_removed(Rule::LockBeforeEffects) {
            return Err(format!("an effect leaves {run:?} without a lock"));
        }
        let call = run.next_call(account, method);
        if let Some(earlier) = self.sent.insert(call.id.clone(), call.clone())
            && earlier != call
        {
            return Err(format!("{call:?} was {earlier:?} in an earlier run"));
        }
        run.awaits = Some(AwaitedCall {
            call,
            may_yield: run.can_restart(),
            is_given_back: false,
        });
        self.runs.insert(key, run);
        Ok(())
    }

    /// Locks the account, and stores the inputs. Returns whether an effect may leave.
    fn prepare_effect(&mut self, key: RunKey, run: &mut Run) -> Result<bool, String> {
        let inputs = Bytes::from(std::mem::take(&mut run.new_inputs));
        if self.is_removed(Rule::LockBeforeEffects) || (run.lock_id.is_some() && inputs.is_empty())
        {
            return Ok(!self.is_stale(key)); // the leader has a lease
        }
        let id = run.lock_id.unwrap_or_else(|| self.unused_lock_id());
        let change = match run.lock_id.replace(id) {
            Some(id) => LockChange::AddInputs(NewInputs { id, inputs }),
            None => LockChange::Begin(BeginLock {
                id,
                message: None,
                turn: run.stored_turn(),
                inputs,
                outcome: None,
            }),
        };
        let record = Partition::record(key.term, run.revision, run.base, &run.call);
        let reply = self.commit(
            key.account,
            Commit {
                lock_change: Some(change),
                ..record
            },
        )?;
        Ok(matches!(reply, CommitReply::Committed(_)))
    }

    /// Commits what the turn wrote, with its outcome.
    fn end(&mut self, key: RunKey, run: &Run, outcome: Outcome) -> Result<(), String> {
        let own_change = outcome.map_or(0, |changes| changes[key.account]);
        let balance = (own_change != 0).then_some(run.balance + own_change);
        let record = Partition::record(key.term, run.revision, run.base, &run.call);
        let record = Partition::end(record, &run.call, outcome, balance);
        let record = Commit {
            lock_change: run.lock_id.map(LockChange::End),
            ..record
        };
        match self.commit(key.account, record)? {
            CommitReply::Committed(_) => self.add_outcome(&run.call, outcome),
            CommitReply::Duplicate(stored) => read(&run.call, &stored).map(drop),
            CommitReply::Rejected(_) => Ok(()),
        }
    }

    /// Gives up the lock. The call of the run restarts later, together with its callers if they
    /// can.
    fn restart(&mut self, key: RunKey) -> Result<(), String> {
        let Some(run) = self.runs.remove(&key) else {
            return Ok(());
        };
        let record = Partition::record(key.term, run.revision, run.base, &run.call);
        let record = Commit {
            lock_change: run.lock_id.map(LockChange::End),
            ..record
        };
        if !matches!(self.commit(key.account, record)?, CommitReply::Committed(_)) {
            return Ok(());
        }
        if let Some(awaited) = run.awaits {
            self.sent.remove(&awaited.call.id);
        }
        let callers_yield = !self.is_removed(Rule::CallersYield);
        for awaited in self
            .runs
            .values_mut()
            .filter_map(|caller| caller.awaits.as_mut())
        {
            awaited.is_given_back |= callers_yield && awaited.may_yield && awaited.call == run.call;
        }
        Ok(())
    }

    /// See `Partition::cancel_call`.
    fn cancel(&mut self, key: RunKey) -> Result<(), String> {
        self.faults.cancellations = self.faults.cancellations.saturating_sub(1);
        let Some(run) = self.runs.get_mut(&key) else {
            return Ok(());
        };
        let Some(AwaitedCall { call, .. }) = run.awaits.clone() else {
            return Ok(());
        };
        if self.removed_rule == Some(Rule::StoredCancellation) {
            run.awaits = None;
            run.answers.push(Answer::Called(None));
            return Ok(());
        }
        let callee = &self.partitions[call.account];
        let record = Partition::record(callee.term, callee.revision(), callee.tag(), &call);
        let record = Commit {
            ignores_version: true,
            ..Partition::end(record, &call, None, None)
        };
        match self.commit(call.account, record)? {
            CommitReply::Committed(_) => self.add_outcome(&call, None),
            // The call has effects of its own. The caller is finished by a later run.
            CommitReply::Rejected(Rejection::Locked) => {
                self.runs.remove(&key);
                Ok(())
            }
            other => Err(format!("{call:?} is not cancelled: {other:?}")),
        }
    }

    fn repeat_message(&mut self, key: RunKey) {
        self.faults.repeated_messages -= 1;
        let can_still_yield = self.is_removed(Rule::OnlyFirstMessageYields);
        if let Some(awaited) = self.runs.get_mut(&key).and_then(|run| run.awaits.as_mut()) {
            awaited.may_yield &= can_still_yield;
            self.late_messages.insert(awaited.call.clone());
        }
    }

    fn add_outcome(&mut self, call: &Call, outcome: Outcome) -> Result<(), String> {
        match self.outcomes.insert(call.clone(), outcome) {
            None => Ok(()),
            Some(earlier) => Err(format!(
                "{call:?} took effect twice: {earlier:?}, {outcome:?}"
            )),
        }
    }

    fn unused_lock_id(&self) -> u64 {
        let of_partitions = self
            .partitions
            .iter()
            .filter_map(|partition| Some(partition.object_lock()?.id));
        let used: BTreeSet<u64> = of_partitions
            .chain(self.runs.values().filter_map(|run| run.lock_id))
            .collect();
        (1..=used.len() as u64 + 1)
            .find(|id| !used.contains(id))
            .unwrap_or_default()
    }

    /// Applies a commit, and checks that it leaves an account alone that another turn has locked.
    fn commit(&mut self, account: usize, record: Commit) -> Result<CommitReply, String> {
        let partition = &mut self.partitions[account];
        let lock = partition
            .object_lock()
            .filter(|lock| !continues(&record, lock))
            .cloned();
        let before = partition.tag();
        if lock.is_some() && self.removed_rule == Some(Rule::OnlyHolderCommits) {
            return Ok(partition.apply_without_locks(record, self.now_ms));
        }
        let reply = partition.apply(record, self.now_ms);
        if lock.is_some() && (partition.object_lock() != lock.as_ref() || partition.tag() != before)
        {
            return Err(format!(
                "another turn than {lock:?} has changed its account"
            ));
        }
        Ok(reply)
    }
}

//! Which events and faults can happen next in a state of the model.

use std::collections::BTreeSet;

use super::{TICK_MS, World};
use crate::locks::model::events::{Event, Rule, RunKey};
use crate::locks::model::guest::ACCOUNTS;
use crate::locks::model::partition::{NESTED_RETENTION_MS, Partition};
use crate::locks::model::run::{AwaitedCall, Call, Run};

impl World {
    /// What can happen next without a fault. Empty if all calls are finished.
    pub(crate) fn next_events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for account in 0..ACCOUNTS {
            if self.current_run(account).is_some() {
                continue;
            }
            if self.partitions[account].object_lock().is_some() {
                events.push(Event::Resume { account });
            }
            events.extend(self.waiting_calls(account).into_iter().map(Event::Start));
        }
        for (key, run) in &self.runs {
            match &run.awaits {
                Some(awaited) if self.outcome(&awaited.call).is_none() => {
                    events.extend(self.end_of_wait(*key, run, awaited));
                }
                _ => events.push(Event::Continue(*key)),
            }
            if self.is_stale(*key) {
                events.push(Event::Lose(*key));
            }
        }
        events.extend(self.late_messages.iter().cloned().map(Event::LoseMessage));
        events
    }

    /// The faults that can happen next.
    pub(crate) fn next_faults(&self) -> Vec<Event> {
        let faults = &self.faults;
        let mut events = Vec::new();
        for (key, run) in &self.runs {
            // Without a lock, it is as if the run had not begun.
            if faults.lost_runs > 0 && run.lock_id.is_some() && !self.is_stale(*key) {
                events.push(Event::Lose(*key));
            }
            if faults.new_terms > 0 && !self.is_stale(*key) {
                events.push(Event::NewTerm {
                    account: key.account,
                });
            }
            let is_sent = |awaited: &&AwaitedCall| {
                !awaited.is_given_back && self.outcome(&awaited.call).is_none()
            };
            let Some(awaited) = run.awaits.as_ref().filter(is_sent) else {
                continue;
            };
            if faults.cancellations > 0 {
                events.push(Event::Cancel(*key));
            }
            if faults.repeated_messages > 0 && !self.late_messages.contains(&awaited.call) {
                events.push(Event::Repeat(*key));
            }
        }
        if faults.deployments > 0 {
            events.push(Event::Deploy);
        }
        if faults.ticks > 0 && self.can_tick() {
            events.push(Event::Tick);
        }
        events
    }

    /// The calls that an account's leader has received, or may receive.
    fn waiting_calls(&self, account: usize) -> BTreeSet<Call> {
        let of_clients = self
            .client_calls
            .iter()
            .filter(|call| !self.outcomes.contains_key(*call));
        let awaited = self.runs.values().filter_map(|run| run.awaits.as_ref());
        let nested = awaited
            .filter(|awaited| !awaited.is_given_back)
            .map(|awaited| &awaited.call);
        let calls = of_clients.chain(nested).chain(&self.late_messages);
        calls
            .filter(|call| call.account == account && self.outcome(call).is_none())
            .cloned()
            .collect()
    }

    /// The turn of another call that runs in the callee's account and waits for others.
    fn turn_before(&self, awaited: &AwaitedCall) -> Option<&Run> {
        let before = self.current_run(awaited.call.account)?;
        let is_own = before.call == awaited.call;
        let counts_own = self.is_removed(Rule::NoYieldToItself) && before.is_resumed;
        (before.awaits.is_some() && (!is_own || counts_own)).then_some(before)
    }

    /// How a run stops waiting for a call that has no outcome. `None` if it waits until the call
    /// has one. See `host/src/mailbox/wait_die.rs`.
    fn end_of_wait(&self, key: RunKey, run: &Run, awaited: &AwaitedCall) -> Option<Event> {
        if awaited.is_given_back {
            return Some(Event::Yield(key));
        }
        let before = self.turn_before(awaited)?;
        if awaited.may_yield {
            let precedes = !before.can_restart() || before.call.age < run.call.age;
            return (precedes || !self.is_removed(Rule::LimitedWait)).then_some(Event::Yield(key));
        }
        // Only if neither of the two turns can restart, the call waits until its time is over.
        let other_may_yield = before.awaits.as_ref().is_some_and(|other| other.may_yield);
        (!other_may_yield).then_some(Event::Cancel(key))
    }

    /// Whether the durable turns can still run again when the time has passed: the callees'
    /// outcomes must be stored until then.
    fn can_tick(&self) -> bool {
        let mut locks = self.partitions.iter().filter_map(Partition::object_lock);
        locks.all(|lock| self.now_ms + 2 * TICK_MS <= lock.begun_ms + NESTED_RETENTION_MS)
    }
}

//! Runs small cases in every possible order of events. No order has a wrong result, and from every
//! state all calls can still be finished.

use std::collections::HashSet;

use super::model::{ACCOUNTS, BOTH, CHAIN, CHOICE, ClientCall, DIRECT, Event, Faults, Rule, World};
use crate::state_machine::model_checker::{EventModel, States};

/// Clients' calls, with the faults that may happen meanwhile.
#[derive(Clone, Copy)]
struct Case {
    balances: [i32; ACCOUNTS],
    calls: &'static [ClientCall],
    faults: Faults,
}

impl Case {
    /// Runs the case in every order. See [`States::explore`].
    fn explore(&self, removed_rule: Option<Rule>) -> Result<States<Event>, String> {
        States::explore(World::new(
            self.balances,
            self.calls,
            self.faults,
            removed_rule,
        ))
    }
}

impl EventModel for World {
    type Event = Event;

    fn fingerprint(&self) -> u64 {
        self.fingerprint()
    }

    fn next_events(&self) -> Vec<Event> {
        self.next_events()
    }

    fn next_faults(&self) -> Vec<Event> {
        self.next_faults()
    }

    fn step(&mut self, event: &Event) -> Result<(), String> {
        self.step(event)
    }

    fn check_rest(&self) -> Result<(), String> {
        self.check_rest()
    }
}

const fn call(account: usize, method: usize) -> ClientCall {
    ClientCall { account, method }
}

const NO_FAULTS: Faults = Faults {
    lost_runs: 0,
    new_terms: 0,
    cancellations: 0,
    repeated_messages: 0,
    deployments: 0,
    ticks: 0,
};

/// Only one of two payments is possible, and the first one is a chain of calls.
const COMPETITION: Case = Case {
    balances: [3, 0, 0],
    calls: &[call(0, CHAIN), call(0, DIRECT)],
    faults: Faults {
        lost_runs: 2,
        new_terms: 1,
        cancellations: 1,
        ..NO_FAULTS
    },
};
/// Two turns wait for each other. One of them calls two accounts.
const DEADLOCK: Case = Case {
    balances: [2, 2, 2],
    calls: &[call(0, CHAIN), call(2, BOTH)],
    faults: Faults {
        lost_runs: 1,
        new_terms: 1,
        ..NO_FAULTS
    },
};
/// Each of three turns waits for the next one.
const CIRCLE: Case = Case {
    balances: [2, 2, 2],
    calls: &[call(0, DIRECT), call(1, DIRECT), call(2, DIRECT)],
    faults: Faults {
        lost_runs: 1,
        new_terms: 1,
        ..NO_FAULTS
    },
};
/// A turn decides by a balance that another turn changes.
const DECISION: Case = Case {
    balances: [2, 0, 2],
    calls: &[call(0, CHOICE), call(2, DIRECT)],
    faults: Faults {
        lost_runs: 2,
        repeated_messages: 1,
        ..NO_FAULTS
    },
};
/// New code answers the second call differently.
const DEPLOYMENT: Case = Case {
    balances: [2, 2, 0],
    calls: &[call(0, CHAIN), call(1, DIRECT)],
    faults: Faults {
        lost_runs: 1,
        repeated_messages: 1,
        deployments: 1,
        ..NO_FAULTS
    },
};

#[test]
#[ignore = "slow"]
fn no_order_of_events_is_wrong_or_stuck() {
    let mut count = 0;
    let mut kinds = HashSet::new();
    for case in [COMPETITION, DEADLOCK, CIRCLE, DECISION, DEPLOYMENT] {
        let states = case
            .explore(None)
            .unwrap_or_else(|problem| panic!("{problem}"));
        count += states.count();
        kinds.extend(states.kinds);
    }
    assert!(count > 150_000, "{count} states");
    assert_eq!(kinds.len(), 10, "each kind of event happens, except ticks");
}

/// The cases find a wrong result as soon as the hosts or `apply` break a rule.
#[test]
#[ignore = "slow"]
fn each_rule_is_needed() {
    for (rule, case) in [
        (Rule::LockBeforeEffects, COMPETITION),
        (Rule::OnlyHolderCommits, COMPETITION),
        (Rule::SameInputs, DECISION),
        (Rule::SameCode, DEPLOYMENT),
        (Rule::StoredCancellation, COMPETITION),
        (Rule::OnlyFirstMessageYields, DEPLOYMENT),
        (Rule::NoYieldToItself, COMPETITION),
        (Rule::CallersYield, DEADLOCK),
        (Rule::LimitedWait, DEPLOYMENT),
    ] {
        assert!(case.explore(Some(rule)).is_err(), "{rule:?} can be removed");
    }
}

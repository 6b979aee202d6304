//! Random histories: the checker detects the bugs of a simulated register, and agrees with trying
//! every order.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::tests::{START, op, value};
use super::*;
use crate::seed;

use Action::{Add, CompareAndSet, Read};
use Outcome::{Failed, Mismatch, Unknown};

/// A bug that a register shows once in a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bug {
    /// Acknowledges an addition and drops it.
    LostUpdate,
    /// Adds twice and acknowledges one.
    DoubledIncrement,
    /// Reads the state before the last acknowledgement.
    StaleRead,
    /// Returns a value that was never written.
    Invented,
    /// Reports a failure for an operation that took effect.
    FalseFailure,
    /// Lets a compare-and-set succeed on an older version.
    BlindSet,
}

const BUGS: [Bug; 6] = [
    Bug::LostUpdate,
    Bug::DoubledIncrement,
    Bug::StaleRead,
    Bug::Invented,
    Bug::FalseFailure,
    Bug::BlindSet,
];

/// The parameters of a simulated run.
struct Run {
    clients: u32,
    operations: usize,
    unknown: f64,
    /// Whether clients see versions too.
    versions: bool,
}

/// A client in the middle of an operation.
struct Client {
    last: State,
    operation: Operation,
    effect: u64,
}

/// Simulates sequential clients of one register. Each operation takes effect at a random moment,
/// and these moments define the true order. If there is a `bug`, it occurs once, in the middle of
/// the run.
fn simulate(rng: &mut StdRng, run: &Run, bug: Option<Bug>) -> Vec<Operation> {
    let mut register = START;
    // acknowledged states, by the time from which a read must show them or later ones
    let mut acknowledged: Vec<(u64, State)> = vec![(0, START)];
    let mut history: Vec<Operation> = Vec::new();
    // operations with an unknown outcome that have not taken effect yet
    let mut late: Vec<(u64, Action)> = Vec::new();
    let mut clients: Vec<_> = (0..run.clients)
        .map(|client| invoke(rng, client, 0, START))
        .collect();
    let mut bug = bug;
    while history.len() < run.operations {
        let next = (0..clients.len())
            .min_by_key(|&at| clients[at].effect)
            .expect("there are clients");
        late.sort_by_key(|(effect, _)| std::cmp::Reverse(*effect));
        while late
            .last()
            .is_some_and(|(effect, _)| *effect < clients[next].effect)
        {
            let (_, action) = late.pop().expect("it was there");
            apply(&mut register, action);
        }
        let Client {
            last,
            mut operation,
            effect,
        } = std::mem::replace(
            &mut clients[next],
            Client {
                last: START,
                operation: op(0, 0, Read, Failed),
                effect: 0,
            },
        );
        if operation.action != Read && rng.random_bool(run.unknown) {
            if rng.random_bool(0.5) {
                late.push((effect + rng.random_range(0..3_000), operation.action));
            }
            operation.outcome = Unknown;
        } else if rng.random_bool(run.unknown) {
            operation.outcome = Failed;
        } else {
            let floor = acknowledged.partition_point(|(time, _)| *time < operation.invoked);
            let stale = acknowledged[..floor]
                .iter()
                .map(|(_, state)| *state)
                .max_by_key(|state| state.version);
            let strikes = bug.filter(|_| history.len() > run.operations / 2);
            let struck = strikes
                .and_then(|bug| strike(bug, &mut register, &operation, stale.unwrap_or(START)));
            bug = bug.filter(|_| struck.is_none());
            operation.outcome = struck.unwrap_or_else(|| apply(&mut register, operation.action));
            acknowledged.push((operation.completed, register));
            acknowledged.sort_by_key(|(time, _)| *time);
        }
        let observed = if matches!(operation.outcome, Outcome::Done(_)) {
            register
        } else {
            last
        };
        let begin = operation.completed + rng.random_range(0..50);
        clients[next] = invoke(rng, operation.client, begin, observed);
        if let (Outcome::Done(seen), false) = (&mut operation.outcome, run.versions) {
            seen.version = None;
        }
        history.push(operation);
    }
    assert!(bug.is_none(), "the bug struck");
    history
}

fn invoke(rng: &mut StdRng, client: u32, now: u64, last: State) -> Client {
    let action = match rng.random_range(0..10) {
        0..4 => Read,
        4..8 => Add(1),
        _ => CompareAndSet {
            version: last.version,
            value: rng.random_range(1..1_000_000),
        },
    };
    let invoked = now + 1;
    let effect = invoked + rng.random_range(1..200);
    let completed = effect + rng.random_range(1..200);
    Client {
        last,
        operation: Operation {
            client,
            invoked,
            completed,
            action,
            outcome: Unknown,
        },
        effect,
    }
}

/// Applies an action to a correct register, and returns its response.
fn apply(register: &mut State, action: Action) -> Outcome {
    match action {
        Read => {}
        Add(by) => {
            *register = State {
                value: register.value + by,
                version: register.version + 1,
            }
        }
        CompareAndSet { version, .. } if version != register.version => return Mismatch,
        CompareAndSet { value, .. } => {
            *register = State {
                value,
                version: register.version + 1,
            }
        }
    }
    Outcome::Done(Seen::all(*register))
}

/// The same for a register with a bug. `None` if the bug does not affect this operation.
fn strike(bug: Bug, register: &mut State, operation: &Operation, stale: State) -> Option<Outcome> {
    let before = *register;
    match (bug, operation.action) {
        (Bug::LostUpdate, Add(_)) => {
            let observed = apply(register, operation.action);
            *register = before;
            Some(observed)
        }
        (Bug::DoubledIncrement, Add(_)) => {
            let observed = apply(register, operation.action);
            apply(register, operation.action);
            Some(observed)
        }
        (Bug::StaleRead, Read) if stale.version > 0 && stale.value != 0 => Some(value(0)),
        (Bug::Invented, Read) => Some(value(before.value + 10_000_000)),
        (Bug::FalseFailure, Add(_)) => {
            apply(register, operation.action);
            Some(Failed)
        }
        (Bug::BlindSet, CompareAndSet { version, value }) if version < before.version => {
            Some(apply(
                register,
                CompareAndSet {
                    version: before.version,
                    value,
                },
            ))
        }
        _ => None,
    }
}

#[test]
#[ignore = "slow"]
fn correct_register_is_always_accepted() {
    let mut rng = seed::rng("correct_register_is_always_accepted");
    for round in 0..300 {
        let clients = rng.random_range(1..20);
        let operations = rng.random_range(1..400);
        let unknown = [0.0, 0.02, 0.2][round % 3];
        let run = Run {
            clients,
            operations,
            unknown,
            versions: true,
        };
        let history = simulate(&mut rng, &run, None);
        check(START, &history).unwrap_or_else(|violation| panic!("round {round}: {violation}"));
        // responses without versions, and fewer clients: the search has more to try
        let run = Run {
            clients: clients.min(6),
            operations,
            unknown: unknown.min(0.02),
            versions: false,
        };
        let history = simulate(&mut rng, &run, None);
        check(START, &history).unwrap_or_else(|violation| panic!("round {round}: {violation}"));
    }
}

#[test]
#[ignore = "slow"]
fn every_bug_is_detected() {
    let mut rng = seed::rng("every_bug_is_detected");
    for round in 0..50 {
        for bug in BUGS {
            let run = Run {
                clients: rng.random_range(2..17),
                operations: 300,
                unknown: 0.0,
                versions: true,
            };
            let history = simulate(&mut rng, &run, Some(bug));
            let violation =
                check(START, &history).expect_err(&format!("round {round}: {bug:?} was not seen"));
            assert!(violation.is_certain, "round {round}: {bug:?}: {violation}");
        }
    }
}

/// Lost updates are excluded: a following operation with an unknown outcome can mask one.
#[test]
#[ignore = "slow"]
fn bugs_are_detected_among_unknown_outcomes() {
    let mut rng = seed::rng("bugs_are_detected_among_unknown_outcomes");
    for round in 0..30 {
        for bug in [Bug::StaleRead, Bug::Invented] {
            let run = Run {
                clients: 16,
                operations: 600 * (1 + round % 10),
                unknown: 0.05,
                versions: true,
            };
            let history = simulate(&mut rng, &run, Some(bug));
            let violation =
                check(START, &history).expect_err(&format!("round {round}: {bug:?} was not seen"));
            assert!(violation.is_certain, "round {round}: {bug:?}: {violation}");
        }
    }
}

/// The number of visited positions grows with the operations, not with their permutations.
#[test]
#[ignore = "slow"]
fn long_histories_take_few_positions() {
    let mut rng = seed::rng("long_histories_take_few_positions");
    for unknown in [0.0, 0.01, 0.05] {
        let run = Run {
            clients: 16,
            operations: 8_000,
            unknown,
            versions: true,
        };
        let history = simulate(&mut rng, &run, None);
        let positions = check(START, &history).unwrap_or_else(|violation| panic!("{violation}"));
        println!(
            "unknown {unknown}: {positions} positions for {} operations",
            history.len()
        );
        assert!(
            positions < 20 * history.len(),
            "unknown {unknown}: {positions} positions"
        );
    }
}

/// On small random histories, valid and invalid, the search agrees with brute force.
#[test]
#[ignore = "slow"]
fn search_agrees_with_trying_every_order() {
    let mut rng = seed::rng("search_agrees_with_trying_every_order");
    let mut right = 0;
    let mut wrong = 0;
    for round in 0..20_000 {
        let count = rng.random_range(1..6);
        let history: Vec<_> = (0..count).map(|_| any_operation(&mut rng)).collect();
        let expected = brute_force(START, &history, (1 << count) - 1);
        let found = check(START, &history).is_ok();
        assert_eq!(found, expected, "round {round}: {history:#?}");
        *if expected { &mut right } else { &mut wrong } += 1;
    }
    assert!(
        right > 1_000 && wrong > 1_000,
        "{right} right, {wrong} wrong: both kinds are tried"
    );
}

fn any_operation(rng: &mut StdRng) -> Operation {
    let invoked = rng.random_range(0..12);
    let completed = invoked + rng.random_range(0..8);
    let action = match rng.random_range(0..4) {
        0 => Read,
        1 => Add(rng.random_range(1..3)),
        2 => Add(1),
        _ => CompareAndSet {
            version: rng.random_range(0..3),
            value: rng.random_range(0..3),
        },
    };
    let seen = Seen {
        value: rng.random_bool(0.8).then(|| rng.random_range(0..4)),
        version: rng.random_bool(0.6).then(|| rng.random_range(0..4)),
    };
    let outcome = match (rng.random_range(0..8), action) {
        (0, _) => Failed,
        (1 | 2, _) => Unknown,
        (3, CompareAndSet { .. }) => Mismatch,
        _ => Outcome::Done(seen),
    };
    op(invoked, completed, action, outcome)
}

/// Whether the operations in the bit set `left` have a valid order. Tries all orders, without a
/// cache.
fn brute_force(state: State, history: &[Operation], left: u32) -> bool {
    let is_left = |at: usize| left & (1 << at) != 0;
    let must = |one: &Operation| !matches!(one.outcome, Failed | Unknown);
    let rest = || (0..history.len()).filter(|&at| is_left(at));
    if rest().all(|at| !must(&history[at])) {
        return true;
    }
    rest().any(|at| {
        let one = history[at];
        let comes_too_late =
            rest().any(|other| must(&history[other]) && history[other].completed < one.invoked);
        if one.outcome == Failed || comes_too_late {
            return false;
        }
        let mut after = state;
        let observed = apply(&mut after, one.action);
        let fits = match (one.outcome, observed) {
            (Unknown, _) => true,
            (Mismatch, observed) => observed == Mismatch,
            (Outcome::Done(seen), Outcome::Done(all)) => {
                (seen.value.is_none() || seen.value == all.value)
                    && (seen.version.is_none() || seen.version == all.version)
            }
            _ => false,
        };
        let after = if one.outcome == Mismatch {
            state
        } else {
            after
        };
        fits && brute_force(after, history, left & !(1 << at))
    })
}

/// The same seed gives the same run, so a failure can be reproduced.
#[test]
#[ignore = "slow"]
fn runs_can_be_repeated() {
    let run = Run {
        clients: 5,
        operations: 100,
        unknown: 0.1,
        versions: true,
    };
    let twice = [0, 0].map(|_| simulate(&mut StdRng::seed_from_u64(7), &run, None));
    assert_eq!(twice[0], twice[1]);
}

//! Simulates accounts that pay each other, with faults in random order. Each payment takes effect
//! once or not at all, and its answer says which.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;

use super::model::{ACCOUNTS, CLIENT_METHODS, ClientCall, Faults, World};

/// The faults of one simulation have no other limit than its length.
const FAULTS: Faults = Faults {
    lost_runs: u8::MAX,
    new_terms: u8::MAX,
    cancellations: u8::MAX,
    repeated_messages: u8::MAX,
    deployments: u8::MAX,
    ticks: u8::MAX,
};
const EVENTS_MAX: usize = 200;
/// Events until all calls are finished once the faults end.
const LAST_EVENTS_MAX: usize = 20_000;

/// Selects one of the events that can happen next.
#[derive(Debug, Clone, Copy)]
struct Choice {
    is_fault: bool,
    /// Modulo their number.
    which: u16,
}

fn choice() -> impl Strategy<Value = Choice> {
    (prop::bool::weighted(0.2), any::<u16>())
        .prop_map(|(is_fault, which)| Choice { is_fault, which })
}

fn client_call() -> impl Strategy<Value = ClientCall> {
    (0..ACCOUNTS, CLIENT_METHODS).prop_map(|(account, method)| ClientCall { account, method })
}

/// Lets one of the possible events happen. Returns `false` if there is none.
fn step(world: &mut World, choice: Choice) -> Result<bool, String> {
    let mut events = if choice.is_fault {
        world.next_faults()
    } else {
        world.next_events()
    };
    if events.is_empty() {
        return Ok(false);
    }
    let event = events.swap_remove(usize::from(choice.which) % events.len());
    world
        .step(&event)
        .map_err(|problem| format!("{event:?}: {problem}"))?;
    Ok(true)
}

/// Runs all calls to their end, without further faults.
fn finish(world: &mut World, mut random: u64) -> Result<(), String> {
    for _ in 0..LAST_EVENTS_MAX {
        random = random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        if !step(
            world,
            Choice {
                is_fault: false,
                which: (random >> 48) as u16,
            },
        )? {
            return world.check_rest();
        }
    }
    Err("the calls do not end".into())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 5_000, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "merge: takes seconds of processor time"]
    fn payments_take_effect_once_and_are_answered_truthfully(
        balances in prop::array::uniform3(0..6),
        calls in prop::collection::vec(client_call(), 1..8),
        choices in prop::collection::vec(choice(), 0..EVENTS_MAX),
        last_choices in any::<u64>(),
    ) {
        let mut world = World::new(balances, &calls, FAULTS, None);
        for choice in choices {
            step(&mut world, choice).map_err(TestCaseError::fail)?;
        }
        finish(&mut world, last_choices).map_err(TestCaseError::fail)?;
    }
}

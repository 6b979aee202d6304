//! Tests of a turn whose requests are cancelled or late.

#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;
use oprc_types::id::{ClassName, ObjectId};
use oprc_wasm::journal::Clock;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use super::*;
use crate::tests::test_host::{TestHost, soon};

/// The operations that tokio lets a task make in one poll.
const TASK_BUDGET: usize = 128;

fn new_turn(host: &TestHost, object: &str) -> DurableTurn {
    let class = ClassName::parse("C").unwrap();
    let object = ObjectId::parse(object).unwrap();
    let location = host.turns.locator.locate(&class, &object).unwrap();

    let snapshot = TurnSnapshot::for_turn(&class, &object, location, None).unwrap();
    let journal = Arc::new(Journal::new([0; 32]));
    let mut record = LockRecord::default();
    record.invoke.invocation = "k".into();
    DurableTurn::new(
        &host.turns.durable,
        &snapshot,
        record,
        journal,
        TurnState::Unlocked,
    )
}

/// The journal that a replay would get.
fn stored_journal(turn: &DurableTurn) -> Journal {
    let LockKey { class, object, .. } = &turn.key;
    let lock = turn
        .location
        .partition
        .object_lock(*class, object)
        .unwrap()
        .unwrap();
    let inputs = turn
        .location
        .partition
        .turn_inputs(*class, object, &lock)
        .unwrap();
    Journal::replay([0; 32], &inputs).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn next_effect_stores_the_inputs_of_cancelled_ones() {
    let host = TestHost::new().await;
    let mut was_unsent = false;
    let mut was_unconfirmed = false;
    // With each budget, the effects are cancelled at another await.
    for budget in 0..8 {
        let turn = new_turn(&host, &format!("o{budget}"));
        let mut readings = Vec::new();
        for second in 1..=2 {
            readings.push(
                turn.journal
                    .read_clock(Clock::Wall, || second * 1_000_000_000),
            );
            yield_now().await;
            for _ in budget..TASK_BUDGET {
                consume_budget().await;
            }
            drop(turn.begin_effect(false, soon()).now_or_never());
            let changes = turn.changes.lock().await;
            was_unsent |= !changes.unsent.is_empty();
            was_unconfirmed |= changes.submitted.is_some();
        }
        turn.begin_effect(false, soon()).await.unwrap();
        let replay = stored_journal(&turn);
        for reading in readings {
            assert_eq!(replay.read_clock(Clock::Wall, || 0), reading, "{budget}");
        }
        turn.abort().await.unwrap();
    }
    assert!(was_unsent && was_unconfirmed);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_effect_follows_a_cancelled_change_that_has_failed() {
    let host = TestHost::new().await;
    let turn = new_turn(&host, "o");
    turn.begin_effect(false, soon()).await.unwrap();
    let LockKey { class, object, .. } = &turn.key;
    let guard = turn.turns.mailboxes.guard(*class, object);
    let dropped = guard
        .pipeline()
        .push(turn.fences.term, None, Vec::new(), "");
    guard.pipeline().complete(&dropped, false);
    turn.changes.lock().await.submitted = Some(dropped);
    assert_eq!(turn.begin_effect(false, soon()).await, Err(lost_inputs()));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_lock_begins_after_the_end_of_its_run() {
    let host = TestHost::new().await;
    let turn = new_turn(&host, "o");
    turn.end_run(&mut Ok(()));
    assert!(turn.begin_effect(false, soon()).await.is_err());
    assert_eq!(turn.state(), TurnState::Unlocked);
    host.odgm.shutdown().await;
}

#[test]
fn effects_need_a_lock_and_keep_it() {
    assert_eq!(TurnState::Unlocked.after(Event::Effect), None);
    let locked = TurnState::Unlocked.after(Event::Lock(7)).unwrap();
    let called = locked.after(Event::Effect).unwrap();
    assert!(called.has_effects() && !locked.has_effects());
    assert_eq!(called.after(Event::NoEffect), Some(locked));
    assert_eq!(called.after(Event::NotLocked), None);
    let rejected = called.after(Event::Reject(Rejection::LockEnded)).unwrap();
    assert!(rejected.has_effects() && rejected.lock() == Some(7));
}

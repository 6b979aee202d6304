//! Tests of a hold whose requests are cancelled or late.

#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;
use oprc_types::id::ClassName;
use oprc_wasm::journal::Clock;
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use super::*;
use crate::tests::test_host::{TestHost, soon};

/// The operations that tokio lets a task make in one poll.
const TASK_BUDGET: usize = 128;

fn new_hold(host: &TestHost, object: &str) -> DurableTurn {
    let class = ClassName::parse("C").unwrap();
    let object = ObjectId::parse(object).unwrap();
    let location = host.turns.locator.locate(&class, &object).unwrap();
    let term = location.partition.leader_term().unwrap();
    let snapshot = TurnSnapshot::for_turn(&class, &object, location, term, None).unwrap();
    let journal = Arc::new(Journal::new([0; 32]));
    let age = TurnAge::default();
    DurableTurn::with(
        &host.turns.durable,
        &snapshot,
        age,
        "k".into(),
        None,
        Bytes::new(),
        journal,
    )
}

/// The journal that a replay would get.
fn stored_journal(hold: &DurableTurn) -> Journal {
    let LockKey { class, object, .. } = &hold.key;
    let turn = hold.partition.held_turn(*class, object).unwrap().unwrap();
    let inputs = hold.partition.turn_inputs(*class, object, &turn).unwrap();
    Journal::replay([0; 32], &inputs).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn next_effect_stores_the_inputs_of_cancelled_ones() {
    let host = TestHost::new().await;
    let (mut was_unsent, mut was_unconfirmed) = (false, false);
    // With each budget, the effects are cancelled at another await.
    for budget in 0..8 {
        let hold = new_hold(&host, &format!("o{budget}"));
        let mut readings = Vec::new();
        for second in 1..=2 {
            readings.push(
                hold.journal
                    .read_clock(Clock::Wall, || second * 1_000_000_000),
            );
            yield_now().await;
            for _ in budget..TASK_BUDGET {
                consume_budget().await;
            }
            drop(hold.before_effect(false, soon()).now_or_never());
            let changes = hold.changes.lock().await;
            was_unsent |= !changes.unsent.is_empty();
            was_unconfirmed |= changes.submitted.is_some();
        }
        hold.before_effect(false, soon()).await.unwrap();
        let replay = stored_journal(&hold);
        for reading in readings {
            assert_eq!(replay.read_clock(Clock::Wall, || 0), reading, "{budget}");
        }
        hold.give_up().await.unwrap();
    }
    assert!(was_unsent && was_unconfirmed);
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_effect_follows_a_cancelled_change_that_has_failed() {
    let host = TestHost::new().await;
    let hold = new_hold(&host, "o");
    hold.before_effect(false, soon()).await.unwrap();
    let LockKey { class, object, .. } = &hold.key;
    let guard = hold.context.mailboxes.guard(*class, object);
    let dropped = guard.pipeline().push(hold.term, None, Vec::new(), "");
    guard.pipeline().complete(&dropped, false);
    hold.changes.lock().await.submitted = Some(dropped);
    assert_eq!(hold.before_effect(false, soon()).await, Err(lost_inputs()));
    host.odgm.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_hold_begins_after_the_end_of_its_run() {
    let host = TestHost::new().await;
    let hold = new_hold(&host, "o");
    hold.fence.close();
    assert!(hold.before_effect(false, soon()).await.is_err());
    assert_eq!(hold.id(), None);
    host.odgm.shutdown().await;
}

//! What readers get after an erasure.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::IDEMPOTENCY_RETENTION_HOURS;
use oprc_types::wire::{Emitted, ObjectAction, Tag};

use crate::events::{EventFilter, read_events};
use crate::idempotency::read_outcome_for_replay;
use crate::idempotency::stored_tests::{HOUR, call};
use crate::messaging::Messages;
use crate::objects::CommittedState as _;
use crate::records::{Change, Commit, CommitReply, Erasure, StoredResult};
use crate::storage::ReplicaState;
use crate::testing::{TestDataDir, apply_at, apply_timed, commit};

fn erasure(change: Change) -> Commit {
    Commit {
        change: change as i32,
        erasure: Some(Erasure { class: "C".into() }),
        ..call("erasure")
    }
}

fn is_erased(state: &ReplicaState, invocation: &str) -> bool {
    let stored = state.stored_outcome(ClassId(1), "o", invocation).unwrap();
    stored.unwrap().outcome.result == Some(StoredResult::Erased(true))
}

#[test]
fn only_an_erasure_of_the_newer_format_stores_its_time() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let erased_at_ms = || Messages(&state).erased_at_ms(ClassId(1), "o").unwrap();
    let deletion = |invocation, erases: bool, stores_erasure_time| Commit {
        change: Change::Delete as i32,
        erasure: erases.then(|| Erasure { class: "C".into() }),
        stores_erasure_time,
        ..call(invocation)
    };

    let others = [
        deletion("older", true, false),
        deletion("plain", false, true),
    ];
    apply_timed(&state, 1, HOUR, &others);
    assert_eq!(erased_at_ms(), None);
    apply_timed(&state, 2, 2 * HOUR, &[deletion("newer", true, true)]);
    assert_eq!(erased_at_ms(), Some(2 * HOUR));
}

#[test]
fn erasure_hides_only_the_earlier_results_of_its_entry() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    apply_at(
        &state,
        1,
        &[call("before"), erasure(Change::Delete), call("after")],
    );

    assert!(is_erased(&state, "before"));
    assert!(!is_erased(&state, "erasure") && !is_erased(&state, "after"));
    let repeated = apply_at(&state, 2, &[call("before")]);
    assert!(matches!(repeated[0], CommitReply::Duplicate(_)));

    let replayed = read_outcome_for_replay(&state, ClassId(1), "o", "before").unwrap();
    assert_eq!(
        replayed.map(|stored| stored.outcome),
        call("before").outcome
    );
}

#[test]
fn erasure_outlasts_the_longest_retention() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let retention_ms = IDEMPOTENCY_RETENTION_HOURS.cap * HOUR;
    let mut long = call("long");
    long.outcome.as_mut().unwrap().retention_ms = retention_ms;

    // The clock of the second leader is behind.
    apply_timed(&state, 1, 900, &[long]);
    apply_timed(&state, 2, 0, &[erasure(Change::Delete)]);
    apply_timed(&state, 3, retention_ms + 900, &[]);
    assert!(is_erased(&state, "long"));
}

#[test]
fn aborted_erasure_of_a_transaction_hides_nothing() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    apply_at(&state, 1, &[call("before"), erasure(Change::Keep)]);
    assert!(!is_erased(&state, "before"));
}

#[test]
fn erasure_hides_only_the_earlier_events_of_its_object() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let emit = |object| Commit {
        emitted: vec![Emitted::default()],
        ..commit(object, Tag::default(), Change::Keep, &[])
    };
    apply_at(&state, 1, &[emit("o"), emit("o2")]);
    apply_at(&state, 2, &[emit("o"), erasure(Change::Delete), emit("o")]);

    let all = EventFilter {
        class: None,
        prefix: "",
        exact: false,
    };
    let page = read_events(&state, all, 0).unwrap();
    let numbers: Vec<_> = page.items.iter().map(|event| event.seq).collect();
    assert_eq!(numbers, [2, 4, 5]);
    assert_eq!(page.items[1].action(), ObjectAction::Delete);
    assert_eq!(page.gap, None);
}

//! Expired records leave the disk, but not while a crash or a view could need them.

#![allow(clippy::unwrap_used)]

use oprc_types::id::PartitionId;
use oprc_types::limits::{EMITTED_BYTES_MAX, EVENT_LOG_BYTES_MAX};
use oprc_types::wire::Emitted;

use super::*;
use crate::idempotency::stored_tests::{HOUR, call, short_call};
use crate::storage::DatabaseSnapshot;
use crate::storage::key_layout::StateId;
use crate::testing::{TestDataDir, apply_at, apply_timed};

const SPACE: KeySpace = KeySpace {
    owner: StateId(1),
    generation: FIRST_GENERATION,
};

fn on_disk(source: ScanSource<'_>) -> usize {
    source.prefix(SPACE.expiring_prefix()).keys().count()
}

fn sweep(state: &StateDb) {
    state.flush_through(state.sequence()).unwrap();
    advance_horizons(state).unwrap();
    advance_horizons(state).unwrap();
    compact(state, true, &CancellationToken::new()).unwrap();
}

#[test]
fn outcome_leaves_the_disk_when_no_view_needs_it() {
    let dir = TestDataDir::new();
    let replica = dir.state(PartitionId(1));
    let state = &dir.store.state;
    apply_at(&replica, 1, &[call("old")]);
    let view = DatabaseSnapshot::take(state);
    apply_timed(&replica, 2, 2 * HOUR, &[call("new")]);
    sweep(state);
    assert_eq!((on_disk(view.source()), on_disk(state.newest())), (1, 2));
    drop(view);
    let _later = DatabaseSnapshot::take(state);
    sweep(state);
    assert_eq!(on_disk(state.newest()), 1);
}

#[test]
fn pack_leaves_the_disk_after_its_window() {
    let dir = TestDataDir::new();
    let replica = dir.state(PartitionId(1));
    apply_at(&replica, 1, &["a", "b"].map(short_call));
    apply_timed(&replica, 2, HOUR, &["c", "d"].map(short_call));
    assert_eq!(on_disk(replica.db().newest()), 2);

    sweep(replica.db());
    assert_eq!(on_disk(replica.db().newest()), 1);
}

#[test]
fn filter_does_not_use_a_clock_that_a_crash_would_lose() {
    let dir = TestDataDir::new();
    let replica = dir.state(PartitionId(1));
    let state = &dir.store.state;
    apply_at(&replica, 1, &[call("old")]);
    sweep(state);
    apply_timed(&replica, 2, 2 * HOUR, &[]);
    advance_horizons(state).unwrap();
    advance_horizons(state).unwrap();
    compact(state, true, &CancellationToken::new()).unwrap();
    drop(replica);
    assert_eq!(on_disk(dir.crash().store.state.newest()), 1);
}

#[test]
fn new_replica_does_not_inherit_the_horizon_of_a_deleted_one() {
    let dir = TestDataDir::new();
    let state = &dir.store.state;
    apply_timed(&dir.state(PartitionId(1)), 1, 2 * HOUR, &[call("deleted")]);
    sweep(state);
    state
        .delete_prefix(&KeySpace::owner_prefix(StateId(1)))
        .unwrap();
    assert_eq!(on_disk(state.newest()), 0);
    apply_at(&dir.state(PartitionId(1)), 1, &[call("replayed")]);
    state.flush_through(state.sequence()).unwrap();
    compact(state, true, &CancellationToken::new()).unwrap();
    assert_eq!(on_disk(state.newest()), 1);
}

#[test]
fn trimmed_events_leave_the_disk() {
    let dir = TestDataDir::new();
    let replica = dir.state(PartitionId(1));
    let state = &dir.store.state;
    let mut emit = call("");
    emit.outcome = None;
    emit.emitted = vec![Emitted {
        topic: "t".into(),
        payload: vec![7; EMITTED_BYTES_MAX].into(),
        notice: None,
    }];
    for index in 1..=40 {
        apply_at(&replica, index, std::slice::from_ref(&emit));
    }
    sweep(state);
    assert_eq!(
        on_disk(state.newest()),
        EVENT_LOG_BYTES_MAX as usize / EMITTED_BYTES_MAX - 1
    );
}

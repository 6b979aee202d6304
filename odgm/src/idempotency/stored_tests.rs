//! Stored outcomes have their time, and are absent after it.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Invoked, Tag};

use super::RetainedOutcomes as _;
use super::stored::outcome_page;
use crate::records::{Change, Commit, CommitOutcome, CommitReply, StoredResult};
use crate::storage::{PageRange, ReplicaState};
use crate::testing::{TestDataDir, apply_timed, commit};

pub(crate) const HOUR: u64 = 3_600_000;

pub(crate) fn call(invocation: &str) -> Commit {
    let payload = Some(Bytes::from(vec![7; 1_000]));
    let result = Some(StoredResult::Invoked(Invoked {
        payload,
        ..Invoked::default()
    }));
    Commit {
        invocation: invocation.into(),
        outcome: Some(CommitOutcome {
            retention_ms: HOUR,
            result,
            ..CommitOutcome::default()
        }),
        ignores_version: true,
        ..commit("o", Tag::default(), Change::Keep, &[])
    }
}

#[test]
fn expired_outcome_is_absent_although_it_is_on_the_disk() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let times = || -> Vec<u64> {
        let range = PageRange {
            after: &[],
            items: 9,
            bytes: usize::MAX,
        };
        let page = outcome_page(&state, ClassId(1), "o", range).unwrap();
        page.items.iter().map(|(_, item)| item.stored_ms).collect()
    };
    apply_timed(&state, 1, 5_000, &[call("a")]);
    apply_timed(&state, 2, 5_999, &[call("b")]);
    assert_eq!(state.outcome_clock_ms().unwrap(), 5_000);
    assert_eq!(times(), [5_000, 5_999]);
    apply_timed(&state, 3, HOUR + 5_999, &[]);
    assert_eq!(times(), [5_999]);
    let replies = apply_timed(&state, 4, 0, &[call("a"), call("b")]);
    assert!(matches!(
        replies[..],
        [CommitReply::Committed(_), CommitReply::Duplicate(_)]
    ));
}

#[test]
fn outcomes_share_a_bucket_and_stop_counting_after_a_restart() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    apply_timed(&state, 1, 1_000, &[call("a"), call("b")]);
    apply_timed(&state, 2, 2_000, &[call("c")]);
    apply_timed(&state, 3, HOUR, &[call("d")]);
    assert_eq!(state.due_buckets(u64::MAX).unwrap().len(), 2);
    let state = dir.state(PartitionId(1));
    assert_eq!(state.usage().of(ClassId(1)).outcomes, 4);
    apply_timed(&state, 4, 2 * HOUR, &[]);
    assert_eq!(state.usage().of(ClassId(1)).outcomes, 1);
    apply_timed(&state, 5, 3 * HOUR, &[]);
    assert!(state.usage().of(ClassId(1)).is_zero());
}

/// A call whose outcome is packed, and expires after a second.
pub(crate) fn short_call(invocation: &str) -> Commit {
    Commit {
        outcome: Some(CommitOutcome {
            retention_ms: 1_000,
            ..CommitOutcome::default()
        }),
        ..call(invocation)
    }
}

/// Applies an entry, and returns which of its commits are duplicates.
fn duplicates(state: &ReplicaState, index: u64, now_ms: u64, commits: &[Commit]) -> Vec<bool> {
    let replies = apply_timed(state, index, now_ms, commits);
    let is_duplicate = |reply| matches!(reply, CommitReply::Duplicate(_));
    replies.into_iter().map(is_duplicate).collect()
}

#[test]
fn outcome_is_found_after_a_restart_whatever_the_retention_of_the_retry() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    apply_timed(&state, 1, 0, &[short_call("a"), call("b")]);
    let retries = [call("a"), short_call("b"), short_call("c")];
    assert_eq!(duplicates(&state, 2, 0, &retries), [true, true, false]);

    let state = dir.state(PartitionId(1));
    let of_other_object = Commit {
        object: "other".into(),
        ..short_call("a")
    };
    assert_eq!(duplicates(&state, 3, 0, &[of_other_object]), [false]);
    assert_eq!(duplicates(&state, 4, 0, &retries), [true; 3]);
}

#[test]
fn packed_outcome_expires_at_its_own_time_and_can_be_stored_again() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let calls = [short_call("a")];
    // A commit is checked by the clock before its entry.
    let steps = [
        (0, false),
        (1_000, true),
        (2_000, true),
        (2_000, false),
        (HOUR, true),
    ];
    for (index, (now_ms, is_duplicate)) in (1..).zip(steps) {
        assert_eq!(duplicates(&state, index, now_ms, &calls), [is_duplicate]);
    }

    for state in [state, dir.state(PartitionId(1))] {
        assert!(
            state
                .packs
                .find(state.space(), ClassId(1), "o", "a")
                .is_empty()
        );
    }
}

#[test]
fn outcome_in_a_full_window_gets_a_record_of_its_own() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let many: Vec<_> = (0..500).map(|nth| short_call(&format!("c{nth}"))).collect();
    apply_timed(&state, 1, 0, &many);
    apply_timed(&state, 2, 0, &[short_call("a")]);

    assert!(
        state
            .packs
            .find(state.space(), ClassId(1), "o", "a")
            .is_empty()
    );
    assert_eq!(
        duplicates(&state, 3, 0, &["a", "c7"].map(short_call)),
        [true; 2]
    );
}

#[test]
fn pages_have_packed_and_single_outcomes_in_order() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    apply_timed(&state, 1, 0, &["g", "d", "a", "e"].map(short_call));
    apply_timed(&state, 2, 0, &["b", "c", "f"].map(call));

    for (items, bytes) in [(2, usize::MAX), (9, 1), (9, 500)] {
        let mut listed: Vec<u8> = Vec::new();
        let mut has_more = true;
        while has_more {
            let after = &listed[listed.len().saturating_sub(1)..];
            let range = PageRange {
                after,
                items,
                bytes,
            };
            let page = outcome_page(&state, ClassId(1), "o", range).unwrap();
            has_more = page.more;
            listed.extend(page.items.iter().map(|(id, _)| id[0]));
        }
        assert_eq!(listed, b"abcdefg");
    }
}

//! Stored outcomes have their time, and are absent after it.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::{Invoked, Tag};

use super::RetainedOutcomes as _;
use super::stored::outcome_page;
use crate::records::{Change, Commit, CommitOutcome, CommitReply, StoredResult};
use crate::storage::PageRange;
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

//! Large results are stored apart from their outcomes, and dropped or deleted without a trace.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::catalog::ClassSettings;
use oprc_types::id::Digest;
use oprc_types::wire::{Invoked, Tag};

use super::*;
use crate::commit::{Change, CommitOutcome, CommitReply, StoredResult};
use crate::state_machine::apply_batch;
use crate::state_machine::messaging::MessageTransaction;
use crate::storage::records::{CommitBatch, CommitRecord, PurgeClass};
use crate::storage::{PageRange, Reader};
use crate::testing::{TestDataDir, apply_at, commit, id};

const HOUR: u64 = 3_600_000;
const SHARE: ClassShare = ClassShare {
    class: 1,
    space: OutcomeSpace::LongResults,
};

fn call(invocation: &str) -> CommitRecord {
    let payload = Some(Bytes::from(vec![7; 1_000]));
    let result = Some(StoredResult::Invoked(Invoked {
        payload,
        ..Invoked::default()
    }));
    CommitRecord {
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
fn outcome_has_its_time() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let index = 1;
    let entry = CommitBatch {
        commits: vec![call(&index.to_string())],
        now_ms: 5_000,
    };
    let mut messages = MessageTransaction::new(&*group, 1, index, 0);
    let (writes, _) = apply_batch(&*group, &mut messages, &entry, 1, index).unwrap();
    let mut batch = WriteBatch::default();
    group.put(&mut batch, &writes);
    group.db.write(batch).unwrap();
    group.publish_changes();
    let page = group
        .outcome_page(
            1,
            "o",
            PageRange {
                after: &[],
                items: 9,
                bytes: usize::MAX,
            },
        )
        .unwrap();
    let times: Vec<_> = page
        .items
        .iter()
        .map(|(_, outcome)| outcome.stored_ms)
        .collect();
    assert_eq!(times, [5_000]);
}

fn results(group: &GroupState) -> usize {
    group
        .keys(&group.space().class_results_prefix(1), usize::MAX)
        .unwrap()
        .len()
}

/// Pretends that results use this space.
fn set_result_bytes(group: &GroupState, result_bytes: u64) {
    let mut retention = group.retention().unwrap();
    let mut class = group.class_usage(SHARE).unwrap();
    retention.spaces.long_results.bytes = result_bytes;
    class.usage.bytes = result_bytes;
    let mut batch = WriteBatch::default();
    let writes = [
        StateWrite::SetRetention(retention),
        StateWrite::SetClassUsage {
            share: SHARE,
            record: class,
        },
    ];
    group.put(&mut batch, &writes);
    group.db.write(batch).unwrap();
    group.publish_changes();
}

#[test]
fn dropped_result_leaves_its_outcome() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let reader = Reader::newest(group.clone());
    let stored = |invocation| {
        reader
            .stored_outcome(1, &id("o"), invocation)
            .unwrap()
            .unwrap()
            .outcome
    };
    for (index, invocation) in [(1, "a"), (2, "b")] {
        assert_eq!(
            apply_at(&group, index, &[call(invocation)]),
            [CommitReply::Committed(None)]
        );
        assert_eq!(stored(invocation), call(invocation).outcome.unwrap());
    }
    assert_eq!(results(&group), 2);
    let max = group.bounds().long_results.bytes;
    set_result_bytes(&group, max / 5 * 4 - 1_000);
    apply_at(&group, 3, &[call("c")]);
    assert_eq!(
        (results(&group), stored("a").result),
        (2, Some(StoredResult::Dropped(1_000)))
    );
    for kept in ["b", "c"] {
        assert_eq!(stored(kept), call(kept).outcome.unwrap());
    }
    // `apply` sees the same as a reader.
    let CommitReply::Duplicate(again) = apply_at(&group, 4, &[call("a")]).remove(0) else {
        panic!()
    };
    assert_eq!(again.outcome, stored("a"));
}

#[test]
fn expired_outcome_is_deleted_with_its_result() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    apply_at(&group, 1, &[call("a"), call("b")]);
    let expiring = group.expiring(9).unwrap();
    assert_eq!((expiring.len(), results(&group)), (2, 2));
    assert_eq!(group.earliest_expiry_ms(), HOUR);
    let mut batch = WriteBatch::default();
    group.put(
        &mut batch,
        &expiring
            .into_iter()
            .map(StateWrite::DeleteOutcome)
            .collect::<Vec<_>>(),
    );
    group.db.write(batch).unwrap();
    group.publish_changes();
    assert_eq!(
        (group.expiring(9).unwrap(), results(&group)),
        (Vec::new(), 0)
    );
    let outcomes = group
        .keys(&group.space().class_outcomes_prefix(1), usize::MAX)
        .unwrap();
    assert!(outcomes.is_empty());
    assert_eq!(group.earliest_expiry_ms(), u64::MAX);
}

#[test]
fn expiry_records_count_for_their_team_after_a_purge_until_they_are_due() {
    const CALLS: u64 = 1_000;
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let [red, blue] = ["Red*", "Blue*"].map(|team| ClassSettings::of_team(team).team().unwrap());
    let calls = (0..CALLS).map(|number| CommitRecord {
        team: red.number(),
        ..call(&Digest::of(&number.to_be_bytes()).to_string())
    });
    apply_at(&group, 1, &calls.collect::<Vec<_>>());
    let mut batch = WriteBatch::default();
    let purge = PurgeClass {
        class: 1,
        ..PurgeClass::default()
    };
    group.put_purge(&mut batch, &purge).unwrap();
    group.db.write(batch).unwrap();
    group.db.flush_through(group.db.sequence()).unwrap();

    let bytes_per_call = |team, now_ms| group.expiry_bytes(team, now_ms).unwrap() / CALLS;
    assert!(bytes_per_call(red, HOUR) >= 32);
    assert_eq!(bytes_per_call(blue, HOUR), 0);
    assert_eq!(bytes_per_call(red, HOUR + 1), 0);
}

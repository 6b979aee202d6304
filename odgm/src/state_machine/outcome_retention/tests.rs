//! Ids live as long as retries can come, results as long as there is room.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Invoked, Tag};

use super::bounds::{NESTED_RESULT_MS_MIN, OUTCOME_BOUNDS};
use super::{OutcomeRetention, RESULT_OVERHEAD_BYTES, has_room};
use crate::commit::{Change, CommitOutcome, CommitReply, Rejection, StoredResult};
use crate::state_machine::holds::HoldChange;
use crate::state_machine::test_model::Model;
use crate::storage::records::{
    CommitBatch, CommitRecord, OutcomeSpaces, RetentionRecord, SpaceUsage,
};
use crate::testing::commit;

pub(super) const MINUTE: u64 = 60_000;
pub(super) const HOUR: u64 = 60 * MINUTE;

const FULL: CommitReply = CommitReply::Rejected(Rejection::TooManyOutcomes);
const STORED: CommitReply = CommitReply::Committed(None);

/// A partition with room for few outcomes.
pub(super) fn small(ids: u64, id_bytes: u64, result_bytes: u64) -> Model {
    let ids = SpaceUsage {
        count: ids,
        bytes: id_bytes,
    };
    let results = SpaceUsage {
        count: u64::MAX,
        bytes: result_bytes,
    };
    let mut model = Model::default();
    model.calls.bounds = OutcomeSpaces {
        short_ids: ids,
        long_ids: ids,
        short_results: results,
        long_results: results,
        nested_results: results,
    };
    model
}

/// A call of object `o` that changes nothing, with a result of this size.
pub(super) fn call(class: u64, id: &str, retention_ms: u64, result_bytes: usize) -> CommitRecord {
    let invoked = Invoked {
        payload: Some(Bytes::from(vec![7; result_bytes])),
        ..Invoked::default()
    };
    let result = Some(StoredResult::Invoked(invoked));
    CommitRecord {
        class,
        invocation: id.to_owned(),
        outcome: Some(CommitOutcome {
            retention_ms,
            result,
            ..CommitOutcome::default()
        }),
        ignores_version: true,
        ..commit("o", Tag::default(), Change::Keep, &[])
    }
}

/// The result that a retry gets: its size, or an error if it is not stored.
fn result(model: &Model, class: u64, id: &str) -> Result<usize, StoredResult> {
    match model
        .calls
        .outcome(class, "o", id)
        .unwrap()
        .outcome
        .result
        .unwrap()
    {
        StoredResult::Invoked(invoked) => Ok(invoked.payload.unwrap().len()),
        other => Err(other),
    }
}

#[test]
fn outcomes_expire_by_the_clock_of_the_log_which_never_goes_back() {
    let mut model = Model::default();
    model.apply_at(&[call(1, "one", 100, 300)], 5, 1_000);
    model.apply_at(&[commit("b", Tag::default(), Change::Merge, &[])], 6, 1_099);
    assert_eq!(model.calls.outcomes.len(), 1);
    model.apply_at(&[commit("c", Tag::default(), Change::Merge, &[])], 7, 500);
    assert_eq!(model.calls.retention.now_ms, 1_099);
    model.apply_at(&[commit("d", Tag::default(), Change::Merge, &[])], 8, 1_100);
    let calls = &model.calls;
    assert!(calls.outcomes.is_empty() && calls.expiries.is_empty() && calls.results.is_empty());
    assert!(calls.classes.is_empty());
    assert_eq!(
        calls.retention,
        RetentionRecord {
            now_ms: 1_100,
            ..Model::default().calls.retention
        }
    );
}

#[test]
fn class_alone_can_use_four_fifths_of_the_ids_and_leaves_room_for_others() {
    let mut model = small(10, 1 << 20, 1 << 20);
    for index in 1..=8 {
        assert_eq!(
            model.apply_at(&[call(1, &format!("k{index}"), HOUR, 1)], index, 0),
            [STORED]
        );
    }
    let before = model.clone();
    assert_eq!(model.apply_at(&[call(1, "k9", HOUR, 1)], 9, 0), [FULL]);
    assert_eq!(model, before, "a rejected commit has no effect");
    assert!(!has_room(&model, 1, HOUR, 0).unwrap() && has_room(&model, 2, HOUR, 0).unwrap());
    assert!(matches!(
        model.apply_at(&[call(1, "k1", HOUR, 1)], 10, 0)[..],
        [CommitReply::Duplicate(_)]
    ));
    assert_eq!(
        model.apply_at(&[call(2, "k1", HOUR, 1), call(2, "k2", HOUR, 1)], 11, 0),
        [STORED, FULL]
    );
    // Ids without a key have space of their own.
    assert_eq!(
        model.apply_at(&[call(1, "generated", MINUTE, 1)], 12, 0),
        [STORED]
    );
    // Expired ids make room, also for the commit that finds them.
    assert!(has_room(&model, 1, HOUR, HOUR).unwrap());
    assert_eq!(
        model.apply_at(&[call(1, "k9", HOUR, 1)], 13, HOUR),
        [STORED]
    );
}

#[test]
fn ids_are_bounded_by_their_size_too() {
    let fits =
        |id_bytes| small(100, id_bytes, 0).apply_at(&[call(1, "k", HOUR, 10)], 1, 0) == [STORED];
    let mut model = Model::default();
    model.apply_at(&[call(1, "k", HOUR, 10)], 1, 0);
    let bytes = model.calls.retention.spaces.long_ids.bytes;
    // A class alone can use 4/5.
    let most = bytes + bytes.div_ceil(4);
    assert!(fits(most) && !fits(most - 1), "{bytes} bytes");
}

#[test]
fn finished_turn_of_a_held_object_always_has_room() {
    let model = small(0, 0, 0);
    let ends_hold = CommitRecord {
        hold: Some(HoldChange::End(1)),
        ..call(1, "k", HOUR, 1)
    };
    let mut retention = OutcomeRetention::new(&model, &CommitBatch::default()).unwrap();
    assert!(retention.has_room(&ends_hold).unwrap());
    assert!(!retention.has_room(&call(1, "k", HOUR, 1)).unwrap());
}

#[test]
fn oldest_results_of_the_same_class_are_dropped_first() {
    // Room for 5 results. An encoded result has 6 bytes more than its payload.
    let one = 1_000 + 6 + RESULT_OVERHEAD_BYTES;
    let mut model = small(100, 1 << 20, 5 * one);
    model.apply_at(&[call(2, "other", HOUR, 300)], 1, 0);
    for index in 2..8 {
        assert_eq!(
            model.apply_at(&[call(1, &format!("k{index}"), HOUR, 1_000)], index, 0),
            [STORED]
        );
    }
    let dropped = Err(StoredResult::Dropped(1_000));
    let results: Vec<_> = (2..8)
        .map(|index| result(&model, 1, &format!("k{index}")))
        .collect();
    assert_eq!(
        results[..3],
        [dropped.clone(), dropped.clone(), dropped.clone()]
    );
    assert_eq!(results[3..], [Ok(1_000), Ok(1_000), Ok(1_000)]);
    assert_eq!(result(&model, 2, "other"), Ok(300));
    // A result that does not fit even alone drops no others.
    assert_eq!(
        model.apply_at(&[call(1, "huge", HOUR, 5_000)], 8, 0),
        [STORED]
    );
    assert_eq!(result(&model, 1, "huge"), Err(StoredResult::Dropped(5_000)));
    assert_eq!(result(&model, 1, "k7"), Ok(1_000));
    // When ids expire whose results were dropped, the space is not freed twice.
    model.apply_at(&[call(1, "last", HOUR, 1)], 9, HOUR);
    let spaces = &model.calls.retention.spaces;
    assert_eq!(
        (spaces.long_ids.count, spaces.long_results),
        (1, SpaceUsage::default())
    );
}

#[test]
fn small_results_are_never_dropped() {
    let mut model = small(100, 1 << 20, 0);
    model.apply_at(
        &[call(1, "small", MINUTE, 200), call(1, "large", MINUTE, 300)],
        1,
        0,
    );
    assert_eq!(result(&model, 1, "small"), Ok(200));
    assert_eq!(result(&model, 1, "large"), Err(StoredResult::Dropped(300)));
}

/// A call that a turn has made under a client's key.
fn nested_call(id: &str) -> CommitRecord {
    let mut nested = call(1, id, HOUR, 1_000);
    nested.outcome.as_mut().unwrap().is_nested = true;
    nested
}

#[test]
fn result_of_a_nested_call_is_kept_while_its_caller_may_run_again() {
    let one = 1_000 + 6 + RESULT_OVERHEAD_BYTES;
    // Room for two results of one class.
    let mut model = small(100, 1 << 20, 5 * one / 2);
    assert_eq!(
        model.apply_at(&[nested_call("a"), nested_call("b")], 1, 1),
        [STORED, STORED]
    );
    assert_eq!(
        model.apply_at(&[nested_call("c")], 2, NESTED_RESULT_MS_MIN),
        [FULL]
    );
    assert_eq!(
        model.apply_at(&[nested_call("c")], 3, NESTED_RESULT_MS_MIN + 1),
        [STORED]
    );
    assert_eq!(result(&model, 1, "a"), Err(StoredResult::Dropped(1_000)));
    assert_eq!(
        [result(&model, 1, "b"), result(&model, 1, "c")],
        [Ok(1_000), Ok(1_000)]
    );
    // Its id is kept as long as that of the caller.
    model.apply_at(&[], 4, HOUR);
    assert_eq!(model.calls.outcomes.len(), 3);
    model.apply_at(&[], 5, HOUR + 1);
    assert_eq!(model.calls.outcomes.len(), 1);
    assert_eq!(
        model.calls.retention.spaces.nested_results,
        SpaceUsage {
            count: 1,
            bytes: one
        }
    );
}

#[test]
fn failure_without_its_details_is_still_a_failure() {
    let mut model = small(100, 1 << 20, 0);
    let problem = Problem {
        error: "x".repeat(1_000),
        backtrace: "y".repeat(1_000),
        ..Problem::new(Code::FunctionError, "é".repeat(1_000))
    };
    let mut failed = call(1, "k", HOUR, 0);
    failed.outcome.as_mut().unwrap().result = Some(StoredResult::Failed(problem));
    model.apply_at(&[failed], 1, 0);
    let Err(StoredResult::Failed(kept)) = result(&model, 1, "k") else {
        panic!("a failure")
    };
    assert_eq!(
        (kept.kind(), kept.error.as_str()),
        (Code::FunctionError, "null")
    );
    assert!(
        kept.detail.len() < 400 && kept.backtrace.is_empty(),
        "{kept:?}"
    );
}

#[test]
fn ordinary_loads_fit() {
    let OutcomeSpaces {
        short_ids,
        long_ids,
        nested_results,
        ..
    } = OUTCOME_BOUNDS;
    assert!(
        short_ids.count * 4 / 5 / 150 >= 27_000,
        "nested calls of one class per second"
    );
    assert!(
        long_ids.count * 4 / 5 / 86_400 >= 97,
        "calls of one class with keys per second"
    );
    assert!(
        nested_results.bytes * 4 / 5 / 150 >= 11_000_000,
        "bytes of nested results per second"
    );
    assert!(short_ids.bytes / short_ids.count >= 512 && long_ids.bytes / long_ids.count >= 512);
}

#[test]
fn classes_of_a_team_can_use_four_fifths_of_the_ids_together() {
    const TEAM: u64 = u64::MAX;
    let mut model = small(10, 1 << 20, 1 << 20);
    let of_team = |class| CommitRecord {
        team: TEAM,
        ..call(class, "k", HOUR, 1)
    };
    for class in 1..=8 {
        assert_eq!(model.apply_at(&[of_team(class)], class, 0), [STORED]);
    }
    assert!(!has_room(&model, TEAM, HOUR, 0).unwrap());
    assert_eq!(
        model.apply_at(&[of_team(9), call(10, "k", HOUR, 1)], 9, 0),
        [FULL, STORED]
    );
    model.apply_at(&[], 10, HOUR);
    assert!(model.calls.classes.is_empty(), "all ids have expired");
}

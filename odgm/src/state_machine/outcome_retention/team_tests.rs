//! The ids and results of one team leave room for those of others.

#![allow(clippy::unwrap_used)]

use super::RESULT_OVERHEAD_BYTES;
use super::bounds::NESTED_RESERVE_DIVISOR;
use super::tests::{HOUR, MINUTE, call, small};
use crate::commit::{CommitReply, Rejection};
use crate::state_machine::holds::{BeginHold, HoldChange, PlannedOutcome};
use crate::state_machine::test_model::Model;
use crate::storage::records::{CommitBatch, CommitRecord};

const RED: u64 = u64::MAX;
const BLUE: u64 = u64::MAX - 1;
/// The size of one result. An encoded result has 6 bytes more than its payload.
const RESULT_BYTES: u64 = 1_000 + 6 + RESULT_OVERHEAD_BYTES;

fn of_team(team: u64, class: u64, index: u64) -> CommitRecord {
    CommitRecord {
        team,
        ..call(class, &index.to_string(), HOUR, 1_000)
    }
}

fn stored_results(model: &Model, team: u64) -> usize {
    let results = model.calls.results.values();
    results.filter(|result| result.team == team).count()
}

#[test]
fn team_with_many_classes_leaves_a_fifth_of_the_results() {
    let mut model = small(1_000, 1 << 20, 30 * RESULT_BYTES);
    for class in 1..=40 {
        model.apply_at(&[of_team(RED, class, 0)], class, 0);
    }
    assert_eq!(stored_results(&model, RED), 23);
    model.apply_at(&[of_team(BLUE, 41, 0)], 41, 0);
    assert_eq!(stored_results(&model, BLUE), 1);
}

#[test]
fn busy_class_leaves_room_for_the_other_classes_of_its_team() {
    let mut model = small(1_000, 1 << 20, 30 * RESULT_BYTES);
    for index in 1..=40 {
        model.apply_at(&[of_team(RED, 1, index)], index, 0);
    }
    assert_eq!(stored_results(&model, RED), 20);
    model.apply_at(&[of_team(RED, 2, 0)], 41, 0);
    assert_eq!(stored_results(&model, RED), 21);
    // an entry deletes only a few outcomes
    for index in 42..50 {
        model.apply_at(&[], index, HOUR);
    }
    assert!(model.calls.classes.is_empty(), "all results have expired");
}

#[test]
fn team_has_a_reserve_if_nested_results_of_others_fill_the_space() {
    let bytes_max = NESTED_RESERVE_DIVISOR * RESULT_BYTES;
    let mut model = small(1_000, 1 << 20, bytes_max);
    model.calls.retention.spaces.nested_results.bytes = 2 * bytes_max;
    let mut commits = vec![of_team(RED, 1, 0), of_team(RED, 2, 0), of_team(BLUE, 3, 0)];
    for commit in &mut commits {
        commit.outcome.as_mut().unwrap().is_nested = true;
    }
    let replies = model.apply(&commits, 1).into_iter();
    let is_rejected: Vec<_> = replies
        .map(|reply| reply == CommitReply::Rejected(Rejection::TooManyOutcomes))
        .collect();
    assert_eq!(is_rejected, [false, true, false]);
}

/// The last commit of a turn that holds the object with this number.
fn end_of_hold(team: u64, class: u64, object: u64, is_nested: bool) -> CommitRecord {
    let mut commit = of_team(team, class, object);
    commit.object = object.to_string();
    commit.hold = Some(HoldChange::End(1));
    commit.outcome.as_mut().unwrap().is_nested = is_nested;
    commit
}

/// The first commit of the turn that ends with `end`.
fn begin_of(end: &CommitRecord) -> CommitRecord {
    let outcome = end.outcome.as_ref().map(|outcome| PlannedOutcome {
        retention_ms: outcome.retention_ms,
        is_nested: outcome.is_nested,
    });
    let begin = BeginHold {
        id: 1,
        outcome,
        ..BeginHold::default()
    };
    CommitRecord {
        hold: Some(HoldChange::Begin(begin)),
        outcome: None,
        ..end.clone()
    }
}

/// Applies commits in one entry. Returns how many took effect; the others must lack room.
fn committed(model: &mut Model, commits: &[CommitRecord], index: u64, now_ms: u64) -> usize {
    let batch = CommitBatch {
        commits: commits.to_vec(),
        now_ms,
    };
    let mut replies = model.apply_batch(&batch, index);
    replies.retain(|reply| *reply != CommitReply::Rejected(Rejection::TooManyOutcomes));
    assert!(
        replies
            .iter()
            .all(|reply| matches!(reply, CommitReply::Committed(_))),
        "{replies:?}"
    );
    replies.len()
}

/// Begins 200 holds of the team `RED`, and then ends them.
fn finish_many_holds(model: &mut Model, is_nested: bool) {
    let ends: Vec<_> = (0..200)
        .map(|object| end_of_hold(RED, 1, object, is_nested))
        .collect();
    let begins: Vec<_> = ends.iter().map(begin_of).collect();
    assert_eq!(committed(model, &begins, 1, 0), 200);
    assert_eq!(committed(model, &ends, 2, 0), 200);
}

fn assert_all_space_is_freed(model: &mut Model) {
    // an entry deletes only a few outcomes
    for index in 100..140 {
        committed(model, &[], index, HOUR);
    }
    assert!(model.calls.classes.is_empty());
    assert_eq!(
        model.calls.retention.spaces,
        Model::default().calls.retention.spaces
    );
}

#[test]
fn hold_begins_only_within_the_share_of_ids() {
    let mut model = small(10, 1 << 20, 1 << 20);
    for object in 1..=9 {
        let end = end_of_hold(RED, object, object, false);
        let has_begun = committed(&mut model, &[begin_of(&end)], 2 * object, 0) == 1;
        assert_eq!(has_begun, object <= 8, "{object}");
        if has_begun {
            assert_eq!(committed(&mut model, &[end], 2 * object + 1, 0), 1);
        }
    }
    let mut short = end_of_hold(RED, 9, 9, false);
    short.outcome.as_mut().unwrap().retention_ms = MINUTE;
    assert_eq!(committed(&mut model, &[begin_of(&short)], 20, 0), 1);
}

#[test]
fn ids_of_held_turns_beyond_the_share_leave_room_for_other_teams() {
    let mut model = small(100, 1 << 20, 1 << 20);
    finish_many_holds(&mut model, false);
    let next = begin_of(&end_of_hold(RED, 2, 0, false));
    assert_eq!(committed(&mut model, &[next], 3, 0), 0);
    let calls: Vec<_> = (0..20).map(|index| of_team(BLUE, 3, index)).collect();
    assert_eq!(committed(&mut model, &calls, 4, 0), 16);
    assert_all_space_is_freed(&mut model);
}

#[test]
fn nested_results_of_held_turns_beyond_the_share_leave_room_for_other_teams() {
    let mut model = small(1_000, 1 << 20, 90 * RESULT_BYTES);
    finish_many_holds(&mut model, true);
    assert_eq!(stored_results(&model, RED), 200);
    let next = |is_nested| [begin_of(&end_of_hold(RED, 2, 0, is_nested))];
    assert_eq!(committed(&mut model, &next(true), 3, 0), 0);
    assert_eq!(committed(&mut model, &next(false), 4, 0), 1);
    let nested = |team, class, object| CommitRecord {
        hold: None,
        ..end_of_hold(team, class, object, true)
    };
    let calls: Vec<_> = (0..30).map(|object| nested(BLUE, 3, object)).collect();
    assert_eq!(committed(&mut model, &calls, 5, 0), 20);
    // Old results are dropped to make room: the 60 within the share, and 3 beyond it.
    let mut late = nested(RED, 1, 200);
    late.outcome.as_mut().unwrap().retention_ms = MINUTE;
    assert_eq!(committed(&mut model, &[late], 6, 30 * MINUTE), 1);
    assert_eq!(stored_results(&model, RED), 200 - 63 + 1);
    assert_all_space_is_freed(&mut model);
}

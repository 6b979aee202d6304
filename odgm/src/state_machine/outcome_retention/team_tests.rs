//! The results of one team leave room for those of others.

#![allow(clippy::unwrap_used)]

use super::RESULT_OVERHEAD_BYTES;
use super::bounds::NESTED_RESERVE_DIVISOR;
use super::tests::{HOUR, call, small};
use crate::commit::{CommitReply, Rejection};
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
    let is_rejected = |log_version| {
        let mut model = small(1_000, 1 << 20, bytes_max);
        model.calls.retention.spaces.nested_results.bytes = 2 * bytes_max;
        let mut commits = vec![of_team(RED, 1, 0), of_team(RED, 2, 0), of_team(BLUE, 3, 0)];
        for commit in &mut commits {
            commit.outcome.as_mut().unwrap().is_nested = true;
        }
        let batch = CommitBatch {
            commits,
            now_ms: 0,
            log_version,
        };
        let replies = model.apply_batch(&batch, 1).into_iter();
        replies
            .map(|reply| reply == CommitReply::Rejected(Rejection::TooManyOutcomes))
            .collect::<Vec<_>>()
    };
    assert_eq!(is_rejected(8), [false, true, false]);
    assert_eq!(is_rejected(7), [true; 3]);
}

//! Small histories with known anomalies. Each has a serializable twin, which the checker accepts.

use super::checker::{Record, check};
use super::model::Step::{Ask, Count, Delete, Find, Get, List, Put, Refuse};
use super::model::{Field, Id, Item, Outcome, Query, Range, Step};

const ALL: Range = Range {
    field: Field::Rank,
    start: 0,
    end: 10,
};

fn put(id: Id, stamp: u32) -> Step {
    tagged(id, stamp, None)
}

fn tagged(id: Id, stamp: u32, tag: Option<u32>) -> Step {
    let rank = 0;
    Put(id, Item { rank, tag, stamp })
}

fn strings(seen: &[&str]) -> Vec<String> {
    seen.iter().map(|&text| text.to_owned()).collect()
}

fn saw(seen: &[&str]) -> Outcome {
    Outcome::Committed(strings(seen))
}

/// Whether a history is accepted. The calls of one phase are concurrent, and have ended before the
/// next phase begins.
fn accepts(phases: &[&[(&[Step], Outcome)]]) -> bool {
    let mut history = Vec::new();
    for (number, phase) in (0..).zip(phases) {
        history.extend(phase.iter().map(|(steps, outcome)| {
            vec![Record {
                label: String::new(),
                steps: steps.to_vec(),
                outcome: outcome.clone(),
                began: 2 * number,
                ended: 2 * number + 1,
            }]
        }));
    }
    check(&history).is_ok()
}

#[test]
fn lost_update_is_found() {
    let with = |seen| accepts(&[&[(&[put(1, 1)], saw(&[seen])), (&[put(1, 2)], saw(&["-"]))]]);
    assert!(with("2") && !with("-"));
}

#[test]
fn write_skew_is_found() {
    let with = |seen| {
        accepts(&[&[
            (&[Get(2), put(1, 1)], saw(&["-", "-"])),
            (&[Get(1), put(2, 2)], saw(&[seen, "-"])),
        ]])
    };
    assert!(with("1") && !with("-"));
}

#[test]
fn phantom_is_found_by_each_kind_of_query() {
    let queries = [
        (Count(1, ALL), "0", "1"),
        (Find(ALL, 5), "", "i01=1"),
        (List(0, 5), "", "i01"),
        (Step::Query(Query::In([3, 0, 3], 5)), "", "i01=1"),
        (Step::Query(Query::Ids([2, 1, 1])), "", "i01=1"),
        (Step::Query(Query::Filter(ALL, 1, 5)), "", "i01=1"),
        (Step::Query(Query::Offset(ALL, 0, 5)), "", "i01=1"),
        (Step::Query(Query::Sum(ALL)), "0/0", "1/1"),
        (Step::Query(Query::Include(ALL, 5)), "", "i01=1>1"),
    ];
    for (query, nothing, first) in queries {
        let with = |seen| {
            accepts(&[&[
                (&[query, put(1, 1)], saw(&[nothing, "-"])),
                (&[query, put(2, 2)], saw(&[seen, "-"])),
            ]])
        };
        assert!(with(first) && !with(nothing), "{query:?}");
    }
}

#[test]
fn half_of_a_transaction_is_found_in_a_reader_and_in_a_failed_transaction() {
    let with = |steps: &[Step], outcome| {
        accepts(&[&[
            (&[put(1, 1), put(2, 2)], saw(&["-", "-"])),
            (steps, outcome),
        ]])
    };
    let reader = |seen| with(&[Ask(1), Ask(2)], saw(&["1", seen]));
    let failed = |seen| {
        let outcome = Outcome::Refused(strings(&["1", seen]));
        with(&[Ask(1), Ask(2), Refuse], outcome)
    };
    assert!(reader("2") && !reader("-"));
    assert!(failed("2") && !failed("-"));
}

#[test]
fn readers_that_disagree_on_the_order_of_two_writes_are_found() {
    let with = |seen| {
        accepts(&[&[
            (&[put(1, 1)], Outcome::Written),
            (&[put(2, 2)], Outcome::Written),
            (&[Get(1), Get(2)], saw(&["1", "-"])),
            (&[Get(1), Get(2)], saw(&[seen, "2"])),
        ]])
    };
    assert!(with("1") && !with("-"));
}

#[test]
fn read_that_misses_an_acknowledged_deletion_is_found() {
    let with = |seen| {
        accepts(&[
            &[(&[put(1, 1)], Outcome::Written)],
            &[(&[Delete(1)], Outcome::Written)],
            &[(&[Count(1, ALL)], saw(&[seen]))],
        ])
    };
    assert!(with("0") && !with("1"));
}

#[test]
fn query_that_misses_its_own_write_is_found() {
    let with = |seen| accepts(&[&[(&[put(1, 1), Count(1, ALL)], saw(&["-", seen]))]]);
    assert!(with("1") && !with("0"));
}

#[test]
fn visible_write_of_a_failed_call_is_found() {
    for failure in [Outcome::Aborted, Outcome::Refused(strings(&["-"]))] {
        let with = |seen| {
            accepts(&[&[
                (&[put(1, 1), Refuse], failure.clone()),
                (&[Get(1)], saw(&[seen])),
            ]])
        };
        assert!(with("-") && !with("1"), "{failure:?}");
    }
}

#[test]
fn duplicate_tag_and_violation_without_a_duplicate_are_found() {
    let with = |tag, outcome| {
        accepts(&[&[
            (&[tagged(1, 1, Some(7))], Outcome::Written),
            (&[tagged(2, 2, Some(tag))], outcome),
        ]])
    };
    assert!(with(8, Outcome::Written) && !with(7, Outcome::Written));
    assert!(with(7, Outcome::UniqueViolation) && !with(8, Outcome::UniqueViolation));
}

#[test]
fn concurrent_blind_writes_have_either_order_but_only_one() {
    let with = |first, second| {
        accepts(&[
            &[
                (&[put(1, 1)], Outcome::Written),
                (&[put(1, 2)], Outcome::Written),
            ],
            &[(&[Get(1)], saw(&[first]))],
            &[(&[Get(1)], saw(&[second]))],
        ])
    };
    assert!(with("1", "1") && with("2", "2") && !with("1", "2"));
}

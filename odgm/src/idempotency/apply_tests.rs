//! A call takes effect once: `apply` stores its outcome with its commit.

#![allow(clippy::unwrap_used)]

use oprc_types::id::ClassId;
use oprc_types::wire::Tag;

use crate::records::{Change, Commit, CommitBatch, CommitReply};
use crate::state_machine::apply_tests::{ABSENT, call, outcome};
use crate::state_machine::test_model::Model;
use crate::testing::commit;

fn is_duplicate(reply: &CommitReply, tag: Tag) -> bool {
    matches!(reply, CommitReply::Duplicate(stored) if stored.tag == Some(tag) && stored.outcome == outcome("f", 100))
}

#[test]
fn repeated_call_takes_effect_once() {
    let mut model = Model::default();
    let first = call("one", ABSENT, Change::Merge);
    model.apply(std::slice::from_ref(&first), 5);
    let after_first = model.tag("a");
    model.apply(&[call("two", after_first, Change::Merge)], 6);
    // Without the stored outcome, the base, the revision or the term would reject the repeated
    // call.
    model.apply(
        &[Commit {
            revision: 9,
            ..commit("b", ABSENT, Change::Merge, &[])
        }],
        7,
    );
    let before = model.clone();
    for repeated in [
        first.clone(),
        Commit {
            term: 7,
            ..first.clone()
        },
    ] {
        let reply = model.apply(&[repeated], 8);
        assert!(is_duplicate(&reply[0], after_first), "{reply:?}");
    }
    assert_eq!(model, before);
    // Also in the same entry. The same id on another object is another call.
    let mut model = Model::default();
    let other = Commit {
        object: "b".into(),
        ..first.clone()
    };
    let replies = model.apply(&[first.clone(), first, other], 5);
    assert!(
        is_duplicate(
            &replies[1],
            Tag {
                incarnation: 5 << 12,
                version: 1
            }
        ),
        "{replies:?}"
    );
    assert!(matches!(replies[2], CommitReply::Committed(_)));
}

#[test]
fn outcomes_are_stored_for_committed_calls_only_and_outlive_their_object() {
    let mut model = Model::default();
    let wrong = call(
        "one",
        Tag {
            incarnation: 1,
            version: 1,
        },
        Change::Merge,
    );
    assert!(matches!(
        model.apply(&[wrong], 5)[0],
        CommitReply::Rejected(_)
    ));
    assert!(model.calls.outcomes.is_empty());
    model.apply(&[call("one", ABSENT, Change::Merge)], 6);
    let at = model.tag("a");
    let delete = Commit {
        writes: Vec::new(),
        ..call("delete", at, Change::Delete)
    };
    assert_eq!(
        model.apply(std::slice::from_ref(&delete), 7),
        [CommitReply::Committed(None)]
    );
    assert!(
        matches!(&model.apply(&[delete], 8)[0], CommitReply::Duplicate(stored) if stored.tag.is_none())
    );
    assert!(is_duplicate(
        &model.apply(&[call("one", ABSENT, Change::Merge)], 9)[0],
        at
    ));
}

#[test]
fn commit_without_changes_stores_only_the_outcome() {
    let mut model = Model::default();
    let keep = |base, id| Commit {
        writes: Vec::new(),
        ..call(id, base, Change::Keep)
    };
    assert_eq!(
        model.apply(&[keep(ABSENT, "none")], 4),
        [CommitReply::Committed(None)]
    );
    assert!(model.heads.is_empty());
    model.apply(
        &[commit("a", ABSENT, Change::Merge, &[("x", Some("1"))])],
        5,
    );
    let at = model.tag("a");
    assert_eq!(
        model.apply(&[keep(at, "one")], 6),
        [CommitReply::Committed(Some(at))]
    );
    assert_eq!(model.tag("a"), at);
    // Its base is checked like that of any other commit,
    assert!(matches!(
        model.apply(&[keep(ABSENT, "two")], 7)[0],
        CommitReply::Rejected(_)
    ));
    // unless the turn did not read the object. A commit with changes always depends on the object.
    let unbound = |commit| Commit {
        ignores_version: true,
        ..commit
    };
    let two = model.apply(&[unbound(keep(ABSENT, "two"))], 8);
    assert_eq!(two, [CommitReply::Committed(Some(at))]);
    let three = model.apply(&[unbound(call("three", ABSENT, Change::Merge))], 9);
    assert!(matches!(three[0], CommitReply::Rejected(_)));
}

#[test]
fn outcomes_count_until_they_expire_by_the_clock_of_the_log() {
    const HOUR_MS: u64 = 3_600_000;
    let keep = |id, retention_ms| Commit {
        outcome: Some(outcome("f", retention_ms)),
        ..call(id, ABSENT, Change::Keep)
    };
    let mut model = Model::default();
    model.apply_at(&[keep("generated", 100)], 4, 1_000);
    assert!(model.usage.is_empty(), "a small outcome that expires soon");
    model.apply_at(&[keep("key", HOUR_MS)], 5, 500);
    assert_eq!(model.calls.clock_ms, 1_000, "it never goes back");
    model.apply_at(&[], 6, HOUR_MS + 999);
    assert_eq!(
        (
            model.calls.outcomes.len(),
            model.usage[&ClassId(1)].outcomes
        ),
        (1, 1)
    );
    model.apply_at(&[], 7, HOUR_MS * 101 / 100);
    assert!(model.calls.outcomes.is_empty() && model.calls.buckets.is_empty());
    assert!(model.usage.is_empty());
}

#[test]
fn unconfirmed_step_of_the_clock_expires_no_outcome() {
    const STEP_MS: u64 = 7 * 86_400_000;
    let mut model = Model::default();
    let first = call("one", ABSENT, Change::Merge);
    model.apply_at(std::slice::from_ref(&first), 5, 10_000);
    let tag = model.tag("a");
    let mut retry = |index, elapsed_ms: u64| {
        let mut batch = CommitBatch {
            commits: Vec::new(),
            now_ms: 10_000 + STEP_MS + elapsed_ms,
            expiry_lag_ms: STEP_MS,
        };
        model.apply_batch(&batch, index);
        batch.commits.push(first.clone());
        model.apply_batch(&batch, index + 1).remove(0)
    };
    assert!(is_duplicate(&retry(6, 50), tag));
    assert!(!is_duplicate(&retry(8, 5_000), tag), "real time counts");
}

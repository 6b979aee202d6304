//! Each fence, each kind of change, and that one entry with many commits has the same result as
//! many entries.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::MIB;
use oprc_types::wire::Tag;
use proptest::prelude::*;

use super::apply::{apply_to, check_commit};
use super::apply_batch;
use super::entry_state::EntryState;
use super::state_write::StateWrite;
use super::test_model::Model;
use crate::events::OLD_VALUES_BYTES_MAX;
use crate::messaging::MessageTransaction;
use crate::objects::apply::EntryObject;
use crate::records::{
    BeginLock, Change, Commit, CommitBatch, CommitOutcome, CommitReply, Head, LockChange,
    NewInputs, Rejection, StoredResult,
};
use crate::testing::{NoMessages, commit};

fn committed(incarnation: u64, version: u64) -> CommitReply {
    CommitReply::Committed(Some(Tag {
        incarnation,
        version,
    }))
}

pub(crate) const ABSENT: Tag = Tag {
    incarnation: 0,
    version: 0,
};

fn fields(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    crate::testing::pairs(pairs)
}

#[test]
fn first_write_creates_the_object_and_the_next_increments_its_version() {
    let mut model = Model::default();
    let created = model.apply(
        &[commit("a", ABSENT, Change::Merge, &[("x", Some("1"))])],
        5,
    );
    assert_eq!(created, [committed(5 << 12, 1)]);
    let base = model.tag("a");
    let merged = model.apply(
        &[commit(
            "a",
            base,
            Change::Merge,
            &[("y", Some("2")), ("x", None)],
        )],
        6,
    );
    assert_eq!(merged, [committed(5 << 12, 2)]);
    assert_eq!(model.fields("a"), fields(&[("y", "2")]));
}

#[test]
fn commit_of_another_term_is_rejected() {
    let mut model = Model::default();
    let stale = Commit {
        term: 7,
        ..commit("a", ABSENT, Change::Merge, &[("x", Some("1"))])
    };
    assert_eq!(
        model.apply(&[stale], 5),
        [CommitReply::Rejected(Rejection::Term { current: 1 })]
    );
    assert_eq!(model, Model::default());
}

#[test]
fn commit_of_an_older_revision_is_rejected() {
    let mut model = Model::default();
    let at = |revision, object| Commit {
        revision,
        ..commit(object, ABSENT, Change::Merge, &[])
    };
    model.apply(&[at(3, "a")], 5);
    let before = model.clone();
    assert_eq!(
        model.apply(&[at(2, "b")], 6),
        [CommitReply::Rejected(Rejection::Revision { current: 3 })]
    );
    assert_eq!(model, before);
    assert!(matches!(
        model.apply(&[at(3, "c"), at(4, "d")], 7)[..],
        [CommitReply::Committed(_), _]
    ));
    assert_eq!(model.revisions[&ClassId(1)], 4);
}

#[test]
fn commit_on_another_base_is_rejected() {
    let mut model = Model::default();
    model.apply(&[commit("a", ABSENT, Change::Merge, &[])], 5);
    let current = model.tag("a");
    let before = model.clone();
    for base in [
        ABSENT,
        Tag {
            version: 2,
            ..current
        },
        Tag {
            incarnation: 9,
            ..current
        },
    ] {
        for change in [
            Change::Merge,
            Change::Replace,
            Change::Delete,
            Change::Recreate,
        ] {
            let reply = model.apply(&[commit("a", base, change, &[])], 6);
            assert_eq!(reply, [CommitReply::Rejected(Rejection::Base { current })]);
        }
    }
    assert_eq!(model, before);
}

#[test]
fn fences_are_checked_in_order() {
    let mut model = Model::default();
    model.apply(
        &[Commit {
            revision: 3,
            ..commit("a", ABSENT, Change::Merge, &[])
        }],
        5,
    );
    let all_wrong = Commit {
        term: 9,
        ..commit("a", ABSENT, Change::Merge, &[])
    };
    let two_wrong = commit("a", ABSENT, Change::Merge, &[]);
    let replies = model.apply(&[all_wrong, two_wrong], 6);
    assert_eq!(
        replies[0],
        CommitReply::Rejected(Rejection::Term { current: 1 })
    );
    assert_eq!(
        replies[1],
        CommitReply::Rejected(Rejection::Revision { current: 3 })
    );
}

#[test]
fn replaced_object_has_only_new_fields_and_the_same_incarnation() {
    let mut model = Model::default();
    model.apply(
        &[commit(
            "a",
            ABSENT,
            Change::Merge,
            &[("old", Some("1")), ("x", Some("1"))],
        )],
        5,
    );
    let reply = model.apply(
        &[commit(
            "a",
            model.tag("a"),
            Change::Replace,
            &[("x", Some("2"))],
        )],
        6,
    );
    assert_eq!(reply, [committed(5 << 12, 2)]);
    assert_eq!(model.fields("a"), fields(&[("x", "2")]));
    assert!(model.orphans.is_empty(), "the object was small");
}

#[test]
fn recreated_object_has_only_new_fields_and_a_new_incarnation() {
    let mut model = Model::default();
    model.apply(
        &[commit("a", ABSENT, Change::Merge, &[("old", Some("1"))])],
        5,
    );
    assert_eq!(
        model.apply(&[commit("a", model.tag("a"), Change::Delete, &[])], 6),
        [CommitReply::Committed(None)]
    );
    assert_eq!(model.tag("a"), ABSENT);
    model.apply(
        &[commit("a", ABSENT, Change::Merge, &[("new", Some("1"))])],
        7,
    );
    assert_eq!(
        (model.tag("a").incarnation, model.fields("a")),
        (7 << 12, fields(&[("new", "1")]))
    );
    let recreated = model.apply(
        &[commit(
            "a",
            model.tag("a"),
            Change::Recreate,
            &[("newer", Some("1"))],
        )],
        8,
    );
    assert_eq!(recreated, [committed(8 << 12, 1)]);
    assert_eq!(model.fields("a"), fields(&[("newer", "1")]));
    assert!(model.orphans.is_empty(), "the object was small");
}

#[test]
fn deleting_an_absent_object_has_no_effect() {
    let mut model = Model::default();
    let commits = [Commit {
        revision: 0,
        ..commit("a", ABSENT, Change::Delete, &[])
    }];
    assert_eq!(model.apply(&commits, 5), [CommitReply::Committed(None)]);
    assert_eq!(model, Model::default());
}

#[test]
fn commit_sees_earlier_commits_of_its_entry() {
    let mut model = Model::default();
    let first = Tag {
        incarnation: 5 << 12,
        version: 1,
    };
    let replies = model.apply(
        &[
            commit("a", ABSENT, Change::Merge, &[("x", Some("1"))]),
            commit("a", ABSENT, Change::Merge, &[("x", Some("lost update"))]),
            commit("a", first, Change::Merge, &[("y", Some("2"))]),
            commit(
                "a",
                Tag {
                    version: 2,
                    ..first
                },
                Change::Delete,
                &[],
            ),
            commit("a", ABSENT, Change::Merge, &[("z", Some("3"))]),
        ],
        5,
    );
    assert_eq!(
        replies[1],
        CommitReply::Rejected(Rejection::Base { current: first })
    );
    assert_eq!(replies[3], CommitReply::Committed(None));
    assert_eq!(replies[4], committed((5 << 12) | 4, 1));
    assert_eq!(model.fields("a"), fields(&[("z", "3")]));
}

#[test]
fn unknown_change_is_an_error() {
    let unknown = Commit {
        change: 99,
        ..commit("a", ABSENT, Change::Merge, &[])
    };
    let batch = CommitBatch {
        commits: vec![unknown],
        ..CommitBatch::default()
    };
    let mut messages = MessageTransaction::new(&NoMessages, PartitionId(1), 5, 0);
    assert!(apply_batch(&Model::default(), &mut messages, &batch, 1, 5).is_err());
}

pub(crate) fn any_commit() -> impl Strategy<Value = Commit> {
    let tag = (0..3_u64, 0..4_u64).prop_map(|(incarnation, version)| Tag {
        incarnation: incarnation << 12,
        version,
    });
    let change = prop_oneof![
        Just(Change::Merge),
        Just(Change::Replace),
        Just(Change::Delete),
        Just(Change::Recreate)
    ];
    let writes = proptest::collection::vec(("[xyz]", proptest::option::of("[0-9]")), 0..3);
    let lock_change = prop_oneof![3 => Just(None), 2 => any_lock_change().prop_map(Some)];
    ("[ab]", tag, change, writes, 1..3_u64, 0..3_u64, lock_change).prop_map(
        |(object, base, change, writes, term, revision, lock_change)| {
            let writes: Vec<_> = writes
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_deref()))
                .collect();
            Commit {
                term,
                revision,
                lock_change,
                ..commit(&object, base, change, &writes)
            }
        },
    )
}

fn any_lock_change() -> impl Strategy<Value = LockChange> {
    let inputs = Bytes::from_static(b"inputs");
    let begin = BeginLock {
        id: 0,
        message: None,
        turn: Bytes::new(),
        inputs: inputs.clone(),
        outcome: None,
    };
    prop_oneof![
        (1..3_u64).prop_map(move |id| LockChange::Begin(BeginLock {
            id,
            ..begin.clone()
        })),
        (1..3_u64).prop_map(move |id| LockChange::AddInputs(NewInputs {
            id,
            inputs: inputs.clone()
        })),
        (1..3_u64).prop_map(LockChange::End),
    ]
}

pub(crate) fn outcome(fingerprint: &'static str, retention_ms: u64) -> CommitOutcome {
    let result = Some(StoredResult::TooLarge(7));
    CommitOutcome {
        fingerprint: fingerprint.into(),
        retention_ms,
        result,
        ..CommitOutcome::default()
    }
}

pub(crate) fn call(invocation: &str, base: Tag, change: Change) -> Commit {
    Commit {
        invocation: invocation.into(),
        outcome: Some(outcome("f", 100)),
        ..commit("a", base, change, &[("x", Some("1"))])
    }
}

proptest! {
    /// The grouping of commits into entries changes only the numbers of new objects.
    #[test]
    fn batch_has_the_same_result_as_single_commits(commits in proptest::collection::vec(any_commit(), 0..12)) {
        let mut whole = Model::default();
        let replies = whole.apply(&commits, 0);
        let mut single = Model::default();
        for (position, commit) in (0..).zip(&commits) {
            let before = single.clone();
            let mut messages = MessageTransaction::new(&NoMessages, PartitionId(1), position, 0);
            let mut writes = Vec::new();
            let mut old_values_bytes = usize::MAX;
            let mut state = EntryState::new(&before);
            let reply = check_commit(&state, &messages, commit, 1).unwrap().unwrap_or_else(|| {
                let tag = apply_to(&mut state, &mut messages, commit, &mut old_values_bytes, position, 0, &mut writes);
                CommitReply::Committed(tag.unwrap())
            });
            writes.extend(state.into_object_writes());
            single.store(writes);
            prop_assert_eq!(&reply, &replies[position as usize]);
        }
        prop_assert_eq!(whole, single);
    }

    /// Each accepted commit increments the version by one, and a rejected one changes nothing.
    #[test]
    fn version_is_the_number_of_accepted_commits(commits in proptest::collection::vec(any_commit(), 0..12)) {
        let mut model = Model::default();
        for (index, commit) in (1..).zip(&commits) {
            let before = model.clone();
            let base = model.tag(&commit.object);
            match model.apply(std::slice::from_ref(commit), index)[0] {
                CommitReply::Rejected(_) => prop_assert_eq!(&model, &before),
                CommitReply::Duplicate(_) => prop_assert!(false, "no outcome is stored"),
                CommitReply::Committed(None) => prop_assert_eq!(model.tag(&commit.object), ABSENT),
                CommitReply::Committed(Some(tag)) if tag.incarnation == base.incarnation && base != ABSENT => {
                    prop_assert_eq!(tag.version, base.version + 1);
                }
                CommitReply::Committed(Some(tag)) => {
                    prop_assert_eq!(tag, Tag { incarnation: index << 12, version: 1 });
                }
            }
        }
    }
}

#[test]
fn events_stop_listing_fields_at_the_limit_of_old_values() {
    let half = "v".repeat(OLD_VALUES_BYTES_MAX / 2);
    assert_eq!(half.len(), 16 * MIB, "part of the log's meaning");
    let mut model = Model::default();
    let entry = |model: &Model, commits, bundles: &[usize]| {
        let batch = CommitBatch {
            commits,
            now_ms: 0,
            expiry_lag_ms: 0,
        };
        let (writes, replies) = model.decide_together(&batch, bundles, 1, 1);
        let unlisted = writes.iter().filter_map(|write| match write {
            StateWrite::AppendEvent(stored) => Some(
                crate::storage::scan::decode::<oprc_types::wire::Event>(&stored.encoded)
                    .unwrap()
                    .unlisted,
            ),
            _ => None,
        });
        assert!(matches!(replies[0], CommitReply::Committed(_)));
        unlisted.collect::<Vec<_>>()
    };
    let tag = Tag {
        incarnation: 1,
        version: 1,
    };
    for (object, field_generation, value) in [
        ("a", 1, &half[..]),
        ("b", 2, &half[..]),
        ("c", 3, &half[1..]),
    ] {
        let head = Head {
            tag,
            field_generation,
            bytes: 0,
        };
        let create = commit(object, ABSENT, Change::Merge, &[("large", Some(value))]);
        let mut created = EntryObject::new(ClassId(1), object, None);
        created.change(Some(head), &create, [].into());
        model.store(vec![StateWrite::Object(created)]);
    }
    let change = |object| {
        commit(
            object,
            tag,
            Change::Merge,
            &[("large", None), ("new", Some("1"))],
        )
    };
    let with = |object| vec![change("a"), change(object)];
    assert_eq!(entry(&model, with("c"), &[2]), [0, 0]);
    assert_eq!(entry(&model, with("b"), &[2]), [0, 1]);
    assert_eq!(entry(&model, with("b"), &[]), [0, 0]);
}

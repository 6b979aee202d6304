//! Commits to several objects of one partition take effect together or not at all.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use oprc_types::wire::Tag;
use proptest::prelude::*;

use super::test_model::Model;
use crate::records::{BeginLock, Change, Commit, CommitBatch, CommitReply, LockChange, Rejection};
use crate::testing::commit;

const ABSENT: Tag = Tag {
    incarnation: 0,
    version: 0,
};
const OBJECTS: usize = 6;

fn set(object: &str, base: Tag, value: &str) -> Commit {
    commit(object, base, Change::Merge, &[("x", Some(value))])
}

#[test]
fn objects_change_together() {
    let mut model = Model::default();
    let reply = model.apply_together(
        &[
            set("a", ABSENT, "1"),
            set("b", ABSENT, "2"),
            set("c", ABSENT, "3"),
        ],
        5,
    );
    let created = |position: u64| Tag {
        incarnation: (5 << 12) | position,
        version: 1,
    };
    assert_eq!(reply, CommitReply::Committed(Some(created(0))));
    assert_eq!(
        [model.tag("a"), model.tag("b"), model.tag("c")],
        [created(0), created(1), created(2)]
    );
    assert_eq!(model.fields("c"), [("x".to_owned(), "3".to_owned())]);
}

#[test]
fn one_outdated_object_rejects_all() {
    let mut model = Model::default();
    model.apply(&[set("b", ABSENT, "1")], 1);
    let current = model.tag("b");
    let before = model.clone();
    for outdated in [
        set("b", ABSENT, "2"),
        Commit {
            term: 9,
            ..set("b", current, "2")
        },
    ] {
        let reply =
            model.apply_together(&[set("a", ABSENT, "2"), set("c", ABSENT, "2"), outdated], 2);
        assert!(matches!(reply, CommitReply::Rejected(_)), "{reply:?}");
        assert_eq!(model, before);
    }
    let fence = commit("b", ABSENT, Change::Keep, &[]);
    let reply = model.apply_together(&[set("a", ABSENT, "2"), fence], 2);
    assert_eq!(
        reply,
        CommitReply::Rejected(Rejection::Base { current }),
        "what was only read counts too"
    );
}

#[test]
fn locked_object_rejects_all() {
    let mut model = Model::default();
    let begin = BeginLock {
        id: 7,
        turn: "turn".into(),
        ..BeginLock::default()
    };
    let locking = Commit {
        lock_change: Some(LockChange::Begin(begin)),
        invocation: "holder".into(),
        ..commit("b", ABSENT, Change::Keep, &[])
    };
    model.apply_together(&[set("c", ABSENT, "1"), locking], 1);
    assert_eq!(model.locks.len(), 1, "a later commit can begin a lock");
    let reply = model.apply_together(&[set("a", ABSENT, "2"), set("b", ABSENT, "2")], 2);
    assert_eq!(reply, CommitReply::Rejected(Rejection::Locked));
    assert_eq!(model.tag("a"), ABSENT);
}

#[test]
fn newest_revision_of_a_class_remains() {
    let mut model = Model::default();
    let of = |revision, object| Commit {
        revision,
        ..set(object, ABSENT, "1")
    };
    let reply = model.apply_together(&[of(6, "a"), of(5, "b")], 1);
    assert!(matches!(reply, CommitReply::Committed(_)));
    assert_eq!(
        model.apply(&[of(5, "c")], 2),
        [CommitReply::Rejected(Rejection::Revision { current: 6 })]
    );
}

proptest! {
    /// Each commit of an entry sees all bundles before it.
    #[test]
    fn commits_of_an_entry_build_on_earlier_bundles(
        bundles in prop::collection::vec(prop::collection::btree_set(0..OBJECTS, 1..4), 1..8),
    ) {
        let name = |id: usize| format!("o{id}");
        let mut model = Model::default();
        let created: Vec<_> = (0..OBJECTS).map(|id| set(&name(id), ABSENT, "0")).collect();
        model.apply(&created, 1);
        let mut tags: Vec<_> = (0..OBJECTS).map(|id| model.tag(&name(id))).collect();
        let mut commits = Vec::new();
        let sizes: Vec<_> = bundles.iter().map(BTreeSet::len).collect();
        for bundle in bundles {
            for id in bundle {
                commits.push(set(&name(id), tags[id], "1"));
                tags[id].version += 1;
            }
        }
        let batch = CommitBatch { commits, ..CommitBatch::default() };
        let (writes, replies) = model.decide_together(&batch, &sizes, 1, 2);
        model.store(writes);
        prop_assert!(replies.iter().all(|reply| matches!(reply, CommitReply::Committed(_))), "{replies:?}");
        let found: Vec<_> = (0..OBJECTS).map(|id| model.tag(&name(id))).collect();
        prop_assert_eq!(found, tags);
    }
}

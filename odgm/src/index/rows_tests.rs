//! Indexes agree with the objects after any commits.

#![allow(clippy::unwrap_used)]

use std::cell::RefCell;
use std::sync::Arc;

use oprc_types::catalog::Index;
use oprc_types::id::ClassId;
use oprc_types::limits::INDEXED_VALUE_BYTES_MAX;
use oprc_types::wire::Tag;
use proptest::prelude::*;

use super::keys::{MAIN_SECTION, push_field};
use super::lost_values::{LOST_VALUES_MAX, lost_values};
use super::rows::{ObjectWrite, index_work, write_index_rows};
use super::values::ROW_OVERHEAD_BYTES;
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{
    Change, ClassIndexes, Commit, CommitReply, ObjectRecord, StoredIndex, StoredOutcome,
};
use crate::state_machine::apply_tests::any_commit;
use crate::state_machine::test_model::Model;
use crate::testing::commit;

fn index(number: u64, fields: &[&str]) -> StoredIndex {
    StoredIndex {
        number,
        definition: Index {
            name: format!("i{number}"),
            fields: fields.iter().copied().map(str::to_owned).collect(),
            ..Index::default()
        },
        is_built: true,
        ..StoredIndex::default()
    }
}

/// A partition with an index of one field and one of two.
fn indexed() -> Model {
    let items = vec![index(1, &["x"]), index(2, &["y", "-x"])];
    Model::with_indexes(ClassIndexes { items })
}

/// A partition whose 16 indexes have 18 members of the field `d`. The object `a` has a document of
/// `bytes` there.
fn with_document(bytes: usize) -> Model {
    let items = (0..16).map(|n| index(n, &[&format!("d#/a{n:x}"), "d#/b", "d#/c", "t"]));
    let mut model = Model::with_indexes(ClassIndexes {
        items: items.collect(),
    });
    let members = r#"{"a3":3,"b":"x"}"#;
    let document = members.to_owned() + &" ".repeat(bytes - members.len());
    let create = commit(
        "a",
        Tag::default(),
        Change::Merge,
        &[("d", Some(&document))],
    );
    model.apply(&[create], 1);
    model
}

/// Records which fields are read.
struct RecordedReads<'m> {
    model: &'m Model,
    keys: RefCell<Vec<String>>,
}

impl CommittedState for RecordedReads<'_> {
    fn object(&self, class: ClassId, object: &str) -> Result<Option<ObjectRecord>, OdgmError> {
        self.model.object(class, object)
    }

    fn read_field<R>(
        &self,
        class: ClassId,
        object: &str,
        generation: u64,
        key: &str,
        read: impl FnOnce(Option<&[u8]>) -> R,
    ) -> Result<R, OdgmError> {
        self.keys.borrow_mut().push(key.to_owned());
        self.model.read_field(class, object, generation, key, read)
    }

    fn indexes(&self, class: ClassId) -> Result<Arc<ClassIndexes>, OdgmError> {
        self.model.indexes(class)
    }

    fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError> {
        self.model.class_revision(class)
    }

    fn stored_outcome(
        &self,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Result<Option<StoredOutcome>, OdgmError> {
        self.model.stored_outcome(class, object, invocation)
    }
}

/// Checks that each index has one row for each object, with its values.
fn check(model: &Model) {
    let mut expected = Vec::new();
    for index in &model.indexes.items {
        for object in model.objects() {
            let fields = model.fields(&object);
            let mut values = vec![MAIN_SECTION];
            for field in index.definition.parsed_fields() {
                let value = fields.iter().find(|(key, _)| key == field.key());
                push_field(&mut values, field, value.map(|(_, value)| value.as_bytes()));
            }
            let tag = model.row_tags[&(index.number, object.clone())];
            assert!(tag.is_none_or(|tag| tag == model.tag(&object)));
            expected.push((index.number, values, object));
        }
    }
    expected.sort();
    assert_eq!(
        model.index_rows.iter().cloned().collect::<Vec<_>>(),
        expected
    );
}

#[test]
fn commits_of_one_entry_see_the_rows_of_earlier_ones() {
    let mut model = indexed();
    let at = |version| Tag {
        incarnation: 5 << 12,
        version,
    };
    let commits = [
        commit(
            "a",
            Tag::default(),
            Change::Merge,
            &[("x", Some("1")), ("y", Some("1"))],
        ),
        commit(
            "a",
            at(1),
            Change::Merge,
            &[("x", Some("2")), ("z", Some("2"))],
        ),
        commit("a", at(2), Change::Merge, &[("z", Some("3"))]),
        commit("a", at(3), Change::Replace, &[("y", Some("3"))]),
        commit("b", Tag::default(), Change::Merge, &[("x", Some("4"))]),
        commit("a", at(4), Change::Delete, &[]),
    ];
    for count in 1..=commits.len() {
        let mut model = model.clone();
        let replies = model.apply(&commits[..count], 5);
        assert!(
            replies
                .iter()
                .all(|reply| matches!(reply, CommitReply::Committed(_))),
            "{replies:?}"
        );
        check(&model);
    }
    model.apply_together(&[commits[0].clone(), commits[4].clone()], 5);
    assert_eq!(model.index_rows.len(), 4);
    check(&model);
}

#[test]
fn rows_have_the_version_only_of_a_small_object_without_times() {
    let mut model = indexed();
    let time = crate::time_record("x", None).key;
    let large = "x".repeat(5_000);
    let steps = [
        ("x", Some("1"), true),
        ("z", Some("1"), true),
        (&time, Some("12345678"), false),
        (&time, None, true),
        ("z", Some(&large), false),
    ];
    for (index, (key, value, has_tag)) in (1..).zip(steps) {
        model.apply(
            &[commit("a", model.tag("a"), Change::Merge, &[(key, value)])],
            index,
        );
        let expected = has_tag.then(|| model.tag("a"));
        assert_eq!(model.row_tags.values().collect::<Vec<_>>(), [&expected; 2]);
    }
}

#[test]
fn commit_writes_only_the_rows_of_elements_that_change() {
    let mut model = indexed();
    let set = |model: &Model, key, value| {
        commit("a", model.tag("a"), Change::Merge, &[(key, Some(value))])
    };
    model.apply(&[set(&model, "y", "[1, 2, 2.0, 3]")], 1);
    assert_eq!(model.index_rows.len(), 2 + 3);

    let head = model.head(ClassId(1), "a").unwrap();
    for (key, value, expected) in [("z", "1", 0), ("y", "[4, 3, 2, 1]", 1), ("x", "1", 6)] {
        let write = set(&model, key, value);
        let mut rows = Vec::new();
        write_index_rows(&model, &write, head, head, |row| rows.push(row)).unwrap();
        let of_elements = rows.iter().filter(|row| row.tag.is_none());
        assert_eq!(of_elements.count(), expected, "{key}");
    }

    model.apply(&[commit("a", model.tag("a"), Change::Delete, &[])], 2);
    assert!(model.index_rows.is_empty());
}

#[test]
fn commit_reads_each_field_once_for_all_indexes() {
    let mut model = with_document(100);
    let write = commit("a", model.tag("a"), Change::Merge, &[("t", Some("1"))]);
    let head = model.head(ClassId(1), "a").unwrap();
    let state = RecordedReads {
        model: &model,
        keys: RefCell::default(),
    };
    write_index_rows(&state, &write, head, head, drop).unwrap();
    assert_eq!(state.keys.into_inner(), ["d", "t"]);
    model.apply(&[write], 2);
    check(&model);
}

#[test]
fn work_of_a_commit_includes_the_fields_that_it_does_not_write() {
    const ROWS: usize = 16 * (ROW_OVERHEAD_BYTES + "d#/a0d#/bd#/ct".len());
    let work = |model: &Model, commit: Commit| {
        index_work(model, &model.indexes, ObjectWrite::of(&commit)).unwrap()
    };
    let model = with_document(1_000);
    let base = model.tag("a");
    let set = |base, key| commit("a", base, Change::Merge, &[(key, Some("12"))]);
    assert_eq!(work(&model, set(base, "other")), 0);
    assert_eq!(work(&model, set(base, "t")), ROWS + 18 * 1_000);
    assert_eq!(work(&model, set(base, "d")), ROWS + 18 * 1_000 + 17 * 2);
    let delete = || commit("a", base, Change::Delete, &[]);
    assert_eq!(
        work(&model, delete()),
        ROWS + 18 * 1_000,
        "as when the object expires"
    );
    // Each member of an unparsed document may be a list, so it has a row that says so: one byte for
    // the section, and one for each field.
    let long_lists = 16 * 3 * (ROW_OVERHEAD_BYTES + 5);
    let too_large = with_document(20 * INDEXED_VALUE_BYTES_MAX);
    assert_eq!(
        work(&too_large, delete()),
        ROWS + long_lists + 20 * INDEXED_VALUE_BYTES_MAX,
        "it is read, and not parsed"
    );
}

/// Each path that the event of a write lists, with the number of its lost values.
fn lost_by(model: &Model, change: Change, writes: &[(&str, Option<&str>)]) -> Vec<String> {
    let write = commit("a", model.tag("a"), change, writes);
    let head = model.head(ClassId(1), "a").unwrap().unwrap();
    let lost = lost_values(model, ObjectWrite::of(&write), head).unwrap();
    let listed = lost
        .iter()
        .map(|it| format!("{} {}", it.path, it.hashes.len()));
    listed.collect()
}

#[test]
fn event_lists_the_values_that_indexed_fields_lose() {
    let mut model = indexed();
    let fields = [("x", Some("1")), ("y", Some("[1, 2, 3]"))];
    model.apply(&[commit("a", Tag::default(), Change::Merge, &fields)], 1);
    let merged = |model: &Model, key, value| lost_by(model, Change::Merge, &[(key, Some(value))]);
    assert!(merged(&model, "z", "1").is_empty());
    assert_eq!(merged(&model, "x", "1.0"), ["x 0"]);
    assert_eq!(merged(&model, "y", "[3, 4]"), ["y 2"]);
    assert_eq!(
        lost_by(&model, Change::Replace, &fields[..1]),
        ["x 0", "y 3"]
    );
    assert_eq!(lost_by(&model, Change::Delete, &[]), ["x 1", "y 3"]);

    // A query may have seen a field with an expiry as missing.
    let time = crate::time_record("x", None).key;
    let expiry = commit(
        "a",
        model.tag("a"),
        Change::Merge,
        &[(&time, Some("12345678"))],
    );
    model.apply(&[expiry], 2);
    assert_eq!(lost_by(&model, Change::Delete, &[]), ["x 2", "y 3"]);
}

#[test]
fn event_omits_fields_whose_lost_values_are_unknown_or_too_many() {
    let mut model = indexed();
    let many = format!("{:?}", (0..=LOST_VALUES_MAX).collect::<Vec<_>>());
    let fields = [("x", Some("1")), ("y", Some(many.as_str()))];
    model.apply(&[commit("a", Tag::default(), Change::Merge, &fields)], 1);
    assert_eq!(lost_by(&model, Change::Delete, &[]), ["x 1"]);

    Arc::make_mut(&mut model.indexes).items[1]
        .definition
        .state_version = 2;
    assert!(lost_by(&model, Change::Delete, &[]).is_empty());
}

proptest! {
    #[test]
    fn indexes_agree_with_objects(commits in prop::collection::vec(any_commit(), 0..20)) {
        let mut model = indexed();
        for (index, commit) in (1..).zip(commits) {
            let base = model.tag(&commit.object);
            let commit = Commit { term: 1, revision: 1, base, lock_change: None, ..commit };
            let replies = model.apply(&[commit], index);
            prop_assert!(matches!(replies[0], CommitReply::Committed(_)));
            check(&model);
        }
    }
}

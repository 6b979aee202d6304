//! Pages of fields and objects at their limits and one past them, and consistent snapshots.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, FieldKey, PartitionId};
use oprc_types::wire::Tag;

use super::field_range::FieldRange;
use super::reader::Reader;
use crate::records::{Change, Head};
use crate::testing::{TestDataDir, applied, commit, fields as all_fields, id, pairs};

/// Readers of an object while it is small, and after a hidden record has made it large. The head is
/// from before that, like the one of a turn that builds on a commit in flight.
fn readers_with(dir: &TestDataDir, fields: &[(&str, &str)]) -> ([Reader; 2], Head) {
    let state = dir.state(PartitionId(1));
    let writes: Vec<_> = fields
        .iter()
        .map(|(key, value)| (*key, Some(*value)))
        .collect();
    applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &writes),
    );
    // the next objects on both sides, whose fields must never appear
    applied(
        &state,
        2,
        commit("a.", Tag::default(), Change::Merge, &[("k1", Some("no"))]),
    );
    applied(
        &state,
        3,
        commit("Z", Tag::default(), Change::Merge, &[("k1", Some("no"))]),
    );
    let readers = [Reader::snapshot(&state), Reader::newest(state.clone())];
    let head = readers[0].head(ClassId(1), &id("a")).unwrap().unwrap();
    let large = "v".repeat(crate::records::SMALL_BYTES_MAX);
    applied(
        &state,
        4,
        commit("a", head.tag, Change::Merge, &[("\u{1}pad", Some(&large))]),
    );
    (readers, head)
}

fn page(
    readers: &[Reader; 2],
    head: &Head,
    prefix: &str,
    after: &str,
    items: usize,
    bytes: usize,
) -> (Vec<String>, bool) {
    let range = FieldRange {
        keys: &oprc_types::key_range::KeyRange::with_prefix(prefix).after(after),
        items,
        bytes,
    };
    let [cached, stored] = readers
        .each_ref()
        .map(|reader| reader.fields(ClassId(1), &id("a"), head, range).unwrap());
    assert_eq!(cached, stored);
    let (fields, more) = stored;
    (fields.into_iter().map(|field| field.key).collect(), more)
}

#[test]
fn page_of_fields_is_bounded_by_items() {
    let dir = TestDataDir::new();
    let (readers, head) = readers_with(&dir, &[("k1", "1"), ("k2", "2"), ("k3", "3")]);
    assert_eq!(
        page(&readers, &head, "", "", 3, 1000),
        (vec!["k1".into(), "k2".into(), "k3".into()], false)
    );
    assert_eq!(
        page(&readers, &head, "", "", 2, 1000),
        (vec!["k1".into(), "k2".into()], true)
    );
    assert_eq!(
        page(&readers, &head, "", "k2", 2, 1000),
        (vec!["k3".into()], false)
    );
    assert_eq!(page(&readers, &head, "", "k3", 2, 1000), (vec![], false));
}

#[test]
fn page_of_fields_is_bounded_by_bytes_but_never_empty() {
    let dir = TestDataDir::new();
    let (readers, head) =
        readers_with(&dir, &[("k1", "12345678"), ("k2", "12345678"), ("k3", "1")]);
    // each of the first two is 10 bytes
    assert_eq!(
        page(&readers, &head, "", "", 10, 20),
        (vec!["k1".into(), "k2".into()], true)
    );
    assert_eq!(
        page(&readers, &head, "", "", 10, 19),
        (vec!["k1".into()], true)
    );
    assert_eq!(
        page(&readers, &head, "", "", 10, 1),
        (vec!["k1".into()], true)
    );
    assert_eq!(
        page(&readers, &head, "", "", 10, 23),
        (vec!["k1".into(), "k2".into(), "k3".into()], false)
    );
}

#[test]
fn page_of_fields_starts_after_the_position_and_has_the_prefix() {
    let dir = TestDataDir::new();
    let (readers, head) = readers_with(
        &dir,
        &[
            ("a", "1"),
            ("k", "1"),
            ("k1", "1"),
            ("k\u{10ffff}", "1"),
            ("l", "1"),
        ],
    );
    assert_eq!(
        page(&readers, &head, "k", "", 10, 1000).0,
        ["k", "k1", "k\u{10ffff}"]
    );
    assert_eq!(
        page(&readers, &head, "k", "k", 10, 1000).0,
        ["k1", "k\u{10ffff}"]
    );
    // a position outside the prefix
    assert_eq!(
        page(&readers, &head, "k", "a", 10, 1000).0,
        ["k", "k1", "k\u{10ffff}"]
    );
    assert_eq!(
        page(&readers, &head, "k", "l", 10, 1000).0,
        Vec::<String>::new()
    );
}

#[test]
fn only_existing_fields_are_read() {
    let dir = TestDataDir::new();
    let (readers, head) = readers_with(&dir, &[("k1", "one")]);
    for reader in readers {
        let field = |key| {
            reader
                .field(ClassId(1), &id("a"), &head, &FieldKey::parse(key).unwrap())
                .unwrap()
        };
        assert_eq!(field("k1").as_deref(), Some(b"one".as_slice()));
        assert_eq!(field("k"), None);
        assert_eq!(reader.head(ClassId(1), &id("b")).unwrap(), None);
        assert_eq!(reader.head(ClassId(2), &id("a")).unwrap(), None);
    }
}

fn objects(reader: &Reader, prefix: &str, after: &str, items: usize) -> (Vec<String>, bool) {
    let (objects, more) = reader.objects(ClassId(1), prefix, after, items).unwrap();
    (objects.into_iter().map(|object| object.id).collect(), more)
}

#[test]
fn page_of_objects_is_bounded_by_items() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    // with many fields, which the listing must seek past, and without fields
    let many: Vec<_> = (0..50).map(|n| format!("k{n}")).collect();
    let many: Vec<_> = many.iter().map(|key| (key.as_str(), Some("1"))).collect();
    for (index, (object, writes)) in
        (1..).zip([("a", &many[..]), ("ab", &[]), ("b", &many), ("c", &[])])
    {
        applied(
            &state,
            index,
            commit(object, Tag::default(), Change::Merge, writes),
        );
    }
    let reader = Reader::newest(state.clone());
    assert_eq!(
        objects(&reader, "", "", 4),
        (vec!["a".into(), "ab".into(), "b".into(), "c".into()], false)
    );
    assert_eq!(
        objects(&reader, "", "", 3),
        (vec!["a".into(), "ab".into(), "b".into()], true)
    );
    assert_eq!(
        objects(&reader, "", "ab", 3),
        (vec!["b".into(), "c".into()], false)
    );
    assert_eq!(
        objects(&reader, "a", "", 3),
        (vec!["a".into(), "ab".into()], false)
    );
    assert_eq!(objects(&reader, "a", "a", 3), (vec!["ab".into()], false));
    assert_eq!(objects(&reader, "b", "a", 1), (vec!["b".into()], false));
    assert_eq!(objects(&reader, "d", "", 3), (vec![], false));

    // a deleted object is not listed, although its fields are not garbage-collected yet
    let head = reader.head(ClassId(1), &id("b")).unwrap().unwrap();
    applied(&state, 9, commit("b", head.tag, Change::Delete, &[]));
    assert_eq!(
        objects(&reader, "", "", 2),
        (vec!["a".into(), "ab".into()], true)
    );
    assert_eq!(objects(&reader, "", "ab", 2), (vec!["c".into()], false));
}

#[test]
fn page_of_large_objects_ends_early() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let value = "v".repeat(oprc_types::limits::MIB);
    let writes = ["1", "2", "3", "4", "5"].map(|key| (key, Some(value.as_str())));
    for (index, object) in (1..).zip(["a", "b", "c"]) {
        let commit = commit(object, Tag::default(), Change::Merge, &writes);
        applied(&state, index, commit);
    }
    let reader = Reader::newest(state);
    assert_eq!(
        objects(&reader, "", "", 9),
        (vec!["a".into(), "b".into()], true)
    );
    assert_eq!(objects(&reader, "", "b", 9), (vec!["c".into()], false));
}

#[test]
fn snapshot_does_not_see_later_commits() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let tag = applied(
        &state,
        1,
        commit("a", Tag::default(), Change::Merge, &[("x", Some("1"))]),
    );
    let snapshot = Reader::snapshot(&state);
    let newest = Reader::newest(state.clone());
    applied(
        &state,
        2,
        commit("a", tag, Change::Replace, &[("y", Some("2"))]),
    );
    applied(&state, 3, commit("b", Tag::default(), Change::Merge, &[]));
    assert_eq!(all_fields(&snapshot, "a"), pairs(&[("x", "1")]));
    assert_eq!(all_fields(&newest, "a"), pairs(&[("y", "2")]));
    assert_eq!(objects(&snapshot, "", "", 9).0, ["a"]);
    assert_eq!(objects(&newest, "", "", 9).0, ["a", "b"]);
}

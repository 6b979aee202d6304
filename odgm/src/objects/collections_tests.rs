//! Sizes, ranges and the clearing of collections: their results, and what they cost.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::key_range::{KeyRange, collection_of};
use oprc_types::wire::Tag;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

use super::field_range::FieldRange;
use super::reader::Reader;
use crate::records::{Change, Commit, CommitReply, SMALL_BYTES_MAX};
use crate::storage::ReplicaState;
use crate::storage::read_meter::bytes_read;
use crate::testing::{TestDataDir, applied, apply_at, commit, fields, id};

const NAMES: [&str; 2] = ["a", "ab"];

fn entries(state: &Arc<ReplicaState>, name: &str) -> u64 {
    let reader = Reader::newest(state.clone());
    let head = reader.head(ClassId(1), &id("o")).unwrap().unwrap();
    let entries = reader.collection_entries(ClassId(1), &id("o"), &head, name);
    entries.unwrap().unwrap()
}

fn last_keys(state: &Arc<ReplicaState>, name: &str, items: usize) -> Vec<String> {
    let reader = Reader::newest(state.clone());
    let head = reader.head(ClassId(1), &id("o")).unwrap().unwrap();
    let range = FieldRange {
        keys: &KeyRange::of_collection(name).reversed(true),
        items,
        bytes: usize::MAX,
    };
    let (page, _) = reader.fields(ClassId(1), &id("o"), &head, range).unwrap();
    page.into_iter().map(|field| field.key).collect()
}

/// The collections that a commit clears, and its writes. A long value makes the object large.
fn change() -> impl Strategy<Value = (Vec<String>, BTreeMap<String, Option<String>>)> {
    let value = prop_oneof![
        4 => Just(Some("short".to_owned())),
        3 => Just(None),
        1 => Just(Some("v".repeat(SMALL_BYTES_MAX))),
    ];
    let cleared = btree_set("ab?", 0..2).prop_map(Vec::from_iter);
    (cleared, btree_map("ab?(/[0-2])?", value, 0..4))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn collections_behave_like_a_map(log in vec(vec(change(), 1..4), 1..8)) {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let first = commit("o", Tag::default(), Change::Merge, &[("z", Some("0"))]);
        let mut tag = applied(&state, 1, first);
        let mut model = BTreeMap::from([("z".to_owned(), "0".to_owned())]);

        for (index, changes) in (2..).zip(log) {
            let mut commits = Vec::new();
            for (cleared, writes) in changes {
                model.retain(|key, _| !cleared.iter().any(|name| collection_of(key) == Some(name)));
                for (key, value) in &writes {
                    model.remove(key);
                    model.extend(value.clone().map(|value| (key.clone(), value)));
                }
                let writes = writes.iter().map(|(key, value)| (key.as_str(), value.as_deref()));
                let writing = commit("o", tag, Change::Merge, &writes.collect::<Vec<_>>());
                commits.push(Commit { cleared, ..writing });
                tag.version += 1;
            }
            let replies = apply_at(&state, index, &commits);
            prop_assert_eq!(replies.last(), Some(&CommitReply::Committed(Some(tag))));

            let stored = fields(&Reader::newest(state.clone()), "o");
            prop_assert_eq!(stored, Vec::from_iter(model.clone()));
            for name in NAMES {
                let keys = model.keys().rev().filter(|key| collection_of(key) == Some(name));
                let keys: Vec<_> = keys.cloned().collect();
                prop_assert_eq!(entries(&state, name), keys.len() as u64);
                prop_assert_eq!(last_keys(&state, name, 10), keys);
            }
        }
    }
}

/// The bytes read for the size and the last page of a collection, and the records that are written
/// and deleted to clear it.
fn costs(length: usize) -> (u64, u64) {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let keys: Vec<_> = (0..length).map(|n| format!("log/{n:06}")).collect();
    let writes: Vec<_> = keys.iter().map(|key| (&key[..], Some("entry"))).collect();
    let filling = commit("o", Tag::default(), Change::Merge, &writes);
    let tag = applied(&state, 1, filling);

    let before = bytes_read();
    assert_eq!(entries(&state, "log"), length as u64);
    assert_eq!(last_keys(&state, "log", 50)[49], keys[length - 50]);
    let read = bytes_read() - before;

    let operations = || dir.store.state.operations().map(|(_, count)| count);
    let [puts, deletes, ..] = operations();
    let clearing = Commit {
        cleared: vec!["log".to_owned()],
        ..commit("o", tag, Change::Merge, &[("log/new", Some("entry"))])
    };
    applied(&state, 2, clearing);
    let [puts_after, deletes_after, ..] = operations();
    assert_eq!(last_keys(&state, "log", 50), ["log/new"]);
    (read, puts_after - puts + deletes_after - deletes)
}

#[test]
fn size_page_and_clearing_cost_the_same_at_ten_times_the_length() {
    let (read, written) = costs(5_000);
    assert!(written < 20, "{written}");
    let (read_of_more, written_of_more) = costs(50_000);
    assert!(read_of_more <= read + 16, "{read_of_more} and {read}");
    assert_eq!(written_of_more, written);
}

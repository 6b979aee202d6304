//! Indexes are defined and built by log entries, and queries find what the objects say.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::indexes::parse_condition;
use oprc_types::limits::{
    COUNT_STEP_MAX, INDEX_ELEMENTS_MAX, INDEXED_VALUE_BYTES_MAX, PAGE_BYTES_MAX,
    QUERY_VALUES_BYTES_MAX, SCAN_BYTES_MAX, SCAN_OBJECTS_MAX,
};
use oprc_types::wire::{QueryObjects, Tag};

use super::*;
use crate::index::keys::MAIN_SECTION;
use crate::index::query::QueryReader;
use crate::records::{AppliedRecord, Change, LogIdRecord, PurgeClass};
use crate::testing::{Finish as _, TestDataDir, applied, commit};

#[path = "pieces_tests.rs"]
mod pieces;
#[path = "rules_tests.rs"]
mod rules;

fn index(name: &str, fields: &[&str]) -> Index {
    Index {
        name: name.into(),
        fields: fields.iter().copied().map(str::to_owned).collect(),
        ..Index::default()
    }
}

/// Applies a change for class 1 as the entry at `position`.
fn change(state: &ReplicaState, position: u64, operation: IndexOperation) {
    let change = IndexChange {
        class: ClassId(1),
        operation: Some(operation),
    };
    let mut batch = WriteBatch::default();
    put_index_change(state, &mut batch, &change, position).unwrap();
    write(state, position, batch);
}

fn write(state: &ReplicaState, index: u64, batch: WriteBatch) {
    let last_applied = Some(LogIdRecord { term: 1, index });
    state
        .write(
            batch,
            &AppliedRecord {
                last_applied,
                ..AppliedRecord::default()
            },
        )
        .unwrap();
}

fn define(state: &ReplicaState, position: u64, revision: u64, indexes: &[Index]) {
    change(
        state,
        position,
        IndexOperation::Define(DefineIndexes {
            revision,
            indexes: indexes.to_vec(),
        }),
    );
}

fn build(state: &ReplicaState, position: u64, index: u64, objects: &[&str], is_last: bool) {
    let objects = objects.iter().copied().map(str::to_owned).collect();
    change(
        state,
        position,
        IndexOperation::Build(BuildIndex {
            index,
            objects,
            is_last,
        }),
    );
}

fn create(state: &ReplicaState, position: u64, object: &str, fields: &[(&str, &str)]) -> Tag {
    let writes: Vec<_> = fields
        .iter()
        .map(|(key, value)| (*key, Some(*value)))
        .collect();
    applied(
        state,
        position,
        commit(object, Tag::default(), Change::Merge, &writes),
    )
}

/// The ids that a query finds, page by page; `None` if the index is not built.
fn find(
    state: &ReplicaState,
    index: &Index,
    conditions: &[&str],
    is_reversed: bool,
) -> Option<Vec<String>> {
    const PAGE_ITEMS: usize = 2;
    let mut query = QueryObjects {
        index: index.clone(),
        conditions: conditions
            .iter()
            .map(|text| parse_condition(text).unwrap())
            .collect(),
        is_reversed,
        ..QueryObjects::default()
    };
    let mut found = Vec::new();
    let mut last = Bytes::new();
    loop {
        let indexed = QueryReader::snapshot(ClassId(1), state, &[])
            .query(&query, PAGE_ITEMS)
            .finish()
            .unwrap()?;
        let (page, more) = (indexed.items.clone(), indexed.more);
        let scan = QueryObjects {
            is_scan: true,
            ..query.clone()
        };
        let scanned = QueryReader::snapshot(ClassId(1), state, &[])
            .query(&scan, PAGE_ITEMS)
            .finish()
            .unwrap();
        assert_eq!(
            scanned,
            Some(indexed),
            "a scan has the same objects and positions"
        );
        assert!(page.len() <= PAGE_ITEMS && (!more || page.len() == PAGE_ITEMS));
        for item in page {
            assert!(last < item.position, "positions ascend");
            last = item.position;
            found.push(item.object.id);
        }
        if !more {
            return Some(found);
        }
        query.after = last.clone();
    }
}

/// The number of the first index of class 1, and the number of its rows.
fn rows(state: &ReplicaState) -> (u64, usize) {
    let number = state.indexes(ClassId(1)).unwrap().items[0].number;
    (
        number,
        state
            .keys(
                &state.space().index_rows_prefix(ClassId(1), number),
                usize::MAX,
            )
            .unwrap()
            .len(),
    )
}

#[test]
fn query_has_the_order_of_its_index() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let by_status = index("by-status", &["status", "-due"]);
    define(&state, 1, 1, std::slice::from_ref(&by_status));
    let (number, _) = rows(&state);
    build(&state, 2, number, &[], true);
    let objects = [
        ("a", "open", "1"),
        ("b", "done", "5"),
        ("c", "open", "10"),
        ("d", "open", "2"),
    ];
    for (position, (object, status, due)) in (3..).zip(objects) {
        create(
            &state,
            position,
            object,
            &[("status", status), ("due", due)],
        );
    }
    create(&state, 9, "e", &[]);
    let find = |conditions: &[&str], is_reversed| {
        find(&state, &by_status, conditions, is_reversed).unwrap()
    };
    assert_eq!(find(&[], false), ["e", "b", "c", "d", "a"]);
    assert_eq!(find(&[], true), ["a", "d", "c", "b", "e"]);
    assert_eq!(find(&["status=open"], false), ["c", "d", "a"]);
    assert_eq!(find(&["status=open"], true), ["a", "d", "c"]);
    assert_eq!(find(&["status=open", "due>=2"], false), ["c", "d"]);
    assert_eq!(find(&["status=open", "due<=2", "due>1"], true), ["d"]);
    assert_eq!(find(&["status^=d"], false), ["b"]);
    assert_eq!(find(&["status=null"], false), ["e"]);
    assert_eq!(
        find(&["status=open", "due>3", "due<2"], false),
        Vec::<String>::new()
    );
}

#[test]
fn object_with_lists_is_found_once() {
    let long = format!("{:?}", (0..=INDEX_ELEMENTS_MAX).collect::<Vec<_>>());
    let large = format!("[1, {:?}]", "x".repeat(INDEXED_VALUE_BYTES_MAX));
    for first in ["x", "-x"] {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let by_x = index("by-x", &[first, "n", "y"]);
        create(
            &state,
            1,
            "a",
            &[("x", "[1, 2, 1.0]"), ("n", "4"), ("y", "[1, 2]")],
        );
        create(&state, 2, "b", &[("x", &long), ("n", "3")]);
        define(&state, 3, 1, std::slice::from_ref(&by_x));
        build(&state, 4, rows(&state).0, &["a", "b"], true);
        create(&state, 5, "c", &[("x", "[1]"), ("n", "2")]);
        create(&state, 6, "d", &[("x", &large), ("n", "1")]);
        create(&state, 7, "e", &[("x", "[]"), ("n", "0")]);

        let find = |conditions: &[&str], is_reversed| {
            find(&state, &by_x, conditions, is_reversed)
                .unwrap()
                .concat()
        };
        assert_eq!(find(&[], false), "edcba");
        assert_eq!(find(&["x@=1"], false), "dcba");
        assert_eq!(find(&["x@=1"], true), "abcd");
        assert_eq!(find(&["x@=2"], false), "ba");
        assert_eq!(find(&["x@=1", "n>1", "n!=3"], false), "ca");
        assert_eq!(find(&["x=null"], false), "");
    }
}

#[test]
fn page_has_whole_values_and_ends_after_their_limit() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let by_x = index("by-x", &["x"]);
    define(&state, 1, 1, std::slice::from_ref(&by_x));
    let (number, _) = rows(&state);
    build(&state, 2, number, &[], true);
    let fits = "v".repeat(QUERY_VALUES_BYTES_MAX - 1);
    let large = "v".repeat(QUERY_VALUES_BYTES_MAX);
    create(&state, 3, "a", &[("x", "1"), ("y", &fits)]);
    create(&state, 4, "b", &[("x", "2"), ("y", &large)]);
    create(&state, 5, "c", &[("z", "3")]);
    let mut query = QueryObjects {
        index: by_x,
        ..QueryObjects::default()
    };
    let page = |query: &QueryObjects| {
        let page = QueryReader::snapshot(ClassId(1), &state, &[])
            .query(query, 10)
            .finish()
            .unwrap()
            .unwrap();
        let found = page.items.into_iter().map(|found| {
            let keys: Vec<_> = found.fields.into_iter().map(|field| field.key).collect();
            (found.object.id, keys.join(" "))
        });
        (found.collect::<Vec<_>>(), page.more)
    };
    let object = |id: &str, fields: &str| (id.to_owned(), fields.to_owned());
    assert_eq!(
        page(&query),
        (
            vec![object("c", ""), object("a", ""), object("b", "")],
            false
        )
    );
    query.fields = vec!["x".into(), "y".into()];
    assert_eq!(
        page(&query),
        (vec![object("c", ""), object("a", "x y")], true)
    );
    query.is_reversed = true;
    assert_eq!(page(&query), (vec![object("b", "x y")], true));
    let last = QueryReader::snapshot(ClassId(1), &state, &[])
        .query(&query, 1)
        .finish()
        .unwrap();
    assert_eq!(last.unwrap().items[0].fields[1].value, large);
}

#[test]
fn page_of_several_partitions_has_a_limited_size_of_values() {
    let dir = TestDataDir::new();
    let fitting = (PAGE_BYTES_MAX / QUERY_VALUES_BYTES_MAX) as u64;
    let states: Vec<_> = (1..=fitting + 1)
        .map(|id| dir.state(PartitionId(id)))
        .collect();
    let value = "v".repeat(QUERY_VALUES_BYTES_MAX);
    for (number, state) in states.iter().enumerate() {
        create(state, 1, &format!("a{number}"), &[("y", &value)]);
        create(state, 2, &format!("b{number}"), &[("y", &value)]);
    }
    let query = QueryObjects {
        index: index("", &["x"]),
        is_scan: true,
        fields: vec!["y".into()],
        ..QueryObjects::default()
    };
    for (partitions, items) in [(2, 2), (fitting, fitting), (fitting + 1, fitting)] {
        let mut others: Vec<&ReplicaState> = Vec::new();
        for state in &states[1..partitions as usize] {
            others.push(state);
        }
        let reader = QueryReader::snapshot(ClassId(1), &states[0], &others);
        let page = reader.query(&query, 100).finish().unwrap().unwrap();
        let found = (page.items.len() as u64, page.more);
        assert_eq!(found, (items, true), "{partitions}");
    }
}

#[test]
fn count_ends_at_its_limit() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let by_x = index("by-x", &["x"]);
    define(&state, 1, 1, std::slice::from_ref(&by_x));
    let mut query = QueryObjects {
        index: by_x,
        limit: u32::MAX,
        ..QueryObjects::default()
    };
    assert_eq!(
        QueryReader::snapshot(ClassId(1), &state, &[])
            .count(&query)
            .finish()
            .unwrap(),
        None,
        "it is not built"
    );
    let (number, _) = rows(&state);
    build(&state, 2, number, &[], true);
    let mut batch = WriteBatch::default();
    for object in 0..COUNT_STEP_MAX {
        let object = format!("o{object:05}");
        batch.put(
            row_key(
                state.space().index_rows_prefix(ClassId(1), number),
                &[MAIN_SECTION],
                &object,
            ),
            &object,
        );
    }
    write(&state, 3, batch);
    let count = |query: &QueryObjects| {
        let counted = QueryReader::snapshot(ClassId(1), &state, &[])
            .count(query)
            .finish();
        let counted = counted.unwrap().unwrap();
        (counted.count, counted.last)
    };
    let step = u64::from(COUNT_STEP_MAX);
    assert_eq!(count(&query), (step, Bytes::new()));
    let mut batch = WriteBatch::default();
    batch.put(
        row_key(
            state.space().index_rows_prefix(ClassId(1), number),
            &[MAIN_SECTION],
            "p",
        ),
        "p",
    );
    write(&state, 4, batch);
    for is_reversed in [false, true] {
        query = QueryObjects {
            is_reversed,
            after: Bytes::new(),
            ..query
        };
        let (counted, last) = count(&query);
        assert_eq!((counted, last.is_empty()), (step, false));
        query.after = last;
        assert_eq!(count(&query), (1, Bytes::new()));
    }
}

/// The number of objects that a scan by the field `x` finds; `None` beyond its limits.
fn scanned(state: &ReplicaState) -> Option<u64> {
    let query = QueryObjects {
        index: index("", &["x"]),
        is_scan: true,
        limit: u32::MAX,
        ..QueryObjects::default()
    };
    QueryReader::snapshot(ClassId(1), state, &[])
        .count(&query)
        .finish()
        .unwrap()
        .map(|counted| counted.count)
}

#[test]
fn scan_reads_a_limited_number_of_objects() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let limit = SCAN_OBJECTS_MAX as u64;
    for position in 1..=limit {
        create(&state, position, &format!("o{position}"), &[]);
    }
    assert_eq!(scanned(&state), Some(limit));
    create(&state, limit + 1, "p", &[]);
    assert_eq!(scanned(&state), None);
}

#[test]
fn scan_reads_a_limited_size_of_values() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let half = "v".repeat(SCAN_BYTES_MAX / 2);
    create(&state, 1, "a", &[("x", &half), ("y", "is not compared")]);
    create(&state, 2, "b", &[("x", &half)]);
    assert_eq!(scanned(&state), Some(2));
    create(&state, 3, "c", &[("x", "1")]);
    assert_eq!(scanned(&state), None);
}

#[test]
fn index_of_existing_objects_is_built_in_steps() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let a = create(&state, 1, "a", &[("x", "1")]);
    let b = create(&state, 2, "b", &[("x", "2")]);
    let c = create(&state, 3, "c", &[("x", "3")]);
    let by_x = index("by-x", &["x"]);
    define(&state, 4, 1, std::slice::from_ref(&by_x));
    let (number, _) = rows(&state);
    build(&state, 5, number, &["a"], false);
    assert_eq!(find(&state, &by_x, &[], false), None, "it is not built");
    // Commits between two steps, on both sides of the position.
    applied(
        &state,
        6,
        commit("a", a, Change::Merge, &[("x", Some("9"))]),
    );
    applied(&state, 7, commit("b", b, Change::Delete, &[]));
    applied(
        &state,
        8,
        commit("c", c, Change::Merge, &[("x", Some("4"))]),
    );
    create(&state, 9, "d", &[("x", "5")]);
    // Another leader repeats the first step.
    build(&state, 10, number, &["a", "b", "c"], false);
    build(&state, 11, number, &["d"], true);
    assert_eq!(find(&state, &by_x, &[], false).unwrap(), ["c", "d", "a"]);
    assert_eq!(rows(&state), (number, 3));
}

#[test]
fn changed_index_is_replaced_and_others_are_kept() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    create(&state, 1, "a", &[("x", "1"), ("y", "1")]);
    let by_x = index("by-x", &["x"]);
    let by_y = index("by-y", &["y"]);
    define(&state, 2, 5, &[by_x.clone(), by_y.clone()]);
    let before = state.indexes(ClassId(1)).unwrap();
    for (position, index) in (3..).zip(&before.items) {
        build(&state, position, index.number, &["a"], true);
    }
    define(&state, 5, 4, &[]);
    assert_eq!(
        state.indexes(ClassId(1)).unwrap().items.len(),
        2,
        "the entry is of an older revision"
    );
    define(&state, 6, 6, &[by_y.clone(), index("by-x", &["-x"])]);
    let after = state.indexes(ClassId(1)).unwrap();
    assert_eq!(after.items[0].number, before.items[1].number);
    assert!(after.items[0].is_built && !after.items[1].is_built);
    let all_rows = || {
        state
            .keys(
                &state.space().class_index_rows_prefix(ClassId(1)),
                usize::MAX,
            )
            .unwrap()
            .len()
    };
    assert_eq!((find(&state, &by_x, &[], false), all_rows()), (None, 1));
    assert_eq!(find(&state, &by_y, &[], false).unwrap(), ["a"]);

    let mut batch = WriteBatch::default();
    crate::purge::put_purge(
        &state,
        &mut batch,
        &PurgeClass {
            class: ClassId(1),
            revision: 9,
            ..PurgeClass::default()
        },
    )
    .unwrap();
    write(&state, 7, batch);
    define(&state, 8, 6, &[by_y]);
    assert_eq!(
        (state.indexes(ClassId(1)).unwrap().items.len(), all_rows()),
        (0, 0)
    );
}

/// Otherwise replicas would decide on a commit by what they happen to have cached.
#[test]
fn definition_raises_the_revision_also_if_it_was_cached() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    assert_eq!(state.class_revision(ClassId(1)).unwrap(), 0);
    define(&state, 1, 7, &[index("by-status", &["status"])]);
    assert_eq!(state.class_revision(ClassId(1)).unwrap(), 7);
}

#[test]
fn first_lists_of_a_built_index_are_noticed() {
    let long = format!("{:?}", (0..=INDEX_ELEMENTS_MAX).collect::<Vec<_>>());
    for second in ["x", "-x"] {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let by_x = index("by-x", &["n", second]);
        let list_bits = || state.indexes(ClassId(1)).unwrap().items[0].list_bits;
        define(&state, 1, 1, std::slice::from_ref(&by_x));
        build(&state, 2, rows(&state).0, &[], true);
        create(&state, 3, "a", &[("n", "1"), ("x", "1")]);
        assert_eq!(list_bits(), 0);

        let tag = create(&state, 4, "b", &[("n", "1"), ("x", "[1]")]);
        assert_eq!(list_bits(), 0b0100);
        let whole = QueryObjects {
            index: by_x.clone(),
            conditions: ["n=1", "x=1"]
                .map(|text| parse_condition(text).unwrap())
                .to_vec(),
            ..QueryObjects::default()
        };
        let counted = QueryReader::snapshot(ClassId(1), &state, &[])
            .count(&whole)
            .finish();
        assert!(matches!(counted, Err(OdgmError::Query(_))));

        let longer = commit("b", tag, Change::Merge, &[("x", Some(long.as_str()))]);
        applied(&state, 5, longer);
        assert_eq!(list_bits(), 0b1100);
        assert_eq!(find(&state, &by_x, &["n=1", "x@=2"], false).unwrap(), ["b"]);
    }
}

#[test]
fn page_has_the_fields_of_its_snapshot() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let query = QueryObjects {
        index: index("by-x", &["x"]),
        fields: vec!["y".into()],
        ..QueryObjects::default()
    };
    define(&state, 1, 1, std::slice::from_ref(&query.index));
    build(&state, 2, rows(&state).0, &[], true);
    let mut tag = create(&state, 3, "a", &[("x", "1"), ("y", "0")]);

    // The long value makes the object large.
    let values = ["1".to_owned(), "2".repeat(5_000), "3".to_owned()];
    let mut readers = Vec::new();
    for (position, value) in (4..).zip(&values) {
        let write = commit("a", tag, Change::Merge, &[("y", Some(&**value))]);
        tag = applied(&state, position, write);
        readers.push(QueryReader::snapshot(ClassId(1), &state, &[]));
    }
    applied(&state, 7, commit("a", tag, Change::Delete, &[]));

    for (reader, value) in readers.iter().zip(values) {
        let page = reader.query(&query, 10).finish().unwrap().unwrap();
        assert_eq!(page.items[0].fields[0].value, value);
    }
}

#[test]
fn query_sees_the_indexes_of_its_snapshot() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let query = QueryObjects {
        index: index("by-x", &["x"]),
        ..QueryObjects::default()
    };
    let reader = || QueryReader::snapshot(ClassId(1), &state, &[]);
    create(&state, 1, "a", &[("x", "1")]);
    define(&state, 2, 1, std::slice::from_ref(&query.index));

    let defined = reader();
    build(&state, 3, rows(&state).0, &["a"], true);
    let built = reader();
    state.cached.stage_index_change();
    let uncached = reader();
    define(&state, 4, 2, &[]);

    let counts = [defined, built, uncached, reader()].map(|reader| {
        reader
            .count(&query)
            .finish()
            .unwrap()
            .map(|counted| counted.count)
    });
    assert_eq!(counts, [None, Some(1), Some(1), None]);
}

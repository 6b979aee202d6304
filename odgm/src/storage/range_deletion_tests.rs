//! Range tombstones are written only for much data, and a write buffer holds a limited number of them. Purged classes
//! do not slow down later purges.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::Index;
use oprc_types::limits::KIB;
use rocksdb::properties::{AGGREGATED_TABLE_PROPERTIES, NUM_ENTRIES_ACTIVE_MEM_TABLE};
use rocksdb::{DB, WriteBatch};

use super::group::GroupState;
use crate::objects::CommittedState as _;
use crate::records::{AppliedRecord, DefineIndexes, IndexChange, IndexOperation, PurgeClass};
use crate::testing::TestDataDir;

fn write(group: &GroupState, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::default();
    fill(&mut batch);
    group.write(batch, &AppliedRecord::default()).unwrap();
}

/// Replaces the indexes of a class by 16 new ones.
fn define(group: &GroupState, class: u64, revision: u64) {
    let index = |number| Index {
        name: format!("i{revision}-{number}"),
        ..Index::default()
    };
    let indexes = (0..16).map(index).collect();
    let change = IndexChange {
        class,
        operation: Some(IndexOperation::Define(DefineIndexes { revision, indexes })),
    };
    write(group, |batch| {
        crate::index::put_index_change(group, batch, &change, revision).unwrap();
    });
}

/// Applies the first and the last entry of a purge.
fn purge(group: &GroupState, class: u64) {
    for is_last in [false, true] {
        let step = PurgeClass {
            class,
            revision: 1_000,
            is_last,
            ..PurgeClass::default()
        };
        write(group, |batch| {
            crate::purge::put_purge(group, batch, &step).unwrap();
        });
    }
}

fn key(prefix: &[u8], number: u32) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

/// Flushes the state, and counts the range tombstones in its files.
fn range_tombstones(group: &GroupState) -> u64 {
    group.db.flush_through(group.db.sequence()).unwrap();
    let properties = group.db.db.property_value(AGGREGATED_TABLE_PROPERTIES);
    let text = properties.unwrap().unwrap();
    let (_, rest) = text.split_once("# range deletions=").unwrap();
    rest.split_once(';').unwrap().0.parse().unwrap()
}

#[test]
fn small_indexes_and_classes_leave_no_range_tombstones() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let space = group.space();
    for class in 1..=10 {
        define(&group, class, 1);
        let index = group.indexes(class).unwrap().items[0].number;
        let rows = space.index_rows_prefix(class, index);
        let objects = space.class_prefix(class);
        write(&group, |batch| {
            for number in 0..100 {
                batch.put(key(&rows, number), "o");
                batch.put(key(&objects, number), "v");
            }
        });
        define(&group, class, 2);
        assert!(group.keys(&rows, 1).unwrap().is_empty());
        purge(&group, class);
        assert!(group.keys(&objects, 1).unwrap().is_empty());
        assert!(group.db.get(&space.class_indexes(class)).unwrap().is_none());
    }
    assert_eq!(range_tombstones(&group), 0);
}

#[test]
fn many_large_or_deleted_records_get_one_range_tombstone() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let [many, large, deleted] = [1, 2, 3].map(|class| group.space().class_prefix(class));
    write(&group, |batch| {
        for number in 0..5_000 {
            batch.put(key(&many, number), "v");
            batch.delete(key(&deleted, number));
        }
        batch.put(key(&deleted, 5_000), "v");
        batch.put(key(&large, 0), vec![0; 200 * KIB]);
    });
    for class in 1..=3 {
        purge(&group, class);
        let prefix = group.space().class_prefix(class);
        assert!(group.keys(&prefix, 1).unwrap().is_empty());
    }
    assert_eq!(range_tombstones(&group), 3);
}

#[test]
fn write_buffers_hold_a_limited_number_of_range_tombstones() {
    let dir = TestDataDir::new();
    let prefix = dir.group(1).space().class_prefix(1);
    let most_buffered = |db: &DB| {
        let buffered = (0..600).map(|number| {
            let mut batch = WriteBatch::default();
            batch.delete_range(key(&prefix, number), key(&prefix, number + 1));
            db.write(batch).unwrap();
            db.property_int_value(NUM_ENTRIES_ACTIVE_MEM_TABLE).unwrap()
        });
        buffered.flatten().max().unwrap()
    };
    let most = [&dir.store.state.db, &dir.store.log.db].map(most_buffered);
    // The buffers also have a few records of the new group.
    assert!(most.iter().all(|most| *most < 300), "{most:?}");
}

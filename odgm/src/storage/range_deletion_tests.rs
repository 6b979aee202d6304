//! Range tombstones are written only for much data, and a write buffer holds a limited number of
//! them. Purged classes do not slow down later purges.

#![allow(clippy::unwrap_used)]

use oprc_types::catalog::Index;
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::limits::KIB;
use rocksdb::properties::{AGGREGATED_TABLE_PROPERTIES, NUM_ENTRIES_ACTIVE_MEM_TABLE};
use rocksdb::{DB, WriteBatch};

use super::group::ReplicaState;
use crate::objects::CommittedState as _;
use crate::records::{AppliedRecord, DefineIndexes, IndexChange, IndexOperation, PurgeClass};
use crate::testing::TestDataDir;

fn write(state: &ReplicaState, fill: impl FnOnce(&mut WriteBatch)) {
    let mut batch = WriteBatch::default();
    fill(&mut batch);
    state.write(batch, &AppliedRecord::default()).unwrap();
}

/// Replaces the indexes of a class by 16 new ones.
fn define(state: &ReplicaState, class: ClassId, revision: u64) {
    let index = |number| Index {
        name: format!("i{revision}-{number}"),
        ..Index::default()
    };
    let indexes = (0..16).map(index).collect();
    let change = IndexChange {
        class,
        operation: Some(IndexOperation::Define(DefineIndexes { revision, indexes })),
    };
    write(state, |batch| {
        crate::index::put_index_change(state, batch, &change, revision).unwrap();
    });
}

/// Applies the first and the last entry of a purge.
fn purge(state: &ReplicaState, class: ClassId) {
    for is_last in [false, true] {
        let step = PurgeClass {
            class,
            revision: 1_000,
            is_last,
            ..PurgeClass::default()
        };
        write(state, |batch| {
            crate::purge::put_purge(state, batch, &step).unwrap();
        });
    }
}

fn key(prefix: &[u8], number: u32) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

/// Flushes the state, and counts the range tombstones in its files.
fn range_tombstones(state: &ReplicaState) -> u64 {
    state.db.flush_through(state.db.sequence()).unwrap();
    let properties = state.db.db.property_value(AGGREGATED_TABLE_PROPERTIES);
    let text = properties.unwrap().unwrap();
    let (_, rest) = text.split_once("# range deletions=").unwrap();
    rest.split_once(';').unwrap().0.parse().unwrap()
}

#[test]
fn small_indexes_and_classes_leave_no_range_tombstones() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let space = state.space();
    for class in (1..=10).map(ClassId) {
        define(&state, class, 1);
        let index = state.indexes(class).unwrap().items[0].number;
        let rows = space.index_rows_prefix(class, index);
        let objects = space.class_prefix(class);
        write(&state, |batch| {
            for number in 0..100 {
                batch.put(key(&rows, number), "o");
                batch.put(key(&objects, number), "v");
            }
        });
        define(&state, class, 2);
        assert!(state.keys(&rows, 1).unwrap().is_empty());
        purge(&state, class);
        assert!(state.keys(&objects, 1).unwrap().is_empty());
        assert!(state.db.get(&space.class_indexes(class)).unwrap().is_none());
    }
    assert_eq!(range_tombstones(&state), 0);
}

#[test]
fn many_large_or_deleted_records_get_one_range_tombstone() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let [many, large, deleted] = [1, 2, 3].map(|class| state.space().class_prefix(ClassId(class)));
    write(&state, |batch| {
        for number in 0..5_000 {
            batch.put(key(&many, number), "v");
            batch.delete(key(&deleted, number));
        }
        batch.put(key(&deleted, 5_000), "v");
        batch.put(key(&large, 0), vec![0; 200 * KIB]);
    });
    for class in (1..=3).map(ClassId) {
        purge(&state, class);
        let prefix = state.space().class_prefix(class);
        assert!(state.keys(&prefix, 1).unwrap().is_empty());
    }
    assert_eq!(range_tombstones(&state), 3);
}

#[test]
fn write_buffers_hold_a_limited_number_of_range_tombstones() {
    let dir = TestDataDir::new();
    let prefix = dir.state(PartitionId(1)).space().class_prefix(ClassId(1));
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
    // The buffers also have a few records of the new partition.
    assert!(most.iter().all(|most| *most < 300), "{most:?}");
}

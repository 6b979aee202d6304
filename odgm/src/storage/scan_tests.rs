//! Scans count the deleted keys that they step over, stop at the limit of a read, and have dense
//! ranges compacted.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::Tag;
use rocksdb::WriteBatch;

use super::bytes_read;
use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::group::ReplicaState;
use super::read_meter::{SKIPPED_KEY_BYTES, read_within, skipped_keys};
use crate::messaging::{MessageStore as _, keys as message_keys};
use crate::objects::CommittedState as _;
use crate::objects::field_range::FieldRange;
use crate::objects::reader::Reader;
use crate::records::Change;
use crate::testing::{TestDataDir, applied, commit, id};

const DELETED: u64 = 15 * SKIPPED_KEYS_MAX;

/// Leaves deleted keys that begin with `prefix`.
fn delete_keys(state: &ReplicaState, prefix: &[u8], count: u64) {
    let mut batch = WriteBatch::default();
    for number in 0..count {
        batch.delete([prefix, format!("{number:06}").as_bytes()].concat());
    }
    state.db().write(batch).unwrap();
}

/// Creates the object `o`, which is too large for the cache, with `gap` deleted fields after each
/// of its fields.
fn sparse_object(state: &Arc<ReplicaState>, fields: u64, gap: u64) {
    let keys: Vec<_> = (0..fields).map(|number| format!("k{number:02}")).collect();
    let value = "v".repeat(3_000);
    let writes: Vec<_> = keys.iter().map(|key| (&**key, Some(&*value))).collect();
    applied(
        state,
        1,
        commit("o", Tag::default(), Change::Merge, &writes),
    );
    let generation = state
        .head(ClassId(1), "o")
        .unwrap()
        .unwrap()
        .field_generation;
    for key in &keys {
        delete_keys(
            state,
            &state.space().field(ClassId(1), "o", generation, key),
            gap,
        );
    }
}

#[test]
fn deleted_fields_behind_live_ones_make_a_read_large_and_are_compacted() {
    const LIMIT_KEYS: u64 = 4_000;
    for fields in [2, 30] {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        sparse_object(&state, fields, DELETED / fields);
        let head = state.head(ClassId(1), "o").unwrap().unwrap();
        let reader = Reader::snapshot(&state);
        let list = || {
            reader.fields(
                ClassId(1),
                &id("o"),
                &head,
                FieldRange::first(100, usize::MAX),
            )
        };

        let before = skipped_keys();
        assert!(read_within(LIMIT_KEYS * SKIPPED_KEY_BYTES, list).is_none());
        let skipped = skipped_keys() - before;
        assert!(skipped <= 2 * LIMIT_KEYS + 10, "{skipped}");

        let before = bytes_read();
        assert_eq!(list().unwrap().0.len() as u64, fields);
        assert!(bytes_read() - before > DELETED * SKIPPED_KEY_BYTES);
        let range = state.db.dense_deletions.take().unwrap();
        for key in ["k000", "k010"] {
            assert!(
                range.contains(
                    &state
                        .space()
                        .field(ClassId(1), "o", head.field_generation, key)
                )
            );
        }
    }
}

#[test]
fn deleted_timers_are_compacted() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let names = message_keys::timer_name(ClassId(1), "o", "");
    let stored = state.space().message_record(&names);
    delete_keys(&state, &stored, SKIPPED_KEYS_MAX + 1);
    assert!(state.scan(&names, &names, usize::MAX).unwrap().is_empty());
    assert!(state.db.dense_deletions.take().unwrap().contains(&stored));
}

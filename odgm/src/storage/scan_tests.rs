//! Scans count the deleted keys that they step over, stop at the limit of a read, and have dense ranges compacted.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::wire::Tag;
use rocksdb::WriteBatch;

use super::bytes_read;
use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::group::GroupState;
use super::read_meter::{SKIPPED_KEY_BYTES, read_within, skipped_keys};
use crate::messaging::{MessageStore as _, keys as message_keys};
use crate::objects::CommittedState as _;
use crate::objects::field_range::FieldRange;
use crate::objects::reader::Reader;
use crate::records::Change;
use crate::testing::{TestDataDir, applied, commit, id};

const DELETED: u64 = 15 * SKIPPED_KEYS_MAX;

/// Leaves deleted keys that begin with `prefix`.
fn delete_keys(group: &GroupState, prefix: &[u8], count: u64) {
    let mut batch = WriteBatch::default();
    for number in 0..count {
        batch.delete([prefix, format!("{number:06}").as_bytes()].concat());
    }
    group.db().write(batch).unwrap();
}

/// Creates the object `o`, which is too large for the cache, with `gap` deleted fields after each of its fields.
fn sparse_object(group: &Arc<GroupState>, fields: u64, gap: u64) {
    let keys: Vec<_> = (0..fields).map(|number| format!("k{number:02}")).collect();
    let value = "v".repeat(3_000);
    let writes: Vec<_> = keys.iter().map(|key| (&**key, Some(&*value))).collect();
    applied(
        group,
        1,
        commit("o", Tag::default(), Change::Merge, &writes),
    );
    let generation = group.head(1, "o").unwrap().unwrap().field_generation;
    for key in &keys {
        delete_keys(group, &group.space().field(1, "o", generation, key), gap);
    }
}

#[test]
fn deleted_fields_behind_live_ones_make_a_read_large_and_are_compacted() {
    const LIMIT_KEYS: u64 = 4_000;
    for fields in [2, 30] {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        sparse_object(&group, fields, DELETED / fields);
        let head = group.head(1, "o").unwrap().unwrap();
        let reader = Reader::snapshot(&group);
        let list = || reader.fields(1, &id("o"), &head, FieldRange::first(100, usize::MAX));

        let before = skipped_keys();
        assert!(read_within(LIMIT_KEYS * SKIPPED_KEY_BYTES, list).is_none());
        let skipped = skipped_keys() - before;
        assert!(skipped <= 2 * LIMIT_KEYS + 10, "{skipped}");

        let before = bytes_read();
        assert_eq!(list().unwrap().0.len() as u64, fields);
        assert!(bytes_read() - before > DELETED * SKIPPED_KEY_BYTES);
        let range = group.db.dense_deletions.take().unwrap();
        for key in ["k000", "k010"] {
            assert!(range.contains(&group.space().field(1, "o", head.field_generation, key)));
        }
    }
}

#[test]
fn deleted_timers_are_compacted() {
    let dir = TestDataDir::new();
    let group = dir.group(1);
    let names = message_keys::timer_name(1, "o", "");
    let stored = group.space().message_record(&names);
    delete_keys(&group, &stored, SKIPPED_KEYS_MAX + 1);
    assert!(group.scan(&names, &names, usize::MAX).unwrap().is_empty());
    assert!(group.db.dense_deletions.take().unwrap().contains(&stored));
}

//! Lookups of small records do not read the large values beside them.

#![allow(clippy::unwrap_used)]

use oprc_types::limits::{KIB, MIB};

use crate::storage::key_layout::{KeySpace, StateId};
use crate::storage::state_db::StateDb;
use crate::testing::TestDataDir;

const SPACE: KeySpace = KeySpace {
    owner: StateId(1),
    generation: 1,
};
const PAIRS: u8 = 8;

/// The shortest possible records, each followed by a large one. Keys are relative to the
/// generation.
fn records() -> Vec<(Vec<u8>, Vec<u8>)> {
    let class = 1u64.to_be_bytes();
    let record = |n: u8| {
        let value = vec![0; usize::from(n % 2) * MIB];
        ([&class[..], &[n]].concat(), value)
    };
    (0..2 * PAIRS).map(record).collect()
}

/// Looks up the small records. Returns the bytes that this adds to the block cache, which are
/// decompressed.
fn bytes_for_small_records(db: &StateDb) -> u64 {
    let cached = || {
        let usage = db.db.property_int_value("rocksdb.block-cache-usage");
        usage.unwrap().unwrap()
    };
    let bytes_before = cached();
    let mut pinned = Vec::new(); // the cache would drop large blocks at once
    for (key, _) in records().iter().step_by(2) {
        pinned.push(db.get(&[&SPACE.prefix(), &key[..]].concat()).unwrap());
    }
    assert!(pinned.iter().all(Option::is_some));
    cached().saturating_sub(bytes_before)
}

fn flush(db: &StateDb) {
    for (key, value) in records() {
        db.db.put([SPACE.prefix(), key].concat(), value).unwrap();
    }
    db.flush_through(db.sequence()).unwrap();
}

#[test]
fn small_records_share_no_block_with_large_values() {
    let dir = TestDataDir::new();
    flush(&dir.store.state);
    let bytes = bytes_for_small_records(&dir.store.state) as usize;
    assert!(bytes < 64 * KIB, "{bytes}");
}

//! The cache keeps entries that are not durable, bounds the others, and returns no truncated or
//! purged ones.

use openraft::EntryPayload;

use super::entry_cache::EntryCache;
use super::log_codec::log_id;
use crate::raft::types::RaftEntry;
use crate::records::LogIdRecord;

fn entry(index: u64) -> RaftEntry {
    RaftEntry {
        log_id: log_id(LogIdRecord { term: 1, index }),
        payload: EntryPayload::Blank,
    }
}

fn indexes(cache: &EntryCache, from: u64, to: u64) -> Vec<u64> {
    cache
        .read(from..to, usize::MAX)
        .iter()
        .map(|entry| entry.log_id.index)
        .collect()
}

#[test]
fn entries_are_kept_until_they_are_durable() {
    let mut cache = EntryCache::default();
    (0..3_000).for_each(|index| cache.push(entry(index), 1_000));
    assert_eq!(cache.first(), Some(0));
    cache.set_durable(2_999);
    assert!(
        cache.first().is_some_and(|first| first > 2_000),
        "{:?}",
        cache.first()
    );
    assert_eq!(indexes(&cache, 2_990, 2_993), [2_990, 2_991, 2_992]);
}

#[test]
fn truncated_and_purged_entries_are_dropped() {
    let mut cache = EntryCache::default();
    (5..10).for_each(|index| cache.push(entry(index), 10));
    cache.truncate_after(Some(7));
    cache.purge(5);
    assert_eq!(indexes(&cache, 0, 100), [6, 7]);
    cache.truncate_after(None);
    assert_eq!((cache.first(), indexes(&cache, 0, 100)), (None, vec![]));
}

#[test]
fn read_is_bounded_but_returns_at_least_one_entry() {
    let mut cache = EntryCache::default();
    (0..10).for_each(|index| cache.push(entry(index), 100));
    assert_eq!(cache.read(2..9, 250).len(), 2);
    assert_eq!(cache.read(2..9, 1).len(), 1);
    assert_eq!(cache.read(9..9, 1).len(), 0);
}

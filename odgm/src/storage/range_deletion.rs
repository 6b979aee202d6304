//! Deletes all keys with a prefix, with a range tombstone only if they have much data.
//!
//! After each new range tombstone, `RocksDB` sorts all those of the write buffer again, and reads
//! of all groups wait for that. So small ranges are deleted key by key. Both kinds of deletion have
//! the same result, so replicas may choose differently.

use std::sync::atomic::Ordering;

use oprc_types::limits::KIB;
use rocksdb::{Range, WriteBatch};

use super::key_encoding::prefix_end;
use super::read_meter::{self, SKIPPED_KEY_BYTES, read_within};
use super::state_db::StateDb;

/// Records up to this size are deleted one by one. About as many larger ranges fit into a write
/// buffer as it may have range tombstones, so these cause few additional flushes.
pub(crate) const SMALL_RANGE_BYTES_MAX: u64 = 128 * KIB as u64;

impl StateDb {
    /// Adds the deletion of all keys that begin with `prefix` to a batch. The prefix must contain a
    /// class number. No such key may be added before the batch is written, also not by an earlier
    /// part of the batch.
    pub(crate) fn delete_all(&self, batch: &mut WriteBatch, prefix: Vec<u8>) {
        let family = self.family_of(&prefix);
        let listed = read_within(SMALL_RANGE_BYTES_MAX, || self.list_metered(&prefix));
        if let Some(keys) = listed.flatten() {
            for key in keys {
                batch.delete_cf(family, key);
            }
        } else if let Some(end) = prefix_end(prefix.clone()) {
            batch.delete_range_cf(family, prefix, end);
        }
    }

    /// Like [`Self::delete_all`], for the rows of an index. They count for no class, so this adds
    /// their size to the estimate of the garbage.
    pub(crate) fn delete_index_rows(&self, batch: &mut WriteBatch, prefix: Vec<u8>) {
        let end = prefix_end(prefix.clone()).unwrap_or_default();
        let sizes = self.db.get_approximate_sizes(&[Range::new(&prefix, &end)]);
        let dropped = &self.garbage.dropped_bytes;
        dropped.fetch_add(sizes.into_iter().sum(), Ordering::Relaxed);
        self.delete_all(batch, prefix);
    }

    /// The keys that begin with `prefix`. `None` at the limit of the read, or after an error:
    /// unreadable data can be deleted too.
    fn list_metered(&self, prefix: &[u8]) -> Option<Vec<Vec<u8>>> {
        let keys = self.newest().prefix(prefix.to_vec()).map(|key, _| {
            // The key also counts as a deleted one, so that a repeated deletion stays within the
            // limit.
            read_meter::count(SKIPPED_KEY_BYTES as usize);
            Ok(key.to_vec())
        });
        keys.collect::<Result<_, _>>().ok()
    }
}

//! Frees the space of dead blobs. A blob file is deleted only when none of its values is in use, so
//! the live values must move to new files. `RocksDB` moves them from the oldest file on.
//!
//! Its garbage collection is on only during [`BlobCollection::step`]. The table files are small
//! beside the blob files, so most compactions cover all keys, and each of them would otherwise
//! rewrite a part of all large values.

use std::thread::sleep;
use std::time::Duration;

use rocksdb::statistics::Ticker;
use tokio_util::sync::CancellationToken;

use super::rocksdb_options::BLOB_FILE_BYTES;
use super::state_db::StateDb;
use crate::error::OdgmError;

/// The blob files that one compaction rewrites: at most this number, this part of all blob files,
/// and this part of the free disk space. The old files are deleted only at its end.
const MOVED_FILES_MAX: u64 = 32;
const MOVED_FILES_DIVISOR: u64 = 4;
const FREE_SPACE_DIVISOR: u64 = 3;
/// A step ends after this many checks of its progress.
const POLLS_MAX: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The bytes in blob files that no table file refers to.
pub(super) fn dead_bytes(state: &StateDb) -> u64 {
    state.property("rocksdb.live-blob-file-garbage-size")
}

/// The other bytes in blob files.
pub(super) fn live_bytes(state: &StateDb) -> u64 {
    let total = state.property("rocksdb.live-blob-file-size");
    total.saturating_sub(dead_bytes(state))
}

/// One pass over the blob files.
pub(super) struct BlobCollection {
    dead_bytes_max: u64,
    /// The pass also ends when it has moved as much as was live at its start. Otherwise the garbage
    /// of further writes could prolong it for ever.
    moved_bytes_end: u64,
}

impl BlobCollection {
    /// A pass that ends when at most `dead_bytes_max` are left.
    pub(super) fn new(state: &StateDb, dead_bytes_max: u64) -> Self {
        Self {
            dead_bytes_max,
            moved_bytes_end: state.ticker(Ticker::BlobDbGcBytesRelocated) + live_bytes(state),
        }
    }

    pub(super) fn has_ended(&self, state: &StateDb) -> bool {
        dead_bytes(state) <= self.dead_bytes_max
            || state.ticker(Ticker::BlobDbGcBytesRelocated) > self.moved_bytes_end
    }

    /// Lets `RocksDB` start compactions for up to a second, if the disk has space for them. Blocks.
    pub(super) fn step(&self, state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
        if !state.can_flush(BLOB_FILE_BYTES) {
            return Ok(());
        }
        let files = state.property("rocksdb.num-blob-files");
        set_cutoff(state, age_cutoff(files, state.disk.free_bytes()))?;
        for _ in (0..POLLS_MAX).take_while(|_| !self.has_ended(state) && !stop.is_cancelled()) {
            sleep(POLL_INTERVAL);
        }
        set_cutoff(state, 0.0)
    }
}

/// The part of the blob files, from the oldest one on, that one compaction rewrites.
#[allow(clippy::cast_precision_loss, reason = "no disk has 2^52 files")]
fn age_cutoff(files: u64, free_bytes: u64) -> f64 {
    let fitting = free_bytes / FREE_SPACE_DIVISOR / BLOB_FILE_BYTES;
    let moved = fitting.min(files / MOVED_FILES_DIVISOR);
    // `RocksDB` rounds the number of files down.
    ((moved.clamp(1, MOVED_FILES_MAX) as f64 + 0.5) / files as f64).min(1.0)
}

/// Switches the garbage collection on, or with a `cutoff` of 0 off.
fn set_cutoff(state: &StateDb, cutoff: f64) -> Result<(), OdgmError> {
    let is_on = (cutoff > 0.0).to_string();
    let cutoff = cutoff.to_string();
    let options = [
        ("enable_blob_garbage_collection", is_on.as_str()),
        ("blob_garbage_collection_age_cutoff", cutoff.as_str()),
        // The oldest files move even without garbage, because the collection reaches no others
        // before them.
        ("blob_garbage_collection_force_threshold", "0"),
    ];
    state
        .db
        .set_options(&options)
        .map_err(OdgmError::database("set the options of blob files"))
}

//! Records that expire without a deletion: stored outcomes and events.
//!
//! The [`Horizon`] of a partition is replicated state. A record behind it is absent for `apply`,
//! readers, snapshots, backups and checksums, whether it is still on the disk or not. So each
//! replica can drop it in its own time, with a compaction filter.
//!
//! A filter changes the past too: the state that a crash returns to, and that of open views. So
//! horizons reach it in two steps.
//!
//! 1. **Pending.** They were read from the newest state, before a certain sequence number of the
//!    database.
//! 2. **Safe.** The database is flushed through this number, and has no older view. The filter uses
//!    them.
//!
//! These records have a column family of their own, without blob files. `RocksDB` passes each value
//! to a filter, so in the main family every compaction would read all large fields. Both families
//! are flushed atomically.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;

use super::group::FIRST_GENERATION;
use super::horizon::{Horizon, Horizons};
use super::key_layout::KeySpace;
use super::scan::ScanSource;
use super::state_db::{EXPIRING_FAMILY, StateDb};
use crate::error::OdgmError;
use crate::records::{GenerationRecord, NumberRecord};

/// Interval at which all expiring records are compacted. `RocksDB` compacts only after writes, and
/// a quiet host has none.
const SWEEP_INTERVAL: Duration = Duration::from_hours(1);
/// On a full disk, the pause between sweeps as a multiple of their duration. The compaction of
/// deleted data needs that time.
const SHORTAGE_PAUSE_FACTOR: u32 = 20;

impl ScanSource<'_> {
    /// The number in the first field of a record; 0 if there is no record.
    pub(crate) fn number(self, key: &[u8]) -> Result<u64, OdgmError> {
        Ok(self.get::<NumberRecord>(key)?.unwrap_or_default().value)
    }

    /// The horizon of a partition.
    pub(crate) fn horizon(self, space: KeySpace) -> Result<Horizon, OdgmError> {
        Ok(Horizon {
            clock_ms: self.number(&space.retention())?,
            trimmed_event: self.number(&space.event_log_bounds())?,
        })
    }
}

/// The last compaction of all expiring records.
pub(super) struct Sweep {
    at: Instant,
    took: Duration,
    horizons: Horizons,
}

impl Sweep {
    pub(crate) fn new() -> Self {
        Self {
            at: Instant::now(),
            took: Duration::ZERO,
            horizons: Horizons::new(),
        }
    }

    /// Passes newer horizons to the filter, and sweeps if that is due or the disk has too little
    /// space. Blocks.
    pub(super) fn step(
        &mut self,
        state: &StateDb,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        advance_horizons(state)?;
        let is_urgent =
            state.disk.is_short() && self.at.elapsed() >= self.took * SHORTAGE_PAUSE_FACTOR;
        if self.at.elapsed() < SWEEP_INTERVAL && !is_urgent {
            return Ok(());
        }
        self.run(state, stop)
    }

    /// Compacts all expiring records. Blocks.
    pub(super) fn run(
        &mut self,
        state: &StateDb,
        stop: &CancellationToken,
    ) -> Result<(), OdgmError> {
        let begun = Instant::now();
        state.flush_through(state.sequence())?;
        // The pending horizons may be an hour old. The second round makes the newest ones safe.
        advance_horizons(state)?;
        advance_horizons(state)?;
        let horizons = state.expiry.safe.read().clone();
        compact(state, horizons != self.horizons, stop)?;
        *self = Self {
            at: Instant::now(),
            took: begun.elapsed(),
            horizons,
        };
        Ok(())
    }
}

/// Makes the pending horizons safe if they may be, and then reads the next ones.
fn advance_horizons(state: &StateDb) -> Result<(), OdgmError> {
    let flushed = *state.flushed.lock();
    let is_safe = |sequence| flushed >= sequence && !state.has_snapshot_before(sequence);
    let mut pending = state.expiry.pending.lock();
    if let Some((sequence, horizons)) = &*pending {
        if !is_safe(*sequence) {
            return Ok(());
        }
        state.expiry.safe.write().clone_from(horizons);
    }
    let mut horizons = Horizons::new();
    for owner in state.owners()? {
        let current: Option<GenerationRecord> =
            state.newest().get(&KeySpace::generation_pointer(owner))?;
        let generation = current.map_or(FIRST_GENERATION, |current| current.generation);
        let horizon = state.newest().horizon(KeySpace { owner, generation })?;
        horizons.insert((owner, generation), horizon);
    }
    *pending = Some((state.sequence(), horizons));
    Ok(())
}

/// Compacts the expiring records, if more of them have expired or a purge has deleted some. Each
/// step covers about one file, because the disk must have space for its result. Blocks.
fn compact(
    state: &StateDb,
    have_more_expired: bool,
    stop: &CancellationToken,
) -> Result<(), OdgmError> {
    let mut files = state
        .db
        .live_files()
        .map_err(OdgmError::database("list the files of the state"))?;
    files.retain(|file| file.column_family_name == EXPIRING_FAMILY);
    if !have_more_expired && files.iter().all(|file| file.num_deletions == 0) {
        return Ok(());
    }
    let ends: BTreeSet<_> = files.into_iter().filter_map(|file| file.end_key).collect();
    let mut start = None;
    for end in ends.iter().take_while(|_| !stop.is_cancelled()) {
        state
            .db
            .compact_range_cf(state.family(true), start, Some(end));
        start = Some([end.as_slice(), &[0]].concat());
    }
    Ok(())
}

#[cfg(test)]
#[path = "expiry_tests.rs"]
mod tests;

//! Keeps a reserve of disk space. After a write to a full disk, the host serves nothing until there
//! is space, not even deletions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::MIB_U64;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// The reserve is a twentieth of the disk, within these limits. Databases need it to write what is
/// in their memory, and to merge files, before deleted data is gone.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_BYTES_MIN: u64 = 128 * MIB_U64;
const RESERVE_BYTES_MAX: u64 = 2 * 1024 * MIB_U64;
/// With less than this part of the reserve, the host also stores no log entries of other leaders.
const LAST_RESERVE_DIVISOR: u64 = 4;
/// The log has a warning before the reserve is reached.
const WARNING_FACTOR: u64 = 2;
/// A host accepts writes again when it has this part of the limit more, so that it does not change
/// its mind all the time.
const MARGIN_DIVISOR: u64 = 10;
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// What the space on the disk permits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
enum Level {
    #[default]
    Enough,
    /// A warning is due.
    Low,
    /// Only deletions are accepted.
    Reserve,
    /// Entries of other leaders are not accepted either.
    LastReserve,
}

/// The free space on a disk, and how much of it is the reserve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FreeSpace {
    /// Free space for new data.
    pub free_bytes: u64,
    /// With less than this, a host accepts only reads and deletions.
    pub reserve_bytes: u64,
}

impl FreeSpace {
    /// Reads the free space on the disk of a directory. `reserve_bytes` is the configured reserve;
    /// `None` for a part of the disk. Returns `None` if the file system does not tell.
    pub(crate) fn read(dir: &Path, reserve_bytes: Option<u64>) -> Option<Self> {
        let disk = oprc_system::disk_usage(dir)?;
        Some(Self {
            free_bytes: disk.free_bytes,
            reserve_bytes: reserve_bytes.unwrap_or_else(|| default_reserve(disk.total_bytes)),
        })
    }

    /// Whether a host with this disk accepts only reads and deletions.
    pub fn is_short(self) -> bool {
        self.free_bytes < self.reserve_bytes
    }

    /// Whether the reserve will be reached soon.
    pub fn is_low(self) -> bool {
        self.free_bytes < self.reserve_bytes.saturating_mul(WARNING_FACTOR)
    }
}

/// The space on the disk of the data directory.
pub(crate) struct DiskSpace {
    dir: PathBuf,
    /// `None` for a part of the disk.
    reserve_bytes: Option<u64>,
    /// The last measurement.
    space: Mutex<FreeSpace>,
    level: Mutex<Level>,
}

impl DiskSpace {
    pub(crate) fn new(dir: PathBuf, reserve_bytes: Option<u64>) -> Self {
        let unknown = FreeSpace {
            free_bytes: u64::MAX,
            reserve_bytes: 0,
        };
        let space = Self {
            dir,
            reserve_bytes,
            space: Mutex::new(unknown),
            level: Mutex::default(),
        };
        space.measure();
        space
    }

    /// Free space above the reserve, in bytes.
    pub(crate) fn available_bytes(&self) -> u64 {
        let space = self.space.lock();
        space.free_bytes.saturating_sub(space.reserve_bytes)
    }

    /// Measures the space until `stop` is cancelled.
    pub(crate) async fn watch(&self, stop: &CancellationToken) {
        while stop
            .run_until_cancelled(tokio::time::sleep(CHECK_INTERVAL))
            .await
            .is_some()
        {
            self.measure();
        }
    }

    fn measure(&self) {
        // if the file system does not tell, a write fails when there is no space
        let Some(space) = FreeSpace::read(&self.dir, self.reserve_bytes) else {
            return;
        };
        *self.space.lock() = space;
        let mut level = self.level.lock();
        let next = next_level(*level, space.free_bytes, space.reserve_bytes);
        if next != *level {
            log_change(*level, next, space.free_bytes);
            *level = next;
        }
    }

    /// Free space for new data, in bytes.
    pub(crate) fn free_bytes(&self) -> u64 {
        self.space.lock().free_bytes
    }

    /// Free space below which the host accepts only deletions, in bytes.
    pub(crate) fn reserve_bytes(&self) -> u64 {
        self.space.lock().reserve_bytes
    }

    /// Whether the reserve is near or reached.
    pub(crate) fn is_low(&self) -> bool {
        *self.level.lock() >= Level::Low
    }

    /// Whether the host accepts only deletions.
    pub(crate) fn is_short(&self) -> bool {
        *self.level.lock() >= Level::Reserve
    }

    /// Why the host accepts only deletions; `None` if it accepts all writes.
    pub(crate) fn shortage(&self) -> Option<String> {
        self.is_short().then(|| {
            format!(
                "its disk has only {} MiB left, so it accepts only deletions",
                self.free_bytes() / MIB_U64
            )
        })
    }

    /// Whether log entries and snapshots of other hosts can be stored.
    pub(crate) fn has_space_for_replication(&self) -> bool {
        *self.level.lock() < Level::LastReserve
    }

    /// Checks that there is space for new data.
    ///
    /// # Errors
    /// `disk-full`
    pub(crate) fn check(&self) -> Result<(), Problem> {
        let Some(shortage) = self.shortage() else {
            return Ok(());
        };
        let detail = format!("the host of this partition cannot store more: {shortage}");
        Err(Problem::new(Code::DiskFull, detail).with_execution(Execution::NotRun))
    }
}

fn default_reserve(total: u64) -> u64 {
    (total / RESERVE_DIVISOR).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)
}

fn next_level(current: Level, free: u64, reserve: u64) -> Level {
    let limits = [
        (Level::LastReserve, reserve / LAST_RESERVE_DIVISOR),
        (Level::Reserve, reserve),
        (Level::Low, reserve.saturating_mul(WARNING_FACTOR)),
    ];
    let is_below = |(level, limit): &(Level, u64)| {
        let margin = if current >= *level {
            limit / MARGIN_DIVISOR
        } else {
            0
        };
        free < limit.saturating_add(margin)
    };
    limits
        .into_iter()
        .find(is_below)
        .map_or(Level::Enough, |(level, _)| level)
}

fn log_change(before: Level, now: Level, free: u64) {
    let free_mib = free / MIB_U64;
    match now {
        Level::Enough | Level::Low if before >= Level::Reserve => {
            tracing::info!(
                free_mib,
                "the disk has space again: this host accepts all writes"
            );
        }
        Level::Enough => {}
        Level::Low => tracing::warn!(free_mib, "the disk is almost full"),
        Level::Reserve => {
            tracing::error!(
                free_mib,
                "the disk is almost full: this host accepts only reads and deletions"
            );
        }
        Level::LastReserve => {
            tracing::error!(
                free_mib,
                "the disk is full: this host stores nothing more for other hosts"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn level_depends_on_the_free_space() {
        use Level::{Enough, LastReserve, Low, Reserve};
        let level = |current, free| next_level(current, free, 100);
        let falling = [200, 199, 100, 99, 25, 24].map(|free| level(Enough, free));
        assert_eq!(falling, [Enough, Low, Low, Reserve, Reserve, LastReserve]);
        // back to writes only with a margin
        assert_eq!([109, 110].map(|free| level(Reserve, free)), [Reserve, Low]);
        assert_eq!([219, 220].map(|free| level(Reserve, free)), [Low, Enough]);
    }

    #[test]
    fn reserve_is_a_part_of_the_disk_within_limits() {
        assert_eq!(default_reserve(300 * MIB_U64), 128 * MIB_U64);
        assert_eq!(default_reserve(10_000 * MIB_U64), 500 * MIB_U64);
        assert_eq!(default_reserve(u64::MAX), 2_048 * MIB_U64);
    }

    #[test]
    fn full_disk_is_an_error_with_the_free_space() {
        let dir = tempfile::tempdir().unwrap();
        let enough = DiskSpace::new(dir.path().to_owned(), Some(0));
        assert!(enough.check().is_ok() && enough.has_space_for_replication());
        let full = DiskSpace::new(dir.path().to_owned(), Some(u64::MAX));
        let problem = full.check().unwrap_err();
        assert_eq!(problem.kind(), Code::DiskFull);
        assert!(problem.detail.contains("MiB left"), "{problem}");
        assert!(!full.has_space_for_replication() && full.free_bytes() > 0);
    }
}

//! The active cluster version as this host knows it, and as the file `format` records it.
//!
//! A host raises it before it stores anything of a newer version: when it applies the catalog's
//! entry that finalises the cluster, or when another host sends a newer version, whichever is
//! first. So no entry or record in the directory is newer than the file, and an older program
//! refuses the directory before it opens a database. A leader stamps its entries with this version,
//! so their versions never decrease in a log.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};

use oprc_types::version::ClusterVersion;
use parking_lot::Mutex;

use super::small_files::write_durably;
use crate::error::OdgmError;

pub(super) const FORMAT: &str = "format";

/// The version of one data directory.
pub(crate) struct ActiveVersion {
    number: AtomicU32,
    /// The directory. It is locked while the file is written.
    dir: Mutex<PathBuf>,
}

impl ActiveVersion {
    /// `stored` is the content of the file.
    pub(crate) fn new(dir: PathBuf, stored: ClusterVersion) -> Self {
        Self {
            number: AtomicU32::new(stored.0),
            dir: Mutex::new(dir),
        }
    }

    pub(crate) fn get(&self) -> ClusterVersion {
        ClusterVersion(self.number.load(Ordering::Acquire))
    }

    /// Makes the version at least `to`. Blocks for an fsync if it was lower, which happens once
    /// for each upgrade.
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] if this program does not support it; the file cannot be written.
    pub(crate) fn raise(&self, to: ClusterVersion) -> Result<(), OdgmError> {
        if to <= self.get() {
            return Ok(());
        }
        if !to.is_supported() {
            let detail = format!("the cluster {}", to.unsupported_text());
            return Err(OdgmError::corrupt("the data of the cluster", detail));
        }

        let dir = self.dir.lock();
        if to > self.get() {
            write_durably(&dir, FORMAT, &to.to_string())?;
            self.number.store(to.0, Ordering::Release);
            tracing::info!(version = to.0, "the cluster version is active");
        }
        Ok(())
    }
}

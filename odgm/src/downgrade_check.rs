//! Refuses to start an older build on a data directory whose logs it may be unable to read.
//!
//! While hosts of several versions run, the logs have only entries that all of them read, so each host can go back to its
//! earlier version. This ends when the last host runs the new version. From then on, the data directory names the release
//! that it needs.

use std::path::Path;
use std::sync::Arc;

use oprc_types::catalog::CatalogView;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::OdgmError;
use crate::raft::supported_log_version;
use crate::storage::{DataDir, Store, StoredLogVersion};

/// Checks that this build reads all entries that the logs of a data directory can have. The directory can be in use, and need not
/// exist.
///
/// # Errors
/// [`OdgmError::Downgrade`] names the release that is needed; the stored version cannot be read.
pub fn check_log_version(dir: &Path) -> Result<(), OdgmError> {
    let supported = supported_log_version();
    match StoredLogVersion::read(dir)? {
        Some(StoredLogVersion {
            version: found,
            release,
        }) if found > supported => Err(OdgmError::Downgrade {
            path: dir.to_owned(),
            release,
            found,
            supported,
        }),
        _ => Ok(()),
    }
}

/// Stores the log version of the cluster in the data directory whenever it increases. Runs until `stop` is cancelled.
pub(crate) async fn record_log_version(
    store: Arc<Store>,
    mut views: watch::Receiver<Arc<CatalogView>>,
    stop: CancellationToken,
) {
    loop {
        // Before this host has joined, the others may run a newer version.
        let of_cluster = views.borrow_and_update().log_version();
        let version = of_cluster.min(supported_log_version());
        if let Err(error) = raise(store.dir(), version) {
            tracing::warn!(%error, "the data directory does not name the version that it needs");
        }
        if !matches!(
            stop.run_until_cancelled(views.changed()).await,
            Some(Ok(()))
        ) {
            return;
        }
    }
}

/// Stores `version`, unless the directory has the same or a higher one.
fn raise(dir: &DataDir, version: u32) -> Result<(), OdgmError> {
    let stored = StoredLogVersion::read(dir.path())?.map_or(0, |stored| stored.version);
    if version <= stored {
        return Ok(());
    }
    dir.store_log_version(&StoredLogVersion {
        version,
        release: env!("CARGO_PKG_VERSION").to_owned(),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;
    use crate::raft::LOG_VERSION;

    #[test]
    fn only_newer_logs_are_refused() {
        let temp = tempfile::tempdir().unwrap();
        let check = |text: String| {
            fs::write(temp.path().join("log-version"), text).unwrap();
            check_log_version(temp.path())
        };
        assert!(
            check_log_version(temp.path()).is_ok(),
            "a new directory has no version"
        );
        assert!(check(format!("{LOG_VERSION} 9.8.7\n")).is_ok());
        let newer = check(format!("{} 9.8.7\n", LOG_VERSION + 1)).unwrap_err();
        assert!(
            matches!(
                newer,
                OdgmError::Downgrade {
                    supported: LOG_VERSION,
                    ..
                }
            ),
            "{newer}"
        );
        assert!(
            newer
                .to_string()
                .contains("needs oprc 9.8.7 or a newer version"),
            "{newer}"
        );
        for damaged in ["", "9", "x 9.8.7"] {
            assert!(
                matches!(check(damaged.to_owned()), Err(OdgmError::Corrupt { .. })),
                "{damaged:?}"
            );
        }
    }

    #[test]
    fn stored_version_only_grows() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        let stored = || {
            StoredLogVersion::read(temp.path())
                .unwrap()
                .map(|stored| stored.version)
        };
        raise(&dir, 0).unwrap();
        assert_eq!(stored(), None, "the cluster is not founded yet");
        for (version, expected) in [(3, 3), (2, 3), (4, 4)] {
            raise(&dir, version).unwrap();
            assert_eq!(stored(), Some(expected));
        }
    }
}

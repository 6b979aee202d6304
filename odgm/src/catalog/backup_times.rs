//! Records when backups were stored, so that the status and the metrics show when they stop.

use oprc_types::catalog::{BackupTimes, Founding};
use oprc_types::version::{ClusterVersion, Feature};

use super::change_set::{CommandResult, put, unchanged};
use super::state::CatalogState;
use crate::catalog::records::CatalogItem;

/// Stores the times in `reported` that are not 0. An earlier time replaces a later one, so a wrong
/// clock cannot suppress the alerts beyond the next report.
///
/// # Errors
/// `conflict` if the active cluster version lacks the feature.
pub(super) fn record(state: &CatalogState, reported: BackupTimes, index: u64) -> CommandResult {
    let Some(founding) = state.founding else {
        return unchanged(state);
    };
    ClusterVersion(founding.cluster_version)
        .require(Feature::BackupTimes, "recording the time of a backup")?;

    let stored = founding.backups.unwrap_or_default();
    let newest = |reported, stored| if reported == 0 { stored } else { reported };
    let backups = Some(BackupTimes {
        backup_ms: newest(reported.backup_ms, stored.backup_ms),
        archive_ms: newest(reported.archive_ms, stored.archive_ms),
    });
    let founding = Founding {
        backups,
        ..founding
    };
    put(state, index, CatalogItem::Founding(founding))
}

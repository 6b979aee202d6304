//! Tells the cluster about stored backups, so that its status and its metrics show when they stop.

use oprc_types::version::{ClusterVersion, Feature};
use serde_json::json;

use crate::backup_store::Manifest;
use crate::client::Client;
use crate::terminal::message;

/// What a command has stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stored {
    Backup,
    ArchiveSegment,
}

/// Reports a stored backup or restore point, and returns whether that is done. A failure is only a
/// warning, because the backup itself is complete.
pub(super) async fn report(client: &Client, stored: Stored, manifest: &Manifest) -> bool {
    if !ClusterVersion(manifest.cluster_version).has(Feature::BackupTimes) {
        return true;
    }
    let body = json!({ "is_archive": stored == Stored::ArchiveSegment });
    let request = client.post(&["cluster", "backup-times"]).json(&body);
    let result = request.send().await;
    if let Err(failure) = &result {
        message::print(&format!(
            "warning: the data is stored, but the cluster has not recorded the time: {}",
            failure.with_sources()
        ));
    }
    result.is_ok()
}

//! What `oprc status` says about the last backup. The limits are those of the alert rules in
//! `docs/observability/alerts.yaml`.

use std::ops::Range;

use oprc_gateway::documents::ClusterDocument;
use oprc_types::clock::now_ms;
use oprc_types::version::{ClusterVersion, Feature};

use crate::terminal::relative_time::age;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
/// A daily backup is overdue at this age.
const BACKUP_AGE_MS_MAX: u64 = 26 * HOUR_MS;
/// At these ages, the archiver has failed. After a week, the operator has given it up.
const STOPPED_ARCHIVE_AGES_MS: Range<u64> = 15 * MINUTE_MS..7 * 24 * HOUR_MS;

/// The ages of the last backup and of the archive. `None` if the cluster does not record them.
pub(super) fn line(cluster: &ClusterDocument) -> Option<String> {
    if !ClusterVersion(cluster.cluster_version).has(Feature::BackupTimes) {
        return None;
    }
    let ago = |ms: Option<u64>| ms.map_or("none".to_owned(), |ms| format!("{} ago", age(ms)));
    Some(format!(
        "last backup: {}; last archived changes: {}",
        ago(cluster.last_backup_ms),
        ago(cluster.last_archive_ms)
    ))
}

/// A warning if the backups have stopped, and one if the archive has.
pub(super) fn warnings(cluster: &ClusterDocument) -> Vec<String> {
    let age_ms = |at_ms: &u64| now_ms().saturating_sub(*at_ms);
    let backup = cluster.last_backup_ms;
    let backup = backup.filter(|at_ms| age_ms(at_ms) > BACKUP_AGE_MS_MAX);
    let archive = cluster.last_archive_ms;
    let archive = archive.filter(|at_ms| STOPPED_ARCHIVE_AGES_MS.contains(&age_ms(at_ms)));

    let stopped = [
        (backup, "no backup was stored", "create"),
        (archive, "no changes were archived", "archive"),
    ];
    let text = |(at_ms, what, command): (Option<u64>, &str, &str)| {
        let age = age(at_ms?);
        Some(format!(
            "{what} for {age}: check the job that runs `oprc backup {command}`"
        ))
    };
    stopped.into_iter().filter_map(text).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::cluster_document;

    #[test]
    fn overdue_backup_and_stopped_archive_get_warnings() {
        let warnings_at = |backup_hours: u64, archive_hours: u64| {
            warnings(&cluster_document(json!({
                "last_backup_ms": now_ms() - backup_hours * HOUR_MS,
                "last_archive_ms": now_ms() - archive_hours * HOUR_MS,
            })))
        };
        assert!(warnings_at(25, 0).is_empty());
        assert!(warnings_at(1, 1_000).is_empty());

        let both = warnings_at(27, 3);
        assert!(
            both[0].starts_with("no backup was stored for 27h"),
            "{both:?}"
        );
        assert!(
            both[1].starts_with("no changes were archived for 3h"),
            "{both:?}"
        );
    }
}

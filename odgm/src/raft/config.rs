//! Timeouts and limits of openraft, the same for all groups.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use openraft::{Config, SnapshotPolicy};
use oprc_types::id::GroupId;

use crate::error::OdgmError;

const DEFAULT_LEASE: Duration = Duration::from_secs(1);
/// openraft's default of 200 ms would abort all but the smallest snapshots.
const INSTALL_SNAPSHOT_MS: u64 = 60_000;
/// Entries that remain after a checkpoint, so that a follower that is slightly behind needs no
/// snapshot.
const PURGED_LOG_KEPT_ENTRIES: u64 = 1_024;
const PAYLOAD_ENTRIES_MAX: u64 = 256;

/// How long a replica votes for no other candidate after a heartbeat of its leader. The other times
/// of heartbeats and elections are fractions or multiples of it.
///
/// A test shortens it for all hosts of its cluster with the environment variable
/// `OPRC_TEST_LEASE_MS`. Only in builds with debug assertions.
pub(super) fn lease() -> Duration {
    static LEASE: LazyLock<Duration> = LazyLock::new(|| {
        std::env::var("OPRC_TEST_LEASE_MS")
            .ok()
            .filter(|_| cfg!(debug_assertions))
            .and_then(|ms| ms.parse().ok())
            .map_or(DEFAULT_LEASE, Duration::from_millis)
    });
    *LEASE
}

/// How long the leader relies on a [`lease`]. The difference allows for clocks that run at
/// different rates.
pub(super) fn used_lease() -> Duration {
    lease() * 8 / 10
}

/// A leader without contact to a majority for this long rejects new entries: another replica may
/// lead by now, and if none does, no entry can be committed.
pub(super) fn quorum_timeout() -> Duration {
    2 * lease()
}

/// The interval of the heartbeats of a group that is awake.
pub(super) fn heartbeat_interval() -> Duration {
    lease() / 5
}

/// How long a leader waits for the reply to a heartbeat before it sends the next one. openraft
/// suggests the interval of heartbeats, but a follower whose round trip is longer than this timeout
/// never confirms the lease.
pub(super) fn heartbeat_timeout() -> Duration {
    lease() / 2
}

/// openraft's settings for a group.
pub(super) fn config(group: GroupId) -> Result<Arc<Config>, OdgmError> {
    let lease_ms = lease().as_millis() as u64;
    let config = Config {
        cluster_name: format!("oprc/{group}"),
        heartbeat_interval: heartbeat_interval().as_millis() as u64,
        election_timeout_min: lease_ms * 3 / 5,
        // openraft uses this as the lease
        election_timeout_max: lease_ms,
        install_snapshot_timeout: INSTALL_SNAPSHOT_MS,
        max_payload_entries: PAYLOAD_ENTRIES_MAX,
        // checkpoints trigger snapshots: one flush serves all groups
        snapshot_policy: SnapshotPolicy::Never,
        // A simulated run has few entries, and its followers should need snapshots too.
        max_in_snapshot_log_to_keep: if oprc_system::is_simulated() {
            4
        } else {
            PURGED_LOG_KEPT_ENTRIES
        },
        enable_pre_vote: Some(true),
        // `Group::start` enables elections when leases from before the start have expired
        enable_elect: false,
        // A restarted leader must begin a new term. When its first entry is applied, all earlier
        // entries are applied too.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    config
        .validate()
        .map(Arc::new)
        .map_err(|error| OdgmError::raft("configure the group", group, error))
}

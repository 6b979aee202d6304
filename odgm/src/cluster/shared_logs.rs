//! Gives new shared logs their partitions, and splits logs, as the catalog demands.
//!
//! The leader of a log proposes both. A split takes these steps, and each can be repeated by the next leader:
//! 1. The catalog chooses the partitions that move, and the number of their new log.
//! 2. The leader stops serving them, and proposes an entry after which they use the new log (`raft/apply/shared_log.rs`).
//! 3. Each host that applies the entry starts its replica of the new log (`partition/local_partitions.rs`).
//! 4. The leader of the new log reports to the catalog (`controller/reconciler.rs`), which ends the split.
//! 5. Each host purges the first entries of the old log (`raft/group/checkpoint.rs`), so that new replicas begin with a snapshot.
//!
//! The leader must stop serving before it proposes: the new log may elect another leader as soon as one replica has applied
//! the entry, and this host may apply it later. Calls that arrive meanwhile are repeated until there is a new leader.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, PartitionInfo};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalog::SharedCatalog;
use crate::partition::group_command::run_command;
use crate::partition::handle::Partition;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::Group;
use crate::records::{LogPartitions, SharedOperation, SplitLog};

/// Interval at which the logs are examined if the catalog does not change. A log may have a new leader.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long the host that has split a log waits for its replica of the new one.
const NEW_LOG_MAX: Duration = Duration::from_secs(10);

/// Runs until it is dropped. Its own tasks belong to `tasks`, and end after `stop`.
pub(crate) async fn manage_logs(
    partitions: Arc<LocalPartitions>,
    catalog: Arc<SharedCatalog>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    let mut views = catalog.watch();
    loop {
        let view = views.borrow_and_update().clone();
        for group in partitions.groups() {
            // Followers too: any of them can be the leader when a host gets a new replica.
            group.purge_start_after_split().await;
            if group.watch_leader().status().leading_term.is_some()
                && let Some(new_log) = manage_log(&partitions, &group, &view).await
            {
                let lead = lead_new_log(partitions.clone(), new_log);
                tasks.spawn(stop.clone().run_until_cancelled_owned(lead));
            }
        }
        let _ = timeout(INTERVAL, views.changed()).await;
    }
}

/// Takes the next step of a log that this host leads. Returns the new log if the step was a split.
async fn manage_log(
    partitions: &LocalPartitions,
    group: &Arc<Group>,
    view: &CatalogView,
) -> Option<u64> {
    let users: Vec<&PartitionInfo> = view
        .partitions()
        .filter(|info| info.log == group.id())
        .collect();
    if group.partitions().is_empty() {
        if users.iter().any(|info| info.founded) {
            add_partitions(group, &users).await;
        }
        return None;
    }
    let new_log = users.iter().find(|info| info.is_changing_log())?.next_log;
    let moves = |number: &u64| {
        users
            .iter()
            .any(|info| info.group == *number && info.next_log == new_log)
    };
    let operation = SplitLog {
        new_log,
        partitions: group.partitions().keys().copied().filter(moves).collect(),
    };
    if operation.partitions.is_empty() || !split(partitions, group, operation).await {
        return None;
    }
    tracing::info!(log = group.id(), new_log, "split a log");
    Some(new_log)
}

async fn add_partitions(group: &Arc<Group>, users: &[&PartitionInfo]) {
    let mut numbers: Vec<u64> = users.iter().map(|info| info.group).collect();
    numbers.sort_unstable();
    let operation = SharedOperation::AddPartitions(LogPartitions {
        numbers,
        last_split: None,
    });
    let added = run_command(group, operation.into()).await;
    if let Err(problem) = added {
        tracing::debug!(log = group.id(), %problem, "a new log gets its partitions later");
    }
}

/// Proposes a split. Returns whether the partitions have left the log.
async fn split(partitions: &LocalPartitions, group: &Arc<Group>, split: SplitLog) -> bool {
    let moved: Vec<Arc<Partition>> = split
        .partitions
        .iter()
        .filter_map(|number| partitions.get(*number))
        .collect();
    if moved.len() < split.partitions.len() {
        return false; // This host has just begun to lead them.
    }
    for partition in &moved {
        partition.set_leaving(true);
    }
    let operation = SharedOperation::Split(split.clone());
    let result = run_command(group, operation.into()).await;
    let have_left = !split
        .partitions
        .iter()
        .any(|number| group.partitions().contains_key(number));
    if result.is_ok() && !have_left {
        // The entry had no effect. Neither has that of an earlier attempt: it would have been applied before. After an
        // error, that is not certain, and the next attempt decides.
        for partition in &moved {
            partition.set_leaving(false);
        }
    }
    if let Err(problem) = result {
        tracing::debug!(log = group.id(), %problem, "a log is split later");
    }
    have_left
}

/// Leads the new log, if its replica on this host gets a majority.
async fn lead_new_log(partitions: Arc<LocalPartitions>, new_log: u64) {
    let end = Instant::now() + NEW_LOG_MAX;
    while Instant::now() < end {
        if let Some(group) = partitions.group(new_log) {
            return group.campaign().await;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

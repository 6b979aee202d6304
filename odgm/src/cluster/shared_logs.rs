//! Gives new groups their partitions, and splits groups, as the catalog demands.
//!
//! The leader of a group proposes both. A split takes these steps, and each can be repeated by the
//! next leader:
//! 1. The catalog chooses the partitions that move, and the number of their new group.
//! 2. The leader stops serving them, and proposes an entry after which they use the new group
//!    (`raft/apply/shared_log.rs`).
//! 3. Each host that applies the entry starts its replica of the new group
//!    (`partition/local_partitions.rs`).
//! 4. The leader of the new group reports to the catalog (`controller/reconciler.rs`), which ends
//!    the split.
//! 5. Each host purges the first entries of the old log (`raft/group/checkpoint.rs`), so that new
//!    replicas begin with a snapshot.
//!
//! The leader must stop serving before it proposes: the new group may elect another leader as soon
//! as one replica has applied the entry, and this host may apply it later. Calls that arrive
//! meanwhile are repeated until there is a new leader.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::id::{GroupId, PartitionId};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalog::SharedCatalog;
use crate::partition::group_command::run_command;
use crate::partition::handle::Partition;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::Group;
use crate::records::{GroupPartitions, SharedOperation, SplitGroup};

/// Interval at which the groups are examined if the catalog does not change. A group may have a new
/// leader.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long the host that has split a group waits for its replica of the new one.
const NEW_GROUP_MAX: Duration = Duration::from_secs(10);

/// Runs until it is dropped. Its own tasks belong to `tasks`, and end after `stop`.
pub(crate) async fn manage_groups(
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
                && let Some(new_group) = manage_group(&partitions, &group, &view).await
            {
                let lead = lead_new_group(partitions.clone(), new_group);
                tasks.spawn(stop.clone().run_until_cancelled_owned(lead));
            }
        }
        let _ = timeout(INTERVAL, views.changed()).await;
    }
}

/// Takes the next step of a group that this host leads. Returns the new group if the step was a
/// split.
async fn manage_group(
    partitions: &LocalPartitions,
    group: &Arc<Group>,
    view: &CatalogView,
) -> Option<GroupId> {
    let users: Vec<&PartitionInfo> = view
        .partitions()
        .filter(|info| info.group == group.id())
        .collect();
    if group.partitions().is_empty() {
        if users.iter().any(|info| info.founded) {
            add_partitions(group, &users).await;
        }
        return None;
    }
    let new_group = users.iter().find_map(|info| info.next_group)?;
    let moves = |number: &PartitionId| {
        users
            .iter()
            .any(|info| info.id == *number && info.next_group == Some(new_group))
    };
    let operation = SplitGroup {
        new_group,
        partitions: group.partitions().keys().copied().filter(moves).collect(),
    };
    if operation.partitions.is_empty() || !split(partitions, group, operation).await {
        return None;
    }
    tracing::info!(
        group = group.id().0,
        new_group = new_group.0,
        "split a group"
    );
    Some(new_group)
}

async fn add_partitions(group: &Arc<Group>, users: &[&PartitionInfo]) {
    let mut numbers: Vec<PartitionId> = users.iter().map(|info| info.id).collect();
    numbers.sort_unstable();
    let operation = SharedOperation::AddPartitions(GroupPartitions {
        numbers,
        last_split: None,
    });
    let added = run_command(group, operation.into()).await;
    if let Err(problem) = added {
        tracing::debug!(group = group.id().0, %problem, "a new group gets its partitions later");
    }
}

/// Proposes a split. Returns whether the partitions have left the group.
async fn split(partitions: &LocalPartitions, group: &Arc<Group>, split: SplitGroup) -> bool {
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
        // The entry had no effect. Neither has that of an earlier attempt: it would have been
        // applied before. After an error, that is not certain, and the next attempt decides.
        for partition in &moved {
            partition.set_leaving(false);
        }
    }
    if let Err(problem) = result {
        tracing::debug!(group = group.id().0, %problem, "a group is split later");
    }
    have_left
}

/// Leads the new group, if its replica on this host gets a majority.
async fn lead_new_group(partitions: Arc<LocalPartitions>, new_group: GroupId) {
    let end = Instant::now() + NEW_GROUP_MAX;
    while Instant::now() < end {
        if let Some(group) = partitions.group(new_group) {
            return group.campaign().await;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

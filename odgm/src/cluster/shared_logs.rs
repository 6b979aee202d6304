//! Gives new groups their partitions, and splits groups, as the catalog demands.
//!
//! The leader of a group proposes both. A split takes these steps, and each can be repeated by the
//! next leader:
//! 1. The catalog chooses the partitions that move, and the number of their new group.
//! 2. The leader lets the running calls finish, stops serving the partitions, and proposes an entry
//!    after which they use the new group (`raft/apply/shared_log.rs`).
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

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::id::{GroupId, PartitionId};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::leadership_drain::finish_calls;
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
    // A split waits for calls, which must not delay the steps of other groups.
    let mut splits: BTreeMap<GroupId, JoinHandle<Option<()>>> = BTreeMap::new();
    loop {
        let view = views.borrow_and_update().clone();
        splits.retain(|_, split| !split.is_finished());
        for group in partitions.groups() {
            // Followers too: any of them can be the leader when a host gets a new replica.
            group.purge_start_after_split().await;
            let id = group.id();
            if group.watch_leader().status().leading_term.is_some()
                && !splits.contains_key(&id)
                && let Some(operation) = manage_group(&group, &view).await
            {
                let split = split_and_lead(partitions.clone(), group, operation);
                let split = stop.clone().run_until_cancelled_owned(split);
                splits.insert(id, tasks.spawn(split));
            }
        }
        let _ = timeout(INTERVAL, views.changed()).await;
    }
}

/// Gives a new group that this host leads its partitions. Returns the split that is due, if any.
async fn manage_group(group: &Arc<Group>, view: &CatalogView) -> Option<SplitGroup> {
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
    (!operation.partitions.is_empty()).then_some(operation)
}

async fn split_and_lead(
    partitions: Arc<LocalPartitions>,
    group: Arc<Group>,
    operation: SplitGroup,
) {
    let new_group = operation.new_group;
    if split(&partitions, &group, operation).await {
        tracing::info!(
            group = group.id().0,
            new_group = new_group.0,
            "split a group"
        );
        lead_new_group(partitions, new_group).await;
    }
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
    let Some(_closed) = finish_calls(group).await else {
        return false;
    };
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

//! The groups and partitions on this host. They are started and stopped as the catalog demands, and
//! the data of a stopped group is deleted when no host can need it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::{CATALOG_GROUP, CatalogView, PartitionInfo};
use oprc_types::id::{GroupId, NodeId, PartitionId};
use oprc_types::wire::LeaveGroup;
use parking_lot::RwLock;
use tokio::sync::{Mutex, Notify};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::handle::Partition;
use super::leadership::HostLeaderships;
use super::local_log::LocalLog;
use crate::catalog::SharedCatalog;
use crate::error::OdgmError;
use crate::peers::PeerClient;
use crate::raft::{Group, GroupContext, GroupKind, delete_tombstone, destroy_replica, is_stored};

/// Time for the hosts of a group to reply whether this host may delete its replica.
const LEAVE_MS: u64 = 4_000;
/// Pause before the next attempt to delete data that other hosts may still need.
const LEFTOVERS_RETRY: Duration = Duration::from_secs(2);

/// The partitions on this host.
pub(crate) struct LocalPartitions {
    context: GroupContext,
    catalog: Arc<SharedCatalog>,
    catalog_group: Arc<Group>,
    running: RwLock<BTreeMap<PartitionId, Arc<Partition>>>,
    /// The running logs of these partitions.
    logs: RwLock<BTreeMap<GroupId, Arc<LocalLog>>>,
    /// Notified when groups may start, when one has other partitions than before, or when the data
    /// of one was deleted.
    changed: Arc<Notify>,
    leadership: Arc<HostLeaderships>,
    tasks: TaskTracker,
    /// See [`Self::set_catalog_current`].
    is_catalog_current: AtomicBool,
    /// Locked while partitions start and stop.
    stopped: Mutex<StoppedGroups>,
}

#[derive(Default)]
struct StoppedGroups {
    /// The host is shutting down, and no partition may start. Without this flag, a late change of
    /// the catalog would start all partitions again.
    is_closed: bool,
    /// Groups whose data is on this host but which do not run. The number changes with each stop.
    leftovers: BTreeMap<GroupId, u64>,
    stops: u64,
    /// The tasks that follow the leaders of running partitions.
    followers: BTreeMap<PartitionId, JoinHandle<()>>,
}

impl StoppedGroups {
    fn add_leftover(&mut self, group: GroupId) {
        self.stops += 1;
        self.leftovers.insert(group, self.stops);
    }
}

impl LocalPartitions {
    /// Finds the groups whose data is on this host. [`Self::reconcile`] starts those that the
    /// catalog assigns to it.
    pub(crate) fn new(
        context: GroupContext,
        catalog: Arc<SharedCatalog>,
        catalog_group: Arc<Group>,
        leadership: Arc<HostLeaderships>,
        tasks: TaskTracker,
    ) -> Result<Self, OdgmError> {
        let store = &context.store;
        let mut stored = store.groups()?;
        stored.remove(&CATALOG_GROUP);
        let mut leftovers = BTreeMap::new();
        for group in stored {
            // The tombstone of a destroyed replica remains until the group itself is deleted.
            if is_stored(store, group)? || catalog.with(|state| state.is_group_deleted(group)) {
                leftovers.insert(group, 0);
            }
        }
        Ok(Self {
            context,
            catalog,
            catalog_group,
            running: RwLock::default(),
            logs: RwLock::default(),
            changed: Arc::default(),
            leadership,
            tasks,
            is_catalog_current: AtomicBool::new(false),
            stopped: Mutex::new(StoppedGroups {
                leftovers,
                ..StoppedGroups::default()
            }),
        })
    }

    /// The running partition with this number.
    pub(crate) fn get(&self, partition: PartitionId) -> Option<Arc<Partition>> {
        self.running.read().get(&partition).cloned()
    }

    /// All running partitions, ordered by number.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.running.read().values().cloned().collect()
    }

    /// The running Raft group with this id.
    pub(crate) fn group(&self, group: GroupId) -> Option<Arc<Group>> {
        self.logs.read().get(&group).map(|log| log.group().clone())
    }

    /// The running Raft groups, ordered by number.
    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        let logs = self.logs.read();
        logs.values().map(|log| log.group().clone()).collect()
    }

    /// The catalog's group, followed by [`Self::groups`].
    pub(crate) fn all_groups(&self) -> Vec<Arc<Group>> {
        [vec![self.catalog_group.clone()], self.groups()].concat()
    }

    /// Those of [`Self::all_groups`] that have not halted.
    pub(crate) fn running_groups(&self) -> Vec<Arc<Group>> {
        let mut groups = self.all_groups();
        groups.retain(|group| !group.poison().is_halted());
        groups
    }

    /// The running partitions of a group.
    pub(crate) fn partitions_of(&self, group: &Arc<Group>) -> Vec<Arc<Partition>> {
        let mut partitions = self.all();
        partitions.retain(|partition| Arc::ptr_eq(partition.raft(), group));
        partitions
    }

    /// Starts and stops partitions as the catalog changes, and deletes data that no host needs,
    /// until `stop` is cancelled.
    pub(crate) async fn follow_catalog(
        self: Arc<Self>,
        peers: PeerClient,
        stop: CancellationToken,
    ) {
        let mut views = self.catalog.watch();
        loop {
            views.mark_unchanged();
            let reconciled = self.reconcile().await;
            let deletion = self.delete_leftovers(&peers);
            let Some(has_leftovers) = stop.run_until_cancelled(deletion).await else {
                return;
            };
            let must_retry = reconciled.and(has_leftovers).unwrap_or_else(|error| {
                tracing::error!(%error, "cannot start or stop partitions as the catalog demands; retrying");
                true
            });
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                () = self.changed.notified() => {}
                () = tokio::time::sleep(LEFTOVERS_RETRY), if must_retry => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Declares that the cluster has accepted this start of the host, and that the local copy of
    /// the catalog is at least as new as before this host's last stop. No partition starts before.
    ///
    /// The cluster rejects a host that has started from a rolled-back data directory, which may
    /// have forgotten what it acknowledged. And during a rebuild, the copy of the catalog
    /// may be older than the changes that this host has already acted on. By such a copy, a group
    /// may look as if it had yet to be founded.
    pub(crate) fn set_catalog_current(&self) {
        self.is_catalog_current.store(true, Ordering::Release);
        self.changed.notify_one();
    }

    /// Whether [`Self::set_catalog_current`] was called.
    pub(crate) fn is_catalog_current(&self) -> bool {
        self.is_catalog_current.load(Ordering::Acquire)
    }

    /// Starts and stops groups, so that those run that the catalog assigns to this host, with their
    /// partitions.
    pub(crate) async fn reconcile(&self) -> Result<(), OdgmError> {
        let mut stopped = self.stopped.lock().await;
        if stopped.is_closed || !self.is_catalog_current() {
            return Ok(());
        }
        // Under the lock: an older view than that of the last call would start groups that were
        // deleted.
        let view = &*self.catalog.view();
        let mut assigned: BTreeMap<GroupId, &PartitionInfo> = view.groups();
        assigned.retain(|_, info| info.may_have_replica(self.context.node));
        // A group that has halted during its start does not run, and would halt again.
        let halted = self.context.poison.watch_halted();
        let mut present: BTreeSet<GroupId> = halted.borrow().keys().copied().collect();
        present.extend(self.logs.read().keys());
        for group in assigned.keys() {
            stopped.leftovers.remove(group);
        }
        // Partitions leave their old groups before the new ones start.
        let surplus = present
            .iter()
            .filter(|group| !assigned.contains_key(*group));
        self.stop(&surplus.copied().collect::<Vec<_>>(), &mut stopped)
            .await;
        let missing = assigned
            .iter()
            .filter(|(group, _)| !present.contains(*group));
        let mut started = Ok(());
        for (group, info) in missing {
            // The oldest first: see `waits_for_older_group`.
            started = started.and(self.start(*group, info, view).await);
        }
        self.update_partitions(&mut stopped).await;
        let founded = join_all(
            assigned
                .iter()
                .map(|(group, info)| self.found_or_serve(*group, info)),
        )
        .await;
        // A split has created these for hosts that had the old group.
        for group in self.context.store.partitions.groups() {
            if !assigned.contains_key(&group) && !stopped.leftovers.contains_key(&group) {
                stopped.add_leftover(group);
            }
        }
        started?;
        founded.into_iter().collect()
    }

    /// Starts a group. A group that halts does not run, and is no error: the other partitions
    /// serve.
    async fn start(
        &self,
        group_id: GroupId,
        info: &PartitionInfo,
        view: &CatalogView,
    ) -> Result<(), OdgmError> {
        let partitions = &self.context.store.partitions;
        let users = view
            .partitions()
            .filter(|info| info.uses_group(group_id))
            .map(|info| info.id);
        if partitions.claimed_by(group_id).is_empty()
            && (self.waits_for_older_group(group_id, info, view)
                || !partitions.claim(group_id, &users.collect::<Vec<_>>()))
        {
            // This host's replica of an earlier group of the partitions has yet to apply the split.
            return Ok(());
        }
        let kind = GroupKind::SharedLog(partitions.clone());
        let group = match Group::start(&self.context, group_id, kind).await {
            Err(OdgmError::Halted { .. }) => return Ok(()),
            started => Arc::new(started?),
        };
        self.tasks
            .spawn(self.leadership.clone().follow_group(group.watch_leader()));
        let mut partitions = group.watch_partitions();
        let changed = self.changed.clone();
        self.tasks.spawn(async move {
            while partitions.changed().await.is_ok() {
                changed.notify_one();
            }
        });
        let (local, proposer) = LocalLog::new(group, self.catalog.clone());
        self.tasks.spawn(proposer);
        self.logs.write().insert(group_id, Arc::new(local));
        Ok(())
    }

    /// Whether this host's replica of an older group has no partitions yet, although the group is
    /// in use. It will apply the entry that gave it the first ones, and then the split that moved
    /// some of them to this group. Until then, this group must not have them. Groups of other grids
    /// never have the same partitions.
    fn waits_for_older_group(
        &self,
        group_id: GroupId,
        info: &PartitionInfo,
        view: &CatalogView,
    ) -> bool {
        let is_empty = |older: GroupId| {
            self.group(older)
                .is_none_or(|group| group.partitions().is_empty())
        };
        let is_awaited = |other: &PartitionInfo| {
            other.group < group_id
                && other.founded
                && other.may_have_replica(self.context.node)
                && is_empty(other.group)
        };
        let grid = view.grid_of(info.id);
        info.founded && grid.is_some_and(|grid| grid.partitions.iter().any(is_awaited))
    }

    /// Lists the partitions of all running groups, and no others, as running ones.
    async fn update_partitions(&self, stopped: &mut StoppedGroups) {
        let mut current = BTreeMap::new();
        for log in self.logs.read().values() {
            for (number, state) in log.group().partitions().iter() {
                current.insert(*number, (log.clone(), state.clone()));
            }
        }
        let has_left = |partition: &Arc<Partition>| {
            let current = current.get(&partition.id());
            current.is_none_or(|(log, _)| !Arc::ptr_eq(log.group(), partition.raft()))
        };
        let left: Vec<Arc<Partition>> = self.all().into_iter().filter(has_left).collect();
        for partition in left {
            self.running.write().remove(&partition.id());
            partition.leave_group();
            // Otherwise its end could hide that this host leads the partition in the next group.
            if let Some(follower) = stopped.followers.remove(&partition.id()) {
                let _ = follower.await;
            }
        }
        for (number, (log, state)) in current {
            if self.get(number).is_none() {
                let partition = Partition::new(number, state, log);
                let follower = self.tasks.spawn(partition.follow(self.leadership.clone()));
                stopped.followers.insert(number, follower);
                self.running.write().insert(number, Arc::new(partition));
            }
        }
    }

    /// Lets the partitions of a founded group serve requests. Founds the group if this host is its
    /// founder.
    async fn found_or_serve(
        &self,
        group_id: GroupId,
        info: &PartitionInfo,
    ) -> Result<(), OdgmError> {
        let Some(group) = self.group(group_id) else {
            return Ok(());
        };
        if info.founded {
            for partition in self.partitions_of(&group) {
                partition.start_serving();
            }
            return Ok(());
        }
        let is_founder = info.founder == self.context.node.0;
        if is_founder && group.is_pristine().await {
            group
                .initialize(info.desired_nodes.iter().copied().collect())
                .await?;
        }
        Ok(())
    }

    /// Stops groups, which become leftovers.
    async fn stop(&self, groups: &[GroupId], stopped: &mut StoppedGroups) {
        let running: Vec<Arc<LocalLog>> = {
            let mut running = self.logs.write();
            groups
                .iter()
                .filter_map(|group| running.remove(group))
                .collect()
        };
        self.update_partitions(stopped).await;
        join_all(running.iter().map(|log| log.shutdown())).await;
        for group in groups {
            self.context.poison.forget_halted(*group);
            stopped.add_leftover(*group);
        }
    }

    /// Deletes the data of groups that are no longer assigned to this host, if no host can need it.
    /// Returns whether some is left.
    ///
    /// - A group that the catalog has deleted needs no further check, however old the local copy
    ///   is: its number is not reused.
    /// - A group that is assigned to other hosts is deleted only if its leader agrees that this
    ///   host is not a member (see [`crate::cluster::peer_requests`]).
    /// - A group that the catalog does not know yet remains: the local copy is old.
    async fn delete_leftovers(&self, peers: &PeerClient) -> Result<bool, OdgmError> {
        let leftovers = self.stopped.lock().await.leftovers.clone();
        for (group, stop) in leftovers {
            let is_group_deleted = self.catalog.with(|state| state.is_group_deleted(group));
            if !is_group_deleted && !self.may_leave(group, peers).await {
                continue;
            }
            let mut stopped = self.stopped.lock().await;
            // If the partition was started meanwhile, or even stopped again, the decision is out of
            // date.
            if stopped.is_closed || stopped.leftovers.get(&group) != Some(&stop) {
                continue;
            }
            tracing::info!(
                group = group.0,
                is_group_deleted,
                "deleting the replica of a group that was moved or removed"
            );
            destroy_replica(&self.context, group).await?;
            if is_group_deleted {
                delete_tombstone(&self.context, group).await?;
            }
            stopped.leftovers.remove(&group);
            self.changed.notify_one();
        }
        Ok(!self.stopped.lock().await.leftovers.is_empty())
    }

    /// Asks the hosts of a group whether this host may delete its replica.
    async fn may_leave(&self, group: GroupId, peers: &PeerClient) -> bool {
        let view = self.catalog.view();
        let Some(info) = view.group(group) else {
            return false;
        };
        if info.may_have_replica(self.context.node) || !self.is_catalog_current() {
            return false;
        }
        let deadline = Instant::now() + Duration::from_millis(LEAVE_MS);
        let mut hosts: Vec<NodeId> = info.current_nodes.iter().copied().map(NodeId).collect();
        hosts.retain(|host| *host != self.context.node);
        let ask = |host, until| peers.request(host, LeaveGroup { group }, until);
        let permit = peers.attempts().first_success(hosts, deadline, ask).await;
        permit.is_ok_and(|leave| leave.group == group)
    }

    /// Stops all partitions. None is started afterwards.
    pub(crate) async fn shutdown(&self) {
        self.stopped.lock().await.is_closed = true;
        self.running.write().clear();
        let logs = std::mem::take(&mut *self.logs.write());
        join_all(logs.values().map(|log| log.shutdown())).await;
    }
}

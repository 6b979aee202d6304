//! The object grid of one host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_mesh::DatagramReceiver;
use oprc_types::catalog::{
    CATALOG_GROUP, CATALOG_PARTITION, CatalogView, Founding, NodeState, PartitionInfo,
};
use oprc_types::error::{Execution, Problem};
use oprc_types::id::{GroupId, NodeId, PartitionId};
use oprc_types::wire::{
    BackupRequest, BackupResult, BegunVerifications, Health, Leadership, PeerRequest, PeerResponse,
    QuarantinedReplica, ReplicaStatus, Severity, StalledReplica, TrustedReplica, Verification,
};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalog_client::Catalog;
use crate::cluster::PeerRequests;
use crate::cluster::bootstrap::{Bootstrap, join_cluster, wait_for_rejection};
use crate::cluster::health::HealthMonitor;
use crate::cluster::leadership_drain::{drain, led_groups, stop_calls};
use crate::error::{OdgmError, blocking};
use crate::leader_tasks::while_leading;
use crate::load_statistics::ProcessorMonitor;
use crate::partition::handle::Partition;
use crate::partition::leadership::HostLeaderships;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::{Group, GroupContext, RpcReceiver, last_verification};
use crate::recovery::backup::HostBackup;
use crate::recovery::replica_verification::begin_verification;
use crate::recovery::storage_faults::Outcome;
use crate::storage::log_writer::LogStats;

/// The Object Data Grid Manager of a host: its partitions and its copy of the catalog.
pub struct Odgm {
    pub(crate) context: GroupContext,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) catalog_group: Arc<Group>,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) leadership: Arc<HostLeaderships>,
    pub(crate) peer_requests: PeerRequests,
    pub(crate) backup: Arc<HostBackup>,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) processor: Arc<ProcessorMonitor>,
    pub(crate) health: Arc<HealthMonitor>,
    pub(crate) fault_outcome: watch::Sender<Option<Outcome>>,
    pub(crate) is_ready: watch::Sender<bool>,
    pub(crate) stalled: watch::Sender<Vec<StalledReplica>>,
    /// The background tasks, which end after `stop`.
    pub(crate) tasks: TaskTracker,
    /// Cancelled when the host hands over its groups for good.
    pub(crate) drains: CancellationToken,
    pub(crate) stop: CancellationToken,
}

impl Odgm {
    /// Waits until this host belongs to a cluster and its copy of the catalog is up to date. If it
    /// is the only host, also until it leads all partitions. This may take as long as other hosts
    /// are missing; the log says what it waits for.
    ///
    /// # Errors
    /// This host was removed from its cluster, or has started from a rolled-back data directory;
    /// only hosts of other clusters are on the mesh; those of [`Self::failed`].
    pub async fn ready(&self) -> Result<(), OdgmError> {
        let joined = tokio::select! {
            joined = self.join() => joined,
            error = self.failed() => return Err(error),
        };
        match joined {
            Err(error) if error.fault().is_some() || self.context.poison.check().is_err() => {
                self.context.poison.latch(&error);
                Err(self.failed().await)
            }
            joined => joined,
        }
    }

    /// Waits until a storage fault requires that the caller stops this host. After
    /// [`OdgmError::Restart`] the caller starts it again; after any other error an operator must
    /// look at the disk.
    pub async fn failed(&self) -> OdgmError {
        let mut outcomes = self.fault_outcome.subscribe();
        loop {
            if let Some(outcome) = outcomes.borrow_and_update().clone() {
                return outcome.into_error();
            }
            let _ = outcomes.changed().await; // `self` has the sender.
        }
    }

    async fn join(&self) -> Result<(), OdgmError> {
        join_cluster(&self.bootstrap, &self.partitions).await?;
        self.partitions.set_catalog_current();
        let view = self.catalog.view();
        self.partitions.reconcile().await?;
        if view.nodes.iter().all(|node| node.id == self.node_id().0) {
            let partitions = view
                .partitions()
                .filter(|info| info.may_have_replica(self.node_id()));
            self.wait_to_lead(partitions.collect()).await?;
        }
        self.is_ready.send_replace(true);
        Ok(())
    }

    /// Waits until this host leads these partitions, except for those whose groups halt.
    async fn wait_to_lead(&self, partitions: Vec<&PartitionInfo>) -> Result<(), OdgmError> {
        let mut leadership = self.leadership();
        let mut halted = self.context.poison.watch_halted();
        let mut poisoned = self.poisoned();
        loop {
            let is_done = |info: &&PartitionInfo| {
                leadership
                    .borrow()
                    .iter()
                    .any(|lead| lead.partition == info.id)
                    || halted.borrow().contains_key(&info.group)
            };
            if partitions.iter().all(is_done) {
                return Ok(());
            }
            tokio::select! {
                Ok(()) = leadership.changed() => {}
                Ok(()) = halted.changed() => {}
                _ = poisoned.wait_for(Option::is_some) => return self.context.poison.check(),
            }
        }
    }

    /// Whether [`Self::ready`] has succeeded.
    pub fn is_ready(&self) -> bool {
        *self.is_ready.borrow()
    }

    /// Follows [`Self::is_ready`].
    pub fn watch_ready(&self) -> watch::Receiver<bool> {
        self.is_ready.subscribe()
    }

    /// Whether this host has made sure that it is among the hosts of its cluster. Until then, other
    /// processes must not take their catalog from it: they stay with the cluster of the first one
    /// that they get.
    pub fn has_found_cluster(&self) -> bool {
        // After a restore or recovery, the catalog is that of the old cluster until the host has
        // applied its log.
        let is_own = |founding: Founding| founding.cluster == self.bootstrap.identity.cluster();
        self.context.rpc.has_cluster() && self.catalog.view().founding.is_none_or(is_own)
    }

    /// Returns the receiver of Raft messages from other hosts. The mesh must have it before this
    /// host serves on it.
    pub fn receiver(&self) -> Arc<dyn DatagramReceiver> {
        Arc::new(RpcReceiver(Arc::downgrade(&self.context.rpc)))
    }

    /// Handles a request from the object grid of another host.
    ///
    /// # Errors
    /// The error for the other host.
    pub async fn handle_peer_request(
        &self,
        request: PeerRequest,
        deadline: Instant,
    ) -> Result<PeerResponse, Problem> {
        self.peer_requests.handle(request, deadline).await
    }

    /// Waits until the cluster no longer accepts this host: it was removed, or has started after a
    /// rollback of its data directory. It must stop then. Returns the reason.
    pub async fn removed(&self) -> String {
        let me = self.node_id();
        let mut views = self.catalog.watch();
        let is_removed = |view: &Arc<CatalogView>| {
            view.node(me)
                .is_some_and(|node| node.state() == NodeState::Removed)
        };
        tokio::select! {
            true = async { views.wait_for(is_removed).await.is_ok() } => "this host was removed from its cluster".to_owned(),
            reason = wait_for_rejection(&self.bootstrap) => reason,
        }
    }

    /// Runs `task` for each partition that this host leads, with the term. The task is dropped when
    /// the term ends. Returns after `stop`.
    pub async fn while_leading<F: Future<Output = ()> + Send + 'static>(
        &self,
        task: impl Fn(Arc<Partition>, u64) -> F,
        stop: CancellationToken,
    ) {
        while_leading(
            self.leadership(),
            |partition| self.partition(partition),
            task,
            stop,
        )
        .await;
    }

    /// This host's id. It is created at the first start and stored in the data directory.
    pub fn node_id(&self) -> NodeId {
        self.context.node
    }

    /// The catalog.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// What is wrong with this host and its replicas.
    pub fn health(&self) -> Health {
        self.health.current()
    }

    /// Reports how many components of deployed classes this host must still compile after its
    /// start. Until that is 0, it leads only where no healthier host can.
    pub fn report_compiling(&self, components: usize) {
        self.health.set_uncompiled(components);
    }

    /// False while a condition of the whole host keeps it from committing. This is what its
    /// heartbeats report.
    pub fn is_available(&self) -> bool {
        self.context.rpc.health().severity() != Severity::Unavailable
    }

    /// Whether this host reaches another one of its grids whose conditions are less severe than
    /// `severity`.
    pub fn has_healthier_host(&self, severity: Severity) -> bool {
        self.health.has_healthier_partner(severity)
    }

    /// Checks that the disk has space for new data.
    ///
    /// # Errors
    /// `disk-full`
    pub fn check_disk_space(&self) -> Result<(), Problem> {
        self.context.store.state.disk.check()
    }

    /// Processor time that all processes of this machine have used in the last minute, in percent.
    /// `None` if it is unknown.
    pub fn processor_percent(&self) -> Option<u32> {
        self.processor.percent()
    }

    /// The partition with this id, if it is on this host.
    pub fn partition(&self, partition: PartitionId) -> Option<Arc<Partition>> {
        self.partitions.get(partition)
    }

    /// All partitions on this host, ordered by id. The catalog is not included.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.all()
    }

    /// Follows the partitions that this host leads, ordered by number and including
    /// [`CATALOG_PARTITION`]. A partition appears when this host has applied an entry of its own
    /// term, and so can serve requests.
    pub fn leadership(&self) -> watch::Receiver<Vec<Leadership>> {
        self.leadership.watch()
    }

    /// Becomes `Some` with the reason when storage has failed. From then on, the host serves no
    /// requests.
    pub fn poisoned(&self) -> watch::Receiver<Option<String>> {
        self.context.poison.watch()
    }

    /// The partitions' groups that have halted on this host, because it cannot apply an entry, with
    /// the reasons. They continue after a restart with a build that can apply it.
    pub fn halted_groups(&self) -> BTreeMap<GroupId, String> {
        self.context.poison.watch_halted().borrow().clone()
    }

    /// The error of a partition whose group has halted on this host.
    pub fn halted(&self, partition: PartitionId) -> Option<Problem> {
        let view = self.catalog.view();
        let group = view.partition(partition)?.group;
        let reason = self.halted_groups().remove(&group)?;
        Some(Problem::from(OdgmError::Halted { group, reason }).with_execution(Execution::NotRun))
    }

    /// Begins to verify that the replicas of the groups that this host leads have the same state.
    /// Groups with one replica are left out. [`Self::verifications`] has the results. With
    /// `trusted`, only the group of this replica is verified, and the replica is right if there is
    /// no majority.
    ///
    /// # Errors
    /// A verification with a trusted replica cannot begin.
    pub async fn verify_replicas(
        &self,
        trusted: Option<TrustedReplica>,
    ) -> Result<BegunVerifications, Problem> {
        let items =
            begin_verification(self.partitions.running_groups(), trusted, self.node_id()).await?;
        Ok(BegunVerifications { items })
    }

    /// The last verification of each group that this host leads, the catalog's included.
    pub fn verifications(&self) -> Vec<Verification> {
        let groups = self.partitions.running_groups();
        let led = groups.iter().filter(|group| group.is_leader());
        // If the database cannot be read, the host reports that by other means.
        let records = led.filter_map(|group| last_verification(group.state()).ok().flatten());
        records.map(|record| record.result).collect()
    }

    /// The replicas of this host that serve no requests until they are rebuilt, because their
    /// states differed from those of the others.
    pub fn quarantined_replicas(&self) -> Vec<QuarantinedReplica> {
        let quarantined = |group: Arc<Group>| {
            let index = group.state().quarantined_at()?;
            Some(QuarantinedReplica {
                group: group.id(),
                index,
            })
        };
        let groups = self.partitions.running_groups();
        groups.into_iter().filter_map(quarantined).collect()
    }

    /// Follows the replicas that do not catch up, in the groups that this host leads.
    pub fn stalled_replicas(&self) -> watch::Receiver<Vec<StalledReplica>> {
        self.stalled.subscribe()
    }

    /// The other hosts that this one refuses, because they have started from rolled-back data
    /// directories.
    pub fn rolled_back_hosts(&self) -> Vec<u64> {
        self.context.rpc.rollback_detector().refused()
    }

    /// The other hosts of the catalog from which this one has got no heartbeat for some seconds.
    pub fn unheard_hosts(&self) -> Vec<u64> {
        let is_unheard =
            |id: &u64| *id != self.node_id().0 && self.context.rpc.health().is_unheard(*id);
        let view = self.catalog.view();
        let hosts = view.nodes.iter().map(|node| node.id);
        hosts.filter(is_unheard).collect()
    }

    /// Takes a step of a backup, or of the archive.
    ///
    /// # Errors
    /// `unavailable` if the backup must begin again; `not-found` for a state that this host does
    /// not keep; `conflict` for entries that it does not have.
    pub async fn back_up(&self, request: BackupRequest) -> Result<BackupResult, Problem> {
        let mut groups = self.partitions.running_groups();
        // A new group has nothing to back up before it gets its partitions.
        groups.retain(|group| group.id() == CATALOG_GROUP || !group.partitions().is_empty());
        let result = Some(self.backup.step(request, groups).await?);
        Ok(BackupResult { result })
    }

    /// Statistics of the log since the start.
    pub fn log_stats(&self) -> LogStats {
        self.context.writer.stats()
    }

    /// The hosts that vote in the catalog's group.
    pub fn catalog_voters(&self) -> BTreeSet<NodeId> {
        self.catalog_group
            .members()
            .voters
            .into_iter()
            .map(NodeId)
            .collect()
    }

    /// The term, leader and log position of this host's replica of the catalog.
    pub fn catalog_status(&self) -> ReplicaStatus {
        self.catalog_group.status().of_partition(CATALOG_PARTITION)
    }

    /// Reports from now on that this host stops, so that it gets no further leaderships.
    pub fn report_stopping(&self) {
        self.drains.cancel();
        self.context.rpc.health().publish_stopping();
    }

    /// Transfers all leaderships to other hosts, and takes part in no further election. Call this
    /// before a shutdown, while the mesh is still connected. Each group first lets its running
    /// calls finish. Returns how many groups this host still leads although they have other voters.
    pub async fn drain(&self) -> usize {
        self.report_stopping();
        let mut drained = Vec::new();
        let mut remaining = 0;
        // A split that ends meanwhile gives this host another group.
        loop {
            let mut led = led_groups(&self.partitions, Group::is_leader);
            led.retain(|led| !drained.contains(&led.group.id()));
            if led.is_empty() {
                return remaining;
            }
            drained.extend(led.iter().map(|led| led.group.id()));
            remaining += drain(led, self.context.rpc.peers(), self.node_id()).await;
        }
    }

    /// Lets the running calls finish in the groups that this host still leads after
    /// [`Self::drain`]. From now on, a new call has no effect outside its object.
    pub async fn stop_calls(&self) {
        stop_calls(led_groups(&self.partitions, Group::is_leader)).await;
    }

    /// Accepts no further commits, waits for pending ones, flushes all data and stops all tasks.
    /// The data directory stays locked until the last reference to this, a partition or a reader is
    /// dropped.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.partitions.shutdown().await;
        self.catalog_group.shutdown().await;
        self.context.rpc.drain().await;
        self.tasks.close();
        self.tasks.wait().await;
        let state = self.context.store.state.clone();
        let writer = self.context.writer.clone();
        let flushed = blocking(move || {
            writer.stop();
            state.flush_through(state.sequence())
        });
        if let Err(error) = flushed.await.flatten() {
            tracing::error!(%error, "cannot flush the state; the next start will replay it from the log");
        }
    }
}

impl Drop for Odgm {
    /// Stops the background tasks without waiting for them.
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;

//! Starts the object grid of a host: opens the data directory, starts the catalog's group, and then
//! the background tasks.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use oprc_mesh::PeerNetwork;
use oprc_types::catalog::{CATALOG_GROUP, CATALOG_PARTITION};
use oprc_types::id::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalog::SharedCatalog;
use crate::catalog_client::Catalog;
use crate::cluster::PeerRequests;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::controller::{PlanConfig, Reconciler};
use crate::cluster::health::HealthMonitor;
use crate::cluster::load_monitor::LoadMonitor;
use crate::cluster::shared_logs::manage_groups;
use crate::cluster::stall_monitor::monitor_stalls;
use crate::config::OdgmConfig;
use crate::error::{OdgmError, StorageFault, blocking};
use crate::leader_tasks::{
    RelayContext, expire_outcomes, expire_workflows, fire_timers, maintain_indexes, purge_classes,
    relay_messages, run_schedules, while_leading,
};
use crate::node::Odgm;
use crate::objects::garbage_collector;
use crate::partition::leadership::HostLeaderships;
use crate::partition::local_partitions::LocalPartitions;
use crate::peers::{NoPeers, PeerClient};
use crate::raft::group::checkpoint;
use crate::raft::{Group, GroupContext, GroupKind, RaftRpc, finish_destroying_replicas};
use crate::recovery::backup::HostBackup;
use crate::recovery::replica_verification;
use crate::recovery::storage_faults::{FaultRecovery, SPACE_RETRY};
use crate::storage::cluster_identity::ClusterIdentity;
use crate::storage::failure_latch::Poison;
use crate::storage::log_writer::{CheckpointLimits, LogWriter};
use crate::storage::{DataDir, Store, compaction};

/// An opened data directory. It tells the host's id, which the mesh needs before the host can
/// start.
pub struct OpenedDataDir {
    config: OdgmConfig,
    node: NodeId,
    /// The error is that of a damaged file.
    store: Result<Arc<Store>, OdgmError>,
    poison: Poison,
    dir: DataDir,
}

impl Odgm {
    /// Opens and locks the data directory. Creates it if it does not exist. Waits while its disk is
    /// full.
    ///
    /// # Errors
    /// The directory cannot be written, another process uses it, a database is missing, or another
    /// version has written it.
    pub async fn prepare(config: OdgmConfig) -> Result<OpenedDataDir, OdgmError> {
        let mut is_logged = false;
        loop {
            let config = config.clone();
            match blocking(move || OpenedDataDir::open(config)).await? {
                Err(error) if error.fault() == Some(StorageFault::DiskFull) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        tracing::error!(%error, "the disk is full: this host starts when there is space");
                    }
                    tokio::time::sleep(SPACE_RETRY).await;
                }
                opened => return opened,
            }
        }
    }

    /// Starts a host without a mesh. A new one founds a cluster with itself as the only host.
    /// Returns when it leads all partitions.
    ///
    /// # Errors
    /// Those of [`Self::prepare`] and [`Self::ready`].
    pub async fn open(config: OdgmConfig) -> Result<Arc<Self>, OdgmError> {
        let opened = Self::prepare(config).await?;
        let odgm = opened.start(Arc::new(NoPeers::default())).await?;
        if let Err(error) = odgm.ready().await {
            odgm.shutdown().await;
            return Err(error);
        }
        Ok(odgm)
    }
}

impl OpenedDataDir {
    fn open(config: OdgmConfig) -> Result<Self, OdgmError> {
        let poison = Poison::new();
        let dir = DataDir::open(&config.data_dir)?;
        let (node, store) = match (Store::open_in(dir.clone(), &config, &poison), dir.node()) {
            (Ok(store), _) => (store.node(), Ok(Arc::new(store))),
            // A rebuild needs the mesh, so it is left to `start`.
            (Err(error), Some(node)) if error.fault() == Some(StorageFault::Damage) => {
                (node, Err(error))
            }
            (Err(error), _) => return Err(error),
        };
        Ok(Self {
            config,
            node,
            store,
            poison,
            dir,
        })
    }

    /// This host's id. It is created at the first start and stored in the data directory.
    pub fn node_id(&self) -> NodeId {
        self.node
    }

    /// Starts the object grid. It serves the partitions that it leads from then on. A new host
    /// belongs to a cluster only after [`Odgm::ready`].
    ///
    /// # Errors
    /// Storage fails, or stored data cannot be read. [`OdgmError::Restart`] after a full disk or a
    /// damaged file; for the latter, this waits until the other hosts permit a rebuild.
    pub async fn start(self, peers: Arc<dyn PeerNetwork>) -> Result<Arc<Odgm>, OdgmError> {
        let mut recovery = FaultRecovery {
            node: self.node,
            dir: self.dir.clone(),
            poison: self.poison.clone(),
            peers: peers.clone(),
            may_be_alone: self.config.joining.founders() == 1,
            running: None,
        };
        let odgm = match self.start_grid(peers).await {
            Err(error) if error.fault().is_some() => {
                recovery.poison.latch(&error);
                return Err(recovery.run().await.into_error());
            }
            started => started?,
        };
        recovery.running = Some(odgm.context.clone());
        let outcome = odgm.fault_outcome.clone();
        let recover = async move { outcome.send_replace(Some(recovery.run().await)) };
        odgm.tasks
            .spawn(odgm.stop.clone().run_until_cancelled_owned(recover));
        Ok(odgm)
    }

    async fn start_grid(self, peers: Arc<dyn PeerNetwork>) -> Result<Arc<Odgm>, OdgmError> {
        let config = self.config.clone();
        let poison = self.poison.clone();
        let context = self.group_context(peers.clone())?;
        let expect = config.joining.founders();
        finish_destroying_replicas(&context).await?;
        let identity = Arc::new(ClusterIdentity::open(&context.store, expect)?);
        context.rpc.set_cluster(identity.cluster());
        let writes = context.store.log.write_count().clone();
        let rollback_detector = context.rpc.rollback_detector();
        rollback_detector.begin(identity.start().number, identity.writes_at_start(), writes);
        if identity.cluster() != 0 {
            context.rpc.hold_back(); // until `join_cluster`
        }
        let client = PeerClient::new(peers.clone(), identity.clone());
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();

        let shared_catalog = Arc::new(SharedCatalog::new());
        let kind = GroupKind::Catalog(shared_catalog.clone());
        let catalog_group = Arc::new(Group::start(&context, CATALOG_GROUP, kind).await?);
        let leadership = Arc::new(HostLeaderships::new(context.node));
        spawn_catalog_leadership(&tasks, &leadership, &catalog_group);
        let catalog = Arc::new(Catalog::new(
            catalog_group.clone(),
            shared_catalog.clone(),
            poison,
            client.clone(),
            stop.clone(),
        ));
        let partitions = Arc::new(LocalPartitions::new(
            context.clone(),
            shared_catalog.clone(),
            catalog_group.clone(),
            leadership.clone(),
            tasks.clone(),
        )?);
        let backup = HostBackup::new(context.rpc.clone(), shared_catalog.clone());
        tasks.spawn(backup.clone().expire(stop.clone()));
        let odgm = Odgm {
            peer_requests: PeerRequests {
                identity: identity.clone(),
                catalog: catalog.clone(),
                catalog_group: catalog_group.clone(),
                partitions: partitions.clone(),
                rpc: context.rpc.clone(),
                last_foreign_host: AtomicU64::new(0),
            },
            backup,
            health: HealthMonitor::new(context.clone(), shared_catalog, partitions.clone()),
            processor: Arc::default(),
            fault_outcome: watch::Sender::default(),
            is_ready: watch::Sender::new(false),
            stalled: watch::Sender::default(),
            bootstrap: Bootstrap {
                identity,
                peers: client,
                catalog: catalog.clone(),
                catalog_group: catalog_group.clone(),
                rpc: context.rpc.clone(),
                config,
            },
            context,
            catalog,
            catalog_group,
            partitions,
            leadership,
            tasks,
            drains: stop.child_token(),
            stop,
        };
        spawn_storage_tasks(&odgm);
        spawn_cluster_tasks(&odgm);
        spawn_relays(&odgm);
        Ok(Arc::new(odgm))
    }

    /// The storage of a host that does not run, for restores and recoveries.
    pub(crate) fn offline(self) -> Result<GroupContext, OdgmError> {
        self.group_context(Arc::new(NoPeers::default()))
    }

    fn group_context(self, peers: Arc<dyn PeerNetwork>) -> Result<GroupContext, OdgmError> {
        let store = self.store?;
        let due = CheckpointLimits {
            bytes: self.config.checkpoint_bytes,
            entries: self.config.checkpoint_entries,
        };
        Ok(GroupContext {
            node: self.node,
            store: store.clone(),
            writer: LogWriter::start(store.log.clone(), self.poison.clone(), due)?,
            poison: self.poison.clone(),
            rpc: RaftRpc::new(peers, store.dir().version().clone()),
            garbage: Arc::default(),
        })
    }
}

/// Follows the leader of the catalog, and counts its changes.
fn spawn_catalog_leadership(
    tasks: &TaskTracker,
    leadership: &Arc<HostLeaderships>,
    catalog_group: &Group,
) {
    let is_serving = watch::channel(true).1;
    let follow = leadership.clone().follow(
        CATALOG_PARTITION,
        catalog_group.watch_leader(),
        Arc::default(),
        is_serving,
        CancellationToken::new(), // It ends with the group.
    );
    tasks.spawn(follow);
    tasks.spawn(
        leadership
            .clone()
            .follow_group(catalog_group.watch_leader()),
    );
}

/// Starts checkpoints, compactions, garbage collection, measurements of the disk, and the exchange
/// of Raft messages.
fn spawn_storage_tasks(odgm: &Odgm) {
    let Odgm { tasks, context, .. } = odgm;
    let stop = || odgm.stop.clone();
    let state = || context.store.state.clone();
    tasks.spawn(compaction::run(state(), stop()));
    let database = state();
    let stopped = stop();
    tasks.spawn(async move { database.disk.watch(&stopped).await });
    let writer = context.writer.clone();
    tasks.spawn(checkpoint::run(state(), writer, list_groups(odgm), stop()));
    tasks.spawn(context.rpc.clone().run(stop()));
    let local = odgm.partitions.clone();
    let states = move || local.all().iter().map(|one| one.state().clone()).collect();
    tasks.spawn(garbage_collector::run(
        context.garbage.clone(),
        states,
        stop(),
    ));
}

/// Starts the tasks that keep partitions, groups, members and leaders in line with the catalog, and
/// those that look for replicas which differ or do not catch up.
fn spawn_cluster_tasks(odgm: &Odgm) {
    let Odgm { tasks, context, .. } = odgm;
    let Bootstrap { config, peers, .. } = &odgm.bootstrap;
    let stop = || odgm.stop.clone();
    let local = || odgm.partitions.clone();
    let groups = || list_groups(odgm);
    let live_hosts = context.rpc.peers().watch_live_nodes();

    let plan = PlanConfig {
        replace_after: config.replace_after,
        moves_max: config.moves_max,
    };
    let reconciler = Reconciler::new(context.node, odgm.catalog.clone(), plan);
    let reconcile = reconciler.run(
        groups(),
        live_hosts.clone(),
        odgm.leadership.changed(),
        context.rpc.clone(),
    );
    tasks.spawn(stop().run_until_cancelled_owned(reconcile));
    tasks.spawn(local().follow_catalog(peers.clone(), stop()));
    let manage = manage_groups(local(), odgm.catalog.shared.clone(), tasks.clone(), stop());
    tasks.spawn(stop().run_until_cancelled_owned(manage));
    let monitor = LoadMonitor {
        me: odgm.node_id(),
        partitions: odgm.partitions.clone(),
        catalog: odgm.catalog.clone(),
        processor: odgm.processor.clone(),
        live_hosts,
        split_group_bytes: config.split_groups.then_some(config.split_group_bytes),
    };
    tasks.spawn(monitor.run(stop()));

    tasks.spawn(stop().run_until_cancelled_owned(odgm.health.clone().measure()));
    tasks.spawn(odgm.health.clone().probe_reads(stop()));
    let hand_over = odgm.health.clone().hand_over();
    tasks.spawn(odgm.drains.clone().run_until_cancelled_owned(hand_over));
    let verify = replica_verification::run(groups(), peers.clone(), config.verify_interval, stop());
    tasks.spawn(verify);
    tasks.spawn(stop().run_until_cancelled_owned(monitor_stalls(groups(), odgm.stalled.clone())));
}

/// Returns a function that lists the running groups on this host.
fn list_groups(odgm: &Odgm) -> impl Fn() -> Vec<Arc<Group>> + use<> {
    let local = odgm.partitions.clone();
    move || local.running_groups()
}

/// Delivers messages, fires timers, runs schedules, purges classes and builds indexes in the
/// partitions that this host leads.
fn spawn_relays(odgm: &Odgm) {
    let partitions = odgm.partitions.clone();
    let context = Arc::new(RelayContext {
        peers: odgm.bootstrap.peers.clone(),
        partitions: partitions.clone(),
        catalog: odgm.catalog.shared.clone(),
    });
    let find_partition = move |partition_id| partitions.get(partition_id);
    let task = move |partition: Arc<_>, _| {
        let context = context.clone();
        async move {
            tokio::join!(
                relay_messages(&context, &partition),
                fire_timers(&partition),
                expire_outcomes(&partition),
                expire_workflows(&partition),
                run_schedules(&partition, &context.catalog),
                purge_classes(&partition, &context.catalog),
                maintain_indexes(&partition, &context.catalog),
            );
        }
    };
    odgm.tasks.spawn(while_leading(
        odgm.leadership(),
        find_partition,
        task,
        odgm.stop.clone(),
    ));
}

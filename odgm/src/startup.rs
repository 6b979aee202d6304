//! Starts the object grid of a host: opens the data directory, starts the catalog's group, and then the
//! background tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use oprc_mesh::PeerNetwork;
use oprc_types::catalog::CatalogView;
use oprc_types::id::NodeId;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::catalog::client::Catalog;
use crate::catalog::{CATALOG_GROUP, SharedCatalog};
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::controller::{ManagedGroup, PlanConfig, Reconciler, ReconcilerSignals};
use crate::cluster::load_monitor::LoadMonitor;
use crate::cluster::peers::no_peers::NoPeers;
use crate::cluster::peers::peer_client::PeerClient;
use crate::cluster::peers::peer_requests::PeerRequests;
use crate::cluster::shared_logs::manage_logs;
use crate::cluster::stall_monitor::monitor_stalls;
use crate::cluster::wrong_clock_handover;
use crate::config::{JoinConfig, OdgmConfig};
use crate::error::OdgmError;
use crate::index::maintain_indexes;
use crate::messaging::relay::{
    RelayContext, fire_timers, relay_messages, run_schedules, while_leading,
};
use crate::node::{Odgm, led_groups};
use crate::objects::garbage_collector;
use crate::partition::leadership::HostLeaderships;
use crate::partition::local_partitions::LocalPartitions;
use crate::purge::purge_classes;
use crate::raft::{
    Group, GroupContext, GroupKind, RaftRpc, checkpoint, finish_destroying_replicas,
};
use crate::recovery::backup::HostBackup;
use crate::recovery::replica_verification;
use crate::storage::cluster_identity::ClusterIdentity;
use crate::storage::failure_latch::Poison;
use crate::storage::log_writer::{CheckpointLimits, LogWriter};
use crate::storage::{Store, compaction};

/// Pause before the next attempt to delete data that other hosts may still need.
const LEFTOVERS_RETRY_MS: u64 = 2_000;

/// An opened data directory. It tells the host's id, which the mesh needs before the host can start.
pub struct OpenedDataDir {
    config: OdgmConfig,
    store: Arc<Store>,
    poison: Poison,
}

impl Odgm {
    /// Opens and locks the data directory. Creates it if it does not exist.
    ///
    /// # Errors
    /// The directory cannot be written, another process uses it, a database is missing, or another version
    /// has written it.
    pub async fn prepare(config: OdgmConfig) -> Result<OpenedDataDir, OdgmError> {
        let poison = Poison::new();
        let store = Arc::new(open_store(config.clone(), poison.clone()).await?);
        Ok(OpenedDataDir {
            config,
            store,
            poison,
        })
    }

    /// Starts a host without a mesh. A new one founds a cluster with itself as the only host. Returns when it
    /// leads all partitions.
    ///
    /// # Errors
    /// Those of [`Self::prepare`] and [`Self::ready`].
    pub async fn open(config: OdgmConfig) -> Result<Arc<Self>, OdgmError> {
        let opened = Self::prepare(config).await?;
        let odgm = opened.start(Arc::new(NoPeers::new())).await?;
        if let Err(error) = odgm.ready().await {
            odgm.shutdown().await;
            return Err(error);
        }
        Ok(odgm)
    }
}

async fn open_store(config: OdgmConfig, poison: Poison) -> Result<Store, OdgmError> {
    let path = config.data_dir.clone();
    let open = move || Store::open(&config, &poison);
    let opened = tokio::task::spawn_blocking(open).await;
    opened.map_err(|error| OdgmError::io("open", &path)(std::io::Error::other(error)))?
}

impl OpenedDataDir {
    /// This host's id. It is created at the first start and stored in the data directory.
    pub fn node_id(&self) -> NodeId {
        self.store.node()
    }

    /// Starts the object grid. It serves the partitions that it leads from then on. A new host belongs to a
    /// cluster only after [`Odgm::ready`].
    ///
    /// # Errors
    /// Storage fails, or stored data cannot be read.
    pub async fn start(self, peers: Arc<dyn PeerNetwork>) -> Result<Arc<Odgm>, OdgmError> {
        let context = self.group_context(&peers)?;
        let Self { config, poison, .. } = self;
        let expect = match config.joining {
            JoinConfig::Alone => 1,
            JoinConfig::Expect(hosts) => hosts.max(1),
            JoinConfig::Join => 0,
        };
        finish_destroying_replicas(&context).await?;
        let identity = Arc::new(ClusterIdentity::open(&context.store, expect)?);
        context.rpc.set_cluster(identity.cluster());
        let writes = context.store.log.write_count().clone();
        let old_copies = context.rpc.old_copies();
        old_copies.begin(identity.start().number, identity.writes_at_start(), writes);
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
            is_ready: AtomicBool::new(false),
            stalled: watch::Sender::default(),
            bootstrap: Bootstrap {
                identity,
                peers: client.clone(),
                catalog: catalog.clone(),
                catalog_group: catalog_group.clone(),
                rpc: context.rpc.clone(),
                zone: config.zone,
                is_alone: config.joining == JoinConfig::Alone,
                expect,
                replicas: config.replicas,
                logs: config.logs,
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
        let plan = PlanConfig {
            replace_after: config.replace_after,
            moves_max: config.moves_max,
        };
        spawn_reconciler(&odgm, &shared_catalog, &*peers, plan);
        spawn_storage_tasks(&odgm);
        spawn_relays(&odgm, &shared_catalog, client.clone());
        spawn_wrong_clock_handover(&odgm);
        let split_log_bytes = config.split_logs.then_some(config.split_log_bytes);
        spawn_load_monitor(&odgm, &*peers, split_log_bytes);
        spawn_replica_checks(&odgm, &client, config.verify_interval);
        spawn_catalog_followers(&odgm, &shared_catalog, client);
        Ok(Arc::new(odgm))
    }

    pub(crate) fn group_context(
        &self,
        peers: &Arc<dyn PeerNetwork>,
    ) -> Result<GroupContext, OdgmError> {
        let due = CheckpointLimits {
            bytes: self.config.checkpoint_bytes,
            entries: self.config.checkpoint_entries,
        };
        Ok(GroupContext {
            node: self.store.node(),
            store: self.store.clone(),
            writer: LogWriter::start(self.store.log.clone(), self.poison.clone(), due)?,
            poison: self.poison.clone(),
            rpc: RaftRpc::new(peers.clone()),
            garbage: Arc::default(),
        })
    }
}

/// Returns a function that lists the running groups on this host: the catalog's, followed by those of all
/// partitions that have not halted.
fn list_groups(odgm: &Odgm) -> impl Fn() -> Vec<Arc<Group>> + Clone + Send + 'static {
    let partitions = odgm.partitions.clone();
    let catalog_group = odgm.catalog_group.clone();
    move || {
        let mut groups = vec![catalog_group.clone()];
        groups.extend(partitions.groups());
        groups.retain(|group| !group.poison().is_halted());
        groups
    }
}

fn spawn_reconciler(
    odgm: &Odgm,
    shared_catalog: &SharedCatalog,
    peers: &dyn PeerNetwork,
    config: PlanConfig,
) {
    let list_groups = list_groups(odgm);
    let groups = move || {
        list_groups()
            .into_iter()
            .map(|group| group as Arc<dyn ManagedGroup>)
            .collect()
    };
    let reconciler = Reconciler::new(odgm.node_id(), odgm.catalog.clone(), groups, config);
    let signals = ReconcilerSignals {
        catalog: shared_catalog.watch(),
        nodes: peers.watch_live_nodes(),
        leadership: odgm.leadership.changed(),
    };
    odgm.tasks.spawn(reconciler.run(signals, odgm.stop.clone()));
}

/// Follows the leader of the catalog, and counts its changes.
fn spawn_catalog_leadership(
    tasks: &TaskTracker,
    leadership: &Arc<HostLeaderships>,
    catalog_group: &Group,
) {
    let is_serving = watch::channel(true).1;
    let follow = leadership.clone().follow(
        CATALOG_GROUP,
        catalog_group.watch_leader(),
        Arc::default(),
        is_serving,
        CancellationToken::new(), // It ends with the group.
    );
    tasks.spawn(follow);
    tasks.spawn(leadership.clone().follow_log(catalog_group.watch_leader()));
}

/// Keeps the partitions and the logs of this host in line with the catalog.
fn spawn_catalog_followers(odgm: &Odgm, shared_catalog: &Arc<SharedCatalog>, client: PeerClient) {
    let follow = follow_catalog(
        odgm.partitions.clone(),
        shared_catalog.watch(),
        client,
        odgm.stop.clone(),
    );
    odgm.tasks.spawn(follow);
    odgm.tasks.spawn(manage_logs(
        odgm.partitions.clone(),
        shared_catalog.clone(),
        odgm.stop.clone(),
    ));
}

/// Starts checkpoints, compactions, garbage collection, measurements of the disk, and the exchange of Raft messages.
fn spawn_storage_tasks(odgm: &Odgm) {
    let context = &odgm.context;
    let state = context.store.state.clone();
    odgm.tasks
        .spawn(compaction::run(state.clone(), odgm.stop.clone()));
    let database = state.clone();
    let stop = odgm.stop.clone();
    odgm.tasks
        .spawn(async move { database.disk.watch(&stop).await });
    let checkpoints = checkpoint::run(
        state,
        context.writer.clone(),
        list_groups(odgm),
        odgm.stop.clone(),
    );
    odgm.tasks.spawn(checkpoints);
    odgm.tasks.spawn(context.rpc.clone().run(odgm.stop.clone()));
    let partitions = odgm.partitions.clone();
    let states = move || {
        partitions
            .all()
            .iter()
            .map(|partition| partition.state().clone())
            .collect()
    };
    odgm.tasks.spawn(garbage_collector::run(
        context.garbage.clone(),
        states,
        odgm.stop.clone(),
    ));
}

/// Hands over all groups while the clock of this host is wrong.
fn spawn_wrong_clock_handover(odgm: &Odgm) {
    let catalog_group = odgm.catalog_group.clone();
    let partitions = odgm.partitions.clone();
    let groups = move || led_groups(&catalog_group, &partitions);
    let guard = wrong_clock_handover::run(
        odgm.context.rpc.clone(),
        odgm.node_id(),
        groups,
        odgm.drains.clone(),
    );
    odgm.tasks.spawn(guard);
}

/// Looks for replicas that differ from the others, and for those that do not catch up.
fn spawn_replica_checks(odgm: &Odgm, peers: &PeerClient, verify_interval: Duration) {
    odgm.tasks.spawn(replica_verification::run(
        list_groups(odgm),
        peers.clone(),
        verify_interval,
        odgm.stop.clone(),
    ));
    odgm.tasks.spawn(monitor_stalls(
        list_groups(odgm),
        odgm.stalled.clone(),
        odgm.stop.clone(),
    ));
}

fn spawn_load_monitor(odgm: &Odgm, peers: &dyn PeerNetwork, split_log_bytes: Option<u64>) {
    let monitor = LoadMonitor {
        me: odgm.node_id(),
        partitions: odgm.partitions.clone(),
        catalog: odgm.catalog.clone(),
        rpc: odgm.context.rpc.clone(),
        live_hosts: peers.watch_live_nodes(),
        split_log_bytes,
    };
    odgm.tasks.spawn(monitor.run(odgm.stop.clone()));
}

/// Delivers messages, fires timers, runs schedules, purges classes and builds indexes in the partitions that this host leads.
fn spawn_relays(odgm: &Odgm, shared_catalog: &Arc<SharedCatalog>, peers: PeerClient) {
    let partitions = odgm.partitions.clone();
    let context = Arc::new(RelayContext {
        peers,
        partitions: partitions.clone(),
        catalog: shared_catalog.clone(),
    });
    let find_partition = move |group| partitions.get(group);
    let task = move |partition: Arc<_>, _| {
        let context = context.clone();
        async move {
            tokio::join!(
                relay_messages(&context, &partition),
                fire_timers(&partition),
                partition.expire_outcomes(),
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

/// Starts and stops partitions as the catalog changes, and deletes data that no host needs.
async fn follow_catalog(
    partitions: Arc<LocalPartitions>,
    mut views: watch::Receiver<Arc<CatalogView>>,
    peers: PeerClient,
    stop: CancellationToken,
) {
    loop {
        views.mark_unchanged();
        let reconciled = partitions.reconcile().await;
        let Some(deleted) = stop
            .run_until_cancelled(partitions.delete_leftovers(&peers))
            .await
        else {
            return;
        };
        let must_retry = match reconciled.and(deleted) {
            Ok(has_leftovers) => has_leftovers,
            Err(error) => {
                tracing::error!(%error, "cannot start or stop partitions as the catalog demands; retrying");
                true
            }
        };
        tokio::select! {
            changed = views.changed() => if changed.is_err() { return },
            () = partitions.changed() => {}
            () = tokio::time::sleep(Duration::from_millis(LEFTOVERS_RETRY_MS)), if must_retry => {}
            () = stop.cancelled() => return,
        }
    }
}

//! Starts, drains and stops a host: the runtime next to its partitions of the grid, served on the
//! mesh.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::{Mesh, MeshError};
use oprc_odgm::Odgm;
use oprc_telemetry::metrics::{MetricSource, MetricsPage};
use oprc_types::access::ClassPatterns;
use oprc_types::id::{GroupId, PartitionId};
use oprc_wasm::configuration::SecretKeys;
use oprc_wasm::{CompilerConfig, Runtime, RuntimeConfig};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::health_endpoint;
use super::health_endpoint::HealthServer;
use super::metrics_exporter::HostMetrics;
use super::operation_dispatch::Server;
use crate::atomic::recovery::watch_branches;
use crate::components::class_registry::ClassRegistry;
use crate::components::fetch::ComponentFetcher;
use crate::components::{maintenance, preload, warm_up};
use crate::connections::close_abandoned;
use crate::deploy::{DeployContext, Deployments};
use crate::durable::lock_record::locked_components;
use crate::events::publish;
use crate::executor::TurnExecutor;
use crate::executor::idle_upgrades::upgrade_in_background;
use crate::executor::unbound_calls::UnboundCalls;
use crate::messages::delivery_loop;
use crate::messages::lifetimes::adjust_lifetimes;
use crate::recovery;
use crate::requests::response_streams::ResponseStreams;
use crate::workers::serve_declared_names;

/// How long [`Host::shutdown`] waits for tasks.
const SHUTDOWN_MAX: Duration = Duration::from_secs(5);

/// The configuration of a host.
#[derive(Debug, Clone)]
pub struct HostConfig {
    /// The directory of components and compiled code. The grid uses the same one.
    pub data_dir: PathBuf,
    /// Where and how long the host compiles components.
    pub compiler: CompilerConfig,
    /// The memory from which the host derives its limits. `None` for that of the machine or
    /// container.
    pub memory_mib: Option<u32>,
    /// The address of the health port. `None` for no health port.
    pub health: Option<SocketAddr>,
    /// The keys for secrets of classes. All hosts of a cluster need the same ones.
    pub secret_keys: SecretKeys,
    /// The classes of teams may use async functions and WASI 0.3.
    pub allow_team_async: bool,
    /// The classes whose code this host does not run.
    pub paused_classes: ClassPatterns,
    /// Each turn of a workflow replays it, so that code which cannot be replayed fails early.
    /// Otherwise a long workflow can stay in its instance between turns.
    pub always_replays: bool,
    /// When the host deletes components and compiled code that it no longer needs.
    pub retention: maintenance::Retention,
}

/// Why a host does not start.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The WebAssembly runtime does not start.
    #[error("starting the WebAssembly runtime: {0}")]
    Runtime(String),
    /// The host cannot receive requests from the mesh.
    #[error("serving on the mesh: {0}")]
    Mesh(#[from] MeshError),
    /// The health port cannot be opened.
    #[error("opening the health port {address}: {source}")]
    Health {
        /// The address of the port.
        address: SocketAddr,
        /// The error of the socket.
        source: std::io::Error,
    },
}

/// A running host. The caller stops it with [`Host::shutdown`].
pub struct Host {
    odgm: Arc<Odgm>,
    runtime: Runtime,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// Cancelled when the host has drained, to end requests that wait for events or logs.
    drained: CancellationToken,
    unbound_calls: UnboundCalls,
    metric_sources: Vec<Arc<dyn MetricSource>>,
}

impl Host {
    /// Starts a host that serves the partitions of `odgm` and runs functions for `mesh`.
    ///
    /// # Errors
    /// [`HostError`] with the part that failed.
    pub async fn start(config: HostConfig, mesh: Mesh, odgm: Arc<Odgm>) -> Result<Self, HostError> {
        if !config.paused_classes.patterns.is_empty() {
            let classes = config.paused_classes.patterns.join(",");
            tracing::warn!(classes, "this host runs no code of the paused classes");
        }
        let compile_wait = config.compiler.startup_wait;
        let runtime = Runtime::new(&RuntimeConfig {
            allow_team_async: config.allow_team_async,
            ..RuntimeConfig::with_memory(config.data_dir, config.compiler, config.memory_mib)
        })
        .map_err(|error| HostError::Runtime(error.to_string()))?;
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let peers = Arc::new(mesh.clone());
        let fetcher = ComponentFetcher::new(
            odgm.node_id(),
            peers.clone(),
            runtime.components().clone(),
            tasks.clone(),
            stop.clone(),
        );
        let classes = Arc::new(ClassRegistry::new(
            odgm.clone(),
            runtime.clone(),
            fetcher,
            config.secret_keys,
            config.paused_classes,
        ));
        let turns = TurnExecutor::new(
            odgm.clone(),
            mesh.clone(),
            classes.clone(),
            tasks.clone(),
            config.always_replays,
        );
        let turns = Arc::new(turns);
        let participant = Arc::downgrade(&turns);
        turns.transactions.participant.get_or_init(|| participant);
        let metrics = HostMetrics {
            turns: turns.clone(),
        };
        let unbound_calls = turns.unbound_calls.clone();
        let server = Arc::new(Server {
            mesh: mesh.clone(),
            odgm: odgm.clone(),
            deployer: DeployContext {
                odgm: odgm.clone(),
                peers,
                classes,
                objects: turns.guests.objects.clone(),
                deployments: Deployments::new(tasks.clone(), stop.clone()),
            },
            drained: CancellationToken::new(),
            turns,
            invocations: Arc::default(),
            response_streams: ResponseStreams::new(odgm.node_id(), unbound_calls.clone()),
            uploads: Arc::default(),
            connections: Arc::default(),
        });
        let host = Self {
            metric_sources: vec![odgm.clone(), Arc::new(metrics)],
            odgm,
            runtime,
            tasks,
            stop,
            drained: server.drained.clone(),
            unbound_calls,
        };
        let classes = &server.turns.classes;
        host.spawn(warm_up::run(classes.clone(), compile_wait));
        if let Some(address) = config.health {
            host.serve_health(address, &mesh, classes.clone()).await?;
        }
        mesh.serve(server.clone()).await?;
        host.start_tasks(&server, mesh, config.retention).await?;
        Ok(host)
    }

    /// Starts the work that no request causes.
    async fn start_tasks(
        &self,
        server: &Server,
        mesh: Mesh,
        retention: maintenance::Retention,
    ) -> Result<(), HostError> {
        let odgm = || self.odgm.clone();
        let turns = || server.turns.clone();
        let stop = || self.stop.clone();
        let classes = &server.turns.classes;
        let invocations = server.invocations.clone();
        let reports = server.connections.clone();
        // These end by themselves after `stop`, once their own tasks have ended.
        let tasks = &self.tasks;
        tasks.spawn(delivery_loop::run(odgm(), turns(), invocations, stop()));
        tasks.spawn(close_abandoned(odgm(), turns(), reports, stop()));
        tasks.spawn(recovery::run(odgm(), turns(), stop()));
        tasks.spawn(publish(mesh.event_publisher().await?, odgm(), stop()));
        self.spawn(watch_branches(server.turns.transactions.clone()));
        self.spawn(upgrade_in_background(turns()));
        self.spawn(adjust_lifetimes(turns()));
        self.spawn(preload::run(classes.clone()));
        self.spawn(maintenance::backfill(odgm(), classes.fetcher.clone()));
        self.spawn(maintenance::remove_unused(
            odgm(),
            self.runtime.clone(),
            locked_components,
            retention,
        ));
        self.spawn(maintenance::unload_replaced(odgm(), self.runtime.clone()));
        self.spawn(maintenance::expire_instances(odgm(), self.runtime.clone()));
        // before the leaders, because their announcements name the cluster
        mesh.announce_catalog(self.odgm.catalog().view());
        self.spawn(announce_catalog(mesh.clone(), odgm()));
        self.spawn(announce_stalled_replicas(mesh.clone(), odgm()));
        self.spawn(announce_leaders(mesh.clone(), odgm()));

        let workers = server.turns.guests.workers.clone();
        let servers = [workers.serve().await?, serve_declared_names(&mesh).await?];
        self.spawn(async move {
            workers.repeat_notices().await;
            drop(servers);
        });
        Ok(())
    }

    async fn serve_health(
        &self,
        address: SocketAddr,
        mesh: &Mesh,
        classes: Arc<ClassRegistry>,
    ) -> Result<(), HostError> {
        let mesh_metrics: Arc<dyn MetricSource> = Arc::new(mesh.clone());
        let server = HealthServer {
            address,
            odgm: self.odgm.clone(),
            classes,
            page: MetricsPage::new(self.sources().into_iter().chain([mesh_metrics])),
        };
        let serve = health_endpoint::serve(server, self.stop.clone()).await;
        self.spawn(serve.map_err(|source| HostError::Health { address, source })?);
        Ok(())
    }

    /// Returns the metrics of this host and its grid.
    pub fn sources(&self) -> Vec<Arc<dyn MetricSource>> {
        self.metric_sources.clone()
    }

    /// Lets the running calls finish, and transfers the leadership of this host's partitions to
    /// other hosts. The host reports that it is not ready, and new functions run elsewhere.
    /// Compilations end, and gateways repeat their deployments on another host.
    pub async fn drain(&self) {
        self.odgm.report_stopping();
        let _drained = self.drained.clone().drop_guard();
        self.runtime.compiler().stop().await;
        if self.odgm.poisoned().borrow().is_some() {
            return; // the storage failed, so the other hosts elect new leaders after their timeout
        }
        let (remaining, ()) = tokio::join!(self.odgm.drain(), self.unbound_calls.finish());
        if remaining > 0 {
            tracing::warn!(
                groups = remaining,
                "no other host took over all groups; they wait for an election"
            );
        }
        self.odgm.stop_calls().await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks
            .spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    /// Stops the tasks of the host and waits for them. The caller shuts down the mesh first, which
    /// waits for running calls.
    pub async fn shutdown(self) {
        self.stop.cancel();
        self.tasks.close();
        // Without contact to the other hosts, a task may never learn the outcome of its commit. It
        // ends when the grid stops.
        if tokio::time::timeout(SHUTDOWN_MAX, self.tasks.wait())
            .await
            .is_err()
        {
            tracing::warn!(
                tasks = self.tasks.len(),
                "stopping although tasks of the host still wait"
            );
        }
    }
}

/// Announces each change of the catalog to the mesh.
async fn announce_catalog(mesh: Mesh, odgm: Arc<Odgm>) {
    let mut views = odgm.catalog().watch();
    loop {
        let view = views.borrow_and_update().clone();
        mesh.announce_catalog(view);
        if views.changed().await.is_err() {
            return;
        }
    }
}

/// Announces the replicas that do not catch up, in the partitions that this host leads. So the
/// metrics of all processes leave them out.
async fn announce_stalled_replicas(mesh: Mesh, odgm: Arc<Odgm>) {
    let mut stalled = odgm.stalled_replicas();
    let mut announced = BTreeSet::new();
    loop {
        let mut by_group: HashMap<GroupId, Vec<u64>> = HashMap::new();
        for replica in stalled.borrow_and_update().iter() {
            by_group
                .entry(replica.group)
                .or_default()
                .push(replica.node);
        }
        let view = odgm.catalog().view();
        let by_partition: HashMap<PartitionId, &Vec<u64>> = view
            .partitions()
            .filter_map(|info| Some((info.id, by_group.get(&info.group)?)))
            .collect();
        let before = std::mem::take(&mut announced);
        let leaderships = odgm.leadership().borrow().clone();
        for leadership in leaderships {
            if let Some(&hosts) = by_partition.get(&leadership.partition) {
                announced.insert(leadership.partition);
                mesh.announce_stalled(leadership, hosts.clone());
            } else if before.contains(&leadership.partition) {
                mesh.announce_stalled(leadership, Vec::new());
            }
        }
        tokio::select! {
            changed = stalled.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(Mesh::STALLED_REPEAT), if !by_group.is_empty() => {}
        }
    }
}

/// Announces each new leadership of this host. The new leader announces a lost one.
async fn announce_leaders(mesh: Mesh, odgm: Arc<Odgm>) {
    let mut leaderships = odgm.leadership();
    let mut announced = Vec::new();
    loop {
        let current = leaderships.borrow_and_update().clone();
        for leadership in current
            .iter()
            .filter(|leadership| !announced.contains(*leadership))
        {
            mesh.announce_leader(*leadership);
        }
        announced = current;
        if leaderships.changed().await.is_err() {
            return;
        }
    }
}

//! A host with its object store and its mesh connection, as `up` and `host` run it.

use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use oprc_gateway::MetricSources;
use oprc_host::{Host, HostConfig, SecretKeys};
use oprc_mesh::{Mesh, MeshConfig};
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig, OdgmError};
use oprc_types::access::ClassPatterns;
use oprc_types::id::NodeId;

use super::raft_threads::RaftThreads;
use super::signals::Signals;
use super::{compiler_program, mesh_config};
use crate::args::{ClusterArgs, CompilerArgs, LinkArgs, StoreArgs};
use crate::default_data_dir;
use crate::failure::Failure;

/// The name of [`MeshConfig::address_file`] in the data directory.
const ADDRESS_FILE: &str = "peers";

/// A running host.
pub(super) struct Node {
    odgm: Arc<Odgm>,
    mesh: Mesh,
    host: Host,
    /// The last field, so that it outlives the others.
    threads: RaftThreads,
}

impl Node {
    /// Opens the data directory, joins the mesh under its node id, starts the object store and serves
    /// requests of the mesh. The host belongs to its cluster only after [`Self::join`].
    pub(super) async fn start(
        config: OdgmConfig,
        compiler_args: &CompilerArgs,
        secret_keys: SecretKeys,
        mesh: MeshConfig,
        health: Option<SocketAddr>,
        threads: RaftThreads,
    ) -> Result<Self, Failure> {
        let data_dir = config.data_dir.clone();
        default_data_dir::check_if_default(&data_dir)?;
        let failed = |error| store_failure(&format!("opening {}", data_dir.display()), error);
        let has_data = std::fs::read_dir(&data_dir).is_ok_and(|mut files| files.next().is_some());
        let address_file = data_dir.join(ADDRESS_FILE);
        let may_be_a_copy = has_data && (!mesh.connect.is_empty() || address_file.exists());
        let prepared = threads.enter(Odgm::prepare(config)).await.map_err(failed)?;
        let mesh = mesh_config::open(MeshConfig {
            node: Some(prepared.node_id()),
            address_file: Some(address_file),
            ..mesh
        });
        let mesh = threads.enter(mesh).await?;
        if may_be_a_copy && mesh.is_id_in_use().await {
            mesh.close().await;
            return Err(id_in_use(prepared.node_id(), &data_dir));
        }
        let odgm = match threads.enter(prepared.start(Arc::new(mesh.clone()))).await {
            Ok(odgm) => odgm,
            Err(error) => {
                mesh.close().await;
                return Err(failed(error));
            }
        };
        let compiler = compiler_args.config(compiler_program::program());
        let config = HostConfig {
            data_dir: data_dir.clone(),
            compiler,
            memory_mib: compiler_args.host_memory_mib,
            health,
            secret_keys,
            allow_team_async: compiler_args.allow_team_async,
            paused_classes: ClassPatterns::new(compiler_args.pause_classes.clone()),
        };
        // before the host announces itself: its peers send Raft messages as soon as they see it
        let receiving = threads
            .enter(async { mesh.receive_datagrams(odgm.receiver()).await })
            .await;
        receiving.map_err(|error| Failure::operation("joining the mesh", error))?;
        // outside `threads`, so that requests and their guests run on the current runtime
        let host = Host::start(config, mesh.clone(), odgm.clone()).await;
        let host = host.map_err(|error| Failure::operation("starting the host", error))?;
        Ok(Self {
            odgm,
            mesh,
            host,
            threads,
        })
    }

    /// Waits until a host has started and belongs to its cluster. Closes it after an error, or if a signal arrives first: then the
    /// result is `None`.
    pub(super) async fn join(
        start: impl Future<Output = Result<Self, Failure>>,
        signals: &mut Signals,
    ) -> Result<Option<Self>, Failure> {
        // A start can wait for disk space, or for other hosts.
        let node = tokio::select! {
            node = Box::pin(start) => node?,
            _ = signals.next() => return Ok(None),
        };
        let has_joined = tokio::select! {
            joined = node.threads.enter(node.odgm.ready()) => joined.map(|()| true),
            signal = signals.next() => {
                tracing::info!(signal, "stopping before the host joined a cluster");
                Ok(false)
            }
        };
        if matches!(has_joined, Ok(true)) {
            return Ok(Some(node));
        }
        node.close().await;
        has_joined.map_err(|error| store_failure("joining the cluster", error))?;
        Ok(None)
    }

    pub(super) fn id(&self) -> NodeId {
        self.odgm.node_id()
    }

    pub(super) fn odgm(&self) -> &Arc<Odgm> {
        &self.odgm
    }

    pub(super) fn mesh(&self) -> &Mesh {
        &self.mesh
    }

    /// The Prometheus metrics of the host and its object store.
    pub(super) fn sources(&self) -> MetricSources {
        MetricSources(self.host.sources())
    }

    /// Waits until this host can no longer serve, and returns the reason.
    pub(super) fn failed(&self) -> impl Future<Output = Failure> + use<> {
        let odgm = self.odgm.clone();
        async move {
            tokio::select! {
                error = odgm.failed() => store_failure("the host stops", error),
                reason = odgm.removed() => Failure::Stopped(reason),
            }
        }
    }

    /// Transfers the host's leaderships, finishes the running calls, stops the host and closes the object
    /// store.
    pub(super) async fn close(self) {
        self.host.drain().await;
        self.mesh.close().await;
        self.host.shutdown().await;
        self.odgm.shutdown().await;
    }
}

/// The failure for an error of the object store.
fn store_failure(operation: &str, error: OdgmError) -> Failure {
    if let OdgmError::Restart { reason } = error {
        tracing::warn!(reason, "the host starts again");
        return Failure::Restart(reason);
    }
    Failure::operation(operation, error)
}

/// The error of a process that has started with a copy of the data directory of a running host.
fn id_in_use(node: NodeId, data_dir: &Path) -> Failure {
    let detail = format!(
        "host {node} is running already, and {} is a copy of its data directory; to add a host, start it with an empty directory",
        data_dir.display()
    );
    Failure::operation("joining the mesh", detail)
}

/// The settings of the object store from its flags.
pub(super) fn store_config(store: StoreArgs, cluster: ClusterArgs, links: &LinkArgs) -> OdgmConfig {
    OdgmConfig {
        joining: match cluster.bootstrap_expect {
            Some(hosts) => JoinConfig::Expect(hosts),
            None if links.join.is_empty() => JoinConfig::Alone,
            None => JoinConfig::Join,
        },
        zone: cluster.zone,
        replicas: cluster.replicas,
        partitions: cluster.partitions,
        replace_after: cluster.replace_after,
        verify_interval: cluster.verify_interval,
        block_cache_mib: store.block_cache_mib as usize,
        logs: store.logs,
        split_logs: store.split_logs,
        split_log_bytes: store.split_log_mib.saturating_mul(1 << 20),
        disk_reserve_bytes: store.disk_reserve_bytes(),
        ..OdgmConfig::new(store.data_dir)
    }
}

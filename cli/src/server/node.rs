//! A host with its object store and its mesh connection, as `up` and `host` run it.

use std::future::Future;
use std::path::Path;
use std::sync::Arc;

use oprc_gateway::MetricSources;
use oprc_host::{CompilerConfig, Host, HostConfig};
use oprc_mesh::{Mesh, MeshConfig};
use oprc_odgm::{JoinConfig, Odgm, OdgmConfig, OdgmError};
use oprc_types::access::ClassPatterns;
use oprc_types::id::NodeId;

use super::file_descriptor_limit::OpenFiles;
use super::flags::NodeArgs;
use super::mesh_config::{self, LinkArgs};
use super::raft_threads::RaftThreads;
use super::signals::Signals;
use super::{compiler_program, default_data_dir, secret_keys};
use crate::failure::{Failure, Result, during};
use crate::settings::tuning::Tuning;

/// The name of [`MeshConfig::address_file`] in the data directory.
const ADDRESS_FILE: &str = "peers";

/// A running host.
pub(super) struct Node {
    pub(super) odgm: Arc<Odgm>,
    pub(super) mesh: Mesh,
    host: Host,
    /// The last field, so that it outlives the others.
    threads: RaftThreads,
}

impl Node {
    /// Opens the data directory, joins the mesh under its node id, starts the object store and
    /// serves requests of the mesh. The host belongs to its cluster only after [`Self::join`].
    pub(super) async fn start(
        config: NodeConfig,
        mesh: MeshConfig,
        threads: RaftThreads,
    ) -> Result<Self> {
        let data_dir = config.store.data_dir.clone();
        default_data_dir::check_if_default(&data_dir)?;
        let failed = |error| store_failure(&format!("opening {}", data_dir.display()), error);
        let has_data = std::fs::read_dir(&data_dir).is_ok_and(|mut files| files.next().is_some());
        let address_file = data_dir.join(ADDRESS_FILE);
        let may_be_a_copy = has_data && (!mesh.connect.is_empty() || address_file.exists());
        let prepared = Odgm::prepare(config.store);
        let prepared = threads.enter(prepared).await.map_err(failed)?;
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

        // before the host announces itself: its peers send Raft messages as soon as they see it
        let receiving = threads
            .enter(async { mesh.receive_datagrams(odgm.receiver()).await })
            .await;
        receiving.map_err(during("joining the mesh"))?;
        // outside `threads`, so that requests and their guests run on the current runtime
        let host = Host::start(config.host, mesh.clone(), odgm.clone()).await;
        let host = host.map_err(during("starting the host"))?;
        Ok(Self {
            odgm,
            mesh,
            host,
            threads,
        })
    }

    /// Waits until a host has started and belongs to its cluster. Closes it after an error, or if a
    /// signal arrives first: then the result is `None`.
    pub(super) async fn join(
        start: impl Future<Output = Result<Self>>,
        signals: &mut Signals,
    ) -> Result<Option<Self>> {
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

    /// Transfers the host's leaderships, finishes the running calls, stops the host and closes the
    /// object store.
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

/// The configurations of a host and its object store.
pub(super) struct NodeConfig {
    store: OdgmConfig,
    pub(super) host: HostConfig,
}

impl NodeConfig {
    /// Combines flags and tuning.
    ///
    /// # Errors
    /// The keys of secrets cannot be read, or this process can open too few files.
    pub(super) fn new(args: NodeArgs, links: &LinkArgs, tuning: &Tuning) -> Result<Self> {
        let host = HostConfig {
            data_dir: args.data_dir.clone(),
            compiler: CompilerConfig {
                program: compiler_program::program(),
                ..tuning.compiler
            },
            memory_mib: tuning.host_memory_mib,
            health: None,
            secret_keys: secret_keys::read(args.secrets_key_file.as_deref(), &args.data_dir)?,
            allow_team_async: args.allow_team_async,
            paused_classes: ClassPatterns::new(args.pause_classes),
            always_replays: tuning.always_replays,
            retention: tuning.retention,
        };
        let store = OpenFiles::raise_limit()?.limit_databases(OdgmConfig {
            data_dir: args.data_dir,
            joining: match args.bootstrap_expect {
                Some(hosts) => JoinConfig::Expect(hosts),
                None if links.join.is_empty() => JoinConfig::Alone,
                None => JoinConfig::Join,
            },
            zone: args.zone,
            labels: args.label,
            reserved_for: args.reserved_for,
            replicas: args.replicas,
            partitions: args.partitions,
            ..tuning.store.clone()
        });
        Ok(Self { store, host })
    }
}

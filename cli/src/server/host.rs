//! `oprc host`: a host of a cluster.

use oprc_odgm::{JoinConfig, OdgmConfig};
use tokio_util::sync::CancellationToken;

use super::file_descriptor_limit::OpenFiles;
use super::node::{self, Node};
use super::raft_threads::RaftThreads;
use super::shutdown::serve;
use super::signals::Signals;
use super::{mesh_config, panic_hook, secret_keys};
use crate::args::HostArgs;
use crate::failure::Failure;

/// `oprc host`.
pub(crate) async fn run(args: HostArgs) -> Result<(), Failure> {
    panic_hook::abort_on_mesh_panic();
    let mut signals = Signals::listen()?;
    let joining = match args.cluster.bootstrap_expect {
        Some(hosts) => JoinConfig::Expect(hosts),
        None if args.mesh.links.join.is_empty() => JoinConfig::Alone,
        None => JoinConfig::Join,
    };
    let secret_keys = secret_keys::read(&args.store)?;
    let config = OdgmConfig {
        zone: args.zone,
        joining,
        replicas: args.cluster.replicas,
        replace_after: args.cluster.replace_after,
        verify_interval: args.cluster.verify_interval,
        ..OpenFiles::raise_limit()?.limit_databases(node::store_config(args.store))
    };
    let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.mesh.links);
    let mesh = mesh_config::of_node(args.mesh, listen, false)?;
    let node = Node::start(
        config,
        &args.compiler,
        secret_keys,
        mesh,
        args.health_listen,
        RaftThreads::start()?,
    )
    .await?;
    let failed = node.failed();
    let joined = tokio::select! {
        joined = node.ready() => joined,
        signal = signals.next() => {
            tracing::info!(signal, "stopping before the host joined a cluster");
            node.close().await;
            return Ok(());
        }
    };
    if let Err(failure) = joined {
        node.close().await;
        return Err(failure);
    }
    tracing::info!(node = %node.id(), "the host is ready");
    let stop = CancellationToken::new();
    serve(
        &mut signals,
        stop.clone(),
        stop.cancelled_owned(),
        failed,
        node.close(),
    )
    .await
}

//! `oprc host`: a host of a cluster.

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
    let secret_keys = secret_keys::read(&args.store)?;
    let config = node::store_config(args.store, args.cluster, &args.mesh.links);
    let config = OpenFiles::raise_limit()?.limit_databases(config);
    let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.mesh.links);
    let mesh = mesh_config::of_node(args.mesh, listen, false)?;
    let node = Node::start(
        config,
        &args.compiler,
        secret_keys,
        mesh,
        args.health_listen,
        RaftThreads::start()?,
    );
    let Some(node) = Node::join(node, &mut signals).await? else {
        return Ok(());
    };
    let failed = node.failed();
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

//! The servers that have one role each: `oprc host`, `oprc gateway` and `oprc router`.

use std::future::pending;

use oprc_gateway::{Gateway, GatewayConfig};
use oprc_mesh::Mesh;
use tokio_util::sync::CancellationToken;

use super::authentication;
use super::file_descriptor_limit::OpenFiles;
use super::flags::{GatewayArgs, HostArgs, RouterArgs};
use super::mesh_config::{self, LinkArgs};
use super::node::{Node, NodeConfig};
use super::raft_threads::RaftThreads;
use super::shutdown::serve;
use super::signals::Signals;
use super::version::VERSION;
use crate::failure::{Failure, Result, during};
use crate::settings::tuning::Tuning;

pub(super) async fn host(args: HostArgs, tuning: Tuning) -> Result<()> {
    let mut signals = Signals::listen()?;
    let mut config = NodeConfig::new(args.node, &args.mesh.links, &tuning)?;
    config.host.health = args.health_listen;
    let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.mesh.links);
    let mesh = mesh_config::of_node(args.mesh, listen, false)?;
    let node = Node::start(config, mesh, RaftThreads::start()?);
    let Some(node) = Node::join(node, &mut signals).await? else {
        return Ok(());
    };
    tracing::info!(host = %node.odgm.node_id(), version = VERSION, "the host is ready");
    let stop = CancellationToken::new();
    let serving = stop.clone().cancelled_owned();
    serve(&mut signals, stop, serving, node.failed(), node.close()).await
}

pub(super) async fn gateway(args: GatewayArgs, tuning: Tuning) -> Result<()> {
    let mut signals = Signals::listen()?;
    check_join(&args.mesh.links)?;
    let access = authentication::access(&args.access, args.listen, None, tuning.jwt)?;
    let mesh = mesh_config::of_gateway(args.mesh, args.mesh_listen, args.access.auth, &args.tls)?;
    let config = GatewayConfig {
        listen: args.listen,
        access,
        tls: args.tls.files()?,
        ..args.requests.config(tuning.gateway)?
    };
    let mesh = mesh_config::open(mesh).await?;
    let gateway = bind(config, mesh.clone()).await?;
    for (class, url) in gateway.site_urls() {
        tracing::info!(%class, url, "serving a site");
    }
    tracing::info!(address = %gateway.local_addr(), version = VERSION, "the gateway is ready");
    let stop = CancellationToken::new();
    let serving = gateway.run(stop.clone().cancelled_owned());
    serve(&mut signals, stop, serving, pending(), mesh.close()).await
}

pub(super) async fn router(args: RouterArgs) -> Result<()> {
    let mut signals = Signals::listen()?;
    let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.links);
    let config = mesh_config::of_links(args.links, listen, false)?;
    mesh_config::warn_if_unencrypted(&config);
    let router = oprc_mesh::Router::open(&config).await;
    let router = router.map_err(during("joining the mesh"))?;
    let listen = config.listen.join(", ");
    tracing::info!(listen, version = VERSION, "the router is ready");
    let stop = CancellationToken::new();
    let serving = stop.clone().cancelled_owned();
    serve(&mut signals, stop, serving, pending(), router.close()).await
}

/// Opens the gateway's port.
pub(super) async fn bind(config: GatewayConfig, mesh: Mesh) -> Result<Gateway> {
    let config = OpenFiles::raise_limit()?.limit_connections(config);
    let gateway = Gateway::bind(config, mesh).await;
    gateway.map_err(during("starting the gateway"))
}

/// Checks that the gateway can find hosts.
///
/// # Errors
/// No flag names another process of the mesh.
pub(super) fn check_join(links: &LinkArgs) -> Result<()> {
    if links.join.is_empty() && links.zenoh_config.is_none() {
        return Err(Failure::usage(
            "a gateway needs a mesh endpoint to connect to: --join quic/HOST:7447",
        ));
    }
    Ok(())
}

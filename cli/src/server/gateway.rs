//! `oprc gateway`: a gateway that reaches its hosts over the mesh.

use std::future::pending;

use oprc_gateway::{Gateway, GatewayConfig};
use oprc_mesh::Mesh;
use tokio_util::sync::CancellationToken;

use super::file_descriptor_limit::OpenFiles;
use super::shutdown::serve;
use super::signals::Signals;
use super::{authentication, mesh_config, panic_hook};
use crate::args::{GatewayArgs, LinkArgs};
use crate::failure::Failure;

/// `oprc gateway`.
pub(crate) async fn run(args: GatewayArgs) -> Result<(), Failure> {
    panic_hook::abort_on_mesh_panic();
    let mut signals = Signals::listen()?;
    check_join(&args.mesh.links)?;
    let access = authentication::access(&args.access, args.listen, None)?;
    let files = OpenFiles::raise_limit()?;
    let limits = args.limits.config()?;
    let mesh = mesh_config::of_gateway(args.mesh, args.mesh_listen, args.access.auth, &args.tls)?;
    let tls = args.tls.files()?;
    let mesh = mesh_config::open(mesh).await?;
    let config = GatewayConfig {
        listen: args.listen,
        access,
        tls,
        ..limits
    };
    let gateway = bind(files.limit_connections(config), mesh.clone()).await?;
    tracing::info!(address = %gateway.local_addr(), "the gateway is ready");
    let stop = CancellationToken::new();
    let serving = gateway.run(stop.clone().cancelled_owned());
    serve(&mut signals, stop, serving, pending(), async move {
        mesh.close().await;
    })
    .await
}

/// Checks that the gateway can find hosts.
///
/// # Errors
/// No flag names another process of the mesh.
pub(super) fn check_join(links: &LinkArgs) -> Result<(), Failure> {
    if links.join.is_empty() && links.zenoh_config.is_none() {
        return Err(Failure::Usage(
            "a gateway needs a mesh endpoint to connect to: --join tcp/HOST:7447".into(),
        ));
    }
    Ok(())
}

/// Opens the gateway's port.
pub(super) async fn bind(config: GatewayConfig, mesh: Mesh) -> Result<Gateway, Failure> {
    Gateway::bind(config, mesh)
        .await
        .map_err(|error| Failure::operation("starting the gateway", error))
}

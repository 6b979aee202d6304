//! `oprc router`: a router of the mesh.

use std::future::pending;

use oprc_mesh::Router;
use tokio_util::sync::CancellationToken;

use super::file_descriptor_limit::OpenFiles;
use super::shutdown::serve;
use super::signals::Signals;
use super::{mesh_config, panic_hook};
use crate::args::RouterArgs;
use crate::failure::Failure;

/// `oprc router`.
pub(crate) async fn run(args: RouterArgs) -> Result<(), Failure> {
    panic_hook::abort_on_mesh_panic();
    let mut signals = Signals::listen()?;
    OpenFiles::raise_limit()?;
    let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.links);
    let config = mesh_config::of_links(args.links, listen, false)?;
    mesh_config::warn_if_unencrypted(&config);
    let router = Router::open(&config)
        .await
        .map_err(|error| Failure::operation("joining the mesh", error))?;
    tracing::info!(listen = config.listen.join(", "), "the router is ready");
    let stop = CancellationToken::new();
    serve(
        &mut signals,
        stop.clone(),
        stop.cancelled_owned(),
        pending(),
        router.close(),
    )
    .await
}

//! The network of a host without a mesh.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::{MeshError, PeerNetwork, Priority};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op};
use tokio::sync::watch;
use tokio::time::Instant;

/// A network without any other host.
#[derive(Default)]
pub(crate) struct NoPeers(watch::Sender<BTreeSet<NodeId>>);

impl PeerNetwork for NoPeers {
    fn send_datagram(&self, _: NodeId, _: Priority, _: Bytes) -> Result<(), MeshError> {
        Ok(())
    }

    fn call(&self, to: NodeId, _: Op, _: Instant) -> BoxFuture<'_, Result<Answer, Problem>> {
        let detail = format!("host {to} is not reachable, because this host is not on a mesh");
        std::future::ready(Err(Problem::not_run(Code::Unavailable, detail))).boxed()
    }

    fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.subscribe()
    }
}

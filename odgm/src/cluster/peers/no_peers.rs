//! The network of a host without a mesh.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::{MeshError, PeerNetwork, Priority};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op};
use tokio::sync::watch;
use tokio::time::Instant;

/// A network without any other host.
pub(crate) struct NoPeers(watch::Sender<BTreeSet<NodeId>>);

impl NoPeers {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(BTreeSet::new()))
    }
}

impl PeerNetwork for NoPeers {
    fn send_datagram(
        &self,
        _to: NodeId,
        _priority: Priority,
        _message: Bytes,
    ) -> Result<(), MeshError> {
        Ok(())
    }

    fn call(
        &self,
        to: NodeId,
        _op: Op,
        _deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        let detail = format!("host {to} is not reachable, because this host is not on a mesh");
        std::future::ready(Err(
            Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
        ))
        .boxed()
    }

    fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.0.subscribe()
    }
}

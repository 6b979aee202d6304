//! One node's connection to a [`LocalNetwork`](super::LocalNetwork).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::network_state::{Membership, SharedNetwork};
use crate::error::MeshError;
use crate::node::mesh_node::{connection_lost, deadline_passed, unreachable};
use crate::operation_handler::OperationHandler;
use crate::peer_network::{DatagramReceiver, PeerNetwork, Priority};
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op};

/// One process on a [`LocalNetwork`](super::LocalNetwork). It is disconnected once its node leaves,
/// or joins again as another process.
pub struct LocalPeers {
    network: Arc<SharedNetwork>,
    node: NodeId,
    membership: Membership,
}

impl LocalPeers {
    pub(super) fn new(network: Arc<SharedNetwork>, node: NodeId, membership: Membership) -> Self {
        Self {
            network,
            node,
            membership,
        }
    }

    /// The node of this process.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Passes datagrams to `receiver`. Earlier ones are lost.
    pub fn receive_datagrams(&self, receiver: Arc<dyn DatagramReceiver>) {
        self.network
            .set_datagram_receiver(self.node, self.membership.incarnation, receiver);
    }

    /// Runs the operations of this node with `handler`. Before that, calls to it fail as
    /// unreachable.
    pub fn serve(&self, handler: Arc<dyn OperationHandler>) {
        self.network
            .set_handler(self.node, self.membership.incarnation, handler);
    }

    fn is_connected(&self) -> bool {
        self.network.incarnation(self.node) == Some(self.membership.incarnation)
    }

    async fn call_remote(&self, to: NodeId, op: Op, deadline: Instant) -> Result<Answer, Problem> {
        let mut live_nodes = self.membership.live_nodes.clone();
        if !self.is_connected() || !live_nodes.borrow().contains(&to) {
            return Err(unreachable(to));
        }
        let Some(handler) = self.network.handler(to) else {
            return Err(unreachable(to));
        };
        let response = async {
            self.transmit(self.node, to).await;
            // a task of its own, which continues if the link is cut or the caller is dropped
            let work = async move { timeout_at(deadline, handler.handle(op, deadline)).await };
            let result = self.network.runtime.spawn(work).await;
            self.transmit(to, self.node).await;
            match result {
                Ok(result) => result.unwrap_or_else(|_| Err(deadline_passed())),
                Err(_) => Err(connection_lost(to)),
            }
        };
        let disconnected = async {
            // fails if this node itself has left
            let _ = live_nodes
                .wait_for(|live_nodes| !live_nodes.contains(&to))
                .await;
        };
        let result = async {
            tokio::select! {
                result = response => result,
                () = disconnected => Err(connection_lost(to)),
            }
        };
        timeout_at(deadline, result)
            .await
            .unwrap_or_else(|_| Err(deadline_passed()))
    }

    /// Returns when a message sent now arrives; never if it is lost.
    async fn transmit(&self, from: NodeId, to: NodeId) {
        let Some(delay) = self.network.delay(from, to) else {
            return std::future::pending().await;
        };
        if !delay.is_zero() {
            sleep_until(Instant::now() + delay).await;
        }
        if !self.network.is_open(from, to) {
            std::future::pending::<()>().await;
        }
    }
}

impl PeerNetwork for LocalPeers {
    fn send_datagram(
        &self,
        to: NodeId,
        priority: Priority,
        message: Bytes,
    ) -> Result<(), MeshError> {
        if !self.is_connected() {
            return Err(MeshError::Closed);
        }
        if to != self.node {
            return self.network.send(self.node, to, priority, message);
        }
        if let Some(receiver) = self
            .network
            .datagram_receiver(self.node, self.membership.incarnation)
        {
            receiver.receive(self.node, priority, message);
        }
        Ok(())
    }

    fn call(
        &self,
        to: NodeId,
        op: Op,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        Box::pin(async move {
            if to != self.node {
                return self.call_remote(to, op, deadline).await;
            }
            let Some(handler) = self.network.handler(to) else {
                return Err(unreachable(to));
            };
            let result = timeout_at(deadline, handler.handle(op, deadline)).await;
            result.unwrap_or_else(|_| Err(deadline_passed()))
        })
    }

    fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.membership.live_nodes.clone()
    }
}

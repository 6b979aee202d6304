//! The route to each host: direct, or through a router.

use std::collections::HashMap;

use parking_lot::RwLock;

use crate::transport::key_expressions::{Route, RouterId};
use oprc_types::id::NodeId;

/// A route to a host. The direct one is less, and therefore preferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PeerRoute {
    Direct,
    ThroughRouter(RouterId),
}

impl PeerRoute {
    /// The route back to the sender of a message that came through `router`, or directly.
    pub(crate) fn from_router(via: Option<RouterId>) -> Self {
        via.map_or(Self::Direct, Self::ThroughRouter)
    }

    /// The route of a message to a host by this peer route.
    pub(crate) fn apply(self, route: Route) -> Route {
        match self {
            Self::Direct => route,
            Self::ThroughRouter(router) => Route::ThroughRouter(router, Box::new(route)),
        }
    }
}

/// The routers for hosts without a direct connection.
#[derive(Default)]
pub(crate) struct PeerRoutes(RwLock<HashMap<NodeId, RouterId>>);

impl PeerRoutes {
    pub(crate) fn get(&self, node: NodeId) -> PeerRoute {
        PeerRoute::from_router(self.0.read().get(&node).copied())
    }

    /// Sets the route to `node`. Returns whether it changed.
    pub(crate) fn set(&self, node: NodeId, route: PeerRoute) -> bool {
        let mut routers = self.0.write();
        let previous = match route {
            PeerRoute::Direct => routers.remove(&node),
            PeerRoute::ThroughRouter(router) => routers.insert(node, router),
        };
        PeerRoute::from_router(previous) != route
    }
}

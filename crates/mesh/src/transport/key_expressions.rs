//! The key expressions of the mesh, and how Zenoh transmits the messages on each.
//!
//! | key expression | messages |
//! | --- | --- |
//! | `oprc/n/<node>/call` | requests to a node, and their cancellation |
//! | `oprc/r/<inbox>` | replies to a process |
//! | `oprc/k/<id>` | acknowledgements of frames, to a process |
//! | `oprc/n/<node>/u`, `/d`, `/b` | datagrams to a node: urgent, data, bulk |
//! | `oprc/n/<node>/leads` | announcements of the partitions that a node leads |
//! | `oprc/n/<node>/catalog` | announcements of a catalog revision |
//! | `oprc/n/<node>/alive/<inbox>` | liveliness token of a process |
//! | `oprc/v/<router>/...` | the same through a router |
//! | `oprc/s/<Zenoh id>` | liveliness token of a session |
//! | `oprc/a/<node>/<endpoint>` | liveliness token with an address of a host |
//! | `oprc/j/<process>/<endpoint>/<cause>` | liveliness token of a failing endpoint of `--join` |
//! | `oprc/events/<class>/<id>` | events of an object, for Zenoh clients ([`crate::EventPublisher`]) |
//! | `oprc/api/<class>/...` | queries of Zenoh clients ([`crate::QueryHandler`]) |
//! | `oprc/workers/...`, `oprc/notices/...`, `oprc/runs/...` | tokens of workers, notices to them, and their queries |
//!
//! Tokens, events, notices and queries have their own format, all others are
//! [`frame`](super::frame)s.
//!
//! The cluster's name is a prefix of all keys, so that clusters on one network are separate.

use std::fmt;

use zenoh::qos::Priority as ZenohPriority;
use zenoh::session::ZenohId;

use crate::peer_network::Priority;
use oprc_types::id::NodeId;

/// The common prefix of all keys.
const KEY_PREFIX: &str = "oprc/";
/// Liveliness tokens of sessions.
pub(crate) const SESSION_TOKENS: &str = "oprc/s/*";
/// Liveliness tokens of processes.
pub(crate) const ALIVE_TOKENS: &str = "oprc/n/*/alive/*";
pub(crate) const CATALOG_ANNOUNCEMENTS: &str = "oprc/n/*/catalog";
pub(crate) const LEADER_ANNOUNCEMENTS: &str = "oprc/n/*/leads";
/// The same from routers, for the processes that they reach.
pub(crate) const ROUTER_ALIVE_TOKENS: &str = "oprc/v/*/alive/*/*";
pub(crate) const ROUTER_CATALOG_ANNOUNCEMENTS: &str = "oprc/v/*/n/*/catalog";
pub(crate) const ROUTER_LEADER_ANNOUNCEMENTS: &str = "oprc/v/*/n/*/leads";

/// The priority of [`Route::Control`].
pub(crate) const CONTROL_PRIORITY: ZenohPriority = ZenohPriority::InteractiveLow;

/// A random id; never 0.
pub(crate) fn random_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().1.max(1)
}

/// The random id of a router; never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RouterId(pub(crate) u64);

impl fmt::Display for RouterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The random id under which a process receives replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Inbox(pub(crate) u64);

impl fmt::Display for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The destination of a message. Messages with the same route keep their order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Route {
    /// Requests to a node.
    Requests(NodeId),
    /// Replies to the process with this inbox.
    Replies(Inbox),
    /// Acknowledgements of frames, to the process with this id.
    Acknowledgements(u64),
    /// Datagrams to a node.
    Datagrams(NodeId, Priority),
    /// The partitions that the node leads, for all subscribers.
    Leaders(NodeId),
    /// The newest catalog revision of the node, for all subscribers.
    Catalog(NodeId),
    /// The same key for [control messages](super::traffic_class), with a queue and a priority of
    /// their own.
    Control(Box<Route>),
    /// The same route through a router.
    ThroughRouter(RouterId, Box<Route>),
    /// An announcement that a router repeats.
    FromRouter(RouterId, Box<Route>),
    /// A message that this router forwards.
    Forwarded(Box<ForwardedRoute>),
}

/// The route of a message that a router forwards.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ForwardedRoute {
    /// The host that sent the message.
    pub(crate) sender: NodeId,
    pub(crate) router: RouterId,
    /// The key prefix of the cluster; may be empty.
    pub(crate) cluster_prefix: String,
    pub(crate) destination: Route,
}

impl Route {
    pub(crate) fn key(&self) -> String {
        match self {
            Self::Requests(node) => format!("oprc/n/{node}/call"),
            Self::Replies(inbox) => format!("oprc/r/{inbox}"),
            Self::Acknowledgements(id) => format!("oprc/k/{id:016x}"),
            Self::Datagrams(node, Priority::Urgent) => format!("oprc/n/{node}/u"),
            Self::Datagrams(node, Priority::Data) => format!("oprc/n/{node}/d"),
            Self::Datagrams(node, Priority::Bulk) => format!("oprc/n/{node}/b"),
            Self::Leaders(node) => format!("oprc/n/{node}/leads"),
            Self::Catalog(node) => format!("oprc/n/{node}/catalog"),
            Self::Control(route) => route.key(),
            Self::ThroughRouter(router, to) => format!("oprc/v/{router}/f/{}", to.key_suffix()),
            Self::FromRouter(router, of) => format!("oprc/v/{router}/{}", of.key_suffix()),
            Self::Forwarded(route) => {
                format!("{}{}", route.cluster_prefix, route.destination.key())
            }
        }
    }

    /// The key without [`KEY_PREFIX`].
    fn key_suffix(&self) -> String {
        self.key().split_off(KEY_PREFIX.len())
    }

    /// The route whose key has this suffix, if routers forward it.
    fn parse_suffix(rest: &str) -> Option<Self> {
        let (kind, rest) = rest.split_once('/')?;
        match kind {
            "r" => Some(Self::Replies(Inbox(u64::from_str_radix(rest, 16).ok()?))),
            "n" => {
                let (node, kind) = rest.split_once('/')?;
                let node = u64::from_str_radix(node, 16).ok().map(NodeId)?;
                Some(match kind {
                    "call" => Self::Requests(node),
                    "u" => Self::Datagrams(node, Priority::Urgent),
                    "d" => Self::Datagrams(node, Priority::Data),
                    "b" => Self::Datagrams(node, Priority::Bulk),
                    "leads" => Self::Leaders(node),
                    "catalog" => Self::Catalog(node),
                    _ => return None,
                })
            }
            _ => None,
        }
    }

    /// Zenoh's priority of this route. A link transmits nothing of one priority while a higher one
    /// has data. So bulk datagrams have that of calls, which could otherwise stop all snapshots.
    pub(crate) fn priority(&self) -> ZenohPriority {
        match self {
            Self::Datagrams(_, Priority::Urgent) => ZenohPriority::RealTime,
            Self::Acknowledgements(_) | Self::Leaders(_) | Self::Catalog(_) => {
                ZenohPriority::InteractiveHigh
            }
            Self::Control(_) => CONTROL_PRIORITY,
            Self::Datagrams(_, Priority::Data) => ZenohPriority::DataHigh,
            Self::Datagrams(_, Priority::Bulk) | Self::Requests(_) | Self::Replies(_) => {
                ZenohPriority::Data
            }
            Self::ThroughRouter(_, to) | Self::FromRouter(_, to) => to.priority(),
            Self::Forwarded(route) => route.destination.priority(),
        }
    }

    /// Whether the frames of this route go to a router, or come from one.
    pub(crate) fn is_relayed(&self) -> bool {
        match self {
            Self::Control(route) => route.is_relayed(),
            Self::ThroughRouter(..) | Self::FromRouter(..) | Self::Forwarded(_) => true,
            _ => false,
        }
    }

    /// Whether the receiver acknowledges the frames of this route. Urgent datagrams, announcements
    /// and acknowledgements are small and never wait. If one is lost, a later one replaces it.
    pub(crate) fn is_stream(&self) -> bool {
        self.priority() as u8 >= CONTROL_PRIORITY as u8
    }
}

pub(crate) fn session_key(id: ZenohId) -> String {
    format!("oprc/s/{id}")
}

pub(crate) fn alive_key(node: NodeId, inbox: &str) -> String {
    format!("oprc/n/{node}/alive/{inbox}")
}

/// The node in `oprc/n/<node>/...`; `None` for other keys.
pub(crate) fn node_in_key(key: &str) -> Option<NodeId> {
    let node = key.strip_prefix("oprc/n/")?.split('/').next()?;
    u64::from_str_radix(node, 16).ok().map(NodeId)
}

/// The inbox in `oprc/n/<node>/alive/<inbox>`.
pub(crate) fn inbox_in_key(key: &str) -> Option<&str> {
    key.strip_prefix("oprc/n/")?
        .split_once("/alive/")
        .map(|(_, inbox)| inbox)
}

/// The key of a router's token for a process that it reaches.
pub(crate) fn router_alive_key(router: RouterId, node: NodeId, inbox: &str) -> String {
    format!("oprc/v/{router}/alive/{node}/{inbox}")
}

/// The router, node and inbox in such a key.
pub(crate) fn parse_router_alive_key(key: &str) -> Option<(RouterId, NodeId, &str)> {
    let (router, rest) = key.strip_prefix("oprc/v/")?.split_once("/alive/")?;
    let (node, inbox) = rest.split_once('/')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some((RouterId(number(router)?), NodeId(number(node)?), inbox))
}

/// Splits a key into the prefix of its cluster and the rest. Only routers see such prefixes.
pub(crate) fn split_cluster_prefix(key: &str) -> Option<(&str, &str)> {
    let is_known = |key: &str| {
        let suffix = key.strip_prefix(KEY_PREFIX);
        suffix.is_some_and(|suffix| {
            ["n/", "v/", "r/", "k/"]
                .iter()
                .any(|kind| suffix.starts_with(kind))
        })
    };
    if is_known(key) {
        return Some(("", key));
    }
    let (prefix, rest) = key.split_at(key.find('/')? + 1);
    is_known(rest).then_some((prefix, rest))
}

/// The destination of a message that was sent to a router under `key`.
pub(crate) fn forward_destination(key: &str) -> Option<Route> {
    let (_, rest) = key.strip_prefix("oprc/v/")?.split_once("/f/")?;
    Route::parse_suffix(rest)
}

/// The announcement with this key.
pub(crate) fn parse_announcement(key: &str) -> Option<Route> {
    let route = Route::parse_suffix(key.strip_prefix(KEY_PREFIX)?)?;
    matches!(route, Route::Leaders(_) | Route::Catalog(_)).then_some(route)
}

#[cfg(test)]
mod fuzz_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_and_inbox_are_parsed_from_keys() {
        let node = NodeId(0xab);
        for route in [
            Route::Requests(node),
            Route::Datagrams(node, Priority::Bulk),
            Route::Leaders(node),
            Route::Catalog(node),
        ] {
            assert_eq!(node_in_key(&route.key()), Some(node));
        }
        let token = alive_key(node, "me");
        assert_eq!(
            (node_in_key(&token), inbox_in_key(&token)),
            (Some(node), Some("me"))
        );
        assert_eq!(
            (node_in_key("oprc/r/1"), inbox_in_key("oprc/r/1")),
            (None, None)
        );
    }

    #[test]
    fn router_parses_the_destination_from_the_key() {
        let node = NodeId(0xab);
        let router = RouterId(0xcd);
        let datagrams = Priority::ALL
            .into_iter()
            .map(|priority| Route::Datagrams(node, priority));
        for route in datagrams.chain([Route::Requests(node), Route::Replies(Inbox(7))]) {
            let key = Route::ThroughRouter(router, Box::new(route.clone())).key();
            assert_eq!(forward_destination(&key), Some(route));
        }
        for route in [Route::Leaders(node), Route::Catalog(node)] {
            assert_eq!(parse_announcement(&route.key()), Some(route));
        }
        let invalid = [
            "oprc/v/cd/f/n/ab/alive/x",
            "oprc/v/cd/f/v/cd/f/n/ab/u",
            "oprc/v/cd/f/r/a/b",
            "oprc/n/ab/u",
        ];
        assert!(
            invalid
                .into_iter()
                .all(|key| forward_destination(key).is_none())
        );
        let token = router_alive_key(router, node, "me");
        assert_eq!(parse_router_alive_key(&token), Some((router, node, "me")));
    }

    #[test]
    fn neither_pings_nor_announcements_wait_for_log_entries() {
        let node = NodeId(0xab);
        let entries = Route::Datagrams(node, Priority::Data).priority();
        let ping = Route::Control(Box::new(Route::Requests(node))).priority();
        assert!((ping as u8) < entries as u8);
        for announcement in [Route::Leaders(node), Route::Catalog(node)] {
            assert!((announcement.priority() as u8) < ping as u8);
            assert!(!announcement.is_stream());
        }
    }

    #[test]
    fn snapshots_have_the_priority_of_calls() {
        let node = NodeId(0xab);
        let bulk = Route::Datagrams(node, Priority::Bulk);
        for calls in [Route::Requests(node), Route::Replies(Inbox(7))] {
            assert_eq!(bulk.priority(), calls.priority());
        }
    }

    #[test]
    fn router_separates_clusters_by_key_prefix() {
        assert_eq!(split_cluster_prefix("oprc/n/1/u"), Some(("", "oprc/n/1/u")));
        assert_eq!(
            split_cluster_prefix("red/oprc/v/1/f/n/2/u"),
            Some(("red/", "oprc/v/1/f/n/2/u"))
        );
        assert_eq!(
            split_cluster_prefix("oprc/oprc/n/1/u"),
            Some(("oprc/", "oprc/n/1/u"))
        );
        assert!(
            ["", "oprc/", "oprc/x/1", "red/blue/oprc/n/1"]
                .into_iter()
                .all(|key| split_cluster_prefix(key).is_none())
        );
    }
}

//! Keeps the [`Directory`](crate::Directory) up to date: live hosts, leaders, and the catalog.
//!
//! Hosts announce leaders and catalog revisions, and declare a liveliness token for each process. A
//! token only says that Zenoh has seen the process; [`failure_detector`](super::failure_detector)
//! then checks whether it answers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use tokio::runtime::Handle;

use super::failure_detector::{FailureDetector, repair_half_open_links};
use super::mesh_node::{MeshNode, connection_lost};
use super::peer_processes::{LivenessChange, PeerProcesses};
use crate::error::MeshError;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::connection::Connection;
use crate::transport::half_open_links::HalfOpenLinkDetector;
use crate::transport::key_expressions::{
    ALIVE_TOKENS, CATALOG_ANNOUNCEMENTS, LEADER_ANNOUNCEMENTS, ROUTER_ALIVE_TOKENS,
    ROUTER_CATALOG_ANNOUNCEMENTS, ROUTER_LEADER_ANNOUNCEMENTS, inbox_in_key, node_in_key,
    parse_router_alive_key,
};
use oprc_types::id::NodeId;
use oprc_types::wire::{LeaderAnnouncement, Revision};

/// How long calls wait after the token of their host has disappeared. A host that stops sends its
/// last replies before it removes its token, but Zenoh gives the removal a higher priority, so it
/// can arrive first. The wait is shorter than an election, and therefore does not delay a failover.
const LAST_REPLIES_WAIT: Duration = Duration::from_millis(300);

/// Subscribes to announcements and liveliness tokens.
pub(crate) async fn start(node: &Arc<MeshNode>, session: &Connection) -> Result<(), MeshError> {
    let processes = Arc::<Mutex<PeerProcesses>>::default();
    for key in [LEADER_ANNOUNCEMENTS, ROUTER_LEADER_ANNOUNCEMENTS] {
        let node = Arc::downgrade(node);
        session
            .subscribe(key, move |_, message| {
                let Some(node) = node.upgrade() else { return };
                if let Ok(announced) = LeaderAnnouncement::decode(message) {
                    node.directory.update_announced_leader(announced);
                }
            })
            .await?;
    }
    for key in [CATALOG_ANNOUNCEMENTS, ROUTER_CATALOG_ANNOUNCEMENTS] {
        let node = Arc::downgrade(node);
        let processes = processes.clone();
        session
            .subscribe(key, move |sender, message| {
                let Some(node) = node.upgrade() else { return };
                if let Ok(announced) = Revision::decode(message)
                    && announced.revision > node.directory.catalog().revision
                {
                    processes.lock().wake_monitors(sender.node);
                }
            })
            .await?;
    }
    for tokens in [ALIVE_TOKENS, ROUTER_ALIVE_TOKENS] {
        let watch = TokenWatch {
            node: Arc::downgrade(node),
            runtime: Handle::current(),
            processes: processes.clone(),
        };
        let changed = move |key: &str, is_present| watch.token_changed(key, is_present);
        session.watch_tokens(tokens, Arc::new(changed)).await?;
    }
    let Some(session) = session.zenoh() else {
        return Ok(());
    };
    let detector = HalfOpenLinkDetector::start(session).await?;
    let repair = repair_half_open_links(Arc::downgrade(node), detector);
    node.tasks
        .spawn(node.shutdown.clone().run_until_cancelled_owned(repair));
    Ok(())
}

/// Reacts to liveliness tokens.
struct TokenWatch {
    node: Weak<MeshNode>,
    runtime: Handle,
    processes: Arc<Mutex<PeerProcesses>>,
}

impl TokenWatch {
    fn token_changed(&self, key: &str, is_present: bool) {
        let Some(own) = self.node.upgrade() else {
            return;
        };
        let Some(ProcessToken { node, inbox, route }) = ProcessToken::parse(key) else {
            return;
        };
        if Some(node) == own.id {
            if inbox != own.inbox.to_string() && is_present {
                *own.route_to_same_id.write() = Some(route);
            }
            return;
        }
        tracing::debug!(host = %node, inbox, ?route, is_present, "the liveliness token of a host changed");
        let mut processes = self.processes.lock(); // locked to the end, so that the directory changes in the same order
        let change = if is_present {
            processes.add_route(node, inbox, route)
        } else {
            processes.remove_route(node, inbox, route)
        };
        match change {
            LivenessChange::Replaced(_) => own.node_lost(node),
            LivenessChange::Disappeared => {
                own.mark_unreachable(node);
                self.fail_unanswered_calls(&own, node);
            }
            // requests that used this route get no reply
            LivenessChange::Rerouted(next) if own.peer_routes.get(node) == route => {
                own.replace_lost_route(node, next);
                self.fail_unanswered_calls(&own, node);
            }
            _ => {}
        }
        if let LivenessChange::Replaced(wake) | LivenessChange::Appeared(wake) = change {
            let monitor = FailureDetector {
                node,
                inbox: inbox.to_owned(),
                wake,
                processes: self.processes.clone(),
            };
            let shutdown = own.shutdown.clone();
            let task = shutdown.run_until_cancelled_owned(monitor.run(self.node.clone()));
            own.tasks.spawn_on(task, &self.runtime);
        }
    }

    /// Fails the calls that wait for `node` now, unless their replies arrive within
    /// [`LAST_REPLIES_WAIT`].
    fn fail_unanswered_calls(&self, own: &Arc<MeshNode>, node: NodeId) {
        let waiting = own.pending_calls.waiting_for(node);
        let own = Arc::downgrade(own);
        self.runtime.spawn(async move {
            tokio::time::sleep(LAST_REPLIES_WAIT).await;
            if let Some(own) = own.upgrade() {
                own.pending_calls.fail(&waiting, &connection_lost(node));
            }
        });
    }
}

/// A process and the route by which its token arrived.
struct ProcessToken<'k> {
    node: NodeId,
    inbox: &'k str,
    route: PeerRoute,
}

impl<'k> ProcessToken<'k> {
    fn parse(key: &'k str) -> Option<Self> {
        if let Some((router, node, inbox)) = parse_router_alive_key(key) {
            return Some(Self {
                node,
                inbox,
                route: PeerRoute::ThroughRouter(router),
            });
        }
        Some(Self {
            node: node_in_key(key)?,
            inbox: inbox_in_key(key)?,
            route: PeerRoute::Direct,
        })
    }
}

//! The processes of other hosts that have a liveliness token, with the routes to each.
//!
//! A restarted host may appear before the token of its old process disappears, so processes are
//! tracked, not hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::Notify;

use crate::routing::peer_routes::PeerRoute;
use oprc_types::id::NodeId;

/// Silent processes that are remembered.
const SILENT_PROCESSES_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct PeerProcesses {
    /// By host and inbox.
    by_node: BTreeMap<NodeId, BTreeMap<String, Process>>,
    /// Inboxes of processes that did not answer on a direct link, even on a new session.
    silent: BTreeSet<String>,
}

#[derive(Default)]
struct Process {
    /// Wakes its monitor.
    wake: Arc<Notify>,
    routes: BTreeSet<PeerRoute>,
}

/// What a changed token means for the host.
#[derive(Debug)]
pub(super) enum LivenessChange {
    None,
    Appeared(Arc<Notify>),
    /// The host has a new process. The old one has gone or soon will.
    Replaced(Arc<Notify>),
    /// One route has gone; this is the best remaining one.
    Rerouted(PeerRoute),
    Disappeared,
}

impl PeerProcesses {
    /// Whether the monitor with `wake` is the current one of a process. A token that returns gets a
    /// new monitor, so that the missed pings of the old link do not count against the new one.
    pub(super) fn is_monitored_by(&self, node: NodeId, inbox: &str, wake: &Arc<Notify>) -> bool {
        self.by_node
            .get(&node)
            .and_then(|processes| processes.get(inbox))
            .is_some_and(|process| Arc::ptr_eq(&process.wake, wake))
    }

    /// The routes to a process, the best one first; empty if it has gone.
    pub(super) fn routes(&self, node: NodeId, inbox: &str) -> Vec<PeerRoute> {
        let process = self
            .by_node
            .get(&node)
            .and_then(|processes| processes.get(inbox));
        process
            .map(|process| process.routes.iter().copied().collect())
            .unwrap_or_default()
    }

    /// Wakes the monitors of a host's processes.
    pub(super) fn wake_monitors(&self, node: NodeId) {
        for process in self
            .by_node
            .get(&node)
            .into_iter()
            .flat_map(BTreeMap::values)
        {
            process.wake.notify_one();
        }
    }

    /// Records a token that arrived by `route`.
    pub(super) fn add_route(
        &mut self,
        node: NodeId,
        inbox: &str,
        route: PeerRoute,
    ) -> LivenessChange {
        let processes = self.by_node.entry(node).or_default();
        if let Some(process) = processes.get_mut(inbox) {
            if process.routes.insert(route) {
                process.wake.notify_one(); // the new route may be better
            }
            return LivenessChange::None;
        }
        let is_first = processes.is_empty();
        let process = Process {
            routes: [route].into(),
            ..Process::default()
        };
        let wake = process.wake.clone();
        processes.insert(inbox.to_owned(), process);
        if is_first {
            LivenessChange::Appeared(wake)
        } else {
            LivenessChange::Replaced(wake)
        }
    }

    /// Records that the token by `route` disappeared.
    pub(super) fn remove_route(
        &mut self,
        node: NodeId,
        inbox: &str,
        route: PeerRoute,
    ) -> LivenessChange {
        let Some(processes) = self.by_node.get_mut(&node) else {
            return LivenessChange::None;
        };
        let Some(process) = processes.get_mut(inbox) else {
            return LivenessChange::None;
        };
        process.routes.remove(&route);
        if let Some(next) = process.routes.first() {
            process.wake.notify_one();
            return LivenessChange::Rerouted(*next);
        }
        processes.remove(inbox);
        if processes.is_empty() {
            self.by_node.remove(&node);
            LivenessChange::Disappeared
        } else {
            LivenessChange::None
        }
    }

    /// Marks a process as silent. Returns false if it was marked already.
    pub(super) fn mark_silent(&mut self, inbox: &str) -> bool {
        if self.silent.len() >= SILENT_PROCESSES_MAX {
            self.silent.clear();
        }
        self.silent.insert(inbox.to_owned())
    }

    pub(super) fn clear_silent(&mut self, inbox: &str) {
        self.silent.remove(inbox);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::key_expressions::RouterId;

    const HOST: NodeId = NodeId(1);
    const DIRECT: PeerRoute = PeerRoute::Direct;
    const ROUTED: PeerRoute = PeerRoute::ThroughRouter(RouterId(7));

    #[test]
    fn restarted_host_stays_alive_when_its_old_process_disappears() {
        let mut processes = PeerProcesses::default();
        assert!(matches!(
            processes.add_route(HOST, "old", DIRECT),
            LivenessChange::Appeared(_)
        ));
        assert!(matches!(
            processes.add_route(HOST, "new", DIRECT),
            LivenessChange::Replaced(_)
        ));
        assert!(matches!(
            processes.remove_route(HOST, "old", DIRECT),
            LivenessChange::None
        ));
        assert_eq!(processes.routes(HOST, "new"), [DIRECT]);
        assert!(processes.routes(HOST, "old").is_empty());
        assert!(matches!(
            processes.remove_route(HOST, "new", DIRECT),
            LivenessChange::Disappeared
        ));
        assert!(matches!(
            processes.add_route(HOST, "new", DIRECT),
            LivenessChange::Appeared(_)
        ));
    }

    #[test]
    fn monitor_ends_with_its_token_even_if_that_returns() {
        let mut processes = PeerProcesses::default();
        let LivenessChange::Appeared(wake) = processes.add_route(HOST, "one", DIRECT) else {
            panic!("the host is new");
        };
        assert!(processes.is_monitored_by(HOST, "one", &wake));
        processes.remove_route(HOST, "one", DIRECT);
        processes.add_route(HOST, "one", DIRECT);
        assert!(!processes.is_monitored_by(HOST, "one", &wake));
    }

    #[test]
    fn repeated_and_unknown_tokens_change_nothing() {
        let mut processes = PeerProcesses::default();
        assert!(matches!(
            processes.remove_route(HOST, "unknown", DIRECT),
            LivenessChange::None
        ));
        assert!(matches!(
            processes.add_route(HOST, "one", DIRECT),
            LivenessChange::Appeared(_)
        ));
        assert!(matches!(
            processes.add_route(HOST, "one", DIRECT),
            LivenessChange::None
        ));
    }

    #[test]
    fn process_disappears_with_its_last_route() {
        let mut processes = PeerProcesses::default();
        assert!(matches!(
            processes.add_route(HOST, "one", ROUTED),
            LivenessChange::Appeared(_)
        ));
        assert!(matches!(
            processes.add_route(HOST, "one", DIRECT),
            LivenessChange::None
        ));
        assert_eq!(processes.routes(HOST, "one"), [DIRECT, ROUTED]);
        assert!(matches!(
            processes.remove_route(HOST, "one", DIRECT),
            LivenessChange::Rerouted(ROUTED)
        ));
        assert!(matches!(
            processes.remove_route(HOST, "one", ROUTED),
            LivenessChange::Disappeared
        ));
        assert!(processes.routes(HOST, "one").is_empty());
    }
}

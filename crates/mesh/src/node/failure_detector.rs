//! Checks whether a process answers, and reads its catalog.
//!
//! Each process with a liveliness token has a task that pings it. Only a process that answers makes
//! its host count as alive: Zenoh may report a process before it has a route to it, and drops
//! messages until then. It may also fail to report that a process has gone.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::mesh_node::{CatalogSource, MeshNode};
use super::peer_processes::PeerProcesses;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::half_open_links::{CHECK_INTERVAL, HalfOpenLinkDetector};
use oprc_types::Backoff;
use oprc_types::id::NodeId;

/// How long a ping waits for its answer. The time doubles with each failure, and is the longest one
/// once the host has answered. A host that stops answering is lost after one pause and
/// [`MISSED_PINGS_MAX`] such pings, which is 4.5 s. That leaves time for a detour within the 5 s
/// after which writes must go on.
const PING_TIMEOUT: Backoff = Backoff::from_millis(250, 1_750);
/// A host counts as sick from this age of a ping until it answers one. This is well above the
/// longest round trip that a cluster supports.
const PING_OVERDUE: Duration = Duration::from_millis(750);
/// The pause between pings of a process that answers.
const PING_INTERVAL_MS: u64 = 1_000;
/// The same while this process waits for its first catalog, without which it cannot serve.
const FIRST_CATALOG_INTERVAL_MS: u64 = 100;
/// How often the catalog is read without an announcement, in case one was lost.
const CATALOG_INTERVAL_MS: u64 = 5_000;
/// How long a read of the catalog may take. The time doubles after each timeout: otherwise a large
/// change would never pass a slow link, and no revocation after it.
const CATALOG_TIMEOUT: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_mins(1));
/// Failed pings in a row after which the host counts as lost, even if its token exists.
const MISSED_PINGS_MAX: u32 = 2;
/// How long a direct link may be silent although the token exists, if this process reaches no
/// leader. Then the session is replaced. This is longer than Zenoh takes to notice a broken link.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The same for a process that is or reaches a leader. A new session interrupts all its links, so
/// it is the last resort: the silent process may only be slow or stuck, and if the link is
/// half-open, the other end notices that first.
const SILENCE_WITH_LEADER_MAX: Duration = Duration::from_mins(2);

/// Monitors one process of another host until its token disappears.
pub(super) struct FailureDetector {
    pub(super) node: NodeId,
    pub(super) inbox: String,
    /// Notified when the process announces a newer catalog or has another route.
    pub(super) wake: Arc<Notify>,
    pub(super) processes: Arc<Mutex<PeerProcesses>>,
}

/// The result of pinging a process by all its routes.
struct PingResult {
    answered_by: Option<PeerRoute>,
    /// There is a direct route, and it did not answer.
    direct_failed: bool,
    /// The deadline of the last ping.
    deadline: Instant,
}

impl FailureDetector {
    pub(super) async fn run(self, own: Weak<MeshNode>) {
        let mut ping_timeout = PING_TIMEOUT.delay(0);
        let mut missed_pings = 0;
        let mut catalog_read: Option<Instant> = None;
        let mut catalog_timeouts = 0;
        let mut silent_since = None;
        let mut is_foreign = false;
        loop {
            let Some(own) = own.upgrade() else { return };
            let ping = self.ping(&own, ping_timeout).await;
            missed_pings = if ping.answered_by.is_some() {
                0
            } else {
                missed_pings + 1
            };
            tracing::trace!(host = %self.node, route = ?ping.answered_by, missed_pings, "pinged a host");
            if !self.update_directory(&own, missed_pings) {
                return;
            }
            silent_since = ping
                .direct_failed
                .then(|| silent_since.unwrap_or_else(Instant::now));
            if self.needs_new_session(&own, silent_since, ping.answered_by) {
                tracing::warn!(host = %self.node, "a host has a liveliness token but its link is silent: renewing the mesh session");
                renew_session(&own);
            }
            if ping.answered_by.is_some() {
                ping_timeout = PING_TIMEOUT.max();
                let interval = Duration::from_millis(CATALOG_INTERVAL_MS);
                if catalog_read.is_none_or(|read| read.elapsed() >= interval) {
                    let source = self.read_catalog(&own, &mut catalog_timeouts).await;
                    let is_final = matches!(
                        source,
                        CatalogSource::OwnCluster | CatalogSource::OtherCluster
                    );
                    catalog_read = is_final.then(Instant::now);
                    if source == CatalogSource::OtherCluster
                        && !std::mem::replace(&mut is_foreign, true)
                    {
                        tracing::warn!(
                            host = %self.node, own_cluster = %format!("{:016x}", own.directory.cluster()),
                            "a host of another cluster is on this mesh: give each cluster its own --cluster name"
                        );
                    }
                    // Hosts go on, because they tell it that it is on the wrong mesh.
                    if is_foreign && own.id.is_none() {
                        return own.node_lost(self.node);
                    }
                }
                let has_catalog = catalog_read.is_some() || own.directory.catalog().revision > 0;
                let pause_ms = if has_catalog {
                    PING_INTERVAL_MS
                } else {
                    FIRST_CATALOG_INTERVAL_MS
                };
                drop(own);
                if timeout(Duration::from_millis(pause_ms), self.wake.notified())
                    .await
                    .is_ok()
                {
                    catalog_read = None;
                }
            } else {
                ping_timeout = ping_timeout.max(PING_TIMEOUT.delay(missed_pings));
                drop(own);
                sleep_until(ping.deadline).await; // the ping may have failed at once
            }
        }
    }

    /// Reads the catalog. `timeouts` counts the reads that have timed out since the last response.
    async fn read_catalog(&self, own: &MeshNode, timeouts: &mut u32) -> CatalogSource {
        let timeout = CATALOG_TIMEOUT.delay(*timeouts);
        let deadline = Instant::now() + timeout;
        let source = own.read_catalog_from(self.node, None, deadline).await;
        if source != CatalogSource::Silent {
            *timeouts = 0;
        } else if Instant::now() >= deadline {
            if *timeouts > 0 {
                tracing::warn!(host = %self.node, ?timeout, "reading the catalog times out: keys and classes may be out of date");
            }
            *timeouts += 1;
        }
        source
    }

    /// Pings the process by each route, the best one first, until it answers. That route is used
    /// from then on.
    async fn ping(&self, own: &MeshNode, ping_time: Duration) -> PingResult {
        let routes = self.processes.lock().routes(self.node, &self.inbox);
        let mut result = PingResult {
            answered_by: None,
            direct_failed: false,
            deadline: Instant::now(),
        };
        for route in routes {
            result.deadline = Instant::now() + ping_time;
            if self.ping_by(own, route, result.deadline).await {
                let processes = self.processes.lock(); // locked, so that the route cannot disappear meanwhile
                if processes.routes(self.node, &self.inbox).contains(&route)
                    && own.peer_routes.set(self.node, route)
                {
                    tracing::info!(host = %self.node, ?route, "the route to a host changed");
                }
                result.answered_by = Some(route);
                break;
            }
            result.direct_failed |= route == PeerRoute::Direct;
        }
        result
    }

    /// Pings the process by one route, and tells the directory while the answer is overdue.
    async fn ping_by(&self, own: &MeshNode, route: PeerRoute, deadline: Instant) -> bool {
        let mut ping = pin!(own.ping(route, self.node, deadline));
        let has_answered = if let Ok(has_answered) = timeout(PING_OVERDUE, &mut ping).await {
            has_answered
        } else {
            own.directory.set_silent(self.node, true);
            ping.await
        };
        if has_answered {
            own.directory.set_silent(self.node, false);
        }
        has_answered
    }

    /// Updates the live hosts after a ping. Returns false if the token has disappeared since this
    /// monitor began.
    fn update_directory(&self, own: &MeshNode, missed_pings: u32) -> bool {
        let processes = self.processes.lock(); // locked, so that the process cannot disappear meanwhile
        if !processes.is_monitored_by(self.node, &self.inbox, &self.wake) {
            return false;
        }
        if missed_pings == 0 {
            own.directory.add_live_node(self.node);
        } else if missed_pings >= MISSED_PINGS_MAX && own.directory.is_alive(self.node) {
            tracing::warn!(host = %self.node, "a host has a liveliness token but does not answer");
            own.node_lost(self.node);
        }
        true
    }

    /// Whether the direct link was silent for too long. Returns true once per process until it
    /// answers again: if a new session does not help, the process itself hangs.
    fn needs_new_session(
        &self,
        own: &MeshNode,
        silent_since: Option<Instant>,
        answered_by: Option<PeerRoute>,
    ) -> bool {
        let mut processes = self.processes.lock();
        if answered_by == Some(PeerRoute::Direct) {
            processes.clear_silent(&self.inbox);
        }
        let silence_max = if own.directory.has_live_leader() {
            SILENCE_WITH_LEADER_MAX
        } else {
            SILENCE_MAX
        };
        let is_silent = silent_since.is_some_and(|since| since.elapsed() >= silence_max);
        is_silent && processes.mark_silent(&self.inbox)
    }
}

/// Replaces the session whenever `detector` finds a half-open link.
pub(super) async fn repair_half_open_links(
    own: Weak<MeshNode>,
    mut detector: HalfOpenLinkDetector,
) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let Some(own) = own.upgrade() else { return };
        let Some(session) = own.zenoh() else { return };
        let generation = session.generation();
        if detector.check(session).await {
            tracing::warn!(
                "a process is connected but has no liveliness token: renewing the mesh session"
            );
            session.renew(generation).await;
        }
    }
}

/// Replaces the session, because both ends of a link disagree about it; see [`MeshSession`].
///
/// [`MeshSession`]: crate::transport::session::MeshSession
fn renew_session(own: &Arc<MeshNode>) {
    let Some(session) = own.zenoh() else { return };
    let generation = session.generation();
    let shutdown = own.shutdown.clone();
    let task_node = own.clone();
    let renew = async move {
        if let Some(session) = task_node.zenoh() {
            session.renew(generation).await;
        }
    };
    own.tasks.spawn(shutdown.run_until_cancelled_owned(renew));
}

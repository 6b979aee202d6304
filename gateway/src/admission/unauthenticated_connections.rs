//! Decides which unauthenticated connection a full gateway can evict.
//!
//! A new connection has a grace period, because the connections of a burst would otherwise evict each other. But the listener
//! accepts nothing while it waits for the end of that period, so a flood would fill the backlog. The outcome tells the two apart:
//! the connections of a burst authenticate, and those of a flood do not. During a flood, the address with the most
//! unauthenticated connections gets almost no grace.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::AbortHandle;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::unauthenticated_waits::{WaitingPlace, WaitingRoom};
use crate::http::client_address::ClientSource;

/// Time for the handshake and the first request.
const GRACE: Duration = Duration::from_secs(1);
/// Time to read a request that has already arrived. With 1,024 places, it permits 40,000 evictions a second.
const FLOOD_GRACE: Duration = Duration::from_millis(25);
/// More wasted seconds than this are a flood. About 50 places that are always wasted reach it.
const FLOOD_WASTE_S: f64 = 64.0;

/// The connections that have had no authenticated request.
pub(crate) struct UnauthenticatedConnections {
    room: Arc<WaitingRoom>,
    waste: Mutex<Waste>,
}

/// The grace that connections have used without authenticating, minus the grace that others have used with success.
///
/// It counts time, so that short health checks add almost nothing. A connection counts also if its client closes it.
struct Waste {
    seconds: f64,
    updated: Instant,
}

/// An unauthenticated connection. Dropping it records its outcome.
pub(crate) struct UnauthenticatedConnection<'a> {
    waste: &'a Mutex<Waste>,
    start: Instant,
    is_authenticated: bool,
    _place: WaitingPlace,
}

impl UnauthenticatedConnections {
    pub(crate) fn new(sockets_max: usize) -> Self {
        Self {
            room: WaitingRoom::new(sockets_max),
            waste: Mutex::new(Waste {
                seconds: 0.0,
                updated: Instant::now(),
            }),
        }
    }

    /// Registers a new connection from `peer`. An eviction calls `abort`.
    pub(crate) fn enter(
        &self,
        peer: SocketAddr,
        abort: AbortHandle,
    ) -> UnauthenticatedConnection<'_> {
        UnauthenticatedConnection {
            waste: &self.waste,
            start: Instant::now(),
            is_authenticated: false,
            _place: self.room.enter(ClientSource::of_peer(peer), abort),
        }
    }

    /// Evicts a connection whose grace period has ended at `now`, and returns whether there was one.
    pub(crate) fn evict_one(&self, now: Instant) -> bool {
        let is_flood = self.waste.lock().seconds_at(now) > FLOOD_WASTE_S;
        let grace = if is_flood { FLOOD_GRACE } else { GRACE };
        self.room
            .end_wait_of_largest_source(|start| start + grace <= now)
            || self.room.end_longest_wait(|start| start + GRACE <= now)
    }
}

impl UnauthenticatedConnection<'_> {
    /// Records that the connection is authenticated, which ends its registration.
    pub(crate) fn authenticated(mut self) {
        self.is_authenticated = true;
        drop(self);
    }
}

impl Drop for UnauthenticatedConnection<'_> {
    fn drop(&mut self) {
        let used = self.start.elapsed();
        self.waste
            .lock()
            .record(used, self.is_authenticated, Instant::now());
    }
}

impl Waste {
    /// The waste halves each second.
    fn seconds_at(&self, now: Instant) -> f64 {
        self.seconds / now.duration_since(self.updated).as_secs_f64().exp2()
    }

    fn record(&mut self, used: Duration, is_authenticated: bool, now: Instant) {
        let used_s = used.min(GRACE).as_secs_f64();
        let change_s = if is_authenticated { -used_s } else { used_s };
        self.seconds = (self.seconds_at(now) + change_s).max(0.0);
        self.updated = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(
        connections: &UnauthenticatedConnections,
        host: u8,
        port: u16,
    ) -> (UnauthenticatedConnection<'_>, AbortHandle) {
        let (abort, _) = AbortHandle::new_pair();
        let peer = SocketAddr::from(([192, 0, 2, host], port));
        (connections.enter(peer, abort.clone()), abort)
    }

    /// Records the outcomes of connections that have used their whole grace period until `now`.
    fn record(
        connections: &UnauthenticatedConnections,
        count: u32,
        is_authenticated: bool,
        now: Instant,
    ) {
        for _ in 0..count {
            connections
                .waste
                .lock()
                .record(GRACE, is_authenticated, now);
        }
    }

    #[test]
    fn flood_shortens_the_grace_of_the_address_with_the_most_connections() {
        let connections = UnauthenticatedConnections::new(1_024);
        let before = Instant::now();
        let open = [(1, 1), (2, 1), (2, 2)].map(|(host, port)| connect(&connections, host, port));
        let now = Instant::now() + FLOOD_GRACE;
        record(&connections, 65, false, now);
        assert!(!connections.evict_one(before));
        assert!(connections.evict_one(now));
        let evicted = open.each_ref().map(|(_, abort)| abort.is_aborted());
        assert_eq!(evicted, [false, true, false]);
    }

    #[test]
    fn burst_keeps_its_grace_without_a_flood() {
        for (failures, successes) in [(64, 0), (500, 500)] {
            let connections = UnauthenticatedConnections::new(1_024);
            let now = Instant::now() + GRACE / 2;
            let _burst = [1, 2].map(|port| connect(&connections, 1, port));
            record(&connections, failures, false, now);
            record(&connections, successes, true, now);
            assert!(!connections.evict_one(now));
            assert!(connections.evict_one(Instant::now() + GRACE));
        }
    }

    #[test]
    fn flood_is_forgotten_after_a_few_seconds() {
        let connections = UnauthenticatedConnections::new(1_024);
        let now = Instant::now();
        record(&connections, 1_000, false, now);
        let waste = connections.waste.lock();
        assert!(waste.seconds_at(now + GRACE) > FLOOD_WASTE_S);
        assert!(waste.seconds_at(now + 5 * GRACE) < FLOOD_WASTE_S);
    }

    #[test]
    fn only_a_connection_that_ends_unauthenticated_adds_waste() {
        let connections = UnauthenticatedConnections::new(1_024);
        let open = || {
            let (mut connection, _) = connect(&connections, 1, 1);
            connection.start -= GRACE;
            connection
        };
        open().authenticated();
        assert!(connections.waste.lock().seconds < 0.5);
        drop(open());
        assert!(connections.waste.lock().seconds > 0.5);
    }
}

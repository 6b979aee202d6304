//! Chooses the connection that a full gateway closes for a new one. Connections without an authenticated request go first,
//! even busy ones. Otherwise a client without a key could hold all places with health checks or unfinished TLS handshakes.
//! Callers with a key evict each other's connections by the rules of [`crate::http::connection_places`].

use std::future::pending;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout};

use crate::http::connection_places::PlaceClaim;
use crate::shared_state::GatewayState;

/// Interval at which a waiting connection looks for an unauthenticated one whose grace period has ended.
const RETRY_MS: u64 = 10;
/// Time for the requests of a connection that has lost its place. It occupies a spare place meanwhile, so this is short.
const CLOSE_MS: u64 = 1_000;

/// Returns the permit of a new connection; `None` if `permits` is closed. If none is free, it evicts an unauthenticated
/// connection. Otherwise it evicts the one that has been idle longest, or the next that qualifies.
pub(super) async fn acquire_permit(
    permits: &Arc<Semaphore>,
    state: &GatewayState,
) -> Option<OwnedSemaphorePermit> {
    if let Ok(permit) = permits.clone().try_acquire_owned() {
        return Some(permit);
    }
    let mut has_notified_idle = false;
    let permit = loop {
        if !state.unauthenticated_connections.evict_one(Instant::now()) && !has_notified_idle {
            state.evictions.notify_one();
            has_notified_idle = true;
        }
        let acquire = permits.clone().acquire_owned();
        if let Ok(permit) = timeout(Duration::from_millis(RETRY_MS), acquire).await {
            break permit.ok();
        }
    };
    // if another connection has closed, take the notification back: no idle one needs to be evicted
    pin!(state.evictions.notified()).enable();
    permit
}

/// Waits until a connection from `peer` has to be aborted for another one, even if it is busy. Returns the reason.
pub(super) async fn evicted(
    state: &GatewayState,
    peer: SocketAddr,
    claim: &PlaceClaim,
) -> &'static str {
    if is_evicted_unauthenticated(state, peer, claim).await {
        return "it is unauthenticated, and a new one needs its place";
    }
    claim.lost().cancelled().await;
    sleep(Duration::from_millis(CLOSE_MS)).await;
    "it has lost its place to another caller"
}

/// Waits until an unauthenticated connection has to make room. Returns false if it is authenticated first.
async fn is_evicted_unauthenticated(
    state: &GatewayState,
    peer: SocketAddr,
    claim: &PlaceClaim,
) -> bool {
    let (abort, registration) = AbortHandle::new_pair();
    let connection = state.unauthenticated_connections.enter(peer, abort);
    let eviction = Abortable::new(pending::<()>(), registration);
    claim.run_until_authenticated(eviction).await;
    // it can be authenticated just after its eviction; the listener then evicts another one
    if !claim.is_authenticated() {
        return true;
    }
    connection.authenticated();
    false
}

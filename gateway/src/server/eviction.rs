//! Chooses the connection that a full gateway closes for a new one. Connections without an authenticated request go first,
//! even busy ones. Otherwise a client without a key could hold all places with health checks or unfinished TLS handshakes.
//! Callers with a key evict each other's connections by the rules of [`crate::http::connection_places`].

use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use tokio::time::sleep;

use crate::http::connection_places::PlaceClaim;
use crate::shared_state::GatewayState;

/// Time for the handshake and the first request. Without it, the connections of a burst would evict each other.
const GRACE_MS: u64 = 1_000;
/// Time for the requests of a connection that has lost its place. It occupies a spare place meanwhile, so this is short.
const CLOSE_MS: u64 = 1_000;

/// Evicts the oldest unauthenticated connection; otherwise the one that has been idle longest, or the next that qualifies.
pub(super) fn evict_one(state: &GatewayState) {
    if !state.unauthenticated_connections.end_longest_wait() {
        state.evictions.notify_one();
    }
}

/// Waits until a connection has to be aborted for another one, even if it is busy. Returns the reason.
pub(super) async fn evicted(state: &GatewayState, claim: &PlaceClaim) -> &'static str {
    if is_evicted_unauthenticated(state, claim).await {
        return "it is unauthenticated, and a new one needs its place";
    }
    claim.lost().cancelled().await;
    sleep(Duration::from_millis(CLOSE_MS)).await;
    "it has lost its place to another caller"
}

/// Waits until an unauthenticated connection has to make room. Returns false if it is authenticated first.
async fn is_evicted_unauthenticated(state: &GatewayState, claim: &PlaceClaim) -> bool {
    let grace = sleep(Duration::from_millis(GRACE_MS));
    if claim.run_until_authenticated(grace).await.is_some() {
        let (abort, registration) = AbortHandle::new_pair();
        let place = state.unauthenticated_connections.enter(abort.clone());
        // a new connection may already wait, because none qualified when it arrived
        let notified = claim.run_until_authenticated(state.evictions.notified());
        let result = Abortable::new(notified, registration).await;
        drop(place);
        if !claim.is_authenticated() {
            return true;
        }
        if abort.is_aborted() || result == Ok(Some(())) {
            evict_one(state); // it was authenticated just in time: evict another one
        }
    }
    false
}

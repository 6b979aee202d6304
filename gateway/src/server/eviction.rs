//! Chooses the connection that a full gateway closes for a new one. Connections without an authenticated request go first,
//! even busy ones. Otherwise a client without a key could hold all places with health checks or unfinished TLS handshakes.

use std::future::pending;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable};
use tokio::time::sleep;

use crate::http::authentication_flag::AuthenticationFlag;
use crate::shared_state::GatewayState;

/// Time for the handshake and the first request. Without it, the connections of a burst would evict each other.
const GRACE_MS: u64 = 1_000;

/// Evicts the oldest unauthenticated connection; otherwise the one that has been idle longest, or the next that qualifies.
pub(super) fn evict_one(state: &GatewayState) {
    if !state.unauthenticated_connections.end_longest_wait() {
        state.evictions.notify_one();
    }
}

/// Waits until an unauthenticated connection has to make room; forever once `flag` is set.
pub(super) async fn evicted_unauthenticated(state: &GatewayState, flag: &AuthenticationFlag) {
    let grace = sleep(Duration::from_millis(GRACE_MS));
    if flag.run_until_set(grace).await.is_some() {
        let (abort, registration) = AbortHandle::new_pair();
        let place = state.unauthenticated_connections.enter(abort.clone());
        // a new connection may already wait, because none qualified when it arrived
        let notified = flag.run_until_set(state.evictions.notified());
        let result = Abortable::new(notified, registration).await;
        drop(place);
        if !flag.is_set() {
            return;
        }
        if abort.is_aborted() || result == Ok(Some(())) {
            evict_one(state); // it was authenticated just in time: evict another one
        }
    }
    pending::<()>().await;
}

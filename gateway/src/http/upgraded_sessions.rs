//! Sessions that continue on a connection after HTTP, such as a WebSocket. The connection keeps its place until they
//! end, and shutdown waits for them like for requests.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::http::counted_io::ByteCounts;

/// The sessions of one connection.
#[derive(Debug, Clone)]
pub(crate) struct UpgradedSessions {
    sessions: TaskTracker,
    /// Ends the sessions at once when cancelled.
    abort: CancellationToken,
    place_lost: CancellationToken,
    byte_counts: Arc<ByteCounts>,
}

/// A session that begins when the client has received the response to its handshake.
pub(crate) struct UpgradedSession {
    abort: CancellationToken,
    /// Cancelled when the connection has lost its place. The session then has to close it.
    pub(crate) place_lost: CancellationToken,
    /// What the connection has read and written.
    pub(crate) byte_counts: Arc<ByteCounts>,
    _token: TaskTrackerToken,
}

impl UpgradedSessions {
    pub(crate) fn new(
        abort: CancellationToken,
        place_lost: CancellationToken,
        byte_counts: Arc<ByteCounts>,
    ) -> Self {
        Self {
            sessions: TaskTracker::new(),
            abort,
            place_lost,
            byte_counts,
        }
    }

    /// Adds a session. It counts until the returned value is dropped.
    pub(crate) fn begin(&self) -> UpgradedSession {
        UpgradedSession {
            abort: self.abort.clone(),
            place_lost: self.place_lost.clone(),
            byte_counts: self.byte_counts.clone(),
            _token: self.sessions.token(),
        }
    }

    /// Waits until all sessions have ended.
    pub(crate) async fn ended(&self) {
        self.sessions.close();
        self.sessions.wait().await;
    }
}

impl UpgradedSession {
    /// Runs the session until it ends, or the gateway closes all connections.
    pub(crate) async fn run(self, session: impl Future<Output = ()>) {
        self.abort.run_until_cancelled(session).await;
    }
}

//! Detects a link that this session has lost and opened again, while the other end has kept it.
//!
//! The other end then does not repeat its declarations; see [`MeshSession`]. So each host and
//! gateway has a token with its Zenoh id. A link is split if it leads to a session whose token has
//! disappeared. Pings do not find all such links: this process pings no host without a token, and
//! the pings of the other end can succeed.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use zenoh::sample::{Sample, SampleKind};
use zenoh::{Session, Wait as _};

use super::key_expressions::{SESSION_TOKENS, session_key};
use super::session::{Declaration, MeshSession};
use crate::error::MeshError;

pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Checks in a row that must find a link without its token. The other end may notice the split
/// sooner by its pings. Its renewal then repairs its links to all processes.
const CHECKS: u32 = 12;
/// Most lost sessions have ended, and never return.
const LOST_SESSIONS_MAX: usize = 1_024;

/// Watches the links of one process.
pub(crate) struct HalfOpenLinkDetector {
    lost: LostSessions,
    /// How many checks in a row have found a link to each lost session.
    checks: HashMap<String, u32>,
}

/// The sessions whose tokens have disappeared.
#[derive(Clone, Default)]
struct LostSessions {
    /// Their keys, the oldest first.
    keys: Arc<Mutex<VecDeque<String>>>,
}

impl HalfOpenLinkDetector {
    /// Begins to watch the tokens of other sessions.
    pub(crate) async fn start(session: &MeshSession) -> Result<Self, MeshError> {
        let lost = LostSessions::default();
        let shared = lost.clone();
        let declare = move |session| shared.clone().subscribe(session).boxed();
        session.declare(Box::new(declare)).await?;
        let checks = HashMap::new();
        Ok(Self { lost, checks })
    }

    /// Returns whether a link of `session` is split. Call it every [`CHECK_INTERVAL`].
    pub(crate) async fn check(&mut self, session: &MeshSession) -> bool {
        let linked = self.lost.linked_to(session.session()).await;
        self.checks.retain(|key, _| linked.contains(key));
        for key in linked {
            *self.checks.entry(key).or_default() += 1;
        }
        self.checks.values().any(|checks| *checks >= CHECKS)
    }
}

impl LostSessions {
    async fn subscribe(self, session: Session) -> Result<Declaration, MeshError> {
        let error = |source| MeshError::Declare {
            key: SESSION_TOKENS.into(),
            source,
        };
        self.keys.lock().clear();
        let record = move |sample: Sample| self.record(sample.key_expr().as_str(), sample.kind());
        let liveliness = session.liveliness();
        let subscriber = liveliness.declare_subscriber(SESSION_TOKENS);
        let subscriber = subscriber.history(true).callback(record).await;
        Ok(Box::new(subscriber.map_err(error)?))
    }

    fn record(&self, key: &str, kind: SampleKind) {
        let mut keys = self.keys.lock();
        keys.retain(|lost| lost != key);
        if kind == SampleKind::Delete {
            if keys.len() == LOST_SESSIONS_MAX {
                keys.pop_front();
            }
            keys.push_back(key.to_owned());
        }
    }

    /// The lost sessions to which `session` has a link.
    async fn linked_to(&self, session: Session) -> Vec<String> {
        if self.keys.lock().is_empty() {
            return Vec::new();
        }
        // Zenoh blocks its thread for this
        let peers = move || session.info().peers_zid().wait().map(session_key).collect();
        let mut linked: Vec<_> = spawn_blocking(peers).await.unwrap_or_default();
        let keys = self.keys.lock();
        linked.retain(|key| keys.contains(key));
        linked
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_lost_sessions_are_kept_until_they_return() {
        let lost = LostSessions::default();
        let delete = |n: usize| lost.record(&n.to_string(), SampleKind::Delete);
        (0..LOST_SESSIONS_MAX).for_each(delete);
        assert_eq!(lost.keys.lock()[0], "0");
        delete(LOST_SESSIONS_MAX);
        assert_eq!(lost.keys.lock()[0], "1");
        lost.record("1", SampleKind::Put);
        assert_eq!(lost.keys.lock()[0], "2");
    }
}

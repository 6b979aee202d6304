//! Replacing a voter of the catalog: the new one needs all components first, and the old one must
//! stay until then.

use std::time::Duration;

use oprc_types::catalog::NodeState;
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use tokio::time::{Instant, sleep};

use super::client::Catalog;

/// Time for a new voter to fetch one component.
const FETCH_TIME_MAX: Duration = Duration::from_mins(1);
/// An attempt begins no fetch after this time, because other changes of the members wait for it.
/// The next one continues.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(30);
/// How long the removal of a host waits for its replacement.
const REPLACEMENT_WAIT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

impl Catalog {
    /// Makes sure that a host has the components of all classes. Each voter of the catalog must
    /// have them, so that any majority of the voters can provide a component.
    ///
    /// # Errors
    /// The host does not have all of them yet.
    pub(crate) async fn replicate_components(&self, node: NodeId) -> Result<(), Problem> {
        let end = Instant::now() + ATTEMPT_TIME_MAX;
        let mut missing = self.components();
        if let Some(replicated) = self.replicated.lock().get_mut(&node) {
            replicated.retain(|digest| missing.remove(digest));
        }
        for digest in missing {
            let now = Instant::now();
            if now >= end {
                let detail = format!("host {node} is still fetching components");
                return Err(Problem::new(Code::Deadline, detail));
            }
            self.peers
                .replicate_component(node, digest.clone(), now + FETCH_TIME_MAX)
                .await?;
            self.replicated.lock().entry(node).or_default().push(digest);
        }
        self.replicated.lock().remove(&node);
        Ok(())
    }

    /// Waits while only its vote keeps a drained host from being removed. The catalog's own content
    /// does not name the voters, so the command cannot check this.
    ///
    /// # Errors
    /// `conflict` if it is still a voter after [`REPLACEMENT_WAIT`].
    pub(super) async fn wait_until_replaced(&self, node: NodeId) -> Result<(), Problem> {
        let deadline = Instant::now() + REPLACEMENT_WAIT;
        // a lost host does not vote anyway
        let is_alive = || node == self.peers.me() || self.peers.others().contains(&node);
        let is_voter = || self.group.members().voters.contains(&node.0);
        while self.is_drained(node) && is_voter() && is_alive() {
            if Instant::now() >= deadline {
                return Err(
                    Problem::new(Code::Conflict, "it is still a voter of the catalog")
                        .hint("try again later: its replacement first fetches all components"),
                );
            }
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    fn is_drained(&self, node: NodeId) -> bool {
        let view = self.view();
        let mut nodes = view.nodes.iter();
        let mut partitions = view.partitions();
        nodes.any(|known| known.id == node.0 && known.state() == NodeState::Draining)
            && !partitions.any(|info| info.founded && info.may_have_replica(node))
    }
}

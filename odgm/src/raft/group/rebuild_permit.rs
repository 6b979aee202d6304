//! The leader's part in the rebuild of a damaged host: see `recovery/storage_faults.rs`.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_types::wire::RebuildPermit;
use tokio::sync::oneshot;

use super::handle::Group;
use crate::raft::types::Command;

impl Group {
    /// Commits an entry, and waits without a timeout until a majority without `node` has stored it.
    /// Returns `None` if this replica does not lead or is damaged itself, or if there is no such
    /// majority.
    pub(crate) async fn permit_rebuild(self: &Arc<Self>, node: u64) -> Option<RebuildPermit> {
        let status = self.watch_leader().status();
        let (term, leader) = status.leading_term.zip(status.leader)?;
        if self.poison().damage().is_some() || !self.is_stored_without(node, 0) {
            return None;
        }
        let (sender, applied) = oneshot::channel();
        let done = move |result| drop(sender.send(result));
        self.propose(Command::Noop, done).await.ok()?;
        applied.await.ok()?.ok()?;
        let last = self.state().applied().ok()?.last_applied;
        let index = last.filter(|last| last.term == term)?.index;
        let mut progress = self.raft().data_metrics();
        while !self.is_stored_without(node, index) {
            progress.changed().await.ok()?;
        }
        // This fails only if there is no progress to revert: `node` is no member, or this replica
        // no longer leads.
        let _ = self.raft().trigger().allow_next_revert(&node, true).await;
        Some(RebuildPermit {
            group: self.id(),
            leader,
            term,
            index,
        })
    }

    /// Whether the voters other than `node` that have the entry `index` are a majority.
    fn is_stored_without(&self, node: u64, index: u64) -> bool {
        let members = self.members();
        let progress = self.progress();
        let has_entry = |voter: &&u64| **voter != node && progress.get(voter) >= Some(&index);
        !members.joint && members.voters.iter().filter(has_entry).count() > members.voters.len() / 2
    }

    /// Whether this replica lacks entries that an earlier one on this host may have acknowledged.
    pub(crate) fn is_behind_tombstone(&self) -> bool {
        self.log().is_behind_tombstone()
    }
}

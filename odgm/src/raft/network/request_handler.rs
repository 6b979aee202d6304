//! Handles the requests that other hosts send to one group's replica here.

use std::sync::Arc;
use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_types::catalog::CATALOG_GROUP;
use tokio::time::Instant;

use crate::raft::apply::EntryApplier;
use crate::raft::leadership::{Elections, Hibernation, Staleness};
use crate::raft::rpc::{
    Append, Appended, Ballot, Body, DISK_FULL, HostHeartbeats, PartBuffer, UNKNOWN_REQUEST,
    rpc_conversion,
};
use crate::raft::snapshots::SnapshotReceiver;
use crate::raft::types::TypeConfig;
use crate::records::LogIdRecord;
use crate::storage::ReplicaState;
use crate::storage::failure_latch::Poison;

/// One replica, as other hosts see it.
pub(crate) struct RequestHandler {
    pub(crate) raft: Raft<TypeConfig, EntryApplier>,
    pub(crate) poison: Poison,
    pub(crate) snapshot_receiver: SnapshotReceiver,
    pub(crate) parts: PartBuffer,
    pub(crate) staleness: Arc<Staleness>,
    pub(crate) heartbeats: Arc<HostHeartbeats>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) hibernation: Arc<Hibernation>,
    pub(crate) state: Arc<ReplicaState>,
    /// The last entry of an earlier replica that this host has destroyed. That replica may have
    /// acknowledged entries, so a candidate whose log ends before this one gets no vote.
    pub(crate) last_destroyed: Option<LogIdRecord>,
}

impl RequestHandler {
    /// Processes a request and returns the response, or why it is refused. The first poll hands the
    /// request to the group, so requests that are polled one after the other keep their order.
    pub(crate) async fn handle(&self, from: u64, body: Body) -> Result<Body, String> {
        self.poison.check().map_err(text)?;
        if let Body::Sleep(sleep) = &body {
            return self.hibernation.sleep_if_current(sleep).map(Body::Done);
        }
        let was_hibernating = self.hibernation.wake();
        match body {
            // Its leader may be alive and hibernate too. The candidate's request wakes the leader,
            // which then sends heartbeats.
            Body::Vote(Ballot {
                transfer_from: None,
                ..
            })
            | Body::PreVote(_)
                if was_hibernating =>
            {
                Err("the replica was hibernating and waits for its leader first".to_owned())
            }
            Body::Chunk(_) if !self.has_space() => Err(DISK_FULL.to_owned()),
            Body::Append(append) => self.append(append).await,
            Body::Part(part) => self
                .parts
                .add(from, &part, self.has_space())
                .map(Body::Received),
            Body::AppendParts(parts) => self.append(self.parts.take(from, parts)?).await,
            Body::Vote(ballot) => self.vote(false, &ballot).await,
            Body::PreVote(ballot) if self.elections.outranks(from, ballot.last) => {
                Err("the replica is a candidate too, and has the lower id".to_owned())
            }
            Body::PreVote(ballot) => self.vote(true, &ballot).await,
            Body::Transfer(transfer) => {
                let request = rpc_conversion::transfer_request(&transfer);
                let response = self.raft.handle_transfer_leader(request).await;
                if let Err(reason) = response.map_err(text)? {
                    tracing::debug!(%reason, "ignored a transfer of the leadership");
                }
                Ok(Body::Done(()))
            }
            Body::Chunk(chunk) => {
                // Boxed, because it would make the future of each append request larger.
                let stored = Box::pin(self.snapshot_receiver.receive(&self.raft, from, chunk));
                stored.await.map(Body::Stored)
            }
            _ => Err(UNKNOWN_REQUEST.to_owned()),
        }
    }

    /// Whether the disk has space for data of other leaders. The catalog is small, so it may use
    /// the reserve.
    fn has_space(&self) -> bool {
        self.state.space().group() == CATALOG_GROUP
            || self.state.db().disk.has_space_for_replication()
    }

    async fn append(&self, append: Append) -> Result<Body, String> {
        if !append.entries.is_empty() {
            // Parts that remain are of a transfer that its leader has given up.
            self.parts.clear();
        }
        if append.needs_space() && !self.has_space() {
            return Err(DISK_FULL.to_owned());
        }
        let current_as_of = self.current_as_of(&append);
        let mut request = rpc_conversion::append_request(append).map_err(text)?;
        let committed = request.leader_commit.map_or(0, |last| last.index);
        let is_quarantined = self.state.quarantined_at().is_some();
        if is_quarantined {
            // The replica applies nothing more until a snapshot replaces its state. openraft
            // installs no snapshot that ends before the last entry known to be committed. See
            // `replica_verifier.rs`.
            request.leader_commit = None;
        }
        let response = self.raft.append_entries(request).await.map_err(text)?;
        if response.is_ok() {
            self.staleness.update(self.applied());
            if let Some(at) = current_as_of {
                self.staleness.observe(at, committed);
            }
        }
        let appended = rpc_conversion::appended(&response);
        Ok(Body::Appended(Appended {
            is_quarantined,
            is_full: self.state.db().disk.is_short(),
            ..appended
        }))
    }

    /// Returns a time, on this host's clock, up to which all acknowledged entries are covered by
    /// the request's commit index.
    ///
    /// The leader made the request after it had received a heartbeat that this host sent at a known
    /// time, and a majority had acknowledged the leader at most `unconfirmed_ms` before. `None` if
    /// that cannot be determined, or if the leader has not committed an entry of its own term yet:
    /// then it may not know all committed entries.
    fn current_as_of(&self, append: &Append) -> Option<Instant> {
        append
            .committed
            .filter(|committed| committed.term == append.vote.term)?;
        let sent_at = self.heartbeats.sent_at(append.seen?)?;
        sent_at.checked_sub(Duration::from_millis(append.unconfirmed_ms?))
    }

    fn applied(&self) -> u64 {
        self.raft
            .data_metrics()
            .borrow_watched()
            .last_applied
            .map_or(0, |applied| applied.index)
    }

    async fn vote(&self, is_pre_vote: bool, ballot: &Ballot) -> Result<Body, String> {
        let end = |last: &Option<LogIdRecord>| last.map(|last| (last.term, last.index));
        if end(&ballot.last) < end(&self.last_destroyed) {
            return Err(
                "an earlier replica on this host had more of the log than the candidate".to_owned(),
            );
        }
        let request = rpc_conversion::vote_request(ballot);
        let response = if is_pre_vote {
            self.raft.pre_vote(request).await
        } else {
            self.raft.vote(request).await
        };
        Ok(Body::Voted(rpc_conversion::voted(&response.map_err(text)?)))
    }
}

fn text(error: impl std::fmt::Display) -> String {
    format!("{error}")
}

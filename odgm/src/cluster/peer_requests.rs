//! Handles requests from the object grids of other hosts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::{CATALOG_GROUP, Node, NodeState};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, NodeId};
use oprc_types::wire::{
    LeaveGroup, PeerOperation, PeerRequest, PeerResponse, RebuildPermits, SendState, answer_to,
};
use tokio::time::{Instant, timeout, timeout_at};

use crate::catalog::{check_start, rollback_error};
use crate::catalog_client::Catalog;
use crate::partition::accept_delivery;
use crate::partition::group_command::run_command;
use crate::partition::local_partitions::LocalPartitions;
use crate::partition::problems::{not_leader, proposal_failed};
use crate::raft::{Command, Group, RaftRpc};
use crate::storage::cluster_identity::ClusterIdentity;

/// Time for a group to commit the entry of a permit.
const PERMIT_MAX: Duration = Duration::from_secs(2);

/// The parts of the host that handle requests.
pub(crate) struct PeerRequests {
    pub(crate) identity: Arc<ClusterIdentity>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) catalog_group: Arc<Group>,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) rpc: Arc<RaftRpc>,
    /// The last host of another cluster that was rejected, so that the log has one line about it.
    pub(crate) last_foreign_host: AtomicU64,
}

impl PeerRequests {
    /// Handles one request.
    ///
    /// # Errors
    /// `denied` for a host of another cluster; `conflict` for a host that was removed or has
    /// started from a rolled-back data directory; the error of the operation.
    pub(crate) async fn handle(
        &self,
        request: PeerRequest,
        deadline: Instant,
    ) -> Result<PeerResponse, Problem> {
        self.check_cluster(&request)?;
        self.check_removed(request.from)?;
        self.check_rollback(&request)?;
        let unknown = || Problem::not_run(Code::Invalid, "this host does not know this request");
        let result = match request.operation.ok_or_else(unknown)? {
            PeerOperation::Hello(hello) => answer_to(&hello)(self.identity.greeting()),
            PeerOperation::BootstrapVote(vote) if vote.withdraw => {
                answer_to(&vote)(self.identity.withdraw_vote(request.from, vote.attempt)?)
            }
            PeerOperation::BootstrapVote(vote) => {
                answer_to(&vote)(self.identity.vote_for(request.from, vote.attempt)?)
            }
            PeerOperation::Propose(propose) => {
                answer_to(&propose)(self.catalog.run_for_peer(&propose, deadline).await?)
            }
            PeerOperation::Deliver(deliver) => {
                answer_to(&deliver)(accept_delivery(&self.partitions, deliver).await?)
            }
            PeerOperation::Leave(leave) => {
                answer_to(&leave)(self.leave_group(request.from, leave, deadline).await?)
            }
            PeerOperation::ReadChecksum(read) => {
                answer_to(&read)(self.group(read.group)?.checksum_after(read.index))
            }
            PeerOperation::Rebuild(rebuild) => {
                answer_to(&rebuild)(self.permit_rebuild(NodeId(request.from)).await)
            }
            PeerOperation::SendState(send) => {
                answer_to(&send)(self.send_state(NodeId(request.from), send).await?)
            }
        };
        Ok(PeerResponse {
            result: Some(result),
        })
    }

    /// Rejects hosts of another cluster on the same mesh.
    fn check_cluster(&self, request: &PeerRequest) -> Result<(), Problem> {
        let own = self.identity.cluster();
        if own == 0 || request.cluster == 0 || own == request.cluster {
            return Ok(());
        }
        let detail = format!(
            "host {} belongs to the cluster {:016x}, but host {} to the cluster {own:016x}",
            NodeId(request.from),
            request.cluster,
            self.identity.node(),
        );
        if self.last_foreign_host.swap(request.from, Ordering::Relaxed) != request.from {
            tracing::warn!(%detail, "rejected a host of another cluster");
        }
        let denied = Problem::not_run(Code::Denied, detail);
        Err(denied
            .hint("give each cluster its own --cluster name, or start with an empty data directory to join"))
    }

    /// Rejects hosts that were removed. So a removed host learns of its removal, even if it no
    /// longer receives the catalog.
    fn check_removed(&self, node: u64) -> Result<(), Problem> {
        let view = self.catalog.view();
        if view.node(NodeId(node)).map(Node::state) != Some(NodeState::Removed) {
            return Ok(());
        }
        let detail = format!("host {} was removed from this cluster", NodeId(node));
        let removed = Problem::not_run(Code::Conflict, detail);
        Err(removed.hint("start it with an empty data directory, so that it joins as a new host"))
    }

    /// Rejects hosts that have started from a rolled-back directory: by their starts in the
    /// catalog, and by their write counts.
    fn check_rollback(&self, request: &PeerRequest) -> Result<(), Problem> {
        let from = NodeId(request.from);
        let detector = self.rpc.rollback_detector();
        let checked = match (request.start, request.writes_at_start) {
            (Some(start), Some(writes))
                if detector.has_lost_writes(from.0, start.number, writes) =>
            {
                Err(rollback_error(from))
            }
            (start, _) => check_start(self.catalog.view().node(from), start),
        };
        let is_superseded = request.start.is_some_and(|start| {
            detector.is_later_start_running(from.0, start.number, Instant::now())
        });
        if !is_superseded {
            detector.set_refused(from.0, checked.is_err());
        }
        checked
    }

    /// This host's replica of a group.
    fn group(&self, group: GroupId) -> Result<Arc<Group>, Problem> {
        if group == CATALOG_GROUP {
            return Ok(self.catalog_group.clone());
        }
        self.partitions.group(group).ok_or_else(|| not_leader(None))
    }

    /// Begins to send the state of a group to `node`, if this host leads the group.
    async fn send_state(&self, node: NodeId, send: SendState) -> Result<SendState, Problem> {
        let group = self.group(send.group)?;
        // A quarantined replica may have acknowledged a split that it cannot apply, and the
        // snapshot would replace that entry. So its repair waits until the new group has a
        // majority. The replica repeats this request.
        if !group.is_sending_state(node) && !self.catalog.view().is_splitting(send.group) {
            // An entry without content. `node` replaces its state only by one that is newer than
            // the last entry that it knows to be committed. This also confirms the leadership.
            run_command(&group, Command::Noop).await?;
            group.start_sending_state(node);
        }
        Ok(send)
    }

    /// The permits of the groups that this host leads. That includes those without `node`, which
    /// will lose the tombstones of its former replicas too.
    async fn permit_rebuild(&self, node: NodeId) -> RebuildPermits {
        let groups = self.partitions.running_groups();
        let permits = groups
            .iter()
            .map(|group| timeout(PERMIT_MAX, group.permit_rebuild(node.0)));
        let permits: Vec<_> = join_all(permits)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect();
        // After the entry of its permit, this copy of the catalog is at least as new as that of
        // `node`.
        let is_current = permits.iter().any(|permit| permit.group == CATALOG_GROUP);
        let view = self.catalog.view();
        let mut assigned = view.groups();
        // The host may have had a replica of any group, and the rebuild deletes its tombstones.
        assigned.retain(|_, info| is_current && (info.founded || info.may_have_replica(node)));
        RebuildPermits {
            permits,
            assigned_groups: assigned.into_keys().collect(),
        }
    }

    /// Permits `node` to delete its replica of a group, if this host leads the group, the members
    /// are committed, `node` is not one of them, and the catalog does not assign the group to it.
    ///
    /// This is safe, however old the catalog of `node` is and whatever messages are delayed: `node`
    /// has stopped its replica before it asks. After the leadership is confirmed, any leader can
    /// add `node` only as a new learner. A learner gets a vote only after it has caught up, which a
    /// stopped replica cannot.
    async fn leave_group(
        &self,
        node: u64,
        leave: LeaveGroup,
        deadline: Instant,
    ) -> Result<LeaveGroup, Problem> {
        let group = self.group(leave.group)?;
        let late = || Problem::not_run(Code::NoQuorum, "the leadership was not confirmed in time");
        let confirmed = timeout_at(deadline, group.confirm_leadership()).await;
        confirmed
            .map_err(|_| late())?
            .map_err(|error| proposal_failed(error, group.poison()))?;
        let members = group.members();
        let is_member = members.voters.contains(&node) || members.learners.contains(&node);
        let view = self.catalog.view();
        let is_assigned = view
            .group(leave.group)
            .is_some_and(|info| info.may_have_replica(NodeId(node)));
        if !members.committed || members.joint || is_member || is_assigned {
            let detail = format!(
                "host {} still holds partition {}",
                NodeId(node),
                leave.group
            );
            return Err(Problem::not_run(Code::Conflict, detail));
        }
        Ok(leave)
    }
}

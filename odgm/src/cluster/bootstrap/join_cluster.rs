//! Brings this host into a cluster: asks the other hosts, carries out what [`super::decision`]
//! decides, and adds this host to the catalog.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::{CatalogView, Founding, Node, PartitionInfo};
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::limits::DEFAULT_GRID_PARTITIONS;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{BootstrapVote, Greeting, Operation, PeerOperation};
use tokio::time::Instant;

use super::decision::{BootstrapDecision, Vote, decide};
use crate::catalog::{is_rolled_back, rollback_error};
use crate::catalog_client::Catalog;
use crate::config::{JoinConfig, OdgmConfig};
use crate::error::OdgmError;
use crate::partition::local_partitions::LocalPartitions;
use crate::peers::PeerClient;
use crate::raft::{Group, RaftRpc};
use crate::storage::cluster_identity::ClusterIdentity;
use crate::storage::random_id;

/// Pause between two rounds.
const ROUND: Duration = Duration::from_millis(200);
/// Time for a host to reply.
const REQUEST: Duration = Duration::from_secs(1);
/// Interval at which the reason for waiting is logged again.
const LOG: Duration = Duration::from_secs(10);
/// Interval at which this host asks another one whether it was removed.
const REMOVAL_CHECK: Duration = Duration::from_secs(5);
/// How long a host waits for a reply of its cluster, before it believes hosts of other clusters. If
/// it is the only voter of the catalog, it then goes on without a reply.
const CONTACT: Duration = Duration::from_secs(2);
/// Time for the local copy of the catalog to show this host. After that, the host is added again.
const CATALOG: Duration = Duration::from_secs(5);

/// What the bootstrap needs.
pub(crate) struct Bootstrap {
    pub(crate) identity: Arc<ClusterIdentity>,
    pub(crate) peers: PeerClient,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) catalog_group: Arc<Group>,
    pub(crate) rpc: Arc<RaftRpc>,
    pub(crate) config: OdgmConfig,
}

/// Returns when this host is in the catalog, and its copy of the catalog is up to date. While the
/// catalog has no majority, it starts the `partitions` without waiting for that.
///
/// # Errors
/// This host was removed from its cluster, or has started from a rolled-back data directory; hosts
/// of several clusters are on the mesh; storage fails.
pub(crate) async fn join_cluster(
    bootstrap: &Bootstrap,
    partitions: &LocalPartitions,
) -> Result<(), OdgmError> {
    let joined = join(bootstrap, partitions).await;
    if let Err(OdgmError::Catalog(problem)) = &joined
        && problem.kind() == Code::Conflict
    {
        // A host that is rejected for its version has all its writes, and may have sent a higher
        // count.
        if is_rolled_back(problem) {
            bootstrap.identity.pin_writes()?;
        }
        bootstrap.identity.revoke_start()?;
    }
    joined
}

async fn join(bootstrap: &Bootstrap, partitions: &LocalPartitions) -> Result<(), OdgmError> {
    let identity = &bootstrap.identity;
    if identity.cluster() == 0 {
        if bootstrap.config.joining == JoinConfig::Alone {
            bootstrap.found_alone()?;
        } else {
            bootstrap.find_cluster().await?;
        }
    } else {
        bootstrap.confirm_start().await?;
    }
    // Not after the join: from here on, other hosts remember the write counts of this one.
    identity.unpin_writes()?;
    bootstrap.rpc.set_cluster(identity.cluster());
    bootstrap.rpc.release();
    if identity.is_founder() {
        bootstrap.found_catalog().await?;
    }
    bootstrap.add_to_catalog(partitions).await
}

/// Returns when another host rejects this one, because it was removed from the cluster or has
/// started from a rolled-back data directory. Returns the reason.
pub(crate) async fn wait_for_rejection(bootstrap: &Bootstrap) -> String {
    let reason = poll_for_rejection(bootstrap).await;
    if let Err(error) = bootstrap.identity.pin_writes() {
        tracing::error!(%error, "cannot store that this host was rejected; do not start it with this data directory again");
    }
    reason
}

async fn poll_for_rejection(bootstrap: &Bootstrap) -> String {
    let mut turn = 0_usize;
    loop {
        tokio::time::sleep(REMOVAL_CHECK).await;
        if let Err(problem) = bootstrap.check_writes() {
            return problem.detail;
        }
        let others = bootstrap.peers.others();
        turn = turn.wrapping_add(1);
        let Some(host) = (!others.is_empty()).then(|| others[turn % others.len()]) else {
            continue;
        };
        let hello = bootstrap.identity.greeting();
        let reply = bootstrap.request_greeting(host, hello).await;
        if let Err(problem) = reply
            && problem.kind() == Code::Conflict
        {
            return problem.detail;
        }
    }
}

/// Logs why this host is waiting: when the reason changes, and at intervals.
#[derive(Default)]
struct WaitLog(Option<(String, Instant)>);

impl WaitLog {
    fn log(&mut self, reason: String) {
        let is_due = |(logged, at): &(String, Instant)| *logged != reason || at.elapsed() >= LOG;
        if self.0.as_ref().is_none_or(is_due) {
            tracing::info!(%reason, "waiting to join a cluster");
            self.0 = Some((reason, Instant::now()));
        }
    }
}

/// The replies of the other hosts.
#[derive(Default)]
struct PeerReplies {
    greetings: Vec<Greeting>,
    /// Whether one of them is from this host's cluster.
    has_own_cluster: bool,
    /// The error of a host that belongs to another cluster.
    denial: Option<Problem>,
    /// The error of a host that rejects this one; see [`wait_for_rejection`].
    rejection: Option<Problem>,
}

impl PeerReplies {
    /// Whether each other host that shares a partition with `me` has greeted it.
    fn has_all_partners(&self, view: &CatalogView, me: NodeId) -> bool {
        view.partitions()
            .filter(|info| info.may_have_replica(me))
            .flat_map(PartitionInfo::replica_hosts)
            .all(|host| host == me || self.greetings.iter().any(|it| it.node == host.0))
    }
}

impl Bootstrap {
    /// Founds a cluster with this host alone.
    fn found_alone(&self) -> Result<(), OdgmError> {
        let greeting = self
            .identity
            .vote_for(self.identity.node().0, random_id())?;
        if greeting.founder == greeting.node {
            return self.identity.found_cluster(random_id());
        }
        let founder = NodeId(greeting.founder);
        let detail = format!("this host has voted to bootstrap a cluster with host {founder}");
        let hint =
            "start it with the same --bootstrap-expect as before, or with an empty data directory";
        Err(OdgmError::Catalog(
            Problem::new(Code::Conflict, detail).hint(hint),
        ))
    }

    /// Founds a cluster with other hosts, or finds an existing one.
    async fn find_cluster(&self) -> Result<(), OdgmError> {
        let me = self.identity.node().0;
        let mut log = WaitLog::default();
        loop {
            let others = self.greet_all().await.greetings;
            match decide(&self.identity.greeting(), &others) {
                BootstrapDecision::Wait(reason) => log.log(reason),
                BootstrapDecision::Join(cluster) => return self.identity.join_cluster(cluster),
                BootstrapDecision::BeginAttempt => {
                    self.identity.vote_for(me, random_id())?;
                    continue;
                }
                BootstrapDecision::RequestVotes(hosts) => {
                    let attempt = self.identity.greeting().attempt;
                    let votes = hosts.into_iter().map(|host| Vote { host, attempt });
                    self.send_vote_requests(votes, false).await;
                    // The next round reads which hosts have agreed.
                    continue;
                }
                BootstrapDecision::Withdraw { own, others } => {
                    if own {
                        self.identity
                            .withdraw_vote(me, self.identity.greeting().attempt)?;
                    }
                    self.send_vote_requests(others.into_iter(), true).await;
                }
                BootstrapDecision::Found => return self.identity.found_cluster(random_id()),
                BootstrapDecision::Fail(detail) => {
                    return Err(OdgmError::Catalog(Problem::new(Code::Conflict, detail)));
                }
            }
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Waits until another host of the cluster has confirmed that this one does not start after a
    /// rollback of its data directory. Fails if only hosts of other clusters reply: this host is on
    /// the wrong mesh.
    ///
    /// This comes before any vote, because the catalog cannot be asked before it has a leader. If
    /// the other voters are down, this host waits for one of them anyway.
    async fn confirm_start(&self) -> Result<(), OdgmError> {
        let me = self.identity.node().0;
        let voters = self.catalog_group.members().voters;
        let needs_others = voters.iter().any(|voter| *voter != me);
        let has_others = self.catalog.view().nodes.iter().any(|node| node.id != me);
        let is_alone = !has_others && self.config.joining == JoinConfig::Alone;
        let deadline = Instant::now() + if is_alone { Duration::ZERO } else { CONTACT };
        let mut log = WaitLog::default();
        loop {
            let replies = self.greet_all().await;
            if let Some(rejection) = replies.rejection {
                return Err(OdgmError::Catalog(rejection));
            }
            if replies.has_own_cluster {
                return self.check_running();
            }
            if Instant::now() >= deadline {
                if let Some(denial) = replies.denial {
                    return Err(OdgmError::Catalog(denial));
                }
                if !needs_others {
                    return Ok(());
                }
            }
            self.check_running()?;
            log.log(
                "no other host of the cluster has replied yet; if all are permanently lost, see \
                 `oprc cluster recover`"
                    .into(),
            );
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Exchanges greetings with all other hosts.
    async fn greet_all(&self) -> PeerReplies {
        let hello = self.identity.greeting();
        let greet = |host| self.request_greeting(host, hello);
        let requests = self.peers.others().into_iter().map(greet);
        let mut replies = PeerReplies::default();
        for reply in join_all(requests).await {
            match reply {
                Ok(greeting) => {
                    replies.has_own_cluster |= greeting.cluster == hello.cluster;
                    replies.greetings.push(greeting);
                }
                Err(problem) if problem.kind() == Code::Denied => replies.denial = Some(problem),
                Err(problem) if problem.kind() == Code::Conflict => {
                    replies.rejection = Some(problem);
                }
                // The host is starting or has stopped. The next round asks again.
                Err(_) => {}
            }
        }
        replies
    }

    /// Sends a request that is answered with a greeting.
    async fn request_greeting(
        &self,
        host: NodeId,
        operation: impl Operation<PeerOperation, Answer = Greeting>,
    ) -> Result<Greeting, Problem> {
        let deadline = Instant::now() + REQUEST;
        self.peers.request(host, operation, deadline).await
    }

    /// Requests or withdraws votes for this host.
    async fn send_vote_requests(&self, votes: impl Iterator<Item = Vote>, withdraw: bool) {
        let requests = votes.map(|Vote { host, attempt }| {
            let vote = BootstrapVote { attempt, withdraw };
            self.request_greeting(NodeId(host), vote)
        });
        join_all(requests).await;
    }

    /// Founds the catalog on this host alone. Other hosts become voters as they join. A crash may
    /// interrupt this at any point, and the next start continues.
    async fn found_catalog(&self) -> Result<(), OdgmError> {
        let cluster = self.identity.cluster();
        if self.catalog_group.is_pristine().await {
            tracing::info!(cluster = %format!("{cluster:016x}"), "founding a cluster");
            self.catalog_group
                .initialize(BTreeSet::from([self.identity.node().0]))
                .await?;
        }
        if self.catalog.view().founding.is_some() {
            return Ok(());
        }
        // If this host has founded the cluster long ago, another one may lead the catalog now.
        let founding = Founding {
            cluster,
            expect: self.config.joining.founders(),
            replicas: self.config.replicas,
            groups: self.config.groups,
            partitions: self.config.partitions.unwrap_or(DEFAULT_GRID_PARTITIONS),
            cluster_version: ClusterVersion::newest().0,
            timeless_keys_since_ms: 0,
            is_recovered: false,
            first_issuer: None,
            backups: None,
        };
        let mut log = WaitLog::default();
        while let Err(problem) = self.catalog.found(founding).await {
            if problem.kind() == Code::Conflict {
                return Err(OdgmError::Catalog(problem));
            }
            self.check_running()?;
            log.log(problem.to_string());
            tokio::time::sleep(ROUND).await;
        }
        Ok(())
    }

    /// Warns if this host was given another number of partitions than its cluster has. It is a
    /// member by now, so it goes on.
    fn check_partitions(&self) {
        let founded = self.catalog.view().founding.map(|it| it.partitions);
        if let Some((own, founded)) = self.config.partitions.zip(founded).filter(|(a, b)| a != b) {
            tracing::warn!(
                "--partitions {own} has no effect: the cluster was created with {founded}, which cannot change"
            );
        }
    }

    /// Adds this host to the catalog, and waits until the local copy shows it.
    async fn add_to_catalog(&self, partitions: &LocalPartitions) -> Result<(), OdgmError> {
        let reserved_for = self.config.reserved_for.as_ref();
        let node = Node {
            id: self.identity.node().0,
            zone: self.config.zone.clone(),
            labels: self
                .config
                .labels
                .iter()
                .chain(reserved_for)
                .cloned()
                .collect(),
            reserved_for: reserved_for.map(ToString::to_string),
            cluster_version: ClusterVersion::newest().0,
            start: Some(self.identity.start()),
            ..Node::default()
        };
        let mut log = WaitLog::default();
        loop {
            match self.catalog.set_node(node.clone()).await {
                Ok(revision) => {
                    let deadline = Instant::now() + CATALOG;
                    if self.catalog.wait_for_revision(revision, deadline).await {
                        self.check_partitions();
                        return Ok(());
                    }
                    log.log("this host has not received the catalog yet".into());
                }
                // This host was removed from the cluster, has started from a rolled-back data
                // directory, lacks the active version, or has dropped a reservation that it must
                // keep.
                Err(problem) if problem.kind() == Code::Conflict => {
                    return Err(OdgmError::Catalog(problem));
                }
                Err(problem) => {
                    let replies = self.greet_all().await;
                    if let Some(rejection) = replies.rejection {
                        return Err(OdgmError::Catalog(rejection));
                    }
                    // If only hosts of other clusters are reachable, this host is on the wrong
                    // mesh.
                    if let Some(denial) =
                        replies.denial.clone().filter(|_| !replies.has_own_cluster)
                    {
                        return Err(OdgmError::Catalog(denial));
                    }
                    if problem.kind() == Code::NoQuorum
                        && !partitions.is_catalog_current()
                        && self.may_serve_unconfirmed(&replies).await
                    {
                        tracing::warn!(
                            "the catalog has no majority: this host uses its own copy of the \
                             catalog"
                        );
                        partitions.set_catalog_current();
                    }
                    log.log(problem.to_string());
                }
            }
            self.check_running()?;
            tokio::time::sleep(ROUND).await;
        }
    }

    /// Whether this host may serve although the catalog cannot record its start. The partitions of
    /// one tenant must survive restarts while another tenant's hosts, with most voters, are lost.
    ///
    /// It is then like a running host that has lost contact to the catalog's leader, provided that:
    ///
    /// - all hosts that share a partition with it accept it. One that is absent may be the only one
    ///   to know that its data directory is rolled back;
    /// - its copy has all that it has acted on. The log store ensures that, except in a rebuild;
    /// - no other host has a newer copy. As a leader it would refuse the calls of newer classes.
    async fn may_serve_unconfirmed(&self, replies: &PeerReplies) -> bool {
        let group = &self.catalog_group;
        let applied = group.status().applied_index;
        let is_rebuilding = group.check_quarantine().is_err()
            || group
                .log()
                .last_destroyed
                .is_some_and(|last| applied < last.index);
        let me = self.identity.node();
        let is_member = self.catalog.view().node(me).is_some();
        let is_accepted = replies.has_all_partners(&self.catalog.view(), me);
        if is_rebuilding || !is_member || !replies.has_own_cluster || !is_accepted {
            return false;
        }

        let own = self.catalog.view().revision;
        let deadline = Instant::now() + REQUEST;
        for greeting in &replies.greetings {
            let newest = self
                .peers
                .newest_revision(NodeId(greeting.node), own, deadline);
            if greeting.cluster != 0 && newest.await != Ok(own) {
                return false;
            }
        }
        true
    }

    /// Fails if another host knows of writes that the log of this one lacks.
    fn check_writes(&self) -> Result<(), Problem> {
        if self.rpc.rollback_detector().is_rolled_back() {
            return Err(rollback_error(self.identity.node()));
        }
        Ok(())
    }

    fn check_running(&self) -> Result<(), OdgmError> {
        self.check_writes().map_err(OdgmError::Catalog)?;
        self.catalog.check_running().map_err(OdgmError::Catalog)
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::Grid;

    use super::*;

    #[test]
    fn start_without_the_catalog_needs_all_partners_but_no_other_tenant() {
        let partitions = [[1, 2, 3], [4, 5, 6]].map(|hosts| PartitionInfo {
            desired_nodes: hosts.to_vec(),
            current_nodes: hosts.to_vec(),
            ..PartitionInfo::default()
        });
        let view = CatalogView {
            grids: vec![Grid {
                partitions: partitions.to_vec(),
                ..Grid::default()
            }],
            ..CatalogView::default()
        };

        for (hosts, expected) in [([2, 3], true), ([2, 4], false)] {
            let greetings = hosts.map(|node| Greeting {
                node,
                ..Greeting::default()
            });
            let replies = PeerReplies {
                greetings: greetings.to_vec(),
                ..PeerReplies::default()
            };
            assert_eq!(replies.has_all_partners(&view, NodeId(1)), expected);
        }
    }
}

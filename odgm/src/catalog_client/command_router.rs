//! Sends commands to the leader of the catalog, and repeats them where that is safe. The leader
//! decides them one at a time.

use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::cluster_client::{Attempts, Candidates, Idempotency};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Greeting, Propose, Proposed};
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::client::Catalog;
use crate::catalog::records::CatalogEntry;
use crate::catalog::{CatalogChange, CatalogCommand, CatalogReply};
use crate::partition::problems::{no_quorum, not_leader, proposal_failed, stopped_while_pending};
use crate::raft::{Command, Reply};

/// Time for a command, including retries.
const COMMAND_MS: u64 = 10_000;
/// How long a command searches for a leader. An election is faster.
const SEARCH_MS: u64 = 5_000;
/// How often a command that waits for its commit checks whether the leader still has contact to a
/// majority.
const QUORUM_CHECK_MS: u64 = 250;
/// Pause before the next attempt if no leader is known.
const RETRY_MS: u64 = 50;
/// How long a command that may not be repeated waits for the successor of a sick leader.
const SUCCESSION_MS: u64 = 2_000;
/// How long a host waits for the changes that the leader has applied already.
const CATCH_UP_MS: u64 = 2_000;

impl Catalog {
    /// Runs a command on the leader. Returns when the change is visible in the local copy.
    pub(super) async fn submit(&self, change: CatalogChange) -> Result<CatalogReply, Problem> {
        let start = Instant::now();
        let deadline = start + Duration::from_millis(COMMAND_MS);
        let is_repeatable = change.command.as_ref().is_some_and(is_repeatable);
        let idempotency = if is_repeatable {
            Idempotency::Idempotent
        } else {
            Idempotency::None
        };

        let me = self.peers.me();
        let mut host = me;
        let mut attempts = self.peers.attempts();
        let mut last_unknown = None;
        for attempt in 0.. {
            let result = self.attempt(&mut attempts, host, &change, idempotency, deadline);
            let problem = match Box::pin(result).await {
                Ok(reply) => {
                    // The caller may read the local copy next. If that copy is late, the command
                    // has succeeded nevertheless.
                    if host != me {
                        self.wait_for_revision(reply.revision, deadline).await;
                    }
                    return Ok(reply);
                }
                Err(problem) => problem,
            };
            let reported = reported_problem(&problem, &mut last_unknown);
            if self.check_running().is_err() || !may_repeat(&problem, is_repeatable, host != me) {
                return Err(reported);
            }
            if is_without_leader(&problem) && start.elapsed() >= Duration::from_millis(SEARCH_MS) {
                return Err(no_leader(reported.execution));
            }
            let named = Some(NodeId(problem.leader)).filter(|it| it.0 != 0 && *it != host);
            // During an election, hosts may name each other as the leader for a while.
            if named.is_none() || attempt > 2 {
                let next = Instant::now() + Duration::from_millis(RETRY_MS);
                if next >= deadline {
                    return Err(reported);
                }
                tokio::time::sleep_until(next).await;
            }
            host = named
                .or_else(|| attempts.choose(&self.hosts(), idempotency))
                .unwrap_or(me);
        }
        Err(stopped_while_pending(&self.poison))
    }

    /// Sends a command to one host.
    ///
    /// One that may not be repeated is lost with a host that hangs. So a probe goes first, which
    /// can be cancelled. Such commands come from operators, and can afford the round trip.
    async fn attempt(
        &self,
        attempts: &mut Attempts<'_>,
        host: NodeId,
        change: &CatalogChange,
        idempotency: Idempotency,
        deadline: Instant,
    ) -> Result<CatalogReply, Problem> {
        let leader_before = self.group.leader();
        let candidates = || self.candidates(host, leader_before);
        if idempotency == Idempotency::None && host != self.peers.me() {
            let probe = async {
                // A host whose disk hangs still answers the probe.
                if leader_before == Some(host.0) && !self.peers.is_healthy(host) {
                    tokio::time::sleep(Duration::from_millis(SUCCESSION_MS)).await;
                }
                self.peers
                    .request(host, Greeting::default(), deadline)
                    .await
            };
            let probed = attempts
                .wait(host, Idempotency::Safe, candidates, probe)
                .await;
            probed
                .flatten()
                .map_err(|problem| problem.with_execution(Execution::NotRun))?;
        }

        let response = Box::pin(self.run_on(host, change, deadline));
        attempts
            .wait(host, idempotency, candidates, response)
            .await?
    }

    /// The other live hosts, and this one.
    fn hosts(&self) -> Vec<NodeId> {
        let mut hosts = self.peers.others();
        hosts.push(self.peers.me());
        hosts
    }

    /// Who can run a command that was sent to `asked` while the own replica followed
    /// `leader_before`. That replica may be out of date, so only a later leader counts against
    /// `asked`.
    fn candidates(&self, asked: NodeId, leader_before: Option<u64>) -> Candidates {
        match self.group.leader() {
            Some(leader) if leader == asked.0 || Some(leader) != leader_before => {
                Candidates::Leader(NodeId(leader))
            }
            _ => Candidates::AnyOf(self.hosts()),
        }
    }

    async fn run_on(
        &self,
        host: NodeId,
        change: &CatalogChange,
        deadline: Instant,
    ) -> Result<CatalogReply, Problem> {
        if host == self.peers.me() {
            return self.propose(change.clone(), deadline).await;
        }
        let propose = Propose {
            change: change.encode_to_vec().into(),
        };
        self.peers.request(host, propose, deadline).await
    }

    /// Runs a command that another host has forwarded. Fails if this host does not lead the
    /// catalog.
    pub(crate) async fn run_for_peer(
        &self,
        propose: &Propose,
        deadline: Instant,
    ) -> Result<Proposed, Problem> {
        // from a slice, so that the catalog does not keep the request
        let change = CatalogChange::decode(&propose.change[..]).ok();
        let unknown = || Problem::not_run(Code::Invalid, "this is no known catalog command");
        let change = change.filter(CatalogChange::is_known).ok_or_else(unknown)?;
        self.propose(change, deadline).await
    }

    /// Decides a command on this host's own replica, and waits until its writes are applied.
    async fn propose(
        &self,
        mut change: CatalogChange,
        deadline: Instant,
    ) -> Result<CatalogReply, Problem> {
        self.poison
            .check()
            .map_err(|error| Problem::from(error).with_execution(Execution::NotRun))?;
        if self.group.has_lost_quorum() {
            return Err(no_quorum());
        }
        // openraft would refuse too, but not while it waits for a disk that hangs. The sender needs
        // the refusal, because it may not repeat every command that gets no answer.
        let leader = self.group.leader();
        if leader != Some(self.peers.me().0) {
            self.group.wake();
            return Err(not_leader(leader));
        }

        // A decision is for the next position in the log, so only one can be on its way.
        let turn = timeout_at(deadline, self.deciding.lock()).await;
        let _turn = turn.map_err(|_| no_quorum())?;
        loop {
            // A refusal is not committed, so the state must be known to be the newest one.
            let confirmed = timeout_at(deadline, self.group.confirm_leadership()).await;
            let confirmed = confirmed.map_err(|_| no_quorum())?;
            confirmed.map_err(|error| proposal_failed(error, &self.poison))?;
            let is_intact = self.group.check_quarantine();
            is_intact.map_err(|error| Problem::from(error).with_execution(Execution::NotRun))?;

            change.set_time(self.group.now_ms());
            let decision = self.shared.decide(&change)?;
            let Some(entry) = decision.entry else {
                return Ok(decision.reply);
            };
            if !matches!(self.commit(entry, deadline).await?, Reply::Displaced) {
                return Ok(decision.reply);
            }
        }
    }

    /// Proposes an entry, and waits until it is applied.
    async fn commit(&self, entry: CatalogEntry, deadline: Instant) -> Result<Reply, Problem> {
        let (sender, applied) = oneshot::channel();
        let done = move |result| drop(sender.send(result));
        let proposed = self.group.propose(Command::Catalog(Arc::new(entry)), done);
        proposed
            .await
            .map_err(|error| proposal_failed(error, &self.poison))?;
        let result = tokio::select! {
            biased;
            result = applied => result,
            () = self.wait_for_lost_quorum(deadline) => {
                let late = Problem::new(Code::NoQuorum, "no majority has confirmed the command in time");
                return Err(late.with_execution(Execution::Unknown));
            }
        };
        let result = result.map_err(|_| stopped_while_pending(&self.poison))?;
        result.map_err(|error| proposal_failed(error, &self.poison))
    }

    /// Waits until `deadline`, but no longer than [`SEARCH_MS`] if this leader has no contact to a
    /// majority then: so the caller learns the reason before its own deadline.
    async fn wait_for_lost_quorum(&self, deadline: Instant) {
        let mut check = Instant::now() + Duration::from_millis(SEARCH_MS);
        while check < deadline {
            tokio::time::sleep_until(check).await;
            if self.group.has_lost_quorum() {
                return;
            }
            check += Duration::from_millis(QUORUM_CHECK_MS);
        }
        tokio::time::sleep_until(deadline).await;
    }

    /// Waits briefly until the local copy has all changes that the leader has acknowledged, so that
    /// a check against it sees what its client did before. Without a healthy leader, the copy may
    /// stay older.
    pub async fn catch_up(&self) {
        let deadline = Instant::now() + Duration::from_millis(CATCH_UP_MS);
        let known = self.view().revision;
        if let Some(leader) = self.group.leader().map(NodeId)
            && leader != self.peers.me()
            && self.peers.is_healthy(leader)
            && let Ok(revision) = self.peers.newest_revision(leader, known, deadline).await
        {
            self.wait_for_revision(revision, deadline).await;
        }
    }

    /// Waits until the local copy has a revision. Returns `false` if it does not have it at the
    /// deadline.
    pub(crate) async fn wait_for_revision(&self, revision: u64, deadline: Instant) -> bool {
        let mut views = self.shared.watch();
        let reached = views.wait_for(|view| view.revision >= revision);
        matches!(timeout_at(deadline, reached).await, Ok(Ok(_)))
    }

    /// Fails if this host is stopping or its storage has failed.
    pub(crate) fn check_running(&self) -> Result<(), Problem> {
        self.poison.check()?;
        if self.stop.is_cancelled() {
            return Err(stopped_while_pending(&self.poison).with_execution(Execution::NotRun));
        }
        Ok(())
    }
}

/// Whether a command may be applied twice.
///
/// Commands of hosts and partitions describe the desired state, and name the state that they are
/// based on. A repeated deployment or rollback could undo one that came in between, and a repeated
/// removal could remove the class's successor.
fn is_repeatable(command: &CatalogCommand) -> bool {
    match command {
        CatalogCommand::Found(_)
        | CatalogCommand::SetNode(_)
        | CatalogCommand::SetNodeState(_)
        | CatalogCommand::AssignPartition(_)
        | CatalogCommand::ReportMembers(_)
        | CatalogCommand::SplitGroup(_)
        | CatalogCommand::KeepHost(_)
        | CatalogCommand::ChangeSuspension(_)
        | CatalogCommand::PruneVersions(_)
        | CatalogCommand::PrepareIndexes(_)
        | CatalogCommand::Finalize(_)
        | CatalogCommand::RecordIssuer(_)
        | CatalogCommand::RecordBackup(_)
        // Rather two records than none.
        | CatalogCommand::RecordOperation(_) => true,
        // The second attempt to revoke a key would fail with `not-found`.
        CatalogCommand::Deploy(_)
        | CatalogCommand::Rollback(_)
        | CatalogCommand::Canary(_)
        | CatalogCommand::Promote(_)
        | CatalogCommand::Together(_)
        | CatalogCommand::Remove(_)
        | CatalogCommand::ChangeGrid(_)
        | CatalogCommand::ChangeKey(_)
        | CatalogCommand::ChangeConfig(_) => false,
    }
}

/// The error of a command if this attempt is its last. An attempt that has not run says nothing
/// about earlier ones, so the last problem with an unknown outcome replaces it. `last_unknown`
/// keeps that problem between attempts.
fn reported_problem(problem: &Problem, last_unknown: &mut Option<Problem>) -> Problem {
    match (problem.execution(), &*last_unknown) {
        (Execution::Unknown, _) => last_unknown.insert(problem.clone()).clone(),
        (Execution::NotRun, Some(earlier)) => earlier.clone(),
        _ => problem.clone(),
    }
}

/// Whether a host has failed to run a command because the catalog may have no leader.
fn is_without_leader(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::NotLeader | Code::NoQuorum | Code::Unavailable
    )
}

/// The error of a command that has found no leader for [`SEARCH_MS`].
fn no_leader(execution: i32) -> Problem {
    let detail = "the catalog has no leader; most of the hosts that vote on it may be unreachable";
    Problem::new(Code::NoQuorum, detail)
        .with_execution(Execution::try_from(execution).unwrap_or(Execution::Unknown))
        .hint(
            "start these hosts again; if their disks are permanently lost, see `oprc cluster \
             recover`",
        )
        .retry_after_ms(SEARCH_MS) // The caller need not search as long again.
}

/// Whether to try again after this problem.
fn may_repeat(problem: &Problem, is_repeatable: bool, was_forwarded: bool) -> bool {
    let execution = Execution::try_from(problem.execution).unwrap_or(Execution::Unknown);
    match problem.kind() {
        Code::NotLeader => true,
        // The host belongs to another cluster. The next one may belong to this one. A denial by the
        // catalog itself has no execution.
        Code::Denied => was_forwarded && execution == Execution::NotRun,
        Code::NoQuorum | Code::Unavailable | Code::Overloaded | Code::Deadline | Code::Internal => {
            execution == Execution::NotRun || (execution == Execution::Unknown && is_repeatable)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::Node;

    use super::*;
    use crate::catalog::DeployRecord;

    #[test]
    fn outcome_stays_unknown_after_attempts_that_have_not_run() {
        let refused = Problem::not_run(Code::NotLeader, "");
        let lost = Problem::new(Code::NoQuorum, "").with_execution(Execution::Unknown);
        let rejected = Problem::new(Code::Conflict, "");
        let mut last_unknown = None;
        let reported = [&refused, &lost, &refused, &rejected]
            .map(|problem| reported_problem(problem, &mut last_unknown));
        assert_eq!(reported, [refused, lost.clone(), lost, rejected]);
    }

    #[test]
    fn commands_with_an_unknown_result_are_repeated_only_if_that_is_safe() {
        let failed = |code, execution| Problem::new(code, "").with_execution(execution);
        let lost = failed(Code::NoQuorum, Execution::Unknown);
        assert!(may_repeat(&lost, true, true) && !may_repeat(&lost, false, true));
        assert!(may_repeat(
            &failed(Code::Unavailable, Execution::NotRun),
            false,
            true
        ));
        assert!(may_repeat(
            &failed(Code::NotLeader, Execution::NotRun),
            false,
            false
        ));
        let foreign = failed(Code::Denied, Execution::NotRun);
        assert!(may_repeat(&foreign, false, true));
        // The catalog itself has rejected these.
        for code in [
            Code::Denied,
            Code::Conflict,
            Code::NotFound,
            Code::Invalid,
            Code::Unavailable,
        ] {
            assert!(
                !may_repeat(&failed(code, Execution::Unspecified), true, true),
                "{code:?}"
            );
        }
        let node = CatalogCommand::SetNode(Node::default());
        assert!(
            is_repeatable(&node)
                && !is_repeatable(&CatalogCommand::Deploy(DeployRecord::default()))
        );
    }
}

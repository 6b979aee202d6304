//! What the reconciler needs from Raft groups and the catalog. Tests replace both.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::id::NodeId;

use super::membership_steps::MembershipStep;
use crate::catalog::client::Catalog;
use crate::catalog::records::CatalogCommand;
use crate::raft::{Group, Members, MembershipError, RunningTasks};

/// One Raft group on this host.
pub(crate) trait ManagedGroup: Send + Sync + 'static {
    fn group(&self) -> u64;

    /// The term in which this replica leads and may serve requests.
    fn leader_term(&self) -> Option<u64>;

    fn members(&self) -> Members;

    /// The last log index of each replica that replies to the leader.
    fn progress(&self) -> BTreeMap<u64, u64>;

    /// The last index of this replica's log.
    fn last_index(&self) -> u64;

    /// Whether another host may lead the group. One with a wrong clock may not.
    fn may_lead(&self, _node: u64) -> bool {
        true
    }

    /// The tasks that a transfer of the leadership would stop; `None` if the group cannot have any.
    fn running_tasks(&self) -> Option<&RunningTasks> {
        None
    }

    /// Carries out a step of the group. [`MembershipStep::ReportMembers`] concerns only the catalog.
    fn run(&self, step: MembershipStep) -> BoxFuture<'_, Result<(), MembershipError>>;
}

impl ManagedGroup for Group {
    fn group(&self) -> u64 {
        self.id()
    }

    fn leader_term(&self) -> Option<u64> {
        self.watch_leader().status().leading_term
    }

    fn members(&self) -> Members {
        Group::members(self)
    }

    fn progress(&self) -> BTreeMap<u64, u64> {
        self.responsive_progress()
    }

    fn last_index(&self) -> u64 {
        Group::last_index(self)
    }

    fn may_lead(&self, node: u64) -> bool {
        Group::may_lead(self, node)
    }

    fn running_tasks(&self) -> Option<&RunningTasks> {
        Some(&self.running_tasks)
    }

    fn run(&self, step: MembershipStep) -> BoxFuture<'_, Result<(), MembershipError>> {
        async move {
            match step {
                MembershipStep::AddLearner(node) => self.add_learner(node).await,
                MembershipStep::ChangeVoters(voters) => self.change_voters(voters).await,
                MembershipStep::DropLearners(nodes) => self.remove_learners(nodes).await,
                MembershipStep::Transfer(to) => self.transfer_leadership(to).await,
                MembershipStep::ReportMembers(_) => Ok(()),
            }
        }
        .boxed()
    }
}

/// The catalog.
pub(crate) trait CatalogAccess: Send + Sync + 'static {
    /// Runs a command. The error is for the log.
    fn run(&self, command: CatalogCommand) -> BoxFuture<'_, Result<(), String>>;

    /// Makes sure that a future voter of the catalog has the components of all classes.
    fn replicate_components(&self, node: u64) -> BoxFuture<'_, Result<(), String>>;
}

impl CatalogAccess for Catalog {
    fn run(&self, command: CatalogCommand) -> BoxFuture<'_, Result<(), String>> {
        async move {
            Catalog::run(self, command)
                .await
                .map_err(|problem| problem.to_string())
        }
        .boxed()
    }

    fn replicate_components(&self, node: u64) -> BoxFuture<'_, Result<(), String>> {
        async move {
            let replicated = Catalog::replicate_components(self, NodeId(node)).await;
            replicated.map_err(|problem| problem.to_string())
        }
        .boxed()
    }
}

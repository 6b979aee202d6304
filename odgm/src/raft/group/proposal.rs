//! Proposes entries to a group.
//!
//! openraft rejects an entry while the leader's lease is expired, which is usual after hibernation
//! and possible after a pause of the process. Such an entry was not appended. The leader then asks
//! a majority to confirm its leadership, which renews the lease, and proposes the entry again.
//! Otherwise each caller would have to run its turn again.

use std::sync::Arc;

use openraft::errors::{ClientWriteError, ForwardReason};
use openraft::raft::ClientWriteResult;

use super::handle::Group;
use crate::raft::config::used_lease;
use crate::raft::types::{Command, Completion, ProposalError, Reply, TypeConfig};

/// Receives the outcome of an entry.
type Done = Box<dyn FnOnce(Result<Reply, ProposalError>) + Send>;

impl Group {
    /// Proposes an entry. `done` is called once with its outcome, or dropped without a call if the
    /// group stops.
    pub(crate) async fn propose(
        self: &Arc<Self>,
        command: Command,
        done: impl FnOnce(Result<Reply, ProposalError>) + Send + 'static,
    ) -> Result<(), ProposalError> {
        self.wake();
        // Renewing the lease here keeps the order of the entries.
        let is_expiring = self
            .since_quorum_ack()
            .is_some_and(|elapsed| elapsed >= used_lease());
        if (is_expiring || self.is_deposed())
            && let Err(error) = self.confirm_leadership().await
        {
            done(Err(error));
            return Ok(());
        }
        let _permit = self.rpc().permit_proposal().await;
        self.append(command, Box::new(done)).await
    }

    /// Appends an entry. If the lease has expired, renews it and tries once more.
    pub(crate) async fn append(
        self: &Arc<Self>,
        command: Command,
        done: Done,
    ) -> Result<(), ProposalError> {
        // openraft keeps the callback, which must not keep the group.
        let group = Arc::downgrade(self);
        let again = command.clone();
        let completion = Completion::new(move |result: ClientWriteResult<TypeConfig>| {
            if is_lease_expired(&result)
                && let Some(group) = group.upgrade()
            {
                let rpc = group.rpc().clone();
                return rpc.spawn(async move { group.append_again(again, done).await });
            }
            done(outcome(result));
        });
        let appended = self.raft().client_write_ff(command, Some(completion)).await;
        appended.map_err(|_| ProposalError::Stopped)
    }

    async fn append_again(&self, command: Command, done: Done) {
        if let Err(error) = self.confirm_leadership().await {
            return done(Err(error));
        }
        let completion = Completion::new(move |result| done(outcome(result)));
        // If the group has stopped, `done` is dropped.
        let _ = self.raft().client_write_ff(command, Some(completion)).await;
    }
}

fn is_lease_expired(result: &ClientWriteResult<TypeConfig>) -> bool {
    matches!(result, Err(ClientWriteError::ForwardToLeader(forward)) if forward.reason == ForwardReason::LeaseExpired)
}

fn outcome(result: ClientWriteResult<TypeConfig>) -> Result<Reply, ProposalError> {
    if is_lease_expired(&result) {
        return Err(ProposalError::NoQuorum);
    }
    result
        .map(|response| response.data)
        .map_err(|error| match error {
            ClientWriteError::ForwardToLeader(forward) => ProposalError::NotLeader {
                leader: forward.leader_id,
            },
            ClientWriteError::LogEntryDiscarded(forward) => ProposalError::Discarded {
                leader: forward.leader_id,
            },
            // Impossible for the entries that this crate proposes. If it happened, the entry was
            // not appended.
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => ProposalError::NotLeader { leader: None },
        })
}

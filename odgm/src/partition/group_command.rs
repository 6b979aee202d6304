//! Commands that are an entry of their own in the log of a group.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::Problem;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::problems::{no_quorum, proposal_failed, stopped_while_pending, unconfirmed};
use crate::raft::{Command, Group, ProposalError, Reply};

/// Time for a command to be committed. After that, its outcome is unknown.
pub(crate) const COMMAND_MAX: Duration = Duration::from_secs(8);

/// Proposes a command to a group, and waits until it is applied.
///
/// # Errors
/// `not-leader`, `no-quorum` or `unavailable`, each with whether it may have taken effect.
pub(crate) async fn run_command(group: &Arc<Group>, command: Command) -> Result<Reply, Problem> {
    if group.has_lost_quorum() {
        return Err(no_quorum());
    }
    let (sender, receiver) = oneshot::channel::<Result<Reply, ProposalError>>();
    let done = move |result| {
        let _ = sender.send(result); // The caller may have timed out.
    };
    group
        .propose(command, done)
        .await
        .map_err(|error| proposal_failed(error, group.poison()))?;
    match timeout(COMMAND_MAX, receiver).await {
        Ok(Ok(Ok(reply))) => Ok(reply),
        Ok(Ok(Err(error))) => Err(proposal_failed(error, group.poison())),
        Ok(Err(_)) => Err(stopped_while_pending(group.poison())),
        Err(_) => Err(unconfirmed()),
    }
}

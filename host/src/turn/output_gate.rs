//! The output gate: what must be certain before anything leaves a turn that is not committed.
//!
//! A turn may start from commits in flight. No effect of it may leave until those are durable and
//! this host certainly leads the partition. The gate stands in front of nested calls and HTTP
//! requests ([`OutputGate::pass`]), and in front of the reply of a turn that commits nothing
//! ([`is_current`]). A turn that commits needs no gate for its reply: the reply waits for the
//! commit.

use std::sync::Arc;

use oprc_odgm::Partition;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Consistency;
use tokio::time::{Instant, timeout_at};

use super::snapshot::TurnSnapshot;
use crate::mailbox::MailboxTicket;
use crate::mailbox::commit_pipeline::SpeculativeState;
use crate::problems::not_committed;

/// What a running turn must pass before a call or request of it leaves, and before it reads its own
/// object from outside.
#[derive(Clone)]
pub(crate) struct OutputGate {
    partition: Arc<Partition>,
    term: u64,
    speculative: Option<SpeculativeState>,
}

impl OutputGate {
    /// The gate of a turn with this snapshot.
    pub(crate) fn of(snapshot: &TurnSnapshot) -> Self {
        Self {
            partition: snapshot.location.partition.clone(),
            term: snapshot.term,
            speculative: snapshot.speculative.clone(),
        }
    }

    /// Whether a commit that the turn builds on is known to have failed.
    pub(crate) fn is_aborted(&self) -> bool {
        self.speculative
            .as_ref()
            .is_some_and(SpeculativeState::is_aborted)
    }

    /// Waits until the state that the turn started from is durable and applied, and this host
    /// certainly leads in the turn's term.
    ///
    /// # Errors
    /// `unavailable` if that state was not committed, and what [`Partition::confirm_leadership`]
    /// fails with: the turn must run again. `call-timeout` if `until` passes first.
    pub(crate) async fn pass(self, until: Instant) -> Result<(), Problem> {
        let passed = timeout_at(until, async {
            if let Some(state) = &self.speculative
                && !state.last.succeeded().await
            {
                return Err(not_committed());
            }
            let confirmed = self.partition.confirm_leadership(Consistency::Lease);
            match confirmed.await? {
                term if term == self.term => Ok(()),
                _ => Err(not_committed()),
            }
        });
        passed.await.unwrap_or_else(|_| {
            let detail = "the commits before the turn were not durable in time";
            Err(Problem::new(Code::CallTimeout, detail))
        })
    }
}

/// Whether the reply of a turn that commits nothing may leave. To be called after the run.
///
/// Without commits in flight, leadership is confirmed first, and the object is looked at after
/// that. The applied state then has everything that was acknowledged before the confirmation. If
/// the object is still at the snapshot's version, the turn read one state that was current after
/// the call began.
///
/// With commits in flight, the turn saw everything that was proposed before it. Once the last of
/// these commits succeeded, that state was current when the turn began, unless another host has led
/// since. The commits do not prove that: this host may have been suspended after they were decided.
/// So leadership is confirmed here too.
///
/// # Errors
/// What [`Partition::confirm_leadership`] fails with. Nothing was committed.
pub(crate) async fn is_current(
    snapshot: &TurnSnapshot,
    ticket: &mut MailboxTicket,
    consistency: Consistency,
) -> Result<bool, Problem> {
    let location = &snapshot.location;
    if let Some(state) = &snapshot.speculative {
        ticket.release_turn();
        let succeeded = location.while_serving(state.last.succeeded()).await?;
        return Ok(
            succeeded && location.partition.confirm_leadership(consistency).await? == snapshot.term
        );
    }

    let term = location.partition.confirm_leadership(consistency).await?;
    let head = location
        .partition
        .reader()
        .head(location.class, &snapshot.object)?;
    Ok(term == snapshot.term && head.map(|head| head.tag) == snapshot.tag())
}

//! The checks between a run and its commit. `oprc_odgm`'s conflict table has the protocol.
//!
//! 1. No older run has reserved what the commit changes.
//! 2. The unique keys that the commit adds are free: see [`super::unique_keys`].
//! 3. What the run has read is unchanged. If it has read only the group of its commit, that group
//!    checks this when it queues the commit. Otherwise the writes are published first, and then
//!    each group validates the reads.
//!
//! A failed check is a `yield`, and the turn runs again.

use std::sync::Arc;

use oprc_mesh::listings::{end_sessions, new_session_id};
use oprc_odgm::{CommitCheck, IntentKind, IntentOwner, ObjectWrite, Partition, conflict};
use oprc_telemetry::planted_bugs::{PlantedBug, is_planted};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{EndSession, TurnAge, UniqueChange, Validation};
use tokio::time::Instant;

use super::unique_keys::{UniqueChanges, claim_keys};
use crate::commit::proposal::Clearance;
use crate::commit::write_set::WriteSet;
use crate::durable::lock_record::decode_prepared;
use crate::grid::object_client::ObjectClient;
use crate::grid::queries::Leaders;
use crate::grid::sessions::RunSession;
use crate::turn::snapshot::TurnSnapshot;

/// The objects of one log entry, with what is written to each. All are in one group.
pub(crate) type EntryTurns<'a> = [(&'a TurnSnapshot, &'a WriteSet)];

/// A run that wants to commit.
pub(crate) struct Committer<'a> {
    pub(crate) client: &'a Arc<ObjectClient>,
    pub(crate) age: TurnAge,
    pub(crate) deadline: Instant,
    /// The reads that the commit depends on.
    pub(crate) session: Option<&'a RunSession>,
    /// Set if the run is a transaction that has prepared branches in other groups.
    pub(crate) prepared: Option<PreparedBranches<'a>>,
}

/// The branches of a transaction that wait for its decision.
pub(crate) struct PreparedBranches<'a> {
    pub(crate) transaction: &'a str,
    pub(crate) unique: Vec<UniqueChange>,
}

/// Step 1, for a turn that can run again.
///
/// # Errors
/// `yield`
pub(crate) fn check_not_reserved(turns: &EntryTurns<'_>, age: TurnAge) -> Result<(), Problem> {
    if is_reserved(turns, age)? {
        return Err(conflict());
    }
    Ok(())
}

/// Step 1, for a turn that cannot run again. Each reservation ends by itself.
///
/// # Errors
/// The database cannot be read.
pub(crate) async fn await_not_reserved(
    turns: &EntryTurns<'_>,
    age: TurnAge,
) -> Result<(), Problem> {
    if !is_reserved(turns, age)? {
        return Ok(());
    }
    let conflicts = turns[0].0.location.partition.conflicts(decode_prepared);
    Box::pin(conflicts.wait_until(|| Ok(!is_reserved(turns, age)?))).await
}

fn is_reserved(turns: &EntryTurns<'_>, age: TurnAge) -> Result<bool, Problem> {
    let Some((first, _)) = turns.first() else {
        return Ok(false);
    };
    let conflicts = first.location.partition.conflicts(decode_prepared);
    Ok(conflicts.is_reserved(writes_of(turns), age)?)
}

impl Committer<'_> {
    /// Steps 2 and 3. There must be at least one turn.
    ///
    /// # Errors
    /// `yield`; a [refusal](is_refusal); `unavailable` if a group gives no answer.
    pub(crate) async fn clear(mut self, turns: &EntryTurns<'_>) -> Result<Clearance, Problem> {
        let mut unique = UniqueChanges::of(turns)?;
        if let Some(prepared) = &mut self.prepared {
            unique.changes.append(&mut prepared.unique);
        }
        let mut clearance = Clearance {
            check: Some(unique.commit_check()),
            intents: Vec::new(),
        };
        if self.session.is_some() || unique.adds_keys() {
            Box::pin(self.check_others(turns, &unique, &mut clearance)).await?;
        }
        Ok(clearance)
    }

    async fn check_others(
        &self,
        turns: &EntryTurns<'_>,
        unique: &UniqueChanges,
        clearance: &mut Clearance,
    ) -> Result<(), Problem> {
        let transaction = self.prepared.as_ref().map(|it| it.transaction);
        let id = transaction.or(self.session.map(RunSession::id));
        let owner = IntentOwner {
            id: id.map_or_else(new_session_id, str::to_owned),
            age: self.age,
        };
        let partition = &turns[0].0.location.partition;
        let conflicts = partition.conflicts(decode_prepared);
        let leaders = Leaders::new(self.client, self.deadline);

        if unique.adds_keys() {
            let publish = || conflicts.publish(IntentKind::Claim(owner.clone()), writes_of(turns));
            // A transaction keeps other objects locked, whose turns the probe may wait for.
            let can_withdraw = transaction.is_none() && turns.len() == 1;
            let claim = claim_keys(
                &leaders,
                &owner,
                unique,
                publish,
                can_withdraw,
                self.deadline,
            );
            match (claim.await, self.session) {
                // The run might not have made this write if its reads had been current.
                (Err(problem), Some(session))
                    if is_refusal(&problem)
                        && !session.validate(Validation::Reader, self.deadline).await =>
                {
                    return Err(conflict());
                }
                (claim, _) => clearance.intents.push(claim?),
            }
        }

        let Some(session) = self.session else {
            return Ok(());
        };
        let mut ends = session.end(Validation::Writer);
        let is_own_group = |end: &EndSession| {
            let read = self.client.led_partition(end.partition);
            !end.reads.is_empty() && read.is_some_and(|read| read.can_commit_with(partition))
        };
        if let ([end], Some(check), None) = (&mut ends[..], &mut clearance.check, transaction)
            && is_own_group(end)
        {
            let CommitCheck { session, .. } = check;
            *session = Some((owner.id, std::mem::take(&mut end.reads)));
            return Ok(());
        }
        if ends.is_empty() {
            return Ok(());
        }

        let publish = || conflicts.publish(IntentKind::Serialized(owner.clone()), writes_of(turns));
        if !is_planted(PlantedBug::ValidateFirst) {
            clearance.intents.push(publish()?);
        }
        if !end_sessions(&leaders, ends).await {
            return Err(conflict());
        }
        if is_planted(PlantedBug::ValidateFirst) {
            clearance.intents.push(publish()?);
        }
        Ok(())
    }
}

/// Whether a problem of [`Committer::clear`] is the fault of the writes, and so fails their method.
pub(crate) fn is_refusal(problem: &Problem) -> bool {
    matches!(problem.kind(), Code::UniqueViolation | Code::Invalid)
}

fn writes_of<'a>(
    turns: &'a EntryTurns<'a>,
) -> impl Iterator<Item = (&'a Partition, ObjectWrite<'a>)> {
    turns.iter().map(|(snapshot, write_set)| {
        let partition = &*snapshot.location.partition;
        (partition, write_set.object_write(snapshot))
    })
}

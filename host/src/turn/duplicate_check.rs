//! Whether a call took effect before: looked up before every attempt, and before anything of the attempt is fenced.

use oprc_odgm::{CommitOutcome, DeadLetterRecord, StoredOutcome, StoredResult};
use oprc_types::error::{Execution, Problem};

use super::idempotency::{IdempotencyKey, key_mismatch};
use super::mailbox::MailboxTicket;
use super::snapshot::TurnSnapshot;

/// What is known of a call before an attempt.
pub(super) enum DuplicateCheck {
    /// Nothing: the attempt may begin.
    New,
    /// The call took effect.
    Duplicate(Box<StoredOutcome>),
    /// Check again from a new snapshot: an earlier commit of the same call was in flight and is decided now, or the
    /// snapshot cannot be built on.
    Again,
}

/// Looks whether the call of `key` took effect, and waits for its commit if one is in flight.
///
/// # Errors
/// `idempotency-mismatch`; `overloaded` if there is no room for the outcome of the call; what ends the wait for a commit in
/// flight.
pub(super) async fn check_duplicate(
    snapshot: &TurnSnapshot,
    ticket: &mut MailboxTicket,
    key: Option<&IdempotencyKey<'_>>,
) -> Result<DuplicateCheck, Problem> {
    if snapshot.is_of_earlier_term() {
        ticket.pipeline().abort();
        return Ok(DuplicateCheck::Again);
    }
    let Some(key) = key else {
        return Ok(DuplicateCheck::New);
    };
    if let Some(earlier) = ticket.pipeline().find_call(key.invocation()) {
        ticket.release_turn();
        let decided = snapshot.location.while_serving(earlier.succeeded()).await;
        decided.map_err(|problem| problem.with_execution(Execution::Unknown))?; // the earlier commit may take effect
        return Ok(DuplicateCheck::Again);
    }
    if let Some(stored) = stored_outcome(snapshot, key)? {
        return Ok(DuplicateCheck::Duplicate(Box::new(stored)));
    }
    Ok(DuplicateCheck::New)
}

fn stored_outcome(
    snapshot: &TurnSnapshot,
    key: &IdempotencyKey<'_>,
) -> Result<Option<StoredOutcome>, Problem> {
    let location = &snapshot.location;
    let reader = location.partition.reader();
    if let Some(stored) =
        reader.stored_outcome(location.class, &snapshot.object, key.invocation())?
    {
        key.check(&stored)?;
        return Ok(Some(stored));
    }
    if key.is_of_client() {
        dead_invocation(snapshot, key)
    } else {
        Ok(None)
    }
}

/// The outcome of an asynchronous invocation with the same key that became a dead letter: its last failure. One that still
/// waits is the same call, and either of the two may run it.
fn dead_invocation(
    snapshot: &TurnSnapshot,
    key: &IdempotencyKey<'_>,
) -> Result<Option<StoredOutcome>, Problem> {
    let location = &snapshot.location;
    let invocation = location.partition.pending_invocation(
        location.class,
        snapshot.object.as_str(),
        key.invocation(),
    )?;
    let Some(invocation) = invocation else {
        return Ok(None);
    };
    if invocation.fingerprint != *key.fingerprint() {
        return Err(key_mismatch(key.invocation()));
    }
    let outcome = |dead: DeadLetterRecord| CommitOutcome {
        fingerprint: invocation.fingerprint,
        retention_ms: 0,
        result: Some(StoredResult::Failed(dead.problem)),
        is_nested: false,
    };
    Ok(invocation.dead.map(|dead| StoredOutcome {
        outcome: outcome(dead),
        tag: None,
    }))
}

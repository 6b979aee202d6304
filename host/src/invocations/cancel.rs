//! Cancels an asynchronous invocation, so that those behind it can run.

use oprc_odgm::{CommitOutcome, StoredResult};
use oprc_types::error::Problem;
use oprc_types::wire::Consistency;

use super::lookup::{InvocationLocation, cancelled};
use super::running_invocations::{InvocationKey, RunningInvocations};
use crate::components::class_registry::find_class;
use crate::turn::TurnExecutor;
use crate::turn::idempotency::client_retention_ms;

/// Gives an invocation that has no outcome the outcome `conflict`. If a method runs at the moment, its commit has no effect.
/// A function that runs is stopped.
/// An invocation that is decided, or a dead letter, does not change. `fingerprint` is the beginning of its fingerprint.
///
/// # Errors
/// `not-leader`, `no-quorum`, `overloaded`; `unavailable` if its turn has called others and must be finished first.
pub(super) async fn cancel(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    location: &InvocationLocation,
    fingerprint: &[u8],
) -> Result<(), Problem> {
    let InvocationLocation {
        partition,
        class: name,
        key,
    } = location;
    let InvocationKey {
        class,
        object,
        invocation,
    } = key;
    partition.confirm_leadership(Consistency::Lease).await?;
    let pending = partition.pending_invocation(*class, object, invocation)?;
    let is_same = |stored: &[u8]| !fingerprint.is_empty() && stored.starts_with(fingerprint);
    let Some(pending) =
        pending.filter(|pending| pending.dead.is_none() && is_same(&pending.fingerprint))
    else {
        return Ok(());
    };
    let catalog = turns.locator.catalog();
    let outcome = CommitOutcome {
        fingerprint: pending.fingerprint,
        retention_ms: client_retention_ms(&find_class(&catalog, name)?.settings.limits),
        result: Some(StoredResult::Failed(cancelled())),
        is_nested: false,
    };
    drop(catalog);
    partition
        .cancel_invocation(*class, object, invocation, outcome)
        .await?;
    running.notify(key);
    Ok(())
}

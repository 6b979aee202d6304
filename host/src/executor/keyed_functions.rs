//! Makes a call of a function take effect once, if its client has sent an idempotency key or has
//! made it asynchronous.
//!
//! The function runs on the leader of the partition that stores the outcome of the call. A retry
//! gets that outcome. If the first run was interrupted after an effect, the call has no outcome,
//! and the run's [`EffectClaim`] refuses the retry.

use std::sync::Arc;

use oprc_odgm::{AwaitedCall, Partition, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::version::Feature;
use oprc_types::wire::{Consistency, Invoked};
use tokio::time::timeout_at;

use super::turn_executor::TurnExecutor;
use crate::components::class_registry::LoadedClass;
use crate::guest::effect_claim::{EffectClaim, claimed};
use crate::guest::runner::{needs_claim, run_function};
use crate::invocations::InvocationKey;
use crate::problems::{is_outcome, is_unfinished};
use crate::turn::idempotency::{IdempotencyKey, TurnOutcome, client_retention_ms};
use crate::turn::request::{MethodCall, TurnSource};

/// Whether the call of a function needs [`run_keyed`].
pub(crate) fn stores_outcome(
    turns: &TurnExecutor,
    class: &LoadedClass,
    call: &MethodCall<'_>,
) -> bool {
    call.invoke.keyed
        && call.invoke.chain.is_empty()
        && needs_claim(class, call.method)
        && turns
            .locator
            .catalog()
            .version()
            .has(Feature::FunctionOutcomes)
}

/// Runs a function for a client's idempotency key, or returns the outcome of an earlier run.
/// `partition` stores the outcome under `key`.
///
/// # Errors
/// `not-leader`, `no-quorum`; `idempotency-mismatch`; `conflict` if an earlier run was interrupted
/// after an effect; and what the function fails with.
pub(crate) async fn run_keyed(
    turns: &TurnExecutor,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    partition: &Arc<Partition>,
    key: &InvocationKey,
) -> Result<Invoked, Problem> {
    call.check_allowed(&turns.locator.catalog(), &class.name, None)?;
    let idempotency = IdempotencyKey::of_call(call.invoke, call.deadline)
        .ok_or_else(|| Problem::new(Code::Internal, "a call with a key has no id"))?;
    let running = timeout_at(call.deadline, turns.functions.begin(key)).await;
    let _running = running.map_err(|_| still_runs())?;

    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    if let Some(stored) = key.outcome(partition)? {
        idempotency.check(&stored)?;
        let invoked = TurnOutcome::replay(stored)?.into_invoked()?;
        return Ok(Invoked {
            version: None,
            ..invoked
        });
    }
    idempotency.check_not_ended(|| partition.now_ms())?;
    let _awaited = admit_function(partition, call)?;

    let outcome_of = |result| {
        let mut outcome = idempotency.outcome(result, &class.class.settings.limits);
        idempotency.limit_retention(&mut outcome, partition.now_ms());
        outcome
    };
    let retention_ms = outcome_of(StoredResult::Invoked(Invoked::default())).retention_ms;
    let claim = EffectClaim::find_free(partition.clone(), key.clone(), 0, retention_ms)?
        .ok_or_else(|| claimed(Code::Conflict))?;
    let result = run_function(&turns.guests, class, call, Some(&claim)).await;

    let outcome = outcome_of(match &result {
        Ok(invoked) => StoredResult::Invoked(invoked.clone()),
        Err(problem) if is_final(problem, &claim) => StoredResult::Failed(problem.clone()),
        Err(_) => return result,
    });
    turns
        .locator
        .shares
        .add_outcome(key.class, call.invoke, &outcome);
    let stored = partition.store_function_outcome(key.class, &key.invocation, outcome);
    if let Err(problem) = stored.await {
        // The result is still true, and the claim keeps a retry from repeating the effects.
        tracing::debug!(%problem, "the outcome of a function was not stored");
    }
    result
}

/// Runs one attempt of the asynchronous call `key` of a function, which `partition` stores.
///
/// # Errors
/// `nondeterministic-replay`, which makes the call a dead letter, if an earlier attempt may have
/// had effects; and what the function fails with.
pub(crate) async fn run_asynchronous(
    turns: &TurnExecutor,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    partition: &Arc<Partition>,
    key: &InvocationKey,
) -> Result<Invoked, Problem> {
    let _awaited = admit_function(partition, call)?;
    let claim = match call.source {
        TurnSource::AsyncInvocation { revived, .. } if needs_claim(class, call.method) => {
            let retention_ms = client_retention_ms(&class.class.settings.limits);
            let free =
                EffectClaim::find_free(partition.clone(), key.clone(), revived, retention_ms);
            Some(free?.ok_or_else(|| claimed(Code::NondeterministicReplay))?)
        }
        _ => None,
    };
    run_function(&turns.guests, class, call, claim.as_ref()).await
}

/// Makes the planned handovers of `partition` wait for a function that runs on its leader.
///
/// # Errors
/// `not-leader` at the end of a handover. The next leader runs the function.
pub(crate) fn admit_function(
    partition: &Partition,
    call: &MethodCall<'_>,
) -> Result<AwaitedCall, Problem> {
    let admission = partition.register_call(call.deadline, false);
    admission.map_err(|handover| handover.refusal())
}

/// Whether each retry of the call gets this failure.
fn is_final(problem: &Problem, claim: &EffectClaim) -> bool {
    if claim.is_acquired() {
        return !is_unfinished(problem);
    }
    is_outcome(problem) && claim.failure().is_none()
}

fn still_runs() -> Problem {
    Problem::new(
        Code::Deadline,
        "an earlier call with this key is still running",
    )
    .public()
    .hint("retry with the same Idempotency-Key to get its outcome")
}

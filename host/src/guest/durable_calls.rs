//! The calls of a turn that is finished whatever happens to its run.
//!
//! Before a call that may change something, the turn locks its object. If the call gives no answer,
//! it is cancelled: then it certainly never takes effect, and the guest can go on. Answers that no
//! callee stores are recorded in the turn's journal. A call that only the caller's deadline has cut
//! short is not cancelled: the run ends, and the turn runs again.
//!
//! A call that has effects of its own cannot be cancelled. The host replays the turn until the call
//! has ended, or until the deadline of the [retry policy](crate::turn::retry_policy).

use std::sync::Arc;
use std::time::Duration;

use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use oprc_types::wire::{CancelCall, CancelledCall, CancelledState, EffectState, Invoke, Invoked};
use oprc_wasm::journal::{Answer, Asked, Question};
use oprc_wasm::{CallOutcome, Callee};
use tokio::time::Instant;

use super::nested_calls::{CallPlan, CallingRun, OutgoingCall, cancelled, failure, send};
use super::questions::ask_call;
use crate::durable::state_machine::{DurableTurn, TurnState};
use crate::grid::object_client::{ObjectClient, receive};
use crate::mailbox::wait_die::{must_yield, name_busy_object};
use crate::problems::is_outcome;
use crate::turn::idempotency::IdempotencyKey;

/// How long a turn tries to cancel a call that gave no answer.
const CANCELLATION_MAX: Duration = Duration::from_secs(5);

/// One nested call of a durable turn.
pub(super) struct DurableCall {
    client: Arc<ObjectClient>,
    turn: Arc<DurableTurn>,
    callee: Callee,
    /// The callee's name in the journal and in problems.
    subject: String,
    /// See [`replaced_call`].
    replaced: Option<Box<OutgoingCall>>,
    until: Instant,
}

impl DurableCall {
    pub(super) fn new(
        client: &Arc<ObjectClient>,
        turn: Arc<DurableTurn>,
        from: &CallingRun<'_>,
        callee: &Callee,
        until: Instant,
    ) -> Self {
        Self {
            replaced: replaced_call(client, &turn, from, callee),
            client: client.clone(),
            turn,
            callee: callee.clone(),
            subject: callee.to_string(),
            until,
        }
    }

    /// Makes the call, unless the journal has its outcome.
    ///
    /// # Errors
    /// What ends the run: the outcome is not known yet, the turn must abort, or an earlier run made
    /// another call at this point.
    pub(super) async fn run(mut self, plan: CallPlan) -> Result<CallOutcome, Problem> {
        let subject = &self.subject;
        let journal = &self.turn.journal;
        let question = match ask_call(journal, subject, &self.callee.payload)? {
            Asked::Recorded(Answer::Returned(value)) => return Ok(CallOutcome::Returned(value)),
            Asked::Recorded(Answer::Failed(problem)) => return Ok(CallOutcome::Failed(problem)),
            Asked::Recorded(_) => return Err(Answer::unexpected()),
            Asked::New(question) => question,
        };

        if let Some(replaced) = &self.replaced {
            self.turn.gate.clone().pass(self.until).await?; // only the leader may decide for the turn
            let detail =
                format!("it is not known whether {subject} was called before a deployment");
            let unanswered = Problem::new(Code::CallTimeout, detail);
            let invoke = &replaced.invoke;
            if let Some(outcome) = self.cancel(cancellation(invoke), unanswered).await? {
                let effect = journal.effects().begin(subject, &invoke.invocation);
                effect.set_state(state_of(&outcome));
                return Ok(outcome);
            }
        }

        let mut outgoing = match plan {
            CallPlan::Send(outgoing) => outgoing,
            CallPlan::Reject(problem) => {
                return self.record(question, CallOutcome::Failed(problem));
            }
        };
        // The journal knows the call by the guest's spelling. People see that of the callee.
        self.subject = outgoing.callee.to_string();
        // A client may use its key again when the outcome of its call has expired. The turn then
        // has another seed, so that the outcomes of the earlier turn's calls do not answer its own.
        outgoing.salt_id(&journal.seed());

        if outgoing.reads_only() {
            self.turn.gate.clone().pass(self.until).await?;
            let outcome = send(self.client.clone(), outgoing, self.until).await?;
            return self.record(question, outcome);
        }

        outgoing.invoke.age = Some(self.turn.age());
        let effect = journal
            .effects()
            .begin(&self.subject, &outgoing.invoke.invocation);
        let outcome = if let Some(object) = &self.callee.object {
            match self.call_method(object, outgoing).await? {
                // The callee stores the outcome of a run. It does not store why there was none,
                // such as wrong arguments.
                CallOutcome::Failed(refusal) if !is_outcome(&refusal) => {
                    self.record(question, CallOutcome::Failed(refusal))?
                }
                stored => stored,
            }
        } else {
            self.turn.begin_effect(false, self.until).await?;
            let outcome = send(self.client.clone(), outgoing, self.until).await?;
            self.record(question, outcome)?
        };
        effect.set_state(state_of(&outcome));
        Ok(outcome)
    }

    /// Calls a method that may write.
    async fn call_method(
        &self,
        object: &ObjectId,
        mut outgoing: OutgoingCall,
    ) -> Result<CallOutcome, Problem> {
        let turn = &self.turn;
        let subject = &self.subject;
        let state = turn.state();
        // A turn that would have to abort anyway does so before it writes its lock.
        if state == TurnState::Unlocked
            && let Some(class) = self.client.class_led_here(&self.callee.class, object)
            && turn.turns.mailboxes.must_yield(class, object, turn.age())
        {
            return Err(name_busy_object(must_yield(), &self.callee.class, object));
        }

        let can_yield = !state.has_effects();
        outgoing.invoke.may_yield = can_yield;
        turn.begin_effect(can_yield, self.until).await?;

        let request = cancellation(&outgoing.invoke);
        // A call that only the caller's deadline cuts short is not cancelled: the replay repeats it
        // with all of its time.
        let is_shortened = outgoing.caller_limit < self.until;
        match send(self.client.clone(), outgoing, self.until).await {
            Err(busy) if busy.kind() == Code::Yield && busy.execution() == Execution::NotRun => {
                turn.revoke_effect();
                Err(busy)
            }
            Err(unanswered) if unanswered.kind() == Code::CallTimeout && !is_shortened => {
                let outcome = self.cancel(request, unanswered).await?;
                Ok(outcome.unwrap_or_else(|| CallOutcome::Failed(cancelled(subject))))
            }
            // The call of an earlier run may have taken effect: the callee's host loads the class,
            // which can fail, before it looks for a stored outcome. Or it may still be on its way,
            // and find space later.
            Ok(CallOutcome::Failed(refusal))
                if state.is_replay() && !refusal.replayed && !is_outcome(&refusal) =>
            {
                let detail = format!("{subject} could not be cancelled: {refusal}");
                let unanswered = Problem::new(Code::CallTimeout, detail);
                let outcome = self.cancel(request, unanswered).await?;
                Ok(outcome.unwrap_or(CallOutcome::Failed(refusal)))
            }
            outcome => outcome,
        }
    }

    /// Cancels the call of a method. Returns its outcome if it has taken effect, and `None` if it
    /// never will.
    ///
    /// # Errors
    /// `unanswered` if that is still not known.
    async fn cancel(
        &self,
        request: CancelCall,
        unanswered: Problem,
    ) -> Result<Option<CallOutcome>, Problem> {
        let client = self.client.clone();
        let object = ObjectId::parse(&request.object)?;
        let Some(partition) = client.stored_partition(&self.callee.class, &object) else {
            return Err(unanswered);
        };
        let until = Instant::now() + CANCELLATION_MAX;
        let reply =
            receive(async move { client.send_to_partition(partition, request, until).await });
        cancellation_outcome(&self.subject, reply.await, unanswered)
    }

    /// Records an outcome that no callee stores.
    fn record(&self, question: Question, outcome: CallOutcome) -> Result<CallOutcome, Problem> {
        let answer = match &outcome {
            CallOutcome::Returned(payload) => Answer::Returned(payload.clone()),
            CallOutcome::Failed(problem) => Answer::Failed(problem.clone()),
        };
        self.turn.journal.record(question, answer)?;
        Ok(outcome)
    }
}

/// The call of a replay as an earlier run may have made it, if a deployment has made that
/// impossible since: the class was removed, accepts other callers, or the method only reads now.
fn replaced_call(
    client: &ObjectClient,
    turn: &DurableTurn,
    from: &CallingRun<'_>,
    callee: &Callee,
) -> Option<Box<OutgoingCall>> {
    let call_in = |catalog: &CatalogView| match from.plan(callee.clone(), catalog) {
        Ok(CallPlan::Send(outgoing)) if !outgoing.reads_only() => Some(outgoing),
        _ => None,
    };
    // A function stores no outcome that could tell.
    let can_tell = turn.state().is_replay() && callee.object.is_some();
    if !can_tell || call_in(&client.catalog()).is_some() {
        return None;
    }

    let versions = client.stored_versions(&callee.class);
    let begun_ms = turn.age().begun_ms;
    let versions = callable_since(&versions, begun_ms);
    let accepted = versions.iter().rev().find_map(|version| {
        call_in(&CatalogView {
            classes: std::iter::once(version.clone()).collect(),
            ..CatalogView::default()
        })
    });
    // A deleted version may have accepted the call. The id of the call does not depend on the
    // version, so the callee can still tell whether the call took effect.
    let mut outgoing = accepted.or_else(|| {
        let oldest = versions
            .first()
            .filter(|it| replaces_callable(it, begun_ms))?;
        Some(from.outgoing(callee.clone(), oldest, false))
    })?;
    outgoing.salt_id(&turn.journal.seed());
    Some(Box::new(outgoing))
}

/// The versions that a turn can have called if it began at `begun_ms`. `versions` has the oldest
/// one first.
///
/// A cancellation stores an outcome in the called class, so it is only sent if a recent version has
/// accepted this caller.
fn callable_since(versions: &[Arc<Class>], begun_ms: u64) -> &[Arc<Class>] {
    let newest_known = versions.iter().rposition(|it| was_known(it, begun_ms));
    &versions[newest_known.unwrap_or(0)..]
}

/// Whether `version` has replaced a version that a turn can have called if it began at `begun_ms`.
fn replaces_callable(version: &Class, begun_ms: u64) -> bool {
    version.version > 1 && !was_known(version, begun_ms)
}

/// Whether all hosts knew of a version at `at_ms`.
fn was_known(version: &Class, at_ms: u64) -> bool {
    /// For the time until all hosts know a deployment, and for the differences of their clocks.
    const MARGIN_MS: u64 = 10 * 60 * 1_000;
    version.deployed_at_ms + MARGIN_MS < at_ms
}

/// The request that cancels the call of a method.
fn cancellation(invoke: &Invoke) -> CancelCall {
    let key = IdempotencyKey::of_call(invoke, Instant::now());
    CancelCall {
        class: invoke.class.to_string(),
        object: invoke.object.as_deref().unwrap_or("").to_owned(),
        invocation: invoke.invocation.to_string(),
        fingerprint: key.map(|key| key.fingerprint().clone()).unwrap_or_default(),
        revision: invoke.revision,
    }
}

/// What the reply to a cancellation says about the call; see [`DurableCall::cancel`].
fn cancellation_outcome(
    subject: &str,
    reply: Result<CancelledCall, Problem>,
    unanswered: Problem,
) -> Result<Option<CallOutcome>, Problem> {
    let Ok(call) = reply else {
        return Err(unanswered);
    };
    match (call.state(), call.invoked, call.problem) {
        (CancelledState::Never, ..) => Ok(None),
        (CancelledState::Done, Some(Invoked { payload, .. }), _) => {
            Ok(Some(CallOutcome::Returned(payload.unwrap_or_default())))
        }
        (CancelledState::Done, None, Some(problem)) => failure(subject, problem).map(Some),
        (CancelledState::Done, None, None) | (CancelledState::Unfinished, ..) => Err(unanswered),
    }
}

pub(super) fn state_of(outcome: &CallOutcome) -> EffectState {
    match outcome {
        CallOutcome::Returned(_) => EffectState::Done,
        CallOutcome::Failed(_) => EffectState::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_that_was_replaced_long_before_a_turn_is_not_callable() {
        const MINUTE_MS: u64 = 60_000;
        let versions = [100, 200, 300].map(|minute| {
            Arc::new(Class {
                deployed_at_ms: minute * MINUTE_MS,
                ..Class::default()
            })
        });
        let count = |begun_ms| callable_since(&versions, begun_ms).len();
        let times = [0, 210 * MINUTE_MS, 210 * MINUTE_MS + 1, u64::MAX];
        assert_eq!(times.map(count), [3, 3, 2, 1]);
    }

    #[test]
    fn turn_that_is_older_than_all_stored_versions_may_have_called_a_deleted_version() {
        const HOUR_MS: u64 = 3_600_000;
        let oldest = |version| Class {
            version,
            deployed_at_ms: 2 * HOUR_MS,
            ..Class::default()
        };
        assert!(replaces_callable(&oldest(2), HOUR_MS));
        assert!(!replaces_callable(&oldest(2), 3 * HOUR_MS));
        assert!(!replaces_callable(&oldest(1), HOUR_MS));
    }

    #[test]
    fn call_stays_unanswered_if_its_cancellation_is_refused() {
        let refusal = Err(Problem::new(Code::DiskFull, "no space"));
        let unanswered = Problem::new(Code::CallTimeout, "no answer");
        let outcome = cancellation_outcome("Pay/x.charge", refusal, unanswered.clone());
        assert_eq!(outcome.err(), Some(unanswered));
    }
}

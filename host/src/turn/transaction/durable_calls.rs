//! The calls of a turn that is finished whatever happens to its run.
//!
//! Before a call that may change something, the turn holds its object. If the call gives no answer, it is withdrawn: then
//! it certainly never takes effect, and the guest can go on. Answers that no callee stores are recorded in the turn's
//! journal. A call that only the caller's deadline has cut short is not withdrawn: the run ends, and the turn runs again.
//!
//! A call that has effects of its own cannot be withdrawn. The host replays the turn until the call has ended, or until the
//! deadline of the [retry policy](crate::turn::retry_policy).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{
    Answer as Reply, EffectState, Invoked, Op, WithdrawCall, WithdrawnCall, WithdrawnState,
};
use oprc_wasm::journal::{Answer, Asked, Question};
use oprc_wasm::{CallOutcome, Callee};
use tokio::time::Instant;

use super::nested_calls::{CallPlan, OutgoingCall, failure, send, withdrawn};
use super::object_client::{ObjectClient, receive};
use crate::turn::durable::state_machine::DurableTurn;
use crate::turn::idempotency::IdempotencyKey;
use crate::turn::run_outcome::is_outcome;
use crate::turn::wait_die::{must_yield, name_busy_object};

/// How long a turn tries to withdraw a call that gave no answer.
const WITHDRAWAL_MAX: Duration = Duration::from_secs(5);

/// Identifies a call in the journal of its turn.
pub(super) struct CallQuestion {
    callee: String,
    payload: Bytes,
}

impl CallQuestion {
    pub(super) fn of(callee: &Callee) -> Self {
        Self {
            callee: callee.to_string(),
            payload: callee.payload.clone(),
        }
    }
}

/// Makes a call of the turn that `hold` belongs to, unless an earlier run of the turn was told its outcome. That run may have made
/// the call as `replaced`, which is not possible any longer.
///
/// # Errors
/// What ends the run: the outcome is not known yet, the turn must give way to another one, or an earlier run made another
/// call in this place.
pub(super) async fn call(
    client: Arc<ObjectClient>,
    plan: CallPlan,
    replaced: Option<Box<OutgoingCall>>,
    question: &CallQuestion,
    until: Instant,
    hold: &DurableTurn,
) -> Result<CallOutcome, Problem> {
    let subject = &question.callee;
    let question = match hold
        .journal()
        .ask(&[b"call", subject.as_bytes(), &question.payload])?
    {
        Asked::Recorded(answer) => return recorded_outcome(answer),
        Asked::New(question) => question,
    };
    if let Some(replaced) = replaced
        && let Some(outcome) = Box::pin(withdraw_replaced(&client, &replaced, until, hold)).await?
    {
        hold.journal()
            .effects()
            .begin(subject, &replaced.invoke.invocation)
            .set_state(state_of(&outcome));
        return Ok(outcome);
    }
    let outgoing = match plan {
        CallPlan::Send(outgoing) => outgoing,
        CallPlan::Reject(problem) => return record(hold, question, CallOutcome::Failed(problem)),
    };
    if outgoing.reads_only() {
        hold.before_read(until).await?;
        let outcome = send(client, outgoing, until).await?;
        return record(hold, question, outcome);
    }
    let effect = hold
        .journal()
        .effects()
        .begin(subject, &outgoing.invoke.invocation);
    let outcome = if outgoing.callee.object.is_none() {
        hold.before_effect(false, until).await?;
        hold.add_effect();
        let outcome = send(client, with_age(outgoing, hold, false), until).await?;
        record(hold, question, outcome)?
    } else {
        let outcome = call_method(client, outgoing, until, hold).await?;
        // The callee stores the outcome of a run. It does not store why there was none, such as wrong arguments.
        let is_stored = match &outcome {
            CallOutcome::Returned(_) => true,
            CallOutcome::Failed(problem) => is_outcome(problem),
        };
        if is_stored {
            outcome
        } else {
            record(hold, question, outcome)?
        }
    };
    effect.set_state(state_of(&outcome));
    Ok(outcome)
}

fn state_of(outcome: &CallOutcome) -> EffectState {
    match outcome {
        CallOutcome::Returned(_) => EffectState::Done,
        CallOutcome::Failed(_) => EffectState::Failed,
    }
}

/// The outcome of a call that an earlier run may have made. `None` if it never takes effect.
///
/// # Errors
/// The outcome is not known yet.
async fn withdraw_replaced(
    client: &Arc<ObjectClient>,
    replaced: &OutgoingCall,
    until: Instant,
    hold: &DurableTurn,
) -> Result<Option<CallOutcome>, Problem> {
    hold.before_read(until).await?; // only the leader may decide for the turn
    let Some(withdrawal) = Withdrawal::of(replaced) else {
        return Ok(None);
    };
    let detail = format!(
        "it is not known whether {} was called before a deployment",
        replaced.callee
    );
    let unanswered = Problem::new(Code::CallTimeout, detail);
    withdrawal.run(client, unanswered).await
}

/// Calls a method that may write.
async fn call_method(
    client: Arc<ObjectClient>,
    outgoing: OutgoingCall,
    until: Instant,
    hold: &DurableTurn,
) -> Result<CallOutcome, Problem> {
    let can_yield = hold.can_yield();
    if can_yield && hold.id().is_none() {
        check_free(&client, &outgoing.callee, hold)?;
    }
    hold.before_effect(can_yield, until).await?;
    let outgoing = with_age(outgoing, hold, can_yield);
    let withdrawal = Withdrawal::of(&outgoing);
    let is_shortened = outgoing.caller_limit < until;
    hold.add_effect(); // before the call leaves: the run may be dropped while it waits
    let outcome = send(client.clone(), outgoing, until).await;
    let has_yielded = |problem: &Problem| {
        problem.kind() == Code::Yield && problem.execution() == Execution::NotRun
    };
    if outcome.as_ref().is_err_and(has_yielded) {
        hold.remove_effect(); // the call has not run
        return outcome;
    }
    match (outcome, withdrawal) {
        (Err(unanswered), Some(withdrawal)) if unanswered.kind() == Code::CallTimeout => {
            let subject = withdrawal.callee.to_string();
            if is_shortened {
                return Err(unanswered); // the recovery repeats the call with all of its time
            }
            let outcome = withdrawal.run(&client, unanswered).await?;
            Ok(outcome.unwrap_or_else(|| CallOutcome::Failed(withdrawn(&subject))))
        }
        // The call of an earlier run may have taken effect: the callee's host loads the class, which can fail, before it looks for
        // a stored outcome. Or it may still be on its way, and find space later.
        (Ok(CallOutcome::Failed(refusal)), Some(withdrawal))
            if hold.is_resumed() && !refusal.replayed && !is_outcome(&refusal) =>
        {
            let detail = format!("{} could not be withdrawn: {refusal}", withdrawal.callee);
            let unanswered = Problem::new(Code::CallTimeout, detail);
            let outcome = withdrawal.run(&client, unanswered).await?;
            Ok(outcome.unwrap_or(CallOutcome::Failed(refusal)))
        }
        (outcome, _) => outcome,
    }
}

/// Checks that a call would not only be given back, before the turn holds its object for it.
///
/// # Errors
/// `yield`
fn check_free(client: &ObjectClient, callee: &Callee, hold: &DurableTurn) -> Result<(), Problem> {
    let Some(object) = &callee.object else {
        return Ok(());
    };
    match client.class_led_here(&callee.class, object) {
        Some(class) if hold.must_yield_to(class, object) => {
            Err(name_busy_object(must_yield(), &callee.class, object))
        }
        _ => Ok(()),
    }
}

fn with_age(mut outgoing: OutgoingCall, hold: &DurableTurn, may_yield: bool) -> OutgoingCall {
    outgoing.invoke.age = Some(hold.age());
    outgoing.invoke.may_yield = may_yield;
    outgoing
}

/// Withdraws a call that gave no answer.
struct Withdrawal {
    callee: Callee,
    request: WithdrawCall,
}

impl Withdrawal {
    /// `None` for a function, whose calls are not stored.
    fn of(outgoing: &OutgoingCall) -> Option<Self> {
        let OutgoingCall { callee, invoke, .. } = outgoing;
        let key = IdempotencyKey::of_call(invoke, Instant::now())?;
        let request = WithdrawCall {
            class: invoke.class.clone(),
            object: invoke.object.clone()?,
            invocation: invoke.invocation.clone(),
            fingerprint: key.fingerprint().clone(),
            revision: invoke.revision,
        };
        let callee = Callee {
            payload: Bytes::new(),
            ..callee.clone()
        };
        Some(Self { callee, request })
    }

    /// The certain outcome of the call. `None` if it never takes effect.
    ///
    /// # Errors
    /// `unanswered` if the outcome is still not known; `overloaded` if the run has no memory for it.
    async fn run(
        self,
        client: &Arc<ObjectClient>,
        unanswered: Problem,
    ) -> Result<Option<CallOutcome>, Problem> {
        let Self { callee, request } = self;
        let group = callee
            .object
            .as_ref()
            .and_then(|object| client.stored_group(&callee.class, object));
        let Some(group) = group else {
            return Err(unanswered);
        };
        let until = Instant::now() + WITHDRAWAL_MAX;
        let client = client.clone();
        let op = Op::WithdrawCall(request);
        let withdraw = async move { client.send_to_group(group, op, until).await };
        let reply = receive(withdraw).await;
        let subject = callee.to_string();
        withdrawal_outcome(&subject, reply, unanswered)
    }
}

/// What the reply to a withdrawal says about the call; see [`Withdrawal::run`].
fn withdrawal_outcome(
    subject: &str,
    reply: Result<Reply, Problem>,
    unanswered: Problem,
) -> Result<Option<CallOutcome>, Problem> {
    let Ok(Reply::CallWithdrawn(call)) = reply else {
        return Err(unanswered);
    };
    let state = call.state();
    let WithdrawnCall {
        invoked, problem, ..
    } = call;
    match (state, invoked, problem) {
        (WithdrawnState::Never, ..) => Ok(None),
        (WithdrawnState::Done, Some(Invoked { payload, .. }), _) => {
            Ok(Some(CallOutcome::Returned(payload.unwrap_or_default())))
        }
        (WithdrawnState::Done, None, Some(problem)) => failure(subject, problem).map(Some),
        (WithdrawnState::Done, None, None) | (WithdrawnState::Unfinished, ..) => Err(unanswered),
    }
}

/// Records an outcome that no callee stores.
///
/// # Errors
/// Those of [`oprc_wasm::journal::Journal::record`].
fn record(
    hold: &DurableTurn,
    question: Question,
    outcome: CallOutcome,
) -> Result<CallOutcome, Problem> {
    let answer = match &outcome {
        CallOutcome::Returned(payload) => Answer::Returned(payload.clone()),
        CallOutcome::Failed(problem) => Answer::Failed(problem.clone()),
    };
    hold.journal().record(question, answer)?;
    Ok(outcome)
}

fn recorded_outcome(answer: Answer) -> Result<CallOutcome, Problem> {
    match answer {
        Answer::Returned(payload) => Ok(CallOutcome::Returned(payload)),
        Answer::Failed(problem) => Ok(CallOutcome::Failed(problem)),
        Answer::Field(_) | Answer::Objects(_) | Answer::Matches(_) => Err(Answer::unexpected()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_stays_unanswered_if_its_withdrawal_is_refused() {
        let refusal = Err(Problem::new(Code::DiskFull, "no space"));
        let unanswered = Problem::new(Code::CallTimeout, "no answer");
        let outcome = withdrawal_outcome("Pay/x.charge", refusal, unanswered.clone());
        assert_eq!(outcome.err(), Some(unanswered));
    }
}

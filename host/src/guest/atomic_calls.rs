//! The calls of a run that belongs to the transaction of an atomic method. The called objects stay
//! locked, and nothing is committed yet. So a call without an answer needs no second attempt: the
//! whole method is retried, or fails.

use std::sync::{Arc, Weak};

use futures::future::poll_immediate;
use oprc_mesh::cluster_client::{Idempotency, is_retriable};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::wire::{CallInTransaction, CalledInTransaction, Invoke};
use oprc_wasm::{CallOutcome, Callee};
use tokio::time::{Instant, sleep, timeout_at};

use super::nested_calls::{OVERLOADED_PAUSE, OutgoingCall, failure, is_visible_to_guest};
use crate::atomic::transaction_scope::{TransactionScope, step_op};
use crate::grid::object_client::{ObjectClient, no_answer, receive_until};

/// Makes a call within the transaction.
///
/// # Errors
/// What ends the run: the outcome is not known, the transaction must abort for another one, or it
/// can no longer commit.
pub(super) async fn call(
    client: &Arc<ObjectClient>,
    outgoing: &mut OutgoingCall,
    until: Instant,
    scope: &TransactionScope,
) -> Result<CallOutcome, Problem> {
    scope.before_call();
    let until = until.min(outgoing.caller_limit); // a timeout ends the run
    let OutgoingCall { callee, invoke, .. } = outgoing;
    invoke.age = Some(scope.transaction.age);
    invoke.may_yield = true;

    loop {
        scope.await_answer();
        let answer = attempt(client, scope, callee, invoke, until).await;
        if matches!(&answer, Err(problem) if has_not_run(problem)) {
            scope.add_refused_call();
        }

        let problem = match answer {
            Ok(called) => {
                scope.add_call(&called)?;
                let Some(problem) = called.problem else {
                    let payload = called.invoked.and_then(|invoked| invoked.payload);
                    return Ok(CallOutcome::Returned(payload.unwrap_or_default()));
                };
                if scope.must_roll_back() {
                    return Err(rolled_back(&callee.to_string(), problem));
                }
                problem
            }
            // The transaction has too many objects. A limit of the called method would be part of
            // the answer.
            Err(problem) if problem.kind() == Code::WriteLimit => return Err(problem),
            Err(problem) if is_lost(&problem) => return Err(lost(&callee.to_string(), &problem)),
            Err(problem) => problem,
        };

        if !is_overloaded(&problem) || Instant::now() + OVERLOADED_PAUSE >= until {
            return failure(&callee.to_string(), problem);
        }
        sleep(OVERLOADED_PAUSE).await;
    }
}

/// Runs the call once. If this host leads the callee, that runs within the caller's poll. A short
/// transaction then never waits for a thread while it has locked objects, so that few others find
/// them busy.
async fn attempt(
    client: &Arc<ObjectClient>,
    scope: &TransactionScope,
    callee: &Callee,
    invoke: &Invoke,
    until: Instant,
) -> Result<CalledInTransaction, Problem> {
    if client.runs_here(&callee.class, callee.object.as_ref())
        && let Some(host) = scope.host.participant.get().and_then(Weak::upgrade)
    {
        let mut call = host.call(scope.transaction.clone(), invoke, until);
        let answer = match poll_immediate(&mut call).await {
            Some(answer) => answer,
            None => timeout_at(until, call).await.map_err(|_| no_answer())?,
        };
        match answer {
            Err(problem) if is_retriable(&problem, Idempotency::None) => {} // the request finds the new leader
            answer => return answer.map_err(|problem| problem.on("invoke", callee.to_string())),
        }
    }

    // boxed, because a request makes the future large
    pin_in_place(|| send(client, scope, callee, invoke, until)).await
}

/// Sends the call to the host that leads the callee.
async fn send(
    client: &Arc<ObjectClient>,
    scope: &TransactionScope,
    callee: &Callee,
    invoke: &Invoke,
    until: Instant,
) -> Result<CalledInTransaction, Problem> {
    let op = step_op(&scope.transaction, CallInTransaction(invoke.clone()));
    let client = client.clone();
    let to = callee.clone();
    let call = async move { client.send(&to.class, to.object.as_ref(), op, until).await };
    receive_until(Box::pin(call), until).await
}

/// Whether the problem in place of an answer is a refusal. The failure of a call that has run is
/// part of its answer.
fn has_not_run(problem: &Problem) -> bool {
    match problem.execution() {
        Execution::NotRun => true,
        Execution::Unknown => false,
        Execution::Unspecified => is_visible_to_guest(problem),
    }
}

/// Whether the callee's host has stopped or failed while it may have had the call.
fn is_lost(problem: &Problem) -> bool {
    problem.kind() == Code::Unavailable && problem.execution() == Execution::Unknown
}

/// The transaction is rolled back, so the lost call has no effect even if it has run. The gateway
/// or host that has sent the atomic method retries it after this error.
fn lost(subject: &str, problem: &Problem) -> Problem {
    Problem::not_run(
        Code::Unavailable,
        format!("{subject} gave no answer: {problem}"),
    )
}

/// Whether the call has not run, and may run a little later.
fn is_overloaded(problem: &Problem) -> bool {
    problem.kind() == Code::Overloaded && problem.execution() == Execution::NotRun
}

/// A failed call had changed other objects. Only the whole transaction can undo that.
fn rolled_back(subject: &str, problem: Problem) -> Problem {
    // `conflict` would be the outcome of the call, and cost a message an attempt.
    let code = problem.kind();
    if is_overloaded(&problem) || matches!(code, Code::Yield | Code::Unavailable | Code::Conflict) {
        return problem;
    }
    // A caller's deadline can cause a timeout, so it must not become an outcome that a guest sees.
    if matches!(problem.kind(), Code::CallTimeout | Code::Deadline) {
        let detail = format!("{subject} gave no answer: {problem}");
        return Problem::new(Code::CallTimeout, detail);
    }
    let detail = format!(
        "{subject} failed after it had changed other objects, so the atomic method was rolled back: {problem}"
    );
    Problem::not_run(Code::Conflict, detail).hint(
        "let the called method check before it calls others, or let the atomic method fail itself",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_with_a_lost_call_is_retried_at_each_depth() {
        let broken = Problem::new(Code::Unavailable, "x").with_execution(Execution::Unknown);
        assert!(is_lost(&broken));
        let of_callee = lost("C/o.m", &broken);
        assert!(is_retriable(&of_callee, Idempotency::None));
        assert!(is_retriable(
            &rolled_back("B/o.m", of_callee),
            Idempotency::None
        ));
        // The search for a leader has taken its time already.
        assert!(!is_lost(&Problem::not_run(Code::Unavailable, "x")));
    }

    #[test]
    fn rollback_for_lack_of_memory_or_time_is_not_a_conflict() {
        let kind = |code| {
            let problem = Problem::not_run(code, "x");
            rolled_back("C/o.m", problem).kind()
        };
        assert_eq!(kind(Code::Overloaded), Code::Overloaded);
        assert_eq!(kind(Code::Deadline), Code::CallTimeout);
        assert_eq!(kind(Code::CallTimeout), Code::CallTimeout);
        assert_eq!(kind(Code::Trap), Code::Conflict);
    }
}

//! What a caller learns if `authorize` does not agree.
//!
//! A failure of `authorize` can depend on the state of its object, which the caller has no right to
//! know. So the caller gets the same refusal as for `false`, and the log gets the failure.

use oprc_types::error::{Code, Execution, Problem};

use super::stdio::log_failure;
use crate::call::{CallContext, ObjectAccess};

const REFUSED: &str = "the object's `authorize` has refused the call";

/// Whether a call has failed because an object does not admit its client: `authorize` has refused,
/// or the client is a visitor and the method needs a user. That object can be a callee.
pub fn is_refusal(problem: &Problem) -> bool {
    match problem.kind() {
        Code::Denied => problem.detail.starts_with(REFUSED),
        code => code == Code::Unauthenticated,
    }
}

/// The one answer to all refused calls.
pub(crate) fn refusal() -> Problem {
    Problem::not_run(Code::Denied, REFUSED)
    .hint(
        "ask the owner of the object for access; if `authorize` has failed, `oprc logs` shows why",
    )
    .public()
}

/// Logs the failure of `authorize`, and returns the problem of its call.
pub(super) fn report_failure(
    problem: Problem,
    call: &CallContext,
    access: &dyn ObjectAccess,
) -> Problem {
    if problem.leaves_undecided() {
        log_failure(&problem, call, access);
        return problem.with_execution(Execution::NotRun);
    }

    let cause = match problem.kind() {
        Code::FunctionError => &problem.error,
        _ => &problem.detail,
    };
    let detail = format!("`authorize` has failed, so the call is refused: {cause}");
    let mut failure = Problem::new(Code::Trap, detail);
    failure.backtrace = problem.backtrace;
    log_failure(&failure, call, access);
    refusal()
}

/// Ends a run of `authorize` that has used `wasi:http`.
pub(super) fn network_misuse() -> Problem {
    let detail =
        "`authorize` cannot use HTTP; store what it needs in an object, or read the claims";
    Problem::new(Code::Invalid, detail)
}

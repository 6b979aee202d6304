//! What an end user learns of an error.
//!
//! | error | the end user gets |
//! | --- | --- |
//! | the method's own, or a callee's that the method declares | its value |
//! | a [public](oprc_types::error::Problem::public) one, which is about her request | all of it |
//! | any other | the code, whether and when to retry, and an id under which the log has the rest |
//!
//! Hosts send and store whole problems. The gateway redacts them where they arrive for a caller, in
//! [`crate::context::Context::disclose`], so the rule is the same for every protocol and for stored
//! outcomes.

use std::sync::LazyLock;
use std::time::Instant;

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use parking_lot::Mutex;
use uuid::Builder;

use crate::error::{ApiError, public};
use crate::log_budget::LineBudget;

const HINT: &str = "the owner of the application finds the cause in the logs, under this id";

/// Errors of one class with one code share a limit in the log.
type ErrorKind = (Option<ClassName>, Code);

/// Returns the error for the end user `caller`, and logs what it leaves out.
pub(crate) fn redact(error: ApiError, caller: &str, class: Option<&ClassName>) -> ApiError {
    if error.is_public() {
        return error;
    }

    let error = if error.problem().is_passed_on {
        undeclared(error)
    } else {
        error
    };
    let title = public(error.problem().kind()).title();
    if !error.problem().error.is_empty() {
        // The detail can name the steps and the effects of the method.
        return error.redacted(title.to_owned(), "");
    }

    let new_id = || {
        Builder::from_random_bytes(rand::random())
            .into_uuid()
            .to_string()
    };
    let id = error.invocation_id().map_or_else(new_id, str::to_owned);
    log(error.problem(), &id, caller, class);
    error
        .invocation(&id)
        .redacted(format!("{title} (id {id})"), HINT)
}

/// Turns a passed-on error into the failure that it is for the method's callers: an exception that
/// it has not caught. The log then has the value.
fn undeclared(error: ApiError) -> ApiError {
    error.map_problem(|problem| {
        let detail = format!(
            "the method has passed on an error that it does not declare: {:.1000}",
            problem.error
        );
        Problem {
            execution: problem.execution,
            replayed: problem.replayed,
            ..Problem::new(Code::Trap, detail).on(&problem.operation, &problem.subject)
        }
    })
}

fn log(problem: &Problem, invocation: &str, caller: &str, class: Option<&ClassName>) {
    const MESSAGE: &str = "an end user got only the id of this error";
    static BUDGET: LazyLock<Mutex<LineBudget<ErrorKind>>> = LazyLock::new(Mutex::default);

    let code = problem.kind();
    let Some(omitted) = BUDGET.lock().take((class.cloned(), code), Instant::now()) else {
        return;
    };
    let omitted = (omitted > 0).then_some(omitted);
    let stack = Some(problem.backtrace.as_str()).filter(|stack| !stack.is_empty());
    let problem = problem.to_string();

    // The host has warned of a failed run already. This line adds its caller and its effects.
    if matches!(
        code,
        Code::Trap | Code::CpuLimit | Code::MemoryLimit | Code::WallLimit
    ) {
        tracing::info!(invocation, caller, problem, stack, omitted, "{MESSAGE}");
    } else {
        tracing::warn!(invocation, caller, problem, stack, omitted, "{MESSAGE}");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn secret(code: Code) -> Problem {
        Problem {
            backtrace: "secret".into(),
            ..Problem::not_run(code, "secret")
                .hint("secret")
                .on("secret", "secret")
        }
    }

    fn document(error: &ApiError) -> Value {
        serde_json::from_slice(&error.document()).unwrap()
    }

    #[test]
    fn problem_of_any_code_keeps_only_what_a_retry_needs() {
        for &code in Code::ALL {
            let error = ApiError::from(secret(code).retry_after_ms(7));
            let error = redact(error.output(vec!["secret".into()]), "jwt:ann", None);
            let shown = document(&error);

            assert!(!shown.to_string().contains("secret"), "{shown}");
            assert_eq!(shown["code"], public(code).as_str());
            assert_eq!(shown["outcome"], "not-run");
            assert!(shown["invocation_id"].is_string());
            assert_eq!(error.problem().retry_after_ms, 7);
            assert_eq!(document(&redact(error, "jwt:ann", None)), shown);
        }
    }

    #[test]
    fn own_error_keeps_only_its_value() {
        let problem = Problem {
            error: r#"{"full":3}"#.into(),
            ..secret(Code::FunctionError)
        };
        let shown = document(&redact(problem.into(), "jwt:ann", None));
        assert_eq!(shown["error"], json!({ "full": 3 }));
        assert!(!shown.to_string().contains("secret"), "{shown}");
    }

    #[test]
    fn errors_of_the_gateway_are_public_unless_internal() {
        let shown = |code| document(&redact(ApiError::new(code, "why"), "jwt:ann", None));
        assert_eq!(shown(Code::Invalid)["detail"], "why");
        assert_ne!(shown(Code::Internal)["detail"], "why");
    }
}

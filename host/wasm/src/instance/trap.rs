//! Maps errors of the engine to problems for the caller.

use oprc_types::error::{Code, Problem};
use wasmtime::component::ResourceTableError;
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace};
use wasmtime_wasi::I32Exit;

use super::StoreData;
use crate::backtrace::format_backtrace;
use crate::error::busy;

/// Returns the problem of a failed run. Problems from limits and imports are returned unchanged.
pub(crate) fn to_problem(error: &wasmtime::Error, data: &StoreData) -> Problem {
    if let Some(problem) = error.downcast_ref::<Problem>() {
        return problem.clone();
    }
    if let Some(problem) = data.memory.exceeded() {
        return problem;
    }
    if error.is::<PoolConcurrencyLimitError>() {
        return busy("too many functions run at the same time");
    }
    if matches!(error.downcast_ref(), Some(ResourceTableError::Full)) {
        let detail = "the method has too many resources, tasks, streams or futures at once";
        return Problem::new(Code::Trap, detail).hint("drop or finish some before it creates more");
    }
    if error.downcast_ref() == Some(&Trap::HostcallFuelExhausted) {
        let detail = "the method passed too much data in one call to or from the host";
        return Problem::new(Code::PayloadTooLarge, detail)
            .hint("pass less at once, or raise payload_kib for a larger result");
    }
    let detail = match (
        error.downcast_ref::<I32Exit>(),
        error.downcast_ref::<Trap>(),
    ) {
        (Some(I32Exit(status)), _) => format!("the method called exit with status {status}"),
        (None, Some(trap)) => {
            format!(
                "the method trapped: {}",
                trap.to_string().trim_start_matches("wasm trap: ")
            )
        }
        (None, None) => format!("the method trapped: {}", error.root_cause()),
    };
    let mut problem = Problem::new(Code::Trap, detail).hint(
        "the host's log has the method's standard error output, under the id of the invocation",
    );
    problem.backtrace = error
        .downcast_ref::<WasmBacktrace>()
        .map(format_backtrace)
        .unwrap_or_default();
    if error.downcast_ref() == Some(&Trap::UnreachableCodeReached)
        && let Some(panic) = data.output.as_ref().and_then(|[_, stderr]| stderr.panic())
    {
        problem.detail = panic;
        // the frames up to this one belong to the panic handler
        if let Some((_, callers)) = problem.backtrace.split_once("::panicking::panic_fmt\n") {
            problem.backtrace = callers.to_owned();
        }
    }
    problem
}

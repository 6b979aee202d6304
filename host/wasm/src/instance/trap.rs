//! Maps errors of the engine to problems for the caller.

use oprc_types::error::{Code, Problem};
use wasmtime::component::ResourceTableError;
use wasmtime::{PoolConcurrencyLimitError, Trap, WasmBacktrace};
use wasmtime_wasi::I32Exit;

use super::StoreData;
use crate::backtrace::format_backtrace;
use crate::error::busy;

/// The engine's message if one call passed too much data between guest and host. The error has no type of its own.
const HOSTCALL_FUEL_TEXT: &str = "fuel allocated for hostcalls has been exhausted";
/// The length of a panic's message in a problem. The rest is dropped.
const PANIC_CHARS_MAX: usize = 1_000;

/// The last panic in the output of a guest. Rust's standard library prints it in this form, and then executes `unreachable`:
///
/// ```text
/// thread '<unnamed>' (1) panicked at src/lib.rs:12:9:
/// no stock is left
/// note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
/// ```
#[derive(Default)]
pub(super) struct PanicReport {
    location: Option<String>,
    /// The lines after the location, each after a space.
    message: String,
}

impl PanicReport {
    pub(super) fn read_line(&mut self, line: &str) {
        if line.starts_with("thread '")
            && let Some((_, location)) = line.split_once(" panicked at ")
        {
            self.location = Some(location.trim_end_matches(':').to_owned());
            self.message.clear();
        } else if self.location.is_some()
            && self.message.len() < PANIC_CHARS_MAX
            && !line.starts_with("note: run with `RUST_BACKTRACE")
        {
            self.message.extend([" ", line.trim()]);
        }
    }

    /// `panic: no stock is left (src/lib.rs:12:9)`.
    pub(super) fn headline(&self) -> Option<String> {
        let location = self.location.as_ref()?;
        Some(format!(
            "panic:{:.PANIC_CHARS_MAX$} ({location})",
            self.message
        ))
    }
}

/// Returns the problem of a failed run. Problems from limits and imports are returned unchanged.
pub(crate) fn to_problem(error: &wasmtime::Error, data: &StoreData) -> Problem {
    if let Some(problem) = error.downcast_ref::<Problem>() {
        return problem.clone();
    }
    if data.memory.denied {
        let detail = format!(
            "the function exceeded its memory limit of {} MiB",
            data.memory.mib_max()
        );
        return Problem::new(Code::MemoryLimit, detail)
            .hint("raise memory_mib in the manifest, or use less");
    }
    if error.is::<PoolConcurrencyLimitError>() {
        return busy("too many functions run at the same time");
    }
    if matches!(error.downcast_ref(), Some(ResourceTableError::Full)) {
        let detail = "the function has too many resources, tasks, streams or futures at once";
        return Problem::new(Code::Trap, detail).hint("drop or finish some before it creates more");
    }
    let cause = error.root_cause().to_string();
    if cause.contains(HOSTCALL_FUEL_TEXT) {
        let detail = "the function passed too much data in one call to or from the host";
        return Problem::new(Code::PayloadTooLarge, detail)
            .hint("pass less at once, or raise payload_kib for a larger result");
    }
    let detail = match (
        error.downcast_ref::<I32Exit>(),
        error.downcast_ref::<Trap>(),
    ) {
        (Some(I32Exit(status)), _) => format!("the function called exit with status {status}"),
        (None, Some(trap)) => {
            format!(
                "the function trapped: {}",
                trap.to_string().trim_start_matches("wasm trap: ")
            )
        }
        (None, None) => format!("the function trapped: {cause}"),
    };
    let mut problem = Problem::new(Code::Trap, detail).hint(
        "the host's log has the function's standard error output, under the id of the invocation",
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

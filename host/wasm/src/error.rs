//! The errors that all parts of the runtime share.

use std::fmt::Display;
use std::path::PathBuf;

use oprc_types::error::{Code, Problem};
use wasmtime::WasmBacktrace;

/// When a caller that was rejected with `overloaded` may retry.
pub(crate) const RETRY_AFTER_MS: u64 = 50;

/// Why a runtime does not start.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The engine or its thread does not start, usually because the address space is too small.
    #[error("start the WebAssembly engine: {0}")]
    Engine(String),
    /// A directory cannot be created or read.
    #[error("open the directory {}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The error of the file system.
        source: std::io::Error,
    },
}

/// Returns the problem `invalid-component`.
pub(crate) fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::InvalidComponent, detail)
}

/// The problem of a method that the engine cannot find. It describes an exported type of a function
/// or an interface like the function or interface itself.
pub(crate) fn export_is_a_type() -> Problem {
    invalid("the component exports only the type of a method, without code")
        .hint("export the function or interface itself")
}

/// Returns the problem `overloaded` of a call that has not run.
pub(crate) fn busy(detail: &str) -> Problem {
    Problem::not_run(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS)
}

/// Returns the problem of an import that the guest called in a wrong way.
pub(crate) fn misuse(operation: &str, what: impl Display) -> Problem {
    let detail = format!("the method misused {operation}: {what}");
    Problem::new(Code::Invalid, detail)
}

/// Returns the problem of a fault of the host.
pub(crate) fn internal(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Internal, detail)
}

/// Runs `work` on a blocking thread. It goes on if the future is dropped. A panic becomes the
/// problem `internal`.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let result = oprc_system::spawn_blocking(work).await;
    result.map_err(|error| internal(format!("work on a component failed: {error}")))?
}

/// Formats an error with all its causes on one line. An error with a backtrace shows only its root
/// cause; see [`crate::backtrace`].
pub(crate) fn error_chain(error: &wasmtime::Error) -> String {
    if error.is::<WasmBacktrace>() {
        return error.root_cause().to_string();
    }
    format!("{error:#}")
}

//! Errors of the start of a runtime, and of the load of a component.

use std::path::PathBuf;

use oprc_types::error::{Code, Problem};

/// Why a runtime does not start.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The engine or its thread does not start, usually because the address space is too small.
    #[error("start the WebAssembly engine: {0}")]
    Engine(String),
    /// A directory cannot be created or read.
    #[error("{operation} {}", path.display())]
    Io {
        /// The operation that failed.
        operation: &'static str,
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

/// The problem of a method that the engine cannot find. It describes an exported type of a function or an interface like the
/// function or interface itself.
pub(crate) fn export_is_a_type() -> Problem {
    invalid("the component exports only the type of a method, without code")
        .hint("export the function or interface itself")
}

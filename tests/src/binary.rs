//! Paths of the binary under test and of the repository.

use std::path::{Path, PathBuf};

/// The `oprc` binary that `cargo build` made, or the one that `OPRC_BINARY` names.
///
/// # Panics
/// If there is none. The message says how to build it.
pub fn oprc() -> PathBuf {
    let binary =
        std::env::var_os("OPRC_BINARY").map_or_else(|| built_program("oprc"), PathBuf::from);
    assert!(
        binary.is_file(),
        "{} does not exist: run `cargo build` before `cargo test`",
        binary.display()
    );
    binary
}

/// Where `cargo build` puts a program of the workspace.
pub fn built_program(name: &str) -> PathBuf {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from);
    target.join("debug").join(name)
}

/// The root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("tests/ is a folder of the repository")
}

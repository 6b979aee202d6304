//! A test that needs another language than Rust is ignored, so that `cargo test` passes without it.

use std::fs;

use oprc_tests::root;

use crate::assert_none;
use crate::source_files::with_extension;

/// [`oprc_tests::require`] fails a test that lacks `#[ignore]`, but only if the test calls it.
#[test]
fn tests_that_start_an_interpreter_require_it() {
    let mut found = Vec::new();
    for path in with_extension("rs") {
        let text = fs::read_to_string(&path).unwrap();
        let is_test = path.starts_with(root().join("tests")) || text.contains("test]");
        if !is_test || text.contains("require(") || text.contains("require_program(") {
            continue;
        }

        for program in ["node", "npm", "npx", "python", "python3"] {
            if text.contains(&format!("Command::new({program:?})")) {
                found.push(format!("{} must require {program}", path.display()));
            }
        }
    }
    assert_none(&found);
}

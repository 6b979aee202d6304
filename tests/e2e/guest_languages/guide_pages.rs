//! The pages of the guide that build components work as printed. Each takes up to a minute, so each
//! is a test of its own.

use oprc_tests::require_program;

use super::projects::{NODE_VERSION_CHECK, PYTHON_VERSION_CHECK};
use crate::documentation::guide_commands::{Tool, check_guide_page, pages_with_tools};

/// Declares a test for each page, and the list `PAGES` of all.
macro_rules! pages {
    ($($name:ident: $path:literal with $tool:ident,)+) => {
        const PAGES: &[(&str, Tool)] = &[$(($path, Tool::$tool)),+];
        $(
            #[test]
            #[ignore = "needs the tools of its language"]
            fn $name() {
                require_tool(Tool::$tool);
                check_guide_page($path);
            }
        )+
    };
}

pages! {
    readme: "README.md" with Cargo,
    workflows: "docs/build/workflows.md" with Npm,
    workers: "docs/reference/experimental.md" with Pip,
    cargo_component: "docs/start/cargo-component.md" with Cargo,
    python: "docs/start/tutorial.md#Python" with Pip,
    rust: "docs/start/tutorial.md#Rust" with Cargo,
    typescript: "docs/start/tutorial.md#TypeScript" with Npm,
    web_application: "docs/start/web-application.md" with Npm,
}

#[test]
fn each_page_that_builds_a_component_has_a_test() {
    let found = pages_with_tools();
    let found: Vec<_> = found.iter().map(|(path, tool)| (&**path, *tool)).collect();
    assert_eq!(found, PAGES, "`pages!` must list these, in this order");
}

fn require_tool(tool: Tool) {
    match tool {
        Tool::Cargo => require_program("cargo-component", &["--version"]),
        Tool::Pip => require_program("python3", &["-c", PYTHON_VERSION_CHECK]),
        Tool::Npm => {
            require_program("node", &["-e", NODE_VERSION_CHECK]);
            require_program("npm", &["--version"]);
        }
    }
}

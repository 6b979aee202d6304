//! The commands of README.md and of the guide work as printed.
//!
//! The tests find the pages by themselves. To run one page:
//! `OPRC_TEST_PAGE=docs/build/http.md scripts/test --all --test e2e guide_commands`.
//! A page with alternatives counts as one page for each, such as `docs/start/tutorial.md#Rust`.
//!
//! Most pages assume a server with some classes. Their hidden commands create these with the
//! functions of `guide_commands.sh`. Commands that need other machines or systemd do not run;
//! `cli/src/command_line/documented_tests.rs` parses them.

use std::path::Path;
use std::{env, fs};

use oprc_tests::guests;
use oprc_tests::page_steps::{Step, steps, variants};

use crate::documentation::documented_commands::{Network, Session};

/// The folders in `docs` whose commands run.
const PARTS: [&str; 5] = ["start", "concepts", "build", "call", "operate"];

/// The guide's directories of a real machine. The tests use directories of the same names below
/// their own.
const DIRECTORIES: [&str; 3] = ["/backup", "/etc/oprc", "/var/lib/oprc"];

/// The methods that the guide calls on classes that it only imagines, and those of a counter with
/// another result type.
const EMPTY_COMPONENT: &str = r#"(component
    (core module $code (func (export "none")) (func (export "one") (param i32))
        (func (export "same") (param i64) (result i64) local.get 0) (func (export "zero") (result i64) i64.const 0))
    (core instance $code (instantiate $code))
    (func (export "build") (param "pages" u32) (canon lift (core func $code "one")))
    (func (export "place") (param "by" u32) (canon lift (core func $code "one")))
    (func (export "increment") (param "by" s64) (result s64) (canon lift (core func $code "same")))
    (func (export "value") (result u64) (canon lift (core func $code "zero")))
    (func (export "charge") (canon lift (core func $code "none")))
    (func (export "close-day") (canon lift (core func $code "none"))))"#;

#[test]
#[ignore = "needs user namespaces"]
fn start() {
    check_part("start");
}

#[test]
#[ignore = "needs user namespaces"]
fn concepts() {
    check_part("concepts");
}

#[test]
#[ignore = "needs user namespaces"]
fn build() {
    check_part("build");
}

#[test]
#[ignore = "needs user namespaces"]
fn call() {
    check_part("call");
}

#[test]
#[ignore = "needs user namespaces"]
fn operate() {
    check_part("operate");
}

/// Runs the page that `OPRC_TEST_PAGE` names, if it is in `part`. Without the variable, runs the
/// pages of `part` that build no component; `guest_languages` runs the others.
fn check_part(part: &str) {
    let mut pages = Page::all();
    if let Ok(path) = env::var("OPRC_TEST_PAGE") {
        pages.retain(|page| page.path == path);
        assert!(!pages.is_empty(), "{path} is not a page with commands");
        pages.retain(|page| page.part == part);
    } else {
        pages.retain(|page| page.part == part && page.tool().is_none());
        assert!(!pages.is_empty(), "no page of {part} has commands");
    }
    check(&pages);
}

/// Runs the page at `path`, which is relative to the repository.
pub(crate) fn check_guide_page(path: &str) {
    let mut pages = Page::all();
    pages.retain(|page| page.path == path);
    assert!(!pages.is_empty(), "{path} is not a page with commands");
    check(&pages);
}

/// The path and the package manager of each page that builds a component, ordered by path.
pub(crate) fn pages_with_tools() -> Vec<(String, Tool)> {
    let mut pages: Vec<_> = Page::all()
        .into_iter()
        .filter_map(|page| page.tool().map(|tool| (page.path, tool)))
        .collect();
    pages.sort_by(|one, other| one.0.cmp(&other.0));
    pages
}

/// Runs all `pages`, and then reports each one that has failed.
fn check(pages: &[Page]) {
    let failures: Vec<_> = pages
        .iter()
        .filter_map(|page| page.run(&Session::new()).err())
        .collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// A package manager. A page that runs one needs the network, and builds components.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tool {
    Npm,
    Pip,
    Cargo,
}

/// A page that has commands.
pub(super) struct Page {
    part: &'static str,
    /// Relative to the repository.
    pub(super) path: String,
    pub(super) text: String,
}

impl Page {
    fn all() -> Vec<Self> {
        let mut pages = Self::of_guide();
        pages.extend(Self::read(
            "build",
            "docs/reference/experimental.md".to_owned(),
        ));
        pages
    }

    /// The README and the guide of [`guests::source`].
    pub(super) fn of_guide() -> Vec<Self> {
        let mut pages = Self::read("start", "README.md".to_owned());
        for part in PARTS {
            for file in fs::read_dir(guests::source().join("docs").join(part)).unwrap() {
                let name = file.unwrap().file_name();
                pages.extend(Self::read(part, format!("docs/{part}/{}", name.display())));
            }
        }
        pages.retain(|page| !steps(&page.text).is_empty());
        pages
    }

    /// One page for each alternative in the file, or a single page if the file has none.
    fn read(part: &'static str, path: String) -> Vec<Self> {
        let text = fs::read_to_string(guests::source().join(&path)).unwrap();
        let variants = variants(&text);
        if variants.is_empty() {
            return vec![Self { part, path, text }];
        }
        let page = |(name, text)| Self {
            part,
            path: format!("{path}#{name}"),
            text,
        };
        variants.into_iter().map(page).collect()
    }

    /// The first package manager that the page runs.
    pub(super) fn tool(&self) -> Option<Tool> {
        let steps = steps(&self.text);
        let mut commands = steps.iter().flat_map(|step| step.command.split("&&"));
        commands.find_map(|command| match command.split_whitespace().next()? {
            "npm" => Some(Tool::Npm),
            "pip" => Some(Tool::Pip),
            "cargo" => Some(Tool::Cargo),
            _ => None,
        })
    }

    /// Runs the commands. The error describes those that did not do what the page says.
    pub(super) fn run(&self, session: &Session) -> Result<(), String> {
        let repository = session.repository();
        add_components(&repository);
        fs::create_dir_all(repository.join("etc/oprc")).unwrap();

        let mut text = self.text.clone();
        for directory in DIRECTORIES {
            let moved = format!(" {}{directory}", repository.display());
            text = text.replace(&format!(" {directory}"), &moved);
        }
        let mut all = vec![source_functions()];
        all.extend(steps(&text));
        let network = match self.tool() {
            Some(_) => Network::Shared,
            None => Network::Isolated,
        };
        session.check(&self.path, &all, network)
    }
}

/// The step that defines the functions of `guide_commands.sh`.
pub(crate) fn source_functions() -> Step {
    let file = guests::source().join("tests/e2e/documentation/guide_commands.sh");
    Step::new(format!("source {}", file.display()))
}

/// Adds the components that pages deploy without building them.
fn add_components(repository: &Path) {
    for (name, component) in [
        ("counter", guests::counter()),
        ("account", guests::account()),
    ] {
        let folder = repository.join(format!(
            "guest-examples/{name}/target/wasm32-wasip2/release"
        ));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(format!("{name}.wasm")), component).unwrap();
    }
    fs::write(repository.join("web.wasm"), guests::web()).unwrap();
    fs::write(
        repository.join("empty.wasm"),
        wat::parse_str(EMPTY_COMPONENT).unwrap(),
    )
    .unwrap();
}

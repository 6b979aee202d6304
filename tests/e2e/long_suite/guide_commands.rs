//! The commands of the guide's pages about single topics work as printed.
//!
//! These pages assume a server with some classes. Their hidden commands create these with the functions of `guide_commands.sh`.
//! Commands that need other machines or systemd do not run; `cli/src/args/documented_tests.rs` parses them.

use std::fs;

use oprc_tests::page_steps::{Step, steps};
use oprc_tests::{guests, root};

use super::documented_commands::{Network, Session};

/// The guide's directories of a real machine. The tests use directories of the same names below their own.
const DIRECTORIES: [&str; 3] = ["/backup", "/etc/oprc", "/var/lib/oprc"];

/// Pages that other modules run, because they build components.
const TUTORIALS: [&str; 4] = ["getting-started", "secure-cluster", "python", "typescript"];

/// The methods that the guide calls on classes that it only imagines, and those of a counter with another result type.
const EMPTY_COMPONENT: &str = r#"(component
    (core module $code (func (export "none")) (func (export "one") (param i32))
        (func (export "same") (param i64) (result i64) local.get 0) (func (export "zero") (result i32) i32.const 0))
    (core instance $code (instantiate $code))
    (func (export "build") (param "pages" u32) (canon lift (core func $code "one")))
    (func (export "place") (param "by" u32) (canon lift (core func $code "one")))
    (func (export "increment") (param "by" u64) (result u64) (canon lift (core func $code "same")))
    (func (export "value") (result u32) (canon lift (core func $code "zero")))
    (func (export "charge") (canon lift (core func $code "none")))
    (func (export "close-day") (canon lift (core func $code "none"))))"#;

macro_rules! pages {
    ($($page:ident),* $(,)?) => {
        const PAGES: &[&str] = &[$(stringify!($page)),*];
        $(
            #[test]
            fn $page() {
                check(&stringify!($page).replace('_', "-"));
            }
        )*
    };
}

pages!(
    asynchronous_calls,
    audit_log,
    authentication,
    backup,
    configuration,
    deploying,
    emergencies,
    events,
    exactly_once,
    generated_clients,
    http,
    mcp,
    messages,
    observability,
    openapi,
    operating,
    overload,
    queries,
    replicas,
    schedules,
    state_and_turns,
    tenants,
    tracing_and_logs,
);

#[test]
fn every_page_with_commands_is_run() {
    for file in fs::read_dir(root().join("docs/guide")).unwrap() {
        let path = file.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let has_steps = !steps(&fs::read_to_string(&path).unwrap()).is_empty();
        let is_run = PAGES.contains(&&*name.replace('-', "_")) || TUTORIALS.contains(&name);
        assert_eq!(has_steps, is_run, "{name}");
    }
}

fn check(name: &str) {
    let session = Session::new();
    let repository = session.repository();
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
    fs::create_dir_all(repository.join("etc/oprc")).unwrap();

    let page = format!("docs/guide/{name}.md");
    let mut text = fs::read_to_string(root().join(&page)).unwrap();
    for directory in DIRECTORIES {
        let moved = format!(" {}{directory}", repository.display());
        text = text.replace(&format!(" {directory}"), &moved);
    }
    let mut all = vec![Step::new(format!(
        "source {}/tests/e2e/long_suite/guide_commands.sh",
        root().display()
    ))];
    all.extend(steps(&text));
    session.check(&page, &all, Network::Isolated);
}

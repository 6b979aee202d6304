//! The pages that build components work as printed, and the SDKs for TypeScript and Python pass
//! their unit tests. A guest in C runs.

mod board;
mod build_cache;
mod computed_members;
mod evolution;
mod expiry;
mod generated_types;
mod guide_pages;
mod jobs;
mod memoization;
mod packages;
mod project_deployments;
mod projects;
mod rust_sdk;
mod schemas;
mod sdk_update;
mod stored_values;
mod values;

use std::fs;
use std::path::Path;
use std::process::Command;

use oprc_tests::{Class, Databases, Kind, require_program, root, run, run_on};
use serde_json::json;

use self::projects::{NODE_VERSION_CHECK, PYTHON_VERSION_CHECK};
use crate::documentation::documented_commands::{Network, check_page};

#[test]
#[ignore = "needs Node.js"]
fn assistant_page_works_as_printed() {
    check_typescript_page("guest-examples/assistant/README.md");
}

#[test]
#[ignore = "needs Node.js"]
fn chat_page_works_as_printed() {
    check_typescript_page("guest-examples/chat/README.md");
}

#[test]
#[ignore = "needs Python"]
fn sensors_page_works_as_printed() {
    check_python_page("guest-examples/sensors/README.md");
}

#[test]
#[ignore = "needs Python"]
fn order_page_works_as_printed() {
    check_python_page("guest-examples/checkout/README.md");
}

#[test]
#[ignore = "needs Node.js"]
fn typescript_sdk_passes_its_tests() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    require_program("npm", &["--version"]);
    succeeds(".", "bash", &["scripts/typescript-sdk", "test"]);
}

#[test]
#[ignore = "needs Python"]
fn python_sdk_passes_its_tests() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    succeeds("sdk/python", "python3", &["-B", "-m", "unittest"]);
}

#[test]
#[ignore = "needs Python"]
fn generated_python_client_passes_its_tests() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    succeeds("tests/clients", "python3", &["-B", "-m", "unittest"]);
}

#[test]
#[ignore = "needs Python, PostgreSQL and Redis"]
fn python_library_and_packages_work_in_a_class() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    let script = r#"python3 -m venv "$0" && . "$0/bin/activate" && pip install --no-compile -r requirements.txt &&
        OPRC_BINARY="$1" python -B -m pytest"#;
    let venv = concat!(env!("CARGO_TARGET_TMPDIR"), "/python-library");
    let binary = oprc_tests::oprc().display().to_string();

    let databases = run(Databases::start());
    let variables = [
        format!("POSTGRES_PORT={}", databases.postgres_port),
        format!("REDIS_PORT={}", databases.redis_port),
        format!("REDIS_TLS_PORT={}", databases.redis_tls_port),
        format!("DATABASE_PASSWORD={}", Databases::PASSWORD),
        format!("DATABASE_AUTHORITY={}", databases.authority),
    ];
    let mut args: Vec<_> = variables.iter().map(String::as_str).collect();
    args.extend(["sh", "-c", script, venv, &binary]);
    succeeds("tests/sdks/python-library", "env", &args);
}

#[test]
#[ignore = "needs clang"]
fn guest_in_c_runs() {
    run_on(Kind::Embedded, |server| async move {
        const FOLDER: &str = "tests/guests/score";
        let stem = server.scratch().join(oprc_tests::unique("score"));
        let [object, component] = ["o", "wasm"].map(|end| format!("{}.{end}", stem.display()));
        let compile = ["--target=wasm32", "-O2", "-c", "score.c", "-o", &object];
        succeeds(FOLDER, "clang", &compile);
        // Rust has a linker for components
        let libraries = succeeds(FOLDER, "rustc", &["--print", "target-libdir"]);
        let tools = Path::new(libraries.trim()).with_file_name("bin");
        let [linker, lld] = ["wasm-component-ld", "gcc-ld/wasm-ld"]
            .map(|tool| tools.join(tool).display().to_string());
        let options = [
            "--wasm-ld-path",
            &lld,
            "--no-entry",
            "--component-type",
            "wit",
        ];
        let files = [&object, "-o", &component];
        succeeds(FOLDER, &linker, &[&options[..], &files].concat());

        let component = fs::read(component).unwrap().into();
        let class = Class::deploy(&server, "Score", component, "").await;
        for (points, score) in [(3, 3), (4, 7)] {
            let reply = class.object("o").invoke("hit", json!([points])).await;
            assert_eq!(reply.expect(200).json(), score);
        }
    });
}

fn check_typescript_page(page: &str) {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    require_program("npm", &["--version"]);
    check_page(page, Network::Shared);
}

fn check_python_page(page: &str) {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    check_page(page, Network::Shared);
}

/// Returns the output of a command that must succeed.
fn succeeds(folder: &str, program: &str, args: &[&str]) -> String {
    let done = Command::new(program)
        .args(args)
        .current_dir(root().join(folder))
        .output()
        .unwrap();
    let [out, err] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(done.status.success(), "{out}{err}");
    out.into_owned()
}

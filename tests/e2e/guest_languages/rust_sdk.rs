//! The Rust SDK in a project of `oprc new`: its own tests, classes that use all of it, the errors
//! of the compiler, and a build with `cargo component`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use oprc_tests::guests::{self, Project};
use oprc_tests::{Class, Kind, copy, require_program, root, run_on};
use serde_json::json;

use super::projects::{Language, build_rust, empty_folder, shell};

/// Adds the crates whose types `declared/src/sample.rs` stores.
const ADD_VALUE_CRATES: &str = "cargo add schemars -F chrono04,rust_decimal1,uuid1 && \
    cargo add --no-default-features -F serde chrono@0.4 && \
    cargo add --no-default-features -F serde rust_decimal@1 && \
    cargo add --no-default-features -F serde uuid@1 && \
    cargo add serde_json@1";

/// Adds what the handler of `declared/src/echo.rs` uses.
const ADD_HTTP: &str = "cargo add http@1 && cargo add oprc-sdk --path vendor/oprc-sdk -F http";

/// Creates a project in a folder of this name. A fixed path lets Cargo reuse its work.
fn new_project(name: &str) -> PathBuf {
    Language::Rust.new_project(&empty_folder(name))
}

fn sources(name: &str) -> PathBuf {
    root().join("tests/sdks/rust").join(name)
}

#[track_caller]
fn assert_passed(output: &str, test: &str) {
    assert!(output.contains(&format!("{test} ... ok")), "{output}");
}

#[test]
#[ignore = "merge: the Rust SDK with its macros and its test kit"]
fn rust_project_passes_its_tests() {
    let folder = new_project("rust-declared");
    fs::remove_file(folder.join("src/tests.rs")).unwrap();
    copy(&sources("declared"), &folder).unwrap();
    link_guests(&folder.join("tests"));
    shell(&folder, ADD_VALUE_CRATES);
    shell(&folder, ADD_HTTP);

    let project = Project::at(&folder);
    build_rust(&project);
    let output = project.cargo(&["test", "--workspace"]);
    assert_passed(&output, "users_reserve_and_substitute::on_a_server");
    assert_passed(&output, "floats_keep_their_bits");
    assert_passed(&output, "threads_have_their_own_objects");
}

/// Gives the tests of the kit their other projects.
fn link_guests(tests: &Path) {
    // builds the components that their manifests name
    guests::saga();
    guests::diary();

    fs::create_dir(tests).unwrap();
    for guest in ["saga", "diary"] {
        symlink(root().join("tests/guests").join(guest), tests.join(guest)).unwrap();
    }
}

/// To write the expected errors anew, run this test with `TRYBUILD=overwrite`.
#[test]
#[ignore = "slow"]
fn mistakes_are_errors_of_the_compiler() {
    let folder = new_project("rust-mistakes");
    fs::create_dir(folder.join("tests")).unwrap();
    for name in ["mistakes", "mistakes.rs"] {
        symlink(sources(name), folder.join("tests").join(name)).unwrap();
    }
    shell(&folder, "cargo add --dev trybuild@1");

    let output = Project::at(&folder).cargo(&["test", "--test", "mistakes"]);
    assert_passed(&output, "mistakes_are_named_at_their_lines");
    assert!(output.contains("stale_names.rs"), "{output}");
}

#[test]
#[ignore = "needs cargo-component"]
fn class_is_built_by_cargo_component() {
    require_program("cargo-component", &["--version"]);
    let folder = new_project("rust-cargo-component");
    let component = {
        let project = Project::at(&folder);
        project.cargo(&["component", "build", "--release"]);
        fs::read(folder.join("target/wasm32-wasip1/release/sample.wasm")).unwrap()
    };

    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Sample", component.into(), "").await;
        for count in [2, 4] {
            let reply = class.object("a").invoke("increment", json!([2])).await;
            assert_eq!(reply.expect(200).json(), count);
        }
    });
}

//! The examples work if they are built with `cargo component`.

use std::fs;

use oprc_tests::page_steps::{Step, steps};
use oprc_tests::{Class, Kind, Server, guests, require_program, root, run};
use serde_json::json;

use crate::documentation::documented_commands::{Network, Session};
use crate::documentation::guide_commands::source_functions;

const METERING_README: &str = "guest-examples/metering/README.md";
const TUTORIAL: &str = "docs/start/cargo-component.md";

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap()
}

#[test]
#[ignore = "needs cargo-component"]
fn metering_works_as_printed() {
    require_program("cargo-component", &["--version"]);
    let mut commands = vec![source_functions(), Step::new("prepare_cargo")];
    commands.extend(steps(&read(METERING_README)));
    if let Err(failures) = Session::new().check(METERING_README, &commands, Network::Shared) {
        panic!("{failures}");
    }
}

#[test]
fn tutorial_has_the_files_of_the_metering_example() {
    let tutorial = read(TUTORIAL);
    for file in ["wit/world.wit", "src/lib.rs", "oprc.toml"] {
        let content = read(&format!("guest-examples/metering/{file}"));
        assert!(
            tutorial.contains(&format!(" file={file}\n{content}```")),
            "the block file={file} in {TUTORIAL} differs from that file of the example"
        );
    }
}

#[test]
#[ignore = "needs cargo-component"]
fn the_counter_built_by_cargo_component() {
    let component = guests::counter_by_cargo_component();
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Component", component, "readonly = [\"value\"]").await;
        let alice = class.object("alice");
        assert_eq!(
            alice
                .invoke("increment", json!({ "by": 5 }))
                .await
                .expect(200)
                .json(),
            5
        );
        assert_eq!(alice.invoke("value", json!({})).await.expect(200).json(), 5);
        // the state belongs to the class, whichever toolchain built its code
        class
            .redeploy(guests::counter(), "readonly = [\"value\"]")
            .await
            .expect(201);
        assert_eq!(
            alice
                .invoke("increment", json!({ "by": 1 }))
                .await
                .expect(200)
                .json(),
            6
        );
    });
}

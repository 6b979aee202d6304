//! Rules about the structure of the repository, checked by machine.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod crates;
mod documentation;
mod imports;
mod language;
mod markdown_links;
mod source_files;

/// Fails with everything that was found, one item a line.
#[track_caller]
fn assert_none(found: &[String]) {
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

/// Files of a crate form no import cycle.
#[test]
fn files_import_in_one_direction() {
    let crates = [
        "crates/types",
        "crates/telemetry",
        "crates/mesh",
        "odgm",
        "host",
        "gateway",
        "cli",
    ];
    let found = crates.into_iter().flat_map(|name| {
        let cycles = imports::cycles(&oprc_tests::root().join(name).join("src"));
        cycles
            .into_iter()
            .map(move |cycle| format!("{name}/src: {cycle}"))
    });
    assert_none(&found.collect::<Vec<_>>());
}

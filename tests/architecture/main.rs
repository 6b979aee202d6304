//! Rules about the structure of the repository, checked by machine.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests fail by panicking"
)]

mod crates;
mod documentation;
mod formats;
mod ignored_tests;
mod imports;
mod language;
mod layers;
mod markdown_links;
mod source_files;

/// Fails with everything that was found, one item a line.
#[track_caller]
fn assert_none(found: &[String]) {
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

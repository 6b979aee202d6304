//! The tutorials, the guide and the examples of a release work with today's program: as the
//! release has built them, and rebuilt with today's SDKs. `scripts/old-programs` provides the
//! release. `OPRC_TEST_PAGE` selects the pages whose paths contain its text.
//!
//! `old_programs.toml` lists each difference that is intended.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use oprc_tests::page_steps::steps;
use oprc_tests::{guests, oprc, root};
use serde::Deserialize;

use super::documented_commands::{Network, Session};
use super::guide_commands::Page;

/// Which SDKs build the programs.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Sdks {
    Old,
    New,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Differences {
    difference: Vec<Difference>,
}

/// A replacement in a page, or in a file of an example.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Difference {
    /// The version of the release that has the files.
    release: String,
    files: Vec<String>,
    /// Absent if it applies to both builds.
    sdks: Option<Sdks>,
    old: String,
    new: String,
    /// Words of the changelog that describe it. Absent if only a text for people differs.
    changelog: Option<String>,
}

#[test]
#[ignore = "manual: `make old-programs` runs it"]
fn as_built_then() {
    // `oprc new` copies the SDKs into a project. Today's program runs all other commands.
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("oprc");
    let script = format!(
        "#!/bin/sh\n[ \"$1\" != new ] || exec '{}' \"$@\"\nexec '{}' \"$@\"\n",
        guests::source().join("target/oprc").display(),
        oprc().display()
    );
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    Trial::new(Sdks::Old, program).check_all();
}

#[test]
#[ignore = "manual: `make old-programs` runs it"]
fn rebuilt() {
    Trial::new(Sdks::New, oprc()).check_all();
}

#[test]
fn changelog_describes_each_difference() {
    let changelog = fs::read_to_string(root().join("CHANGELOG.md")).unwrap();
    for words in differences().into_iter().filter_map(|it| it.changelog) {
        assert!(changelog.contains(&words), "{words}");
    }
}

/// Whether `scripts/old-programs` runs the programs of this version.
pub(super) fn is_release(version: &str) -> bool {
    env::var("OPRC_TEST_RELEASE").is_ok_and(|it| it == version)
}

fn differences() -> Vec<Difference> {
    let text = fs::read_to_string(root().join("tests/e2e/documentation/old_programs.toml"));
    let all: Differences = toml::from_str(&text.unwrap()).unwrap();
    all.difference
}

/// All pages with one kind of SDKs.
struct Trial {
    sdks: Sdks,
    program: PathBuf,
    differences: Vec<Difference>,
}

impl Trial {
    fn new(sdks: Sdks, program: PathBuf) -> Self {
        assert_ne!(
            guests::source(),
            root(),
            "scripts/old-programs names the release"
        );
        let mut differences = differences();
        differences.retain(|it| is_release(&it.release) && it.sdks.is_none_or(|only| only == sdks));
        Self {
            sdks,
            program,
            differences,
        }
    }

    fn check_all(&self) {
        let selection = env::var("OPRC_TEST_PAGE").unwrap_or_default();
        let mut results = Vec::new();
        let mut report = |path: &str, result: Result<(), String>| {
            println!("{}", result.clone().err().unwrap_or(format!("{path}: ok")));
            results.push((path.to_owned(), result.is_ok()));
        };

        for mut page in Page::of_guide() {
            // A page that builds nothing runs only once.
            let is_needed = self.sdks == Sdks::Old || page.tool().is_some();
            if is_needed && page.path.contains(&selection) {
                page.text = self.upgraded(&page.path, page.text);
                report(&page.path, page.run(&self.session()));
            }
        }
        for example in fs::read_dir(guests::source().join("guest-examples")).unwrap() {
            let folder = format!("guest-examples/{}", example.unwrap().file_name().display());
            let readme = fs::read_to_string(guests::source().join(&folder).join("README.md"));
            if folder.contains(&selection) && readme.is_ok_and(|text| !steps(&text).is_empty()) {
                report(&folder, self.check_example(&folder));
            }
        }

        assert!(!results.is_empty(), "no page matches {selection:?}");
        results.retain(|(_, is_ok)| !is_ok);
        assert!(results.is_empty(), "these pages have failed: {results:?}");
    }

    fn session(&self) -> Session {
        let release = guests::source();
        let sdk_tree = match self.sdks {
            Sdks::Old => &release,
            Sdks::New => root(),
        };
        Session::of(&release, sdk_tree, self.program.clone())
    }

    /// Runs the README of an example.
    fn check_example(&self, folder: &str) -> Result<(), String> {
        let session = self.session();
        let named = self.differences.iter().flat_map(|it| &it.files);
        for file in named.filter(|file| Path::new(file).starts_with(folder)) {
            let text = fs::read_to_string(guests::source().join(file)).unwrap();
            fs::write(session.repository().join(file), self.upgraded(file, text)).unwrap();
        }

        let project = session.repository().join(folder);
        let mut network = Network::Shared;
        // `make board` needs a network in which its ports are free, and that has no registry.
        if folder.ends_with("/board") {
            let mut shell = Command::new("sh");
            shell.args(["-c", "npm install --silent && ../../scripts/setup --board"]);
            assert!(shell.current_dir(&project).status().unwrap().success());
            network = Network::Isolated;
        }
        let readme = fs::read_to_string(project.join("README.md")).unwrap();
        session.check(folder, &steps(&readme), network)
    }

    /// The text of a file of the release, with the differences that name the file.
    fn upgraded(&self, file: &str, mut text: String) -> String {
        let all = self.differences.iter();
        for Difference { old, new, .. } in all.filter(|it| it.files.iter().any(|own| own == file)) {
            assert!(text.contains(old), "{file} lacks {old:?}");
            text = text.replace(old, new);
        }
        text
    }
}

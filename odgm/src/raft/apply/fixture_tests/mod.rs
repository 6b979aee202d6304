//! Applies the logs of each fixture in `tests/fixtures` to an empty state. After each entry, the
//! state must have the checksum that the fixture's release has recorded. So a changed rule of
//! `apply` fails here, and not between two releases in a cluster.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod kinds;
mod replay;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use self::kinds::Coverage;
use self::replay::{Fixture, Step};

/// The file of a fixture with a line `GROUP INDEX CHECKSUM` for each entry.
const CHECKSUMS: &str = "checksums.txt";
/// The file with a line `KIND REASON` for each kind that no fixture needs.
const EXEMPT: &str = "tests/fixtures/source/exempt.txt";

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The folders of all fixtures.
fn folders() -> Vec<PathBuf> {
    let entries = fs::read_dir(repository().join("tests/fixtures")).unwrap();
    let mut found: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    found.retain(|path| path.is_dir() && !path.ends_with("source"));
    assert!(!found.is_empty());
    found
}

fn checksum_line(step: &Step<'_>) -> String {
    format!("{} {} {:016x}", step.group, step.index, step.checksum)
}

#[tokio::test(flavor = "multi_thread")]
async fn recorded_logs_lead_to_the_recorded_checksums() {
    for folder in folders() {
        let recorded = fs::read_to_string(folder.join(CHECKSUMS)).unwrap();
        let mut recorded = recorded.lines();
        let compare = |step: &Step<'_>| {
            assert_eq!(
                Some(checksum_line(step).as_str()),
                recorded.next(),
                "an entry of {} has another effect than in its release: see \
                 docs/internals/compatibility.md\n{:.2000}",
                folder.display(),
                step.description()
            );
        };
        Fixture::read(&folder).await.replay(compare).await;
        assert_eq!(recorded.next(), None, "the logs lack entries");
    }
}

/// A kind of a version after the last fixture can wait for the next one.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "merge: takes seconds of processor time"]
async fn logs_have_each_kind_of_entry_and_key() {
    let list = fs::read_to_string(repository().join("formats/list.txt")).unwrap();
    let mut coverage = Coverage::new(&list);
    let mut version = 0;
    for folder in folders() {
        let fixture = Fixture::read(&folder).await;
        version = version.max(fixture.version.0);
        fixture.replay(|step| coverage.add(step)).await;
    }

    let mut missing = coverage.kinds(version);
    let exempt = fs::read_to_string(repository().join(EXEMPT)).unwrap();
    for line in exempt.lines().filter(|line| !line.starts_with('#')) {
        let (kind, _reason) = line.split_once(' ').unwrap();
        assert!(missing.remove(kind), "{kind} is exempt, but is no kind");
    }
    missing.retain(|kind| !coverage.has(kind));
    assert!(
        missing.is_empty(),
        "no fixture has these kinds: add them to tests/fixtures/source/story.txt, and run \
         `make fixture`\n{missing:#?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "manual: scripts/write-fixture runs it"]
async fn checksums_of_a_new_fixture() {
    let folder = env::var_os("OPRC_NEW_FIXTURE").expect("scripts/write-fixture names a folder");
    let folder = PathBuf::from(folder);
    let mut lines = String::new();
    let record = |step: &Step<'_>| writeln!(lines, "{}", checksum_line(step)).unwrap();
    Fixture::read(&folder).await.replay(record).await;
    fs::write(folder.join(CHECKSUMS), lines).unwrap();
}

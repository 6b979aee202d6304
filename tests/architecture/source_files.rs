//! Rules for single source files: their length, what they must not contain, and where `unsafe` is
//! allowed.

use std::fs;
use std::path::{Path, PathBuf};

use oprc_tests::root;

use crate::assert_none;

/// Lines of a source file, its tests included.
const FILE_LINES_MAX: usize = 800;

#[test]
fn source_files_have_at_most_800_lines() {
    // A generated client is one file, whatever its class has.
    let generated = root().join("cli/src/client_code/expected");
    let mut files = with_extension("rs");
    files.retain(|path| !path.starts_with(&generated));

    let long = files.into_iter().filter_map(|path| {
        let lines = fs::read_to_string(&path).unwrap().lines().count();
        (lines > FILE_LINES_MAX)
            .then(|| format!("{} has {lines} lines of {FILE_LINES_MAX}", path.display()))
    });
    assert_none(&long.collect::<Vec<_>>());
}

#[test]
fn no_unfinished_work_is_marked() {
    // joined here, so that this file does not contain them
    let marks = [
        ["to", "do!"],
        ["unimple", "mented!"],
        ["TO", "DO"],
        ["FIX", "ME"],
        ["XX", "X"],
    ]
    .map(|parts| parts.concat());
    let mut found = Vec::new();
    for path in with_extension("rs")
        .into_iter()
        .chain(with_extension("wit"))
    {
        let text = fs::read_to_string(&path).unwrap();
        for (index, line) in text.lines().enumerate() {
            let mut words = line.split(|c: char| !(c.is_alphanumeric() || c == '!'));
            if words.any(|word| marks.iter().any(|mark| mark == word)) {
                found.push(format!("{}:{}: {line}", path.display(), index + 1));
            }
        }
    }
    assert_none(&found);
}

/// The program sets an environment variable before it has threads, a test counts allocations, and
/// the host maps addresses and stacks, asks macOS for its limits, and loads code that it compiled
/// itself.
#[test]
fn only_listed_files_may_use_unsafe() {
    let lint = ["unsafe", "_code"].concat();
    let allowed: Vec<_> = with_extension("rs")
        .into_iter()
        .filter(|path| is_in_workspace(path) && fs::read_to_string(path).unwrap().contains(&lint))
        .collect();
    let expected = [
        "cli/src/main.rs",
        "cli/src/settings/memory.rs",
        "cli/tests/allocations.rs",
        "crates/system/src/address_space.rs",
        "crates/system/src/macos.rs",
        "host/wasm/src/compiler/compiled_cache.rs",
        "host/wasm/src/limits/counted_stacks.rs",
        "tests/simulator/src/libc_overrides.rs",
    ];
    assert_eq!(allowed, expected.map(|path| root().join(path)));
}

/// `CONTRIBUTING.md` says how many fuzz targets there are: the tests in modules named `fuzz_tests`.
#[test]
fn number_of_fuzz_targets_is_documented() {
    let name = "fuzz_tests";
    let in_file = format!("mod {name} {{");
    let targets = with_extension("rs").into_iter().map(|path| {
        let text = fs::read_to_string(&path).unwrap();
        let has_own_file = path
            .iter()
            .any(|part| part == name || part == "fuzz_tests.rs");
        let module = if has_own_file {
            text.as_str()
        } else {
            text.split_once(&in_file).map_or("", |(_, rest)| rest)
        };
        module.matches("#[test]").count()
    });
    let documented = format!("There are {} targets", targets.sum::<usize>());
    let text = fs::read_to_string(root().join("CONTRIBUTING.md")).unwrap();
    assert!(
        text.contains(&documented),
        "CONTRIBUTING.md does not say {documented:?}"
    );
}

/// Whether a file belongs to a crate of the workspace. Guests are projects of their own.
pub(crate) fn is_in_workspace(path: &Path) -> bool {
    let elsewhere =
        ["guest-examples", "cli/templates", "fuzz", "sdk"].map(|folder| root().join(folder));
    !elsewhere.iter().any(|folder| path.starts_with(folder))
        && !path.to_string_lossy().contains("/tests/guests/")
}

/// Every file of the repository with that extension, without build results and copies of
/// dependencies.
pub(crate) fn with_extension(extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![root().to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() {
                let is_foreign = ["target", "node_modules"].contains(&name.as_str());
                let is_skipped = is_foreign || name.starts_with('.') || path.is_symlink();
                if !is_skipped {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|found| found == extension)
                && !is_written_by_cargo_component(&path)
            {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Whether a file has the bindings that `cargo component` generates in each build of an example.
fn is_written_by_cargo_component(path: &Path) -> bool {
    path.starts_with(root().join("guest-examples")) && path.ends_with("src/bindings.rs")
}

//! Imports within a crate go in one direction, and follow the layers in `docs/ARCHITECTURE.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use oprc_tests::root;

use crate::assert_none;
use crate::imports::{Crate, top_module};
use crate::source_files::{is_in_workspace, with_extension};

#[test]
fn files_and_top_level_modules_form_no_cycles() {
    let mut sources: BTreeSet<PathBuf> = with_extension("rs")
        .iter()
        .filter(|path| path.ends_with("src/lib.rs") || path.ends_with("src/main.rs"))
        .filter(|path| is_in_workspace(path))
        .map(|path| path.parent().unwrap().to_owned())
        .collect();
    assert!(sources.contains(&root().join("host/wasm/src")));
    sources.extend(["sdk/rust/src", "sdk/rust/macros/src"].map(|it| root().join(it)));

    let mut found = Vec::new();
    for source in sources {
        for cycle in Crate::read(&source).cycles() {
            found.push(format!("{}: {cycle}", source.display()));
        }
    }
    assert_none(&found);
}

#[test]
fn modules_import_only_from_the_layers_below() {
    let page = fs::read_to_string(root().join("docs/ARCHITECTURE.md")).unwrap();
    let tables = layer_tables(&page);
    for folder in ["gateway/src/", "host/src/", "odgm/src/"] {
        assert!(tables.contains_key(folder), "no table for {folder}");
    }

    let mut found = Vec::new();
    for (path, rows) in tables {
        let (package, folder) = path.split_once("src/").unwrap();
        let krate = Crate::read(&root().join(package).join("src"));
        let listed: BTreeSet<String> = rows.keys().map(ToString::to_string).collect();
        assert_eq!(
            listed,
            krate.children(folder),
            "ARCHITECTURE.md lists the modules of {path}"
        );

        let place = |file: &str| rows.get_key_value(top_module(file.strip_prefix(folder)?));
        for (user, used) in krate.imports() {
            if let Some((user_module, user_row)) = place(user)
                && let Some((used_module, used_row)) = place(used)
                && user_module != used_module
                && user_row >= used_row
            {
                found.push(format!(
                    "{package}src/{user} imports {used}, but ARCHITECTURE.md does not list \
                     `{used_module}` below `{user_module}`"
                ));
            }
        }
    }
    assert_none(&found);
}

/// The row of each module, for each table whose first heading is a source folder.
fn layer_tables(page: &str) -> BTreeMap<&str, BTreeMap<&str, usize>> {
    let mut tables = BTreeMap::new();
    for paragraph in page.split("\n\n") {
        let mut rows = paragraph.lines().map(names_in_first_cell);
        if let Some(&[folder]) = rows.next().as_deref() {
            let modules = rows
                .enumerate()
                .flat_map(|(row, names)| names.into_iter().map(move |name| (name, row)));
            tables.insert(folder, modules.collect());
        }
    }
    tables
}

/// The code spans in the first cell of a table's row. Empty for other lines.
fn names_in_first_cell(line: &str) -> Vec<&str> {
    let cell = line.split('|').nth(1).unwrap_or_default();
    cell.split('`').skip(1).step_by(2).collect()
}

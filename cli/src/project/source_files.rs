//! The files of a project with their modification times. Two readings show what has changed.
//!
//! They are read again and again, which works on every file system, also on those that containers
//! share with their host.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use ignore::WalkBuilder;
use ignore::gitignore::{Gitignore, GitignoreBuilder};

use super::assets::list_assets;
use crate::failure::{Failure, Result};

/// Most files and directories of a project. With more, build output is probably among them.
const ENTRIES_MAX: usize = 10_000;
/// Hidden files, components, build output and dependencies are ignored without a `.gitignore`, too.
const ALWAYS_IGNORED: [&str; 5] = [".*", "*.wasm", "target", "node_modules", "__pycache__"];

/// The source files of a project at one time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceFiles(BTreeMap<PathBuf, FileState>);

/// What changes when a file is written.
#[derive(Debug, PartialEq, Eq)]
struct FileState {
    modified: Option<SystemTime>,
    bytes: u64,
}

impl SourceFiles {
    /// Reads the files below `dir`, except [ignored](ignore_rules) ones.
    ///
    /// # Errors
    /// There are more than [`ENTRIES_MAX`] files and directories.
    pub(crate) fn read(dir: &Path) -> Result<Self> {
        Self::read_up_to(ENTRIES_MAX, dir)
    }

    fn read_up_to(entries_max: usize, dir: &Path) -> Result<Self> {
        let (rules, root) = (ignore_rules(dir), dir.to_owned());
        let mut walk = WalkBuilder::new(dir);
        walk.standard_filters(false).filter_entry(move |entry| {
            let path = entry.path().strip_prefix(&root).unwrap_or(entry.path());
            let is_dir = entry.file_type().is_some_and(|kind| kind.is_dir());
            !rules.matched(path, is_dir).is_ignore()
        });
        let mut files = Self::default();
        // Files and directories can disappear at any time. The first entry is `dir` itself.
        for (index, entry) in walk.build().flatten().enumerate() {
            if index > entries_max {
                return Err(Failure::Usage(format!(
                    "{} has more than {entries_max} files and directories to watch; list build output in its .gitignore",
                    dir.display()
                )));
            }
            files.add(entry.into_path());
        }
        Ok(files)
    }

    /// Adds a file, if it exists.
    pub(crate) fn add(&mut self, file: PathBuf) {
        if let Ok(metadata) = fs::metadata(&file)
            && metadata.is_file()
        {
            let state = FileState {
                modified: metadata.modified().ok(),
                bytes: metadata.len(),
            };
            self.0.insert(file, state);
        }
    }

    /// Reads these folders of assets in the project `dir` again, also if they are ignored.
    pub(crate) fn refresh_assets(&mut self, dir: &Path, folders: &[String]) {
        for folder in folders {
            let root = dir.join(folder);
            // the project itself is refused as a folder of assets, and must stay watched
            if !dir.starts_with(&root) {
                self.0.retain(|file, _| !file.starts_with(&root));
            }

            // the deployment reports why a folder cannot be listed
            let files = list_assets(dir, folder).unwrap_or_default();
            for file in files.into_values() {
                self.add(file);
            }
        }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.0.keys().map(PathBuf::as_path)
    }

    /// When the last file was written.
    pub(crate) fn last_modified(&self) -> Option<SystemTime> {
        self.0.values().filter_map(|state| state.modified).max()
    }

    /// A file that is new, missing or different in `later`.
    pub(crate) fn changed_file<'a>(&'a self, later: &'a Self) -> Option<&'a Path> {
        let changed = self
            .0
            .iter()
            .find(|(file, state)| later.0.get(*file) != Some(*state));
        let new = later.0.keys().find(|file| !self.0.contains_key(*file));
        changed.map(|(file, _)| file).or(new).map(PathBuf::as_path)
    }
}

/// Whether a folder relative to the project in `dir`, or a folder above it, is
/// [ignored](ignore_rules).
pub(super) fn is_ignored(dir: &Path, folder: &Path) -> bool {
    let rules = ignore_rules(dir);
    let mut named = folder.ancestors().filter(|path| path.file_name().is_some());
    named.any(|path| rules.matched(path, true).is_ignore())
}

/// The rules for paths relative to the project: its `.gitignore`, and then [`ALWAYS_IGNORED`].
fn ignore_rules(dir: &Path) -> Gitignore {
    // Git accepts any bytes, so invalid text or an invalid pattern must not stop a build.
    let gitignore = oprc_text::read(dir.join(".gitignore")).unwrap_or_default();
    let mut rules = GitignoreBuilder::new(".");
    for line in gitignore.lines().chain(ALWAYS_IGNORED) {
        let _ = rules.add_line(None, line);
    }
    rules.build().unwrap_or_else(|_| Gitignore::empty())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::File;
    use std::time::Duration;

    use super::*;
    use crate::testing::project;

    #[test]
    fn changed_new_and_removed_files_are_found() {
        let dir = project(&["oprc.toml", "src/lib.rs"]);
        let source = dir.path().join("src/lib.rs");
        let read = || SourceFiles::read(dir.path()).unwrap();
        let before = read();
        assert_eq!(before.changed_file(&read()), None);
        // the same size at another time
        let file = File::options().write(true).open(&source).unwrap();
        file.set_modified(SystemTime::now() + Duration::from_secs(5))
            .unwrap();
        let touched = read();
        assert_eq!(before.changed_file(&touched), Some(source.as_path()));
        let new = dir.path().join("src/state.rs");
        fs::write(&new, "").unwrap();
        let extended = read();
        assert_eq!(touched.changed_file(&extended), Some(new.as_path()));
        assert_eq!(extended.changed_file(&touched), Some(new.as_path()));
    }

    #[test]
    fn build_output_and_hidden_files_are_ignored() {
        let dir = project(&[
            "src/lib.rs",
            "src/types/a.ts",
            "src/out/b.ts",
            "types/world.d.ts",
            "gen/api/c.ts",
            "gen/d.ts",
            "gen/e.ts",
            "counter.wasm",
            "target/release/x.d",
            "web/node_modules/y/index.js",
            ".git/index",
            "src/.lib.rs.swp",
        ]);
        fs::write(
            dir.path().join(".gitignore"),
            "\u{feff}/types\r\n# output\nout/\ngen/api\n*.ts\n![ad].ts\n!target\n{\n\n",
        )
        .unwrap();
        let files = SourceFiles::read(dir.path()).unwrap();
        let paths = files
            .0
            .keys()
            .map(|path| path.strip_prefix(dir.path()).unwrap().to_str().unwrap());
        assert_eq!(
            paths.collect::<Vec<_>>(),
            ["gen/d.ts", "src/lib.rs", "src/types/a.ts"]
        );
    }

    #[test]
    fn component_of_another_tool_can_be_added() {
        let dir = project(&["counter.wasm"]);
        let component = dir.path().join("counter.wasm");
        let mut files = SourceFiles::default();
        files.add(dir.path().join("absent.wasm"));
        assert_eq!(files, SourceFiles::default());
        files.add(component.clone());
        assert_eq!(
            SourceFiles::default().changed_file(&files),
            Some(component.as_path())
        );
    }

    #[test]
    fn number_of_files_and_directories_is_limited() {
        let dir = project(&["a", "b/c"]);
        assert_eq!(SourceFiles::read_up_to(3, dir.path()).unwrap().0.len(), 2);
        let error = SourceFiles::read_up_to(2, dir.path())
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("more than 2") && error.contains(".gitignore"),
            "{error}"
        );
    }
}

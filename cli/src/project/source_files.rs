//! The files of a project with their modification times. Two readings show what has changed.
//!
//! They are read again and again, which works on every file system, also on those that containers
//! share with their host.

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::assets::list_assets;
use crate::failure::{Failure, Result};

/// Most files and directories of a project. With more, build output is probably among them.
const ENTRIES_MAX: usize = 10_000;
/// Directories of build output and dependencies that are skipped without a `.gitignore`, too.
const OUTPUT_DIRS: [&str; 3] = ["target", "node_modules", "__pycache__"];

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
    /// Reads the files below `dir`, except [ignored](IgnoredPaths) ones.
    ///
    /// # Errors
    /// There are more than [`ENTRIES_MAX`] files and directories.
    pub(crate) fn read(dir: &Path) -> Result<Self> {
        Self::read_up_to(ENTRIES_MAX, dir)
    }

    fn read_up_to(entries_max: usize, dir: &Path) -> Result<Self> {
        let ignored = IgnoredPaths::read(dir);
        let mut files = Self::default();
        let mut entries = 0;
        let mut dirs = vec![dir.to_owned()];
        while let Some(next) = dirs.pop() {
            // files and directories can disappear at any time
            for entry in fs::read_dir(next).into_iter().flatten().flatten() {
                let path = entry.path();
                if ignored.contains(path.strip_prefix(dir).unwrap_or(&path)) {
                    continue;
                }
                entries += 1;
                if entries > entries_max {
                    return Err(Failure::Usage(format!(
                        "{} has more than {entries_max} files and directories to watch; list build output in its .gitignore",
                        dir.display()
                    )));
                }
                // links to directories are not followed, because they can form a circle
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    dirs.push(path);
                } else {
                    files.add(path);
                }
            }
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

/// Whether a path relative to the project in `dir`, or a folder above it, is
/// [ignored](IgnoredPaths).
pub(super) fn is_ignored(dir: &Path, path: &Path) -> bool {
    let ignored = IgnoredPaths::read(dir);
    let mut named = path.ancestors().filter(|path| path.file_name().is_some());
    named.any(|path| ignored.contains(path))
}

/// What is not watched: hidden files, components, [`OUTPUT_DIRS`], and the entries of the project's
/// `.gitignore`. Entries with wildcards have no effect.
struct IgnoredPaths {
    /// Names that are ignored in every directory.
    names: HashSet<String>,
    /// Paths relative to the project.
    paths: HashSet<PathBuf>,
}

impl IgnoredPaths {
    fn read(dir: &Path) -> Self {
        // Git accepts any bytes, so a file that is not valid text must not stop a build.
        let gitignore = oprc_text::read(dir.join(".gitignore")).unwrap_or_default();
        let mut names = HashSet::from(OUTPUT_DIRS.map(str::to_owned));
        let mut paths = HashSet::new();
        for entry in gitignore
            .lines()
            .map(|line| line.trim().trim_end_matches('/'))
        {
            if entry.contains('/') {
                paths.insert(PathBuf::from(entry.trim_start_matches('/')));
            } else {
                names.insert(entry.to_owned());
            }
        }
        Self { names, paths }
    }

    /// Whether a path relative to the project is ignored.
    fn contains(&self, path: &Path) -> bool {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_component = path
            .extension()
            .is_some_and(|extension| extension == "wasm");
        name.starts_with('.')
            || is_component
            || self.names.contains(&*name)
            || self.paths.contains(path)
    }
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
            "counter.wasm",
            "target/release/x.d",
            "web/node_modules/y/index.js",
            ".git/index",
            "src/.lib.rs.swp",
        ]);
        fs::write(
            dir.path().join(".gitignore"),
            "\u{feff}/types\r\n# output\nout/\ngen/api\n*.ts\n\n",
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

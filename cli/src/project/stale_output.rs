//! Finds build output that is older than its sources, where no build command has renewed it.
//!
//! Cargo lists the sources of a component. For other output, the sources are the files of the
//! project with the extensions of source code, except for tests.

use std::fs;
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use oprc_types::manifest::Manifest;

use super::assets::list_assets;
use super::cargo_output;
use super::source_files::{SourceFiles, is_ignored};

const CLASS_EXTENSIONS: [&str; 8] = ["c", "go", "js", "mts", "py", "rs", "ts", "wit"];
const PAGE_EXTENSIONS: [&str; 10] = [
    "css", "html", "js", "jsx", "mjs", "scss", "svelte", "ts", "tsx", "vue",
];
/// The folders into which the usual bundlers write.
const PAGE_OUTPUT_DIRS: [&str; 3] = ["build", "dist", "out"];

/// The longest time that `git clone` or `cp` takes to fill a folder.
const FOLDER_COPY_TIME: Duration = Duration::from_mins(1);
/// The same for a source file.
const FILE_COPY_TIME: Duration = Duration::from_secs(1);

/// Output, and a source file that was edited after the output was built.
pub(crate) struct StaleOutput {
    pub(crate) output: PathBuf,
    pub(crate) source: PathBuf,
}

/// Checks the component in `file`. `class` is its class in the manifest in `dir`.
pub(crate) fn stale_component(file: &Path, dir: &Path, class: &Manifest) -> Option<StaleOutput> {
    let source = if cargo_output::sources(file).is_some() {
        cargo_output::newer_source(file)?
    } else {
        // A build command has just run. A component beside the manifest, or outside the project,
        // comes from elsewhere.
        let named = class.component.as_ref().filter(|_| class.build.is_none())?;
        if dir.join(named) != file || !is_output(dir, named.parent()?) {
            return None;
        }
        // The sources of a page with a folder of its own do not concern the component.
        let assets = class.settings.assets().map(|it| Path::new(&it.folder));
        let page = assets.and_then(|assets| Some(dir.join(assets.iter().next()?)));
        let is_source = |source: &Path| {
            has_extension(source, &CLASS_EXTENSIONS)
                && page.as_ref().is_none_or(|page| !source.starts_with(page))
        };
        edited_after(modified(file)?, dir, is_source)?
    };
    Some(StaleOutput {
        output: file.to_owned(),
        source,
    })
}

/// Checks a folder of assets, which is relative to the project in `dir`. Assets that are written by
/// hand have no sources.
pub(crate) fn stale_assets(dir: &Path, folder: &str) -> Option<StaleOutput> {
    let relative = Path::new(folder);
    let name = relative.file_name()?.to_str()?;
    if !PAGE_OUTPUT_DIRS.contains(&name) && !is_output(dir, relative) {
        return None;
    }
    let assets = list_assets(dir, folder).ok()?;
    let built = assets.values().filter_map(|file| modified(file)).max()?;

    // `web/dist` has its sources in `web`, and `target/web` anywhere in the project.
    let parent = relative.parent().filter(|parent| !is_output(dir, parent));
    let root = dir.join(parent.unwrap_or(Path::new("")));
    let output = dir.join(relative);
    let is_source =
        |source: &Path| has_extension(source, &PAGE_EXTENSIONS) && !source.starts_with(&output);
    let source = edited_after(built, &root, is_source)?;
    Some(StaleOutput { output, source })
}

/// Whether a folder of the project in `dir` is for build output.
fn is_output(dir: &Path, folder: &Path) -> bool {
    let is_inside = |part| matches!(part, Component::Normal(_) | Component::CurDir);
    folder.components().all(is_inside) && is_ignored(dir, folder)
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    let extension = file.extension().and_then(|it| it.to_str());
    extension.is_some_and(|extension| extensions.contains(&extension))
}

fn modified(file: &Path) -> Option<SystemTime> {
    fs::metadata(file).and_then(|it| it.modified()).ok()
}

/// A source file below `root` that was edited after the time `built`.
fn edited_after(
    built: SystemTime,
    root: &Path,
    is_source: impl Fn(&Path) -> bool,
) -> Option<PathBuf> {
    let files = SourceFiles::read(root).ok()?;
    let mut sources = files
        .paths()
        .filter(|file| is_source(file) && !is_test(file.strip_prefix(root).unwrap_or(file)));
    let edited = sources.find(|file| FileTimes::read(file).is_some_and(|it| it.is_edit(built)));
    edited.map(Path::to_owned)
}

/// Whether a path has a word that marks tests, as `test/a.ts`, `a.test.ts` and `test_a.py` have.
fn is_test(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let mut words = text.split(['/', '.', '_']);
    words.any(|word| matches!(word, "conftest" | "spec" | "test" | "tests"))
}

/// The times of a source file. Some file systems store no times of creation.
struct FileTimes {
    modified: SystemTime,
    created: Option<SystemTime>,
    folder_created: Option<SystemTime>,
}

impl FileTimes {
    fn read(file: &Path) -> Option<Self> {
        let created = |path: &Path| fs::metadata(path).and_then(|it| it.created()).ok();
        Some(Self {
            modified: modified(file).filter(|at| *at <= SystemTime::now())?,
            created: created(file),
            folder_created: file.parent().and_then(created),
        })
    }

    /// Whether the file was edited after the time `built`.
    ///
    /// A clone or a copy writes all files anew, in any order, so a source can be newer than the
    /// output without an edit. Such a file was written once, shortly after its folder was created.
    fn is_edit(&self, built: SystemTime) -> bool {
        let is_rewritten = self
            .created
            .is_some_and(|at| self.modified > at + FILE_COPY_TIME);
        let is_late = self.modified > self.folder_created.unwrap_or(built) + FOLDER_COPY_TIME;
        self.modified > built && (is_rewritten || is_late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_file_is_no_edit() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        for (case, created, modified, is_edit) in [
            ("copied before the output", Some(1), 1, false),
            ("copied after the output", Some(20), 20, false),
            ("edited in place", Some(1), 20, true),
            ("edited before the build", Some(1), 5, false),
            ("replaced by an editor", Some(100), 100, true),
            ("copied, without times of creation", None, 20, false),
            ("edited, without times of creation", None, 100, true),
        ] {
            let times = FileTimes {
                modified: at(modified),
                created: created.map(at),
                folder_created: created.map(|_| at(0)),
            };
            assert_eq!(times.is_edit(at(10)), is_edit, "{case}");
        }
    }
}

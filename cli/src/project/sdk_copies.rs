//! The copies of SDKs, with their WIT, that `oprc new` puts into a project, and their update.
//!
//! Nothing records whether the user has changed a copy, so an update deletes none. It writes the
//! new one beside it, moves the old one into a backup, and renames the new one into its place.
//! Wherever that is interrupted, no copy is a mixture, and the next update finishes the work.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::template::{PYTHON, ProjectFile, RUST, TYPESCRIPT, Template};

/// The folder in a project with a numbered folder for each update. It is hidden, so that builds and
/// `oprc dev` skip it.
const BACKUPS: &str = ".sdk-backups";
const REQUIREMENTS: &str = "requirements.txt";
/// How the requirement for the compiler begins. The Python SDK works with exactly one version.
const COMPILER: &str = "componentize-py==";

/// What installs the dependencies of an SDK.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PackageManager {
    Cargo,
    Npm,
    Pip,
}

/// A folder that belongs to oprc.
struct SdkCopy {
    template: &'static Template,
    /// Relative to the project.
    folder: &'static str,
    /// A file in it that tells it from another SDK in the same place.
    marker: &'static str,
    manager: PackageManager,
}

static COPIES: [SdkCopy; 4] = [
    SdkCopy {
        template: &RUST,
        folder: "vendor/oprc-sdk",
        marker: "Cargo.toml",
        manager: PackageManager::Cargo,
    },
    SdkCopy {
        template: &TYPESCRIPT,
        folder: "vendor/oprc-sdk",
        marker: "package.json",
        manager: PackageManager::Npm,
    },
    SdkCopy {
        template: &TYPESCRIPT,
        folder: "vendor/oprc-client",
        marker: "package.json",
        manager: PackageManager::Npm,
    },
    SdkCopy {
        template: &PYTHON,
        folder: "oprc_sdk",
        marker: "__init__.py",
        manager: PackageManager::Pip,
    },
];

impl SdkCopy {
    /// The files of this program's version, relative to the folder.
    fn files(&self) -> Vec<ProjectFile> {
        self.template.files_below(self.folder)
    }

    /// Where the new version is written first.
    fn staged(&self, project: &Path) -> PathBuf {
        project.join(format!("{}.updating", self.folder))
    }

    /// A symbolic link is no copy: it leads to an SDK that the user keeps elsewhere.
    fn is_in(&self, project: &Path) -> bool {
        let folder = project.join(self.folder);
        let has_marker = |folder: &Path| folder.join(self.marker).is_file();
        !folder.is_symlink() && (has_marker(&folder) || has_marker(&self.staged(project)))
    }

    /// Further files do not count, because builds leave their own.
    fn differs_in(&self, project: &Path) -> bool {
        let folder = project.join(self.folder);
        let is_equal = |file: &ProjectFile| {
            fs::read(folder.join(&file.path)).is_ok_and(|bytes| bytes == file.text.as_bytes())
        };
        !self.files().iter().all(is_equal)
    }

    fn replace(&self, project: &Path, backup: &Path) -> io::Result<()> {
        let staged = self.staged(project);
        if staged.exists() {
            fs::remove_dir_all(&staged)?;
        }
        let files = self.files();
        if let Err(error) = files.iter().try_for_each(|file| file.create_in(&staged)) {
            let _ = fs::remove_dir_all(&staged); // the first error is the one to report
            return Err(error);
        }

        let folder = project.join(self.folder);
        if folder.exists() {
            let kept = backup.join(self.folder);
            fs::create_dir_all(kept.parent().unwrap_or(backup))?;
            fs::rename(&folder, kept)?;
        }
        fs::rename(staged, folder)
    }
}

/// The copies in one project.
pub(crate) struct SdkCopies<'a> {
    project: &'a Path,
    copies: Vec<&'static SdkCopy>,
}

impl<'a> SdkCopies<'a> {
    pub(crate) fn find(project: &'a Path) -> Self {
        let copies = COPIES.iter().filter(|copy| copy.is_in(project)).collect();
        Self { project, copies }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    pub(crate) fn uses(&self, manager: PackageManager) -> bool {
        self.copies.iter().any(|copy| copy.manager == manager)
    }

    /// The folders and files that [`Self::update`] would change, relative to the project.
    pub(crate) fn outdated(&self) -> Vec<&'static str> {
        let folders = self.differing().map(|copy| copy.folder);
        let requirements = self.updated_requirements().map(|_| REQUIREMENTS);
        folders.chain(requirements).collect()
    }

    /// Gives the project the SDKs of this program. Returns a new folder with all that it has
    /// replaced.
    ///
    /// # Errors
    /// Those of the file system.
    pub(crate) fn update(&self) -> io::Result<PathBuf> {
        let backup = create_backup(self.project)?;
        for copy in self.differing() {
            copy.replace(self.project, &backup)?;
        }
        if let Some(text) = self.updated_requirements() {
            let file = self.project.join(REQUIREMENTS);
            let staged = file.with_extension("updating");
            fs::copy(&file, backup.join(REQUIREMENTS))?;
            fs::write(&staged, text)?;
            fs::rename(staged, file)?;
        }
        Ok(backup)
    }

    fn differing(&self) -> impl Iterator<Item = &'static SdkCopy> {
        let copies = self.copies.iter().copied();
        copies.filter(|copy| copy.differs_in(self.project))
    }

    /// The user's requirements with the compiler of this program's SDK; `None` if they name no
    /// other one.
    fn updated_requirements(&self) -> Option<String> {
        if !self.uses(PackageManager::Pip) {
            return None;
        }
        let text = oprc_text::read(self.project.join(REQUIREMENTS)).ok()?;
        let pinned = pinned_compiler(&text)?;
        let wanted = pinned_compiler(PYTHON.text(REQUIREMENTS)?)?;
        (pinned != wanted).then(|| text.replace(pinned, wanted))
    }
}

/// The requirement for the compiler, without the comment or marker that may follow it.
fn pinned_compiler(requirements: &str) -> Option<&str> {
    let line = requirements.lines().find(|it| it.starts_with(COMPILER))?;
    line.split([' ', '\t', ';']).next()
}

/// Creates the next numbered folder in [`BACKUPS`], which Git ignores.
fn create_backup(project: &Path) -> io::Result<PathBuf> {
    let backups = project.join(BACKUPS);
    fs::create_dir_all(&backups)?;
    fs::write(backups.join(".gitignore"), "*\n")?;

    let entries = fs::read_dir(&backups)?.flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u64>().ok());
    let backup = backups.join((numbers.max().unwrap_or(0) + 1).to_string());
    fs::create_dir(&backup)?;
    Ok(backup)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tempfile::TempDir;

    use super::*;
    use crate::project::name::ProjectName;

    fn new_project(template: &Template) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        for file in template.files(&ProjectName::parse("shop").unwrap()) {
            file.create_in(dir.path()).unwrap();
        }
        dir
    }

    fn outdated(project: &Path) -> Vec<&'static str> {
        SdkCopies::find(project).outdated()
    }

    fn update(project: &Path) -> PathBuf {
        SdkCopies::find(project).update().unwrap()
    }

    fn read(path: PathBuf) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn each_copy_is_replaced_whole_and_kept() {
        for copy in &COPIES {
            let dir = new_project(copy.template);
            let project = dir.path();
            let folder = project.join(copy.folder);
            fs::write(project.join("oprc.toml"), "mine").unwrap();
            fs::write(folder.join("removed-since"), "old").unwrap();
            assert!(outdated(project).is_empty(), "{}", copy.folder);

            let backups = ["first edit", "second edit"].map(|edit| {
                fs::write(folder.join(copy.marker), edit).unwrap();
                assert_eq!(outdated(project), [copy.folder]);
                (update(project), edit)
            });
            assert!(outdated(project).is_empty());
            assert!(!folder.join("removed-since").exists());
            assert_eq!(read(project.join("oprc.toml")), "mine");
            for (backup, edit) in backups {
                assert_eq!(read(backup.join(copy.folder).join(copy.marker)), edit);
            }
        }
    }

    #[test]
    fn only_the_compiler_changes_in_the_requirements() {
        let dir = new_project(&PYTHON);
        let file = dir.path().join(REQUIREMENTS);
        let wanted = pinned_compiler(PYTHON.text(REQUIREMENTS).unwrap()).unwrap();
        let text = |compiler: &str| format!("pydantic==2.1\n{compiler} # mine\npytest==1\n");
        fs::write(&file, text("componentize-py==0.1")).unwrap();
        assert_eq!(outdated(dir.path()), [REQUIREMENTS]);

        let backup = update(dir.path());
        assert_eq!(read(file), text(wanted));
        assert_eq!(
            read(backup.join(REQUIREMENTS)),
            text("componentize-py==0.1")
        );
    }

    #[test]
    fn update_that_was_killed_between_its_renames_is_finished() {
        let dir = new_project(&PYTHON);
        let staged = dir.path().join("oprc_sdk.updating");
        fs::rename(dir.path().join("oprc_sdk"), &staged).unwrap();
        assert_eq!(outdated(dir.path()), ["oprc_sdk"]);

        update(dir.path());
        assert!(dir.path().join("oprc_sdk/__init__.py").is_file() && !staged.exists());
    }

    #[test]
    fn failed_update_leaves_the_copy() {
        let dir = new_project(&PYTHON);
        let file = dir.path().join("oprc_sdk/__init__.py");
        fs::write(&file, "old").unwrap();
        fs::write(dir.path().join("oprc_sdk.updating"), "in the way").unwrap();
        assert!(SdkCopies::find(dir.path()).update().is_err());
        assert_eq!(read(file), "old");
    }

    #[test]
    fn link_to_an_sdk_is_no_copy() {
        let other = new_project(&PYTHON);
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("oprc_sdk");
        std::os::unix::fs::symlink(other.path().join("oprc_sdk"), link).unwrap();
        assert!(SdkCopies::find(dir.path()).is_empty());
    }
}

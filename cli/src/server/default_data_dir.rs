//! Checks that the default data directory is the user's own, and did not come with a project.
//!
//! A host runs the machine code in its data directory, and follows the links there. Git stores
//! neither the owner nor the mode of a directory, so a cloned one is open to other users, unless
//! the umask prevents that.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::process::geteuid;

use crate::failure::{Failure, Result};

/// The data directory of a host, by default.
pub(crate) const DEFAULT_DATA_DIR: &str = ".oprc";

/// As [`check`], if `dir` is the default of `--data-dir`. The user has chosen every other
/// directory.
pub(crate) fn check_if_default(dir: &Path) -> Result<()> {
    if dir == Path::new(DEFAULT_DATA_DIR) {
        check(dir)?;
    }
    Ok(())
}

/// Checks a data directory that the user has not named. It need not exist.
///
/// # Errors
/// It is a link or a file, belongs to another user, or other users can access it.
pub(crate) fn check(dir: &Path) -> Result<()> {
    let Some(reason) = distrust_reason(dir, geteuid().as_raw()) else {
        return Ok(());
    };
    Err(Failure::Usage(format!(
        "{} is not a private directory of this user: {reason}. A data directory can run any code, so remove this one if it \
         came with the project. If it is yours, run chmod 700 on it, or start `oprc up --data-dir` with its absolute path",
        dir.display()
    )))
}

fn distrust_reason(dir: &Path, user: u32) -> Option<String> {
    // the host creates a missing directory, and reports other errors
    let metadata = fs::symlink_metadata(dir).ok()?;
    let mode = metadata.mode() & 0o777;
    if !metadata.is_dir() {
        Some("it is a link or a file".to_owned())
    } else if metadata.uid() != user {
        Some(format!("it belongs to user {}", metadata.uid()))
    } else {
        (mode & 0o077 != 0).then(|| format!("it has mode {mode:03o}"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn only_a_missing_or_private_directory_is_accepted() {
        let project = tempfile::tempdir().unwrap();
        let dir = project.path().join(DEFAULT_DATA_DIR);
        let error = |dir: &Path| check(dir).unwrap_err().to_string();
        assert!(check(&dir).is_ok());
        fs::create_dir(&dir).unwrap();
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o755)).unwrap();
        assert!(error(&dir).contains("mode 755"));
        assert!(check_if_default(&dir).is_ok(), "the user has named it");
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)).unwrap();
        assert!(check(&dir).is_ok());
        assert!(distrust_reason(&dir, geteuid().as_raw() + 1).is_some());
        let link = project.path().join("link");
        symlink(&dir, &link).unwrap();
        assert!(error(&link).contains("a link"));
    }
}

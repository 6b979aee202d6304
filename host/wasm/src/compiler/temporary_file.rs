//! A file that becomes visible only when it is complete.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use uuid::Uuid;

/// A new file that only this user can access. Dropping it deletes the file, unless it was renamed.
#[derive(Debug)]
pub(super) struct TemporaryFile {
    pub(super) file: File,
    path: PathBuf,
}

impl TemporaryFile {
    /// Creates the file for reading and writing. Fails if it exists.
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        let mut options = File::options();
        options.read(true).write(true).create_new(true).mode(0o600);
        let file = options.open(&path)?;
        Ok(Self { file, path })
    }

    /// Creates a file whose name is that of `path` with the extension `ID.new`. It is locked while
    /// it is open.
    pub(super) fn beside(path: &Path) -> io::Result<Self> {
        let new = Self::create(path.with_extension(format!("{}.new", Uuid::new_v4())))?;
        new.file.lock()?;
        Ok(new)
    }

    /// Gives the file its final name.
    pub(super) fn rename(self, to: &Path) -> io::Result<()> {
        fs::rename(&self.path, to)
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path); // fails after the rename
    }
}

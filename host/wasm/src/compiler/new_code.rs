//! Writes compiled code to a temporary file while it arrives from a compiler.
//!
//! The code can be much larger than its component, and no budget counts it before it is loaded. So the host never holds all of it.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use crate::limits::memory_footprint::Footprint;

/// Code that is not stored yet. Dropping it deletes its temporary file.
pub(crate) struct NewCode {
    /// The file of the stored code.
    path: PathBuf,
    temporary: PathBuf,
    /// The first chunk creates it. Test servers share the directory, and each deletes the temporary files when it starts.
    file: Option<Arc<File>>,
    hash: Sha256,
    size: usize,
    /// The last bytes, which become the footprint.
    tail: Vec<u8>,
}

impl NewCode {
    /// Begins the code for the file `path`, without access to the file system.
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            temporary: path.with_extension(format!("{}.new", Uuid::new_v4())),
            path,
            file: None,
            hash: Sha256::new(),
            size: 0,
            tail: Vec::new(),
        }
    }

    /// Appends a chunk, on a thread that may block.
    ///
    /// # Errors
    /// `unavailable` if the disk fails.
    pub(crate) async fn append(mut self, chunk: Bytes) -> Result<Self, Problem> {
        let task = tokio::task::spawn_blocking(move || self.write(&chunk).map(|()| self));
        let written = task.await.unwrap_or_else(|error| Err(error.into()));
        written.map_err(|error| disk_problem(&error))
    }

    /// As [`Self::append`], but blocks on the file system.
    pub(crate) fn write(&mut self, chunk: &[u8]) -> io::Result<()> {
        self.file()?.as_ref().write_all(chunk)?;
        self.hash.update(chunk);
        self.size += chunk.len();
        let start = chunk.len().saturating_sub(Footprint::BYTES);
        self.tail.extend_from_slice(&chunk[start..]);
        let excess = self.tail.len().saturating_sub(Footprint::BYTES);
        self.tail.drain(..excess);
        Ok(())
    }

    /// Writes one byte and deletes the file again. Blocks on the file system.
    ///
    /// # Errors
    /// `unavailable` if the directory is not writable, or the disk is full.
    pub(crate) fn check_disk(mut self) -> Result<(), Problem> {
        self.write(&[0]).map_err(|error| disk_problem(&error))
    }

    /// The number of bytes so far.
    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    /// The SHA-256 of the bytes so far.
    fn checksum(&self) -> Vec<u8> {
        self.hash.clone().finalize().to_vec()
    }

    /// The footprint at the end of the code. `None` if it is too short.
    pub(crate) fn footprint(&self) -> Option<Footprint> {
        Footprint::from_end(&self.tail)
    }

    /// Appends the checksum, renames the file into place, and returns it. A failure of these steps is logged, and costs one more
    /// compilation later. Blocks on the file system.
    ///
    /// # Errors
    /// `unavailable` if there is no file.
    pub(crate) fn store(mut self) -> Result<Arc<File>, Problem> {
        let file = self.file().map_err(|error| disk_problem(&error))?;
        // No fsync: the checksum detects a file that a crash left incomplete.
        let written = file.as_ref().write_all(&self.checksum());
        if let Err(error) = written.and_then(|()| fs::rename(&self.temporary, &self.path)) {
            tracing::warn!(path = ?self.path, %error, "cannot store compiled code");
        }
        Ok(file)
    }

    /// Reads the bytes so far.
    #[cfg(test)]
    pub(crate) fn content(&self) -> Vec<u8> {
        fs::read(&self.temporary).unwrap_or_default()
    }

    fn file(&mut self) -> io::Result<Arc<File>> {
        if let Some(file) = &self.file {
            return Ok(Arc::clone(file));
        }
        // operators may delete the directory while the host runs
        self.temporary.parent().map_or(Ok(()), create_private_dir)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&self.temporary)?;
        let file = Arc::new(file);
        self.file = Some(Arc::clone(&file));
        Ok(file)
    }
}

impl Drop for NewCode {
    fn drop(&mut self) {
        if self.file.is_some() {
            // fails after the rename, when the file no longer exists
            drop(fs::remove_file(&self.temporary));
        }
    }
}

/// Creates a directory that only this user can access, unless it exists.
pub(crate) fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

fn disk_problem(error: &io::Error) -> Problem {
    let detail = format!("this host cannot write compiled code to its disk: {error}");
    Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
}

#[cfg(test)]
mod tests {
    use oprc_types::id::Digest;

    use super::*;

    #[test]
    fn footprint_and_checksum_span_chunks() {
        let dir = tempfile::tempdir().unwrap();
        let output: Vec<u8> = (0..100).collect();
        for chunk_bytes in [1, 7, 99, 100] {
            let mut code = NewCode::new(dir.path().join("a.code"));
            for chunk in output.chunks(chunk_bytes) {
                code.write(chunk).unwrap();
            }
            assert_eq!(code.footprint(), Footprint::from_end(&output));
            assert_eq!(code.checksum()[..], Digest::of(&output).as_bytes()[..]);
            assert_eq!(code.content(), output);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

//! The files of backups in a directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tempfile::NamedTempFile;

use super::read_ahead::ReadPosition;

/// The extension of files that are being written.
const UNFINISHED: &str = "new";

/// A directory, which need not exist yet. [`super::files::Files`] describes the operations.
#[derive(Clone)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    pub(super) fn new(path: &Path) -> Self {
        Self(path.to_owned())
    }

    pub(super) fn root(&self) -> &Path {
        &self.0
    }

    pub(super) async fn put(&self, file: &str, content: Bytes) -> io::Result<()> {
        self.with_path(file, move |path| write_durably(path, &content))
            .await
    }

    pub(super) async fn get(
        &self,
        file: &str,
        position: &ReadPosition,
    ) -> io::Result<Option<Bytes>> {
        let metadata = self.with_path(file, |path| fs::metadata(path)).await;
        let Some(metadata) = if_found(metadata)? else {
            return Ok(None);
        };
        position.wait_for_room(metadata.len()).await;
        let content = self.with_path(file, |path| fs::read(path)).await;
        Ok(if_found(content)?.map(Bytes::from))
    }

    pub(super) async fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
        let read = move |path: &Path| fs::read_dir(path)?.map(|entry| entry.map(name)).collect();
        let mut names: Vec<String> =
            if_found(self.with_path(folder, read).await)?.unwrap_or_default();
        names.retain(|name| Path::new(name).extension() != Some(UNFINISHED.as_ref()));
        Ok(names)
    }

    pub(super) async fn delete(&self, file: &str) -> io::Result<()> {
        if_found(self.with_path(file, |path| fs::remove_file(path)).await).map(drop)
    }

    /// Runs a blocking operation on the path of a file.
    async fn with_path<T: Send + 'static>(
        &self,
        file: &str,
        operation: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.0.join(file);
        tokio::task::spawn_blocking(move || operation(&path)).await?
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Writes a file that exists only as a whole. Only the owner can open it or a new folder, because
/// backups have the data of all objects.
fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    // Two backups can write the same piece at the same time.
    let mut unfinished = NamedTempFile::with_suffix_in(format!(".{UNFINISHED}"), folder)?;
    unfinished.write_all(content)?;
    unfinished.as_file().sync_all()?;
    unfinished.persist(path)?;
    // Mounted object stores need not support this.
    let _ = File::open(folder).and_then(|folder| folder.sync_all());
    Ok(())
}

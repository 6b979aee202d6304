//! The files that the caches of compiled code are still writing.

use std::io;
use std::path::Path;

use tempfile::NamedTempFile;

/// Creates a temporary file whose name is that of `path` with the extension `ID.new`. The file is
/// locked while it is open, so that another process that opens the cache keeps it.
pub(super) fn create_unfinished(path: &Path) -> io::Result<NamedTempFile> {
    let mut prefix = path.file_stem().unwrap_or_default().to_owned();
    prefix.push(".");
    let dir = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let file = tempfile::Builder::new()
        .prefix(&prefix)
        .suffix(".new")
        .tempfile_in(dir)?;
    file.as_file().lock()?;
    Ok(file)
}

//! The small files of the data directory, which are replaced as a whole.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use crate::error::OdgmError;

/// The end of the names of files that are being written.
pub(super) const UNFINISHED: &str = ".new";

/// Reads and parses a small file; `None` if it does not exist. `expected` describes its content in
/// errors.
pub(super) fn read<T>(
    dir: &Path,
    name: &str,
    expected: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, OdgmError> {
    let path = dir.join(name);
    let invalid = || OdgmError::corrupt(path.display().to_string(), format!("not {expected}"));
    match fs::read_to_string(&path) {
        Ok(text) => parse(text.trim()).map(Some).ok_or_else(invalid),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(OdgmError::io("read", &path)(error)),
    }
}

/// Removes a file, if it exists.
pub(super) fn remove_durably(dir: &Path, name: &str) -> Result<(), OdgmError> {
    let path = dir.join(name);
    match fs::remove_file(&path).and_then(|()| File::open(dir)?.sync_all()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(OdgmError::io("remove", &path)(error))
        }
        _ => Ok(()),
    }
}

/// Replaces a small file atomically: after a crash it has either the old or the new content.
pub(super) fn write_durably(dir: &Path, name: &str, text: &str) -> Result<(), OdgmError> {
    let path = dir.join(name);
    let temporary = dir.join(format!("{name}{UNFINISHED}"));
    let write = || -> io::Result<()> {
        let mut file = File::create(&temporary)?;
        writeln!(file, "{text}")?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };
    write().map_err(OdgmError::io("write", &path))
}

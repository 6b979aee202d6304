//! The keys that encrypt the secrets of classes, from a file outside the data directory.

use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf, absolute};
use std::{env, fs};

use oprc_host::SecretKeys;
use tempfile::NamedTempFile;

use super::secret_file;
use crate::failure::{Failure, Result};

/// Reads the keys; there are none without --secrets-key-file.
///
/// # Errors
/// The file cannot be read, has no keys, or is in the data directory. Or other users can access it.
pub(super) fn read(file: Option<&Path>, data_dir: &Path) -> Result<SecretKeys> {
    let Some(file) = file else {
        return Ok(SecretKeys::default());
    };
    let paths = absolute(file).ok().zip(absolute(data_dir).ok());
    if paths.is_some_and(|(file, data_dir)| file.starts_with(data_dir)) {
        return Err(Failure::Usage(format!(
            "{} is in the data directory, whose copies would then contain the key; move the file to another place",
            file.display()
        )));
    }
    let keys = SecretKeys::parse(&secret_file::read(file)?);
    keys.map_err(|error| Failure::Usage(format!("{}: {error}", file.display())))
}

/// Returns the user's file with the key for `oprc dev`, and creates it at its first use. It is not
/// in the project, which others may get a copy of. `None` without a home directory.
///
/// # Errors
/// The file cannot be created.
pub(crate) fn for_development() -> Result<Option<PathBuf>> {
    let dir = |name| {
        env::var_os(name)
            .map(PathBuf::from)
            .filter(|dir| dir.is_absolute())
    };
    let state = dir("XDG_STATE_HOME").or_else(|| Some(dir("HOME")?.join(".local/state")));
    let Some(file) = state.map(|state| state.join("oprc/dev-secrets-key")) else {
        return Ok(None);
    };

    create(&file).map_err(|error| {
        Failure::Usage(format!(
            "cannot create {}, the key for secrets: {error}; set XDG_STATE_HOME to a writable directory",
            file.display()
        ))
    })?;
    Ok(Some(file))
}

/// Creates a private file with a new key, unless it exists. Of several processes, one wins.
pub(crate) fn create(file: &Path) -> io::Result<()> {
    if file.exists() {
        return Ok(());
    }
    let dir = file.parent().ok_or(ErrorKind::InvalidInput)?;
    fs::create_dir_all(dir)?;

    let mut new = NamedTempFile::new_in(dir)?;
    let [high, low]: [u128; 2] = rand::random();
    writeln!(new, "{high:032x}{low:032x}")?;
    new.as_file().sync_all()?;
    match new.persist_noclobber(file) {
        Err(failed) if failed.error.kind() != ErrorKind::AlreadyExists => Err(failed.error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn key_is_outside_the_data_directory() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = folder.path().join("data");
        fs::create_dir(&data_dir).unwrap();
        let error = |file: &Path, text: &str| {
            fs::write(file, text).unwrap();
            fs::set_permissions(file, Permissions::from_mode(0o600)).unwrap();
            read(Some(file), &data_dir)
                .err()
                .map(|failure| failure.to_string())
        };
        let key = "a".repeat(64);
        assert_eq!(error(&folder.path().join("key"), &key), None);
        assert!(
            error(&data_dir.join("key"), &key)
                .unwrap()
                .contains("in the data directory")
        );
        assert!(
            error(&folder.path().join("key"), "short")
                .unwrap()
                .contains("openssl rand -hex 32")
        );
        assert!(read(None, &data_dir).is_ok());
    }
}

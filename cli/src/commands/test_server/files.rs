//! The files of a test server. Its data is in memory, if this machine permits that, and is removed
//! with the server. Compiled code stays in the user's cache, so that a component is compiled once
//! and not in each test run.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, SystemTime};

use rustix::fs::statvfs;

use crate::failure::{Failure, Result};
use crate::server::secret_keys;

/// Files in memory, on Linux.
const SHARED_MEMORY: &str = "/dev/shm";
/// Free space from which on that is used. Containers often have 64 MiB there.
const SHARED_MEMORY_BYTES_MIN: u64 = 1 << 30;
/// Size of the compiled code that is kept.
const COMPILED_BYTES_MAX: u64 = 1 << 30;
/// Attempts to remove the files of a process that is being killed.
const REMOVALS_MAX: u32 = 50;

/// The directory of a test server. Dropping it removes the files.
pub(super) struct TestFiles(PathBuf);

impl TestFiles {
    pub(super) fn create() -> Result<Self> {
        let files = Self(parent_dir().join(format!("oprc-test-{:016x}", rand::random::<u64>())));
        match files.fill() {
            Ok(()) => Ok(files),
            Err(error) => Err(Failure::operation(
                format!("creating {}", files.0.display()),
                error,
            )),
        }
    }

    fn fill(&self) -> io::Result<()> {
        let data_dir = data_dir(&self.0);
        create_private_dir(&data_dir)?;
        if let Some(cache) = compiled_code_dir().filter(|dir| create_private_dir(dir).is_ok()) {
            remove_oldest(&cache, COMPILED_BYTES_MAX)?;
            // the host keeps its compiled code here
            symlink(cache, data_dir.join("aot"))?;
        }
        secret_keys::create(&self.secrets_key())
    }

    pub(super) fn dir(&self) -> &Path {
        &self.0
    }

    /// The file with the key that encrypts the secrets of classes.
    pub(super) fn secrets_key(&self) -> PathBuf {
        self.0.join("secrets-key")
    }
}

impl Drop for TestFiles {
    fn drop(&mut self) {
        remove(&self.0);
    }
}

/// The server's data directory, in the directory of its files.
pub(super) fn data_dir(dir: &Path) -> PathBuf {
    dir.join("data")
}

/// Removes the files of a test server. If that fails because a process still writes, tries again
/// for a second.
pub(super) fn remove(dir: &Path) {
    for _ in 0..REMOVALS_MAX {
        match fs::remove_dir_all(dir) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                thread::sleep(Duration::from_millis(20));
            }
            _ => return,
        }
    }
}

fn parent_dir() -> PathBuf {
    let disk = statvfs(SHARED_MEMORY);
    let free_bytes = disk.map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    if free_bytes >= SHARED_MEMORY_BYTES_MIN {
        SHARED_MEMORY.into()
    } else {
        std::env::temp_dir()
    }
}

/// The directory for compiled code in the user's cache; `None` without a home directory.
fn compiled_code_dir() -> Option<PathBuf> {
    let dir = |name: &str| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|dir| dir.is_absolute())
    };
    let cache = dir("XDG_CACHE_HOME").or_else(|| dir("HOME").map(|home| home.join(".cache")))?;
    Some(cache.join("oprc/compiled"))
}

fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Removes the oldest files until the others have at most `bytes_max` together.
fn remove_oldest(dir: &Path, bytes_max: u64) -> io::Result<()> {
    let mut files: Vec<(SystemTime, u64, PathBuf)> = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // another test server can remove a file at any time
        if let Ok(metadata) = entry.metadata()
            && let Ok(modified) = metadata.modified()
        {
            files.push((modified, metadata.len(), entry.path()));
        }
    }
    files.sort_unstable();
    let mut bytes: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
    for (_, file_bytes, path) in files {
        if bytes <= bytes_max {
            break;
        }
        bytes -= file_bytes;
        let _ = fs::remove_file(path); // it is removed next time, unless it is gone
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs::File;

    use super::*;

    #[test]
    fn oldest_files_are_removed_if_there_is_too_much_compiled_code() {
        let dir = tempfile::tempdir().unwrap();
        for age in 0..3 {
            let path = dir.path().join(age.to_string());
            fs::write(&path, [0; 10]).unwrap();
            let time = SystemTime::now() - Duration::from_hours(age);
            File::options()
                .append(true)
                .open(path)
                .unwrap()
                .set_modified(time)
                .unwrap();
        }
        let names = || {
            let entries = fs::read_dir(dir.path()).unwrap();
            let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        remove_oldest(dir.path(), 30).unwrap();
        assert_eq!(names(), ["0", "1", "2"]);
        remove_oldest(dir.path(), 29).unwrap();
        assert_eq!(names(), ["0", "1"]);
    }
}

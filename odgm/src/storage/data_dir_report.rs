//! What a data directory says about itself, read without changing it. A host can use the directory
//! meanwhile.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use oprc_types::id::NodeId;

use super::data_dir::{DATABASES, DIR_MODE, LOCK, check_contents, read_cluster};
use super::disk_space::FreeSpace;
use super::small_files::UNFINISHED;
use crate::error::OdgmError;

/// File systems create it at their top, and it belongs to root.
const LOST_AND_FOUND: &str = "lost+found";

/// The state of a data directory.
#[derive(Debug)]
pub struct DataDirReport {
    /// The id of the user that owns the directory.
    pub owner: u32,
    /// The permissions of the directory.
    pub mode: u32,
    /// A file that belongs to another user, so that a host may be unable to write it.
    pub foreign_file: Option<PathBuf>,
    /// Files that an interrupted write has left, if no process uses the directory.
    pub unfinished_files: Vec<PathBuf>,
    /// Whether a process has locked the directory.
    pub is_in_use: bool,
    /// `None` if the file system does not tell.
    pub space: Option<FreeSpace>,
    /// The identity of the host, or why no host can start with this directory.
    pub identity: Result<HostIdentity, OdgmError>,
}

/// The identity of a host, from its data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostIdentity {
    /// `None` before the first start.
    pub node: Option<NodeId>,
    /// `None` before the host belongs to a cluster.
    pub cluster: Option<u64>,
}

/// A file or directory in the data directory.
struct StoredFile {
    path: PathBuf,
    owner: u32,
}

impl DataDirReport {
    /// Reads a data directory. `reserve_bytes` is the configured reserve of disk space; `None` for
    /// the default.
    ///
    /// # Errors
    /// The directory does not exist, or this user cannot read it.
    pub fn read(dir: &Path, reserve_bytes: Option<u64>) -> Result<Self, OdgmError> {
        let metadata = fs::metadata(dir).map_err(OdgmError::io("read the metadata of", dir))?;
        let owner = metadata.uid();
        let files = files(dir)?;
        let is_in_use = is_locked(dir)?;
        let is_unfinished =
            |file: &&StoredFile| !is_in_use && file.path.to_string_lossy().ends_with(UNFINISHED);
        Ok(Self {
            owner,
            mode: metadata.mode() & 0o777,
            foreign_file: first_foreign(&files, owner),
            unfinished_files: files
                .iter()
                .filter(is_unfinished)
                .map(|file| file.path.clone())
                .collect(),
            is_in_use,
            space: FreeSpace::read(dir, reserve_bytes),
            identity: read_identity(dir),
        })
    }

    /// Whether only the owner can access the directory.
    pub fn is_private(&self) -> bool {
        self.mode & !DIR_MODE == 0
    }
}

/// The content of the directory and of its databases. Databases delete files while they are listed.
fn files(dir: &Path) -> Result<Vec<StoredFile>, OdgmError> {
    let mut files = Vec::new();
    for part in [dir.to_owned()]
        .into_iter()
        .chain(DATABASES.map(|name| dir.join(name)))
    {
        let entries = match fs::read_dir(&part) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            entries => entries.map_err(OdgmError::io("list", &part))?,
        };
        for entry in entries {
            let entry = entry.map_err(OdgmError::io("list", &part))?;
            if let Ok(metadata) = entry.metadata() {
                files.push(StoredFile {
                    path: entry.path(),
                    owner: metadata.uid(),
                });
            }
        }
    }
    Ok(files)
}

fn first_foreign(files: &[StoredFile], owner: u32) -> Option<PathBuf> {
    let foreign = files
        .iter()
        .find(|file| file.owner != owner && !file.path.ends_with(LOST_AND_FOUND));
    foreign.map(|file| file.path.clone())
}

/// Whether a process has locked the directory. The check itself takes a lock for a moment.
fn is_locked(dir: &Path) -> Result<bool, OdgmError> {
    let path = dir.join(LOCK);
    let file = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file.map_err(OdgmError::io("open", &path))?,
    };
    match file.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(source)) => Err(OdgmError::io("lock", &path)(source)),
    }
}

fn read_identity(dir: &Path) -> Result<HostIdentity, OdgmError> {
    Ok(HostIdentity {
        node: check_contents(dir)?,
        cluster: read_cluster(dir)?,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::testing::TestDataDir;

    fn report(dir: &Path) -> DataDirReport {
        DataDirReport::read(dir, Some(0)).unwrap()
    }

    #[test]
    fn open_directory_is_in_use_and_has_an_identity() {
        let open = TestDataDir::new();
        let dir = open.store.dir();
        dir.store_cluster(7).unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).unwrap();
        let report = report(dir.path());
        assert!(report.is_in_use && report.is_private());
        let identity = HostIdentity {
            node: Some(open.store.node()),
            cluster: Some(7),
        };
        assert_eq!(report.identity.unwrap(), identity);
        assert_eq!(
            (report.foreign_file, report.unfinished_files.len()),
            (None, 0)
        );
    }

    #[test]
    fn closed_directory_is_not_changed() {
        let temp = tempfile::tempdir().unwrap();
        fs::set_permissions(temp.path(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(temp.path().join("cluster.new"), "").unwrap();
        let report = report(temp.path());
        assert!(!report.is_in_use && !report.is_private());
        assert_eq!(
            report.identity.unwrap(),
            HostIdentity {
                node: None,
                cluster: None
            }
        );
        assert_eq!(report.unfinished_files, [temp.path().join("cluster.new")]);
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 1);
        assert!(DataDirReport::read(&temp.path().join("absent"), None).is_err());
    }

    #[test]
    fn unusable_directory_has_the_error_of_a_start() {
        let temp = tempfile::tempdir().unwrap();
        let error = |name: &str, content: &str| {
            fs::write(temp.path().join(name), content).unwrap();
            let error = report(temp.path()).identity.unwrap_err();
            fs::remove_file(temp.path().join(name)).unwrap();
            error
        };
        assert!(matches!(
            error("format", "2"),
            OdgmError::Format {
                found: oprc_types::version::ClusterVersion(2),
                ..
            }
        ));
        assert!(matches!(
            error("restoring", ""),
            OdgmError::InterruptedRestore { .. }
        ));
        assert!(matches!(
            error("host-id", "00000000000000ab"),
            OdgmError::Incomplete { missing: "log", .. }
        ));
        assert!(matches!(error("cluster", "x"), OdgmError::Corrupt { .. }));
    }

    #[test]
    fn file_of_another_user_is_found() {
        let file = |path: &str, owner| StoredFile {
            path: path.into(),
            owner,
        };
        let files = [
            file("/d/format", 5),
            file("/d/lost+found", 0),
            file("/d/log/CURRENT", 0),
        ];
        assert_eq!(first_foreign(&files, 5), Some("/d/log/CURRENT".into()));
        assert_eq!(first_foreign(&files[..2], 5), None);
    }
}

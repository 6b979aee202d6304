//! The errors of this crate. Each names the operation and its subject.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, ObjectId};
use oprc_types::version::ClusterVersion;

/// What to do with a data directory that has lost something. In a cluster, a copy would lack writes
/// that the host has acknowledged since.
pub(crate) const RECOVERY: &str = "replace the host: move its data directory away, start it again, and drain and remove its old id; \
                                   on a cluster of one host, restore all of the directory from one copy";

/// A failure of this host's storage or replication. A request that is rejected gets a [`Problem`]
/// instead.
#[derive(Debug, thiserror::Error)]
pub enum OdgmError {
    /// A file operation has failed.
    #[error("cannot {operation} {}: {source}", path.display())]
    Io {
        /// The operation, such as "open".
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A database operation has failed.
    #[error("cannot {operation}: {source}")]
    Database {
        /// The operation and its subject, such as "read the log".
        operation: &'static str,
        /// The error of the database.
        source: Box<dyn Error + Send + Sync>,
    },
    /// Another process, or another handle of this process, uses the data directory.
    #[error("the data directory {} is in use by another process", path.display())]
    Locked {
        /// The data directory.
        path: PathBuf,
    },
    /// This program does not support the cluster version of the data directory.
    #[error("the data directory {} {}", path.display(), found.unsupported_text())]
    Format {
        /// The data directory.
        path: PathBuf,
        /// The version of the directory.
        found: ClusterVersion,
    },
    /// A part of the data directory is missing. Starting without it would found an empty grid in
    /// place of the old one.
    #[error(
        "the data directory {} has lost its {missing}: {}",
        path.display(),
        RECOVERY
    )]
    Incomplete {
        /// The data directory.
        path: PathBuf,
        /// The missing file or directory.
        missing: &'static str,
    },
    /// A backup can only be restored into a new data directory.
    #[error("the data directory {} has data: choose an empty one for the backup", path.display())]
    NotEmpty {
        /// The data directory.
        path: PathBuf,
    },
    /// The data directory has only a part of a backup.
    #[error(
        "a restore into {} was interrupted: delete the directory, and restore the backup again",
        path.display()
    )]
    InterruptedRestore {
        /// The data directory.
        path: PathBuf,
    },
    /// Stored data is damaged, or was written with another cluster version.
    #[error("{what} cannot be read: {detail}")]
    Corrupt {
        /// The record or file.
        what: String,
        /// What is wrong with it.
        detail: String,
    },
    /// The stored values do not allow a correct answer to a query.
    #[error("{0}")]
    Query(Problem),
    /// A query can be answered when these objects have been upgraded, and maybe others.
    #[error("the query needs objects that are not upgraded yet")]
    Outdated(Vec<ObjectId>),
    /// The limit of the read meter has stopped a read.
    #[error("the read has reached its limit")]
    ReadLimit,
    /// An earlier write has failed, so this node no longer serves requests.
    #[error("this host serves no requests, because its storage failed: {reason}")]
    Poisoned {
        /// The first failure.
        reason: String,
        /// Another host can take over. Then even a full disk is `unavailable`, so that callers
        /// retry with the next leader.
        can_others_write: bool,
    },
    /// The caller must stop this host and start it again, which ends a storage fault.
    #[error("the host must start again: {reason}")]
    Restart {
        /// What the start will achieve.
        reason: &'static str,
    },
    /// This host cannot apply an entry of a partition, so it no longer serves the partition.
    #[error("the partition's raft group {group} has halted on this host: {reason}")]
    Halted {
        /// The group.
        group: GroupId,
        /// The entry, and why it cannot be applied.
        reason: String,
    },
    /// This host's replica of a group serves no requests until it is rebuilt.
    #[error(
        "this host's replica of raft group {group} is being rebuilt, because its state differed from those of the \
         others after entry {index}"
    )]
    Quarantined {
        /// The group.
        group: GroupId,
        /// The entry.
        index: u64,
    },
    /// An operation of a Raft group has failed.
    #[error("cannot {operation} of raft group {group}: {detail}")]
    Raft {
        /// The operation, such as "start the log".
        operation: &'static str,
        /// The group.
        group: GroupId,
        /// The reason.
        detail: String,
    },
    /// The catalog has rejected a change that this host needs.
    #[error("the catalog rejected the request: {}{}", .0, hint_of(.0))]
    Catalog(Problem),
}

/// A storage error that a host can recover from: see `recovery/storage_faults.rs`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StorageFault {
    /// A write has found no space.
    DiskFull,
    /// A file of a database has a checksum error, is unreadable, or has disappeared.
    Damage,
}

/// The operation of an [`OdgmError::Io`] from a read of a database's file without `RocksDB`.
pub(crate) const READ_WAL: &str = "read the write-ahead log";
/// How reads are named in errors, in lower case. `RocksDB` has its names in `env/io_posix.cc` and
/// `env/fs_posix.cc`.
const READS: [&str; 5] = [
    READ_WAL,
    "while pread",
    "while reading file",
    "while open a file for random read",
    "while stat a file for size",
];
/// The errors of a read that lie in the file, unlike a lack of memory or descriptors: `EIO`,
/// `ENOENT`, and the `EBADMSG` and `EUCLEAN` with which ext4 and XFS report their own damage.
const LASTING_READ_ERRORS: [&str; 4] = [
    "input/output error",
    "no such file or directory",
    "bad message",
    "structure needs cleaning",
];

/// The hint of a problem, after the problem itself.
fn hint_of(problem: &Problem) -> String {
    if problem.hint.is_empty() {
        String::new()
    } else {
        format!("; {}", problem.hint)
    }
}

impl OdgmError {
    /// The storage fault that has caused this error. `RocksDB` and openraft pass on causes only as
    /// text.
    pub(crate) fn fault(&self) -> Option<StorageFault> {
        // It may be the error of another host, or quote a client.
        if matches!(self, Self::Catalog(_) | Self::Query(_)) {
            return None;
        }
        let text = self.to_string().to_lowercase();
        let has = |part| text.contains(part);
        if has("no space left on device") || has("quota exceeded") {
            return Some(StorageFault::DiskFull);
        }
        let is_unreadable = READS.into_iter().any(has) && LASTING_READ_ERRORS.into_iter().any(has);
        (has("corruption: ") || is_unreadable).then_some(StorageFault::Damage)
    }

    /// For `map_err`: adds operation and path to an `io::Error`.
    pub(crate) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io {
            operation,
            path: path.to_owned(),
            source,
        }
    }

    /// For `map_err`: adds the operation to a database error.
    pub(crate) fn database(operation: &'static str) -> impl FnOnce(rocksdb::Error) -> Self {
        move |source| Self::Database {
            operation,
            source: Box::new(source),
        }
    }

    pub(crate) fn corrupt(what: impl Into<String>, detail: impl Display) -> Self {
        Self::Corrupt {
            what: what.into(),
            detail: detail.to_string(),
        }
    }

    pub(crate) fn raft(operation: &'static str, group: GroupId, detail: impl Display) -> Self {
        Self::Raft {
            operation,
            group,
            detail: detail.to_string(),
        }
    }
}

impl From<OdgmError> for Problem {
    fn from(error: OdgmError) -> Self {
        match error {
            OdgmError::Catalog(problem) | OdgmError::Query(problem) => problem,
            OdgmError::Poisoned {
                can_others_write: true,
                ..
            } => Problem::new(Code::Unavailable, error.to_string()),
            full if full.fault() == Some(StorageFault::DiskFull) => {
                Problem::new(Code::DiskFull, full.to_string()).hint("enlarge the disk, or remove files of other programs: even a deletion needs some space")
            }
            other => Problem::new(Code::Unavailable, other.to_string()),
        }
    }
}

/// For openraft, whose storage traits return `io::Error`.
impl From<OdgmError> for io::Error {
    fn from(error: OdgmError) -> Self {
        io::Error::other(error.to_string())
    }
}

/// For the replies between replicas, which carry a failure as text.
impl From<OdgmError> for String {
    fn from(error: OdgmError) -> Self {
        error.to_string()
    }
}

/// Runs work that waits for the disk on a blocking thread. A panic becomes an error.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, OdgmError> {
    let result = oprc_system::spawn_blocking(work).await;
    result.map_err(|error| OdgmError::Database {
        operation: "finish work on the storage",
        source: error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_read_is_damage_only_if_the_file_is_the_cause() {
        for (text, is_damage) in [
            (
                "While pread offset 0 len 9: 7.sst: Input/output error",
                true,
            ),
            ("While pread offset 0 len 9: 7.sst: Bad message", true),
            (
                "While reading file sequentially: 4.log: Input/output error",
                true,
            ),
            (
                "While open a file for random read: 7.sst: Too many open files",
                false,
            ),
            ("While fdatasync: 4.log: Input/output error", false),
        ] {
            let fault = OdgmError::raft("read", GroupId(1), text).fault();
            assert_eq!(fault, is_damage.then_some(StorageFault::Damage), "{text}");
        }
    }
}

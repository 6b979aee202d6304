//! The data directory: its lock, cluster version, node id and cluster, and the check that none of
//! its parts is missing.
//!
//! Files: `lock`, `format` (the cluster version), `node-id`, `cluster`, `enlisted` (the founder
//! that this host has voted for), `starts` (their number), and the directories `log` and `state`.
//! `restoring` exists while a backup is restored, and `start-writes` while a start is unconfirmed
//! or refused ([`DataDir::pin_writes`]). `rebuild` exists until damaged databases are replaced, and
//! `rebuilds` counts how often that has happened.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use oprc_types::catalog::HostStart;
use oprc_types::id::{GroupId, NodeId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::RebuildPermit;

use super::active_version::{ActiveVersion, FORMAT};
use super::small_files::{UNFINISHED, read, remove_durably, write_durably};
use crate::error::OdgmError;

/// The directories of the two databases.
pub(super) const DATABASES: [&str; 2] = ["log", "state"];

const CLUSTER: &str = "cluster";
const BOOTSTRAP_VOTE: &str = "enlisted";
const NODE_ID: &str = "host-id";
const STARTS: &str = "starts";
const START_WRITES: &str = "start-writes";
const RESTORING: &str = "restoring";
const REBUILD: &str = "rebuild";
const REBUILDS: &str = "rebuilds";
/// No log database reaches a sequence number with more bits.
const SEQUENCE_BITS: u32 = 46;
pub(super) const LOCK: &str = "lock";

/// The mode of a new directory. It has the data of all objects, so only the user of this process
/// can access it.
pub(super) const DIR_MODE: u32 = 0o700;

/// A data directory that this process has locked.
#[derive(Clone)]
pub(crate) struct DataDir {
    path: PathBuf,
    /// `None` until the databases are created, during the first start.
    node: Option<NodeId>,
    version: Arc<ActiveVersion>,
    lock: DirLock,
}

/// Keeps other processes out of the directory. Clones share the lock. The operating system releases
/// it when the last clone is dropped or the process ends.
#[derive(Clone)]
pub(crate) struct DirLock {
    file: Arc<File>,
    path: PathBuf,
}

impl DirLock {
    /// Checks that the directory still exists. If it was removed, open files can still be written
    /// and fsynced, but their content is lost when they are closed.
    pub(crate) fn check(&self) -> Result<(), OdgmError> {
        let links = self
            .file
            .metadata()
            .map_err(OdgmError::io("read the metadata of", &self.path))?
            .nlink();
        if links > 0 {
            return Ok(());
        }
        let removed = io::Error::new(
            io::ErrorKind::NotFound,
            "it was removed while the directory was in use",
        );
        Err(OdgmError::io("keep the lock", &self.path)(removed))
    }
}

/// The founder that this host will found a cluster with. Until it is withdrawn, the host supports
/// no other founder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BootstrapVote {
    /// Node id of the founder.
    pub(crate) founder: u64,
    /// The founder chooses a new number each time that it starts to gather hosts.
    pub(crate) attempt: u64,
}

impl DataDir {
    /// Locks the directory, and checks its format and that its databases are there. Creates it if
    /// it does not exist.
    ///
    /// # Errors
    /// It cannot be written, another process uses it, its cluster version is not supported, a
    /// database is missing, or a restore was interrupted.
    pub(crate) fn open(path: &Path) -> Result<Self, OdgmError> {
        create_with_parents(path).map_err(OdgmError::io("create", path))?;
        let lock = lock(path)?;
        warn_if_accessible(path)?;
        let node = check_contents(path)?;
        // A new host may join a cluster of any version.
        let version = read_version(path)?.unwrap_or(ClusterVersion::OLDEST);
        if !path.join(FORMAT).exists() {
            write_durably(path, FORMAT, &version.to_string())?;
        }
        Ok(Self {
            path: path.to_owned(),
            node,
            version: Arc::new(ActiveVersion::new(path.to_owned(), version)),
            lock,
        })
    }

    /// The cluster that this host belongs to, if any.
    pub(crate) fn cluster(&self) -> Result<Option<u64>, OdgmError> {
        read_cluster(&self.path)
    }

    /// Stores the cluster durably.
    pub(crate) fn store_cluster(&self, cluster: u64) -> Result<(), OdgmError> {
        write_durably(&self.path, CLUSTER, &format!("{cluster:016x}"))
    }

    /// The founder that this host has voted for, if any.
    pub(crate) fn bootstrap_vote(&self) -> Result<Option<BootstrapVote>, OdgmError> {
        read(
            &self.path,
            BOOTSTRAP_VOTE,
            "a founder's id and attempt",
            |text| {
                let (founder, attempt) = text.split_once(' ')?;
                Some(BootstrapVote {
                    founder: hexadecimal(founder)?,
                    attempt: hexadecimal(attempt)?,
                })
            },
        )
    }

    /// Stores or deletes the bootstrap vote durably.
    pub(crate) fn store_bootstrap_vote(
        &self,
        vote: Option<BootstrapVote>,
    ) -> Result<(), OdgmError> {
        if let Some(BootstrapVote { founder, attempt }) = vote {
            return write_durably(
                &self.path,
                BOOTSTRAP_VOTE,
                &format!("{founder:016x} {attempt:016x}"),
            );
        }
        remove_durably(&self.path, BOOTSTRAP_VOTE)
    }

    /// Marks the directory as incomplete, so that it cannot be opened, until [`Self::end_restore`].
    pub(crate) fn begin_restore(&self) -> Result<(), OdgmError> {
        write_durably(&self.path, RESTORING, "")
    }

    /// See [`Self::begin_restore`].
    pub(crate) fn end_restore(&self) -> Result<(), OdgmError> {
        remove_durably(&self.path, RESTORING)
    }

    /// Makes the next start replace both databases with empty ones. The host must take no part in
    /// Raft until then, even after an error.
    pub(crate) fn schedule_rebuild(&self, permits: &[RebuildPermit]) -> Result<(), OdgmError> {
        let line = |it: &RebuildPermit| {
            format!(
                "{:x} {:x} {:x} {:x}",
                it.group.0, it.leader, it.term, it.index
            )
        };
        let lines: Vec<String> = permits.iter().map(line).collect();
        write_durably(&self.path, REBUILD, &lines.join("\n"))
    }

    /// Whether a new file can be written. Free bytes do not prove that, because inodes or a quota
    /// may be exhausted. Blocks.
    pub(crate) fn is_writable(&self) -> bool {
        let path = self.path.join(format!("probe{UNFINISHED}"));
        let written = fs::write(&path, [0; 4096]);
        let _ = fs::remove_file(path);
        written.is_ok()
    }

    /// Reads one block from the disk, and not from the page cache. Blocks.
    pub(crate) fn read_from_disk(&self) -> io::Result<()> {
        let mut file = File::open(self.path.join(FORMAT))?;
        oprc_system::linux::evict_from_page_cache(&file);
        file.read_exact(&mut [0])
    }

    /// Deletes the databases if a rebuild is scheduled, and returns its permits. Each start repeats
    /// this until [`Self::end_rebuild`].
    pub(super) fn begin_rebuild(&self) -> Result<Option<Vec<RebuildPermit>>, OdgmError> {
        let permit = |line: &str| {
            let mut numbers = line.split(' ').map(hexadecimal);
            Some(RebuildPermit {
                group: GroupId(numbers.next()??),
                leader: numbers.next()??,
                term: numbers.next()??,
                index: numbers.next()??,
            })
        };
        let parse = |text: &str| {
            text.lines()
                .map(permit)
                .collect::<Option<Vec<_>>>()
                .filter(|all| !all.is_empty())
        };
        let Some(permits) = read(&self.path, REBUILD, "a list of permits", parse)? else {
            return Ok(None);
        };
        for path in DATABASES.map(|name| self.path.join(name)) {
            recreate(&path)?;
        }
        write_durably(&self.path, REBUILDS, &format!("{:x}", self.rebuilds()? + 1))?;
        self.unpin_writes()?;
        // A founder with an empty catalog would found the cluster again.
        self.store_bootstrap_vote(None)?;
        Ok(Some(permits))
    }

    /// Declares that the new log database has stored the permits.
    pub(super) fn end_rebuild(&self) -> Result<(), OdgmError> {
        remove_durably(&self.path, REBUILD)
    }

    /// The write count that the log database begins with. It exceeds all counts of replaced
    /// databases, so that other hosts do not take a rebuild for a rollback.
    pub(super) fn first_write_count(&self) -> Result<u64, OdgmError> {
        Ok(self.rebuilds()? << SEQUENCE_BITS)
    }

    fn rebuilds(&self) -> Result<u64, OdgmError> {
        Ok(read(&self.path, REBUILDS, "a number", hexadecimal)?.unwrap_or(0))
    }

    /// The id of the host; `None` in a new directory.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.node
    }

    /// Counts a start durably, and returns it. By this number, other hosts recognize a rollback of
    /// the directory: its starts are counted already.
    pub(crate) fn count_start(&self) -> Result<HostStart, OdgmError> {
        let successor = |text: &str| text.parse::<u64>().ok()?.checked_add(1);
        let number = read(&self.path, STARTS, "a number of starts", successor)?.unwrap_or(1);
        let start = HostStart {
            number,
            id: random_id(),
        };
        write_durably(&self.path, STARTS, &start.number.to_string())?;
        Ok(start)
    }

    /// Takes back a start that the cluster has refused. Otherwise a rolled-back host that is
    /// started again and again would reach a number that the cluster accepts.
    pub(crate) fn revoke_start(&self, start: HostStart) -> Result<(), OdgmError> {
        write_durably(&self.path, STARTS, &(start.number - 1).to_string())
    }

    /// Stores `writes` as the write count that starts report, unless a lower one is stored. Returns
    /// the stored count.
    ///
    /// Each start writes to the log. Otherwise a rolled-back host that is started again and again
    /// would reach an accepted count.
    pub(crate) fn pin_writes(&self, writes: u64) -> Result<u64, OdgmError> {
        let stored: Option<u64> = read(&self.path, START_WRITES, "a number", |text| {
            text.parse().ok()
        })?;
        if let Some(stored) = stored.filter(|stored| *stored <= writes) {
            return Ok(stored);
        }
        write_durably(&self.path, START_WRITES, &writes.to_string())?;
        Ok(writes)
    }

    /// Deletes the count of [`Self::pin_writes`] durably.
    pub(crate) fn unpin_writes(&self) -> Result<(), OdgmError> {
        remove_durably(&self.path, START_WRITES)
    }

    pub(crate) fn version(&self) -> &Arc<ActiveVersion> {
        &self.version
    }

    pub(crate) fn lock(&self) -> &DirLock {
        &self.lock
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the databases must be created: the directory has no node id yet.
    pub(crate) fn is_new(&self) -> bool {
        self.node.is_none()
    }

    /// Returns the node id. A new directory gets one only now, after its databases were created. So
    /// a directory with an id and without a database has lost it.
    ///
    /// # Errors
    /// The id was lost: there is none, but the databases are not `empty`. This host has voted under
    /// the lost id, so it must not continue under another one.
    pub(crate) fn ensure_node_id(&mut self, empty: bool) -> Result<NodeId, OdgmError> {
        if let Some(node) = self.node {
            return Ok(node);
        }
        if !empty {
            return Err(OdgmError::Incomplete {
                path: self.path.clone(),
                missing: NODE_ID,
            });
        }
        let id = NodeId(random_id());
        // this also makes the directory entries of the databases durable
        write_durably(&self.path, NODE_ID, &id.to_string())?;
        self.node = Some(id);
        Ok(id)
    }
}

/// Creates a directory and its missing parents, each of them durably.
fn create_with_parents(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|ancestor| !ancestor.exists())
        .collect();
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new()
        .recursive(true)
        .mode(DIR_MODE)
        .create(&path)?;
    for parent in missing.iter().filter_map(|created| created.parent()) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

/// Logs a warning if other users of the machine can access the directory. An operator may have
/// created it.
fn warn_if_accessible(path: &Path) -> Result<(), OdgmError> {
    let mode = fs::metadata(path)
        .map_err(OdgmError::io("read the metadata of", path))?
        .mode()
        & 0o777;
    if mode & !DIR_MODE != 0 {
        let mode = format!("{mode:03o}");
        let path = path.display();
        tracing::warn!(%path, mode, "other users can access the data directory: run chmod 700 on it");
    }
    Ok(())
}

/// Checks that a host can start with the directory. Returns the node id; `None` before the first
/// start has created the databases.
pub(super) fn check_contents(dir: &Path) -> Result<Option<NodeId>, OdgmError> {
    let path = dir.to_owned();
    if let Some(found) = read_version(dir)?.filter(|found| !found.is_supported()) {
        return Err(OdgmError::Format { path, found });
    }
    if dir.join(RESTORING).exists() {
        return Err(OdgmError::InterruptedRestore { path });
    }
    let id = |text: &str| hexadecimal(text).filter(|id| *id != 0).map(NodeId);
    let node = read(dir, NODE_ID, "a host id of 16 hexadecimal digits", id)?;
    // Each RocksDB database has a file `CURRENT` from its creation on.
    let is_missing = |name: &&str| !dir.join(name).join("CURRENT").is_file();
    match DATABASES.into_iter().find(is_missing) {
        Some(missing) if node.is_some() && !dir.join(REBUILD).exists() => {
            Err(OdgmError::Incomplete { path, missing })
        }
        _ => Ok(node),
    }
}

fn read_version(dir: &Path) -> Result<Option<ClusterVersion>, OdgmError> {
    let parse = |text: &str| text.parse().ok().map(ClusterVersion);
    read(dir, FORMAT, "a cluster version", parse)
}

fn lock(dir: &Path) -> Result<DirLock, OdgmError> {
    let path = dir.join(LOCK);
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(OdgmError::io("open", &path))?;
    match file.try_lock() {
        Ok(()) => Ok(DirLock {
            file: Arc::new(file),
            path,
        }),
        Err(TryLockError::WouldBlock) => Err(OdgmError::Locked {
            path: dir.to_owned(),
        }),
        Err(TryLockError::Error(source)) => Err(OdgmError::io("lock", &path)(source)),
    }
}

/// The cluster that the host belongs to, if any.
pub(super) fn read_cluster(dir: &Path) -> Result<Option<u64>, OdgmError> {
    read(dir, CLUSTER, "a hexadecimal cluster id", hexadecimal)
}

/// A random number other than 0, for ids. The standard library seeds its hashers with the operating
/// system's randomness.
pub(crate) fn random_id() -> u64 {
    RandomState::new().hash_one(()).max(1)
}

fn hexadecimal(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// Makes an empty directory.
pub(super) fn recreate(dir: &Path) -> Result<(), OdgmError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(OdgmError::io("remove", dir)(error))
        }
        _ => fs::create_dir_all(dir).map_err(OdgmError::io("create", dir)),
    }
}

#[cfg(test)]
#[path = "data_dir_tests.rs"]
mod tests;

//! Stores components on disk under their digests. A component becomes visible once it is complete,
//! verified and durable.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_types::error::{Code, Problem};
use oprc_types::id::Digest;
use oprc_types::limits::{COMPONENT_BYTES_MAX, COMPONENT_CHUNK_BYTES};
use oprc_types::wire::{ChunkRead, ChunkStored, PutChunk};
use parking_lot::{Mutex, MutexGuard};
use rustix::io::Errno;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

use crate::error::{blocking, internal};

/// Concurrent uploads. A further one of a client replaces an idle upload, or is rejected with
/// `overloaded`.
const UPLOADS_MAX: usize = 16;
/// An upload is idle after this time without a chunk.
const UPLOAD_IDLE: Duration = Duration::from_secs(30);
/// When a rejected uploader may retry.
const RETRY_AFTER_MS: u64 = 1_000;
/// The directory of the components, in a data directory.
pub(crate) const COMPONENTS_DIR: &str = "components";
/// The prefix of the files of unfinished uploads.
const UPLOAD_PREFIX: &str = "upload-";

/// The component store. Clones share it.
#[derive(Clone)]
pub struct ComponentStore(Arc<Shared>);

struct Shared {
    dir: PathBuf,
    /// The uploads that wait for their next chunk. One is taken out while a chunk is written, so
    /// the disk never blocks the lock.
    uploads: Mutex<HashMap<UploadKey, Upload>>,
    /// Components whose files were found unreadable or wrong. They count as missing, so an upload
    /// or another host replaces them.
    damaged: Mutex<HashSet<Digest>>,
    /// When a component was first seen to be unused. [`ComponentStore::renew`] removes the entry.
    unused_since: Mutex<HashMap<Digest, Instant>>,
}

/// Identifies an upload: the component, and the uploader's id. Several clients may upload one
/// component at the same time.
type UploadKey = (Digest, String);

/// An unfinished upload. Dropping it deletes its file, unless the file was renamed to the
/// component.
struct Upload {
    output: NamedTempFile,
    hash: Sha256,
    size: u64,
    written: u64,
    last_chunk: Instant,
}

impl ComponentStore {
    /// Opens the directory, creates it if it does not exist, and deletes the files of unfinished
    /// uploads.
    ///
    /// # Errors
    /// If the file system fails.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        dir.parent().map_or(Ok(()), sync_dir)?;
        for entry in fs::read_dir(dir)?.flatten() {
            let name = entry.file_name();
            if name.to_string_lossy().starts_with(UPLOAD_PREFIX) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(Self(Arc::new(Shared {
            dir: dir.to_owned(),
            uploads: Mutex::default(),
            damaged: Mutex::default(),
            unused_since: Mutex::default(),
        })))
    }

    /// Returns whether the component is stored.
    pub fn contains(&self, digest: &Digest) -> bool {
        self.path(digest).is_file() && !self.0.damaged.lock().contains(digest)
    }

    /// Returns whether the component is stored. If so, the time for which it stays unused begins
    /// again, so that it can be deployed.
    pub fn renew(&self, digest: &Digest) -> bool {
        // the lock stops `remove_unused` until the file was checked
        let mut unused_since = self.0.unused_since.lock();
        unused_since.remove(digest);
        self.contains(digest)
    }

    /// Stores a chunk of a component. Chunks arrive in order, and a chunk at offset 0 starts the
    /// upload again. The last chunk completes the component. If the component is already stored,
    /// any chunk completes it.
    ///
    /// # Errors
    /// `payload-too-large`; `invalid` for a chunk out of order or a wrong digest; `overloaded` for
    /// too many uploads; `internal` if the disk fails.
    pub async fn put(&self, chunk: PutChunk) -> Result<ChunkStored, Problem> {
        let store = self.clone();
        blocking(move || store.write_chunk(&chunk, UPLOADS_MAX)).await
    }

    /// As [`Self::put`], for a chunk that this host has fetched from another one. It has a higher
    /// limit, so that the uploads which clients have abandoned do not block it.
    pub async fn put_fetched(&self, chunk: PutChunk) -> Result<ChunkStored, Problem> {
        let store = self.clone();
        blocking(move || store.write_chunk(&chunk, 2 * UPLOADS_MAX)).await
    }

    /// Reads a chunk of a component for another process. The whole file is verified before its
    /// first chunk, so that the reader can turn to a host with an intact one.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn read_chunk(&self, digest: Digest, offset: u64) -> Result<ChunkRead, Problem> {
        let store = self.clone();
        blocking(move || {
            if offset == 0 {
                store.read(&digest)?;
            }
            let problem = |error| store.read_problem(&error, &digest);
            let file = File::open(store.path(&digest)).map_err(problem)?;
            let size = file.metadata().map_err(problem)?.len();
            let mut data = vec![0; COMPONENT_CHUNK_BYTES.min(size.saturating_sub(offset) as usize)];
            file.read_exact_at(&mut data, offset).map_err(problem)?;
            let data = data.into();
            Ok(ChunkRead { size, data })
        })
        .await
    }

    /// Reads a part of a component, without verifying the file.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn read_range(&self, digest: Digest, range: Range<u64>) -> Result<Bytes, Problem> {
        let store = self.clone();
        blocking(move || {
            let mut data = vec![0; (range.end - range.start) as usize];
            File::open(store.path(&digest))
                .and_then(|file| file.read_exact_at(&mut data, range.start))
                .map_err(|error| store.read_problem(&error, &digest))?;
            Ok(data.into())
        })
        .await
    }

    /// Returns the size of a component in bytes.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(crate) fn size(&self, digest: &Digest) -> Result<u64, Problem> {
        let metadata = fs::metadata(self.path(digest));
        metadata
            .map(|metadata| metadata.len())
            .map_err(|error| self.read_problem(&error, digest))
    }

    /// Reads a component. Blocks on the file system.
    ///
    /// # Errors
    /// `not-found` if the component is not stored, or its file is unreadable or wrong; `internal`
    /// for lack of memory or descriptors.
    pub fn read(&self, digest: &Digest) -> Result<Vec<u8>, Problem> {
        let bytes =
            fs::read(self.path(digest)).map_err(|error| self.read_problem(&error, digest))?;
        if Digest::of(&bytes) != *digest {
            // Unlike an unreadable file, this one cannot become right again.
            self.remove(digest)?;
            return Err(self.read_problem(&io::Error::other("it has another digest"), digest));
        }
        self.0.damaged.lock().remove(digest);
        Ok(bytes)
    }

    /// Removes and returns the components that no class has used for the time `retention`, unless
    /// they were renewed meanwhile. `used` contains every component that was in use at the time
    /// `as_of`. Blocks on the file system.
    pub(crate) fn remove_unused(
        &self,
        used: &BTreeSet<Digest>,
        now: Instant,
        as_of: Instant,
        retention: Duration,
    ) -> Vec<Digest> {
        let entries = fs::read_dir(&self.0.dir).into_iter().flatten().flatten();
        let stored = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<Digest>().ok());
        let unused: HashSet<_> = stored.filter(|digest| !used.contains(digest)).collect();
        self.0
            .unused_since
            .lock()
            .retain(|digest, _| unused.contains(digest));
        let mut removed = Vec::new();
        for digest in unused {
            // Runtime threads wait for this lock in `renew`, so it is held for only one file at a
            // time.
            let mut unused_since = self.0.unused_since.lock();
            let since = *unused_since.entry(digest).or_insert(now);
            if as_of >= since + retention && self.remove(&digest).is_ok() {
                unused_since.remove(&digest);
                removed.push(digest);
            }
            MutexGuard::unlock_fair(unused_since);
        }
        removed
    }

    /// Removes a component if it is stored. Blocks on the file system.
    ///
    /// # Errors
    /// `internal` if the file cannot be deleted.
    pub(crate) fn remove(&self, digest: &Digest) -> Result<(), Problem> {
        match fs::remove_file(self.path(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(disk_problem(error)),
            _ => Ok(()),
        }
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        self.0.dir.join(digest.to_string())
    }

    /// Explains a failed read, and marks the component as damaged if its file is the cause.
    fn read_problem(&self, error: &io::Error, digest: &Digest) -> Problem {
        let lacks_descriptors = matches!(
            Errno::from_io_error(error),
            Some(Errno::MFILE | Errno::NFILE)
        );
        if lacks_descriptors || error.kind() == io::ErrorKind::OutOfMemory {
            return internal(format!("component {digest} cannot be read: {error}"));
        }
        if error.kind() != io::ErrorKind::NotFound {
            tracing::error!(%digest, %error, "the file of a component is damaged");
            self.0.damaged.lock().insert(*digest);
        }
        let detail = if self.0.damaged.lock().contains(digest) {
            format!("component {digest} is damaged on this host's disk")
        } else {
            format!("this host does not store component {digest}")
        };
        Problem::new(Code::NotFound, detail)
    }

    /// Writes a chunk. An error ends its upload.
    fn write_chunk(&self, chunk: &PutChunk, uploads_max: usize) -> Result<ChunkStored, Problem> {
        let digest = check_chunk(chunk)?;
        let key = (digest, chunk.upload.clone());
        let waiting = self.0.uploads.lock().remove(&key);
        if self.renew(&digest) {
            return Ok(ChunkStored { complete: true });
        }
        let mut upload = match chunk.offset {
            0 => self.begin(chunk.size, uploads_max)?,
            _ => waiting.ok_or_else(|| out_of_order("there is no such upload"))?,
        };
        upload.append(chunk)?;
        let complete = upload.written == upload.size;
        if complete {
            self.finish(upload, &digest)?;
        } else {
            self.0.uploads.lock().insert(key, upload);
        }
        Ok(ChunkStored { complete })
    }

    fn begin(&self, size: u64, uploads_max: usize) -> Result<Upload, Problem> {
        let mut uploads = self.0.uploads.lock();
        if uploads.len() >= UPLOADS_MAX {
            uploads.retain(|_, upload| upload.last_chunk.elapsed() < UPLOAD_IDLE);
        }
        if uploads.len() >= uploads_max {
            let detail =
                "the uploader has reached its quota of concurrent component uploads on this host";
            return Err(Problem::new(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS));
        }
        drop(uploads);
        Ok(Upload {
            output: NamedTempFile::with_prefix_in(UPLOAD_PREFIX, &self.0.dir)
                .map_err(disk_problem)?,
            hash: Sha256::new(),
            size,
            written: 0,
            last_chunk: Instant::now(),
        })
    }

    /// Completes an upload. The order matters: verify, fsync the file, rename it, fsync the
    /// directory.
    fn finish(&self, upload: Upload, digest: &Digest) -> Result<(), Problem> {
        let Upload { output, hash, .. } = upload;
        if hash.finalize().as_slice() != digest.as_bytes() {
            let detail = "the uploaded component has another digest than announced";
            return Err(Problem::new(Code::Invalid, detail));
        }
        output.as_file().sync_all().map_err(disk_problem)?;
        output.persist(self.path(digest)).map_err(disk_problem)?;
        sync_dir(&self.0.dir).map_err(disk_problem)?;
        self.0.damaged.lock().remove(digest);
        Ok(())
    }
}

/// Makes the names in a directory durable.
fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Stores a component of a backup in the data directory of a host that does not run.
///
/// # Errors
/// The file system fails.
pub fn restore_component(data_dir: &Path, component: &[u8]) -> io::Result<()> {
    let dir = data_dir.join(COMPONENTS_DIR);
    fs::create_dir_all(&dir)?;
    let mut file = File::create(dir.join(Digest::of(component).to_string()))?;
    file.write_all(component)?;
    file.sync_all()?;
    sync_dir(&dir)
}

/// Checks the sizes of a chunk, and returns the digest of its component.
fn check_chunk(chunk: &PutChunk) -> Result<Digest, Problem> {
    let digest = Digest::from_bytes(&chunk.digest)?;
    for (what, bytes, max) in [
        ("component", chunk.size as usize, COMPONENT_BYTES_MAX),
        ("chunk", chunk.data.len(), COMPONENT_CHUNK_BYTES),
    ] {
        if bytes > max {
            let detail = format!("the {what} has {bytes} bytes; the limit is {max}");
            return Err(Problem::new(Code::PayloadTooLarge, detail));
        }
    }
    if chunk.data.is_empty() {
        return Err(Problem::new(Code::Invalid, "the chunk is empty"));
    }
    Ok(digest)
}

fn disk_problem(error: impl std::fmt::Display) -> Problem {
    internal(format!("the component store's disk failed: {error}"))
}

fn out_of_order(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, detail).hint("start again with the chunk at offset 0")
}

impl Upload {
    fn append(&mut self, chunk: &PutChunk) -> Result<(), Problem> {
        let end = chunk.offset.saturating_add(chunk.data.len() as u64);
        if chunk.offset != self.written || chunk.size != self.size || end > self.size {
            let detail = format!(
                "the chunk from {} to {end} of {} bytes does not continue the upload, which has {} of {} bytes",
                chunk.offset, chunk.size, self.written, self.size
            );
            return Err(out_of_order(detail));
        }
        let file = self.output.as_file_mut();
        file.write_all(&chunk.data).map_err(disk_problem)?;
        self.hash.update(&chunk.data);
        self.written = end;
        self.last_chunk = Instant::now();
        Ok(())
    }
}

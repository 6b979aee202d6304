//! Stores components on disk under their digests. A component becomes visible once it is complete, verified and durable.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use oprc_types::error::{Code, Problem};
use oprc_types::id::Digest;
use oprc_types::limits::{COMPONENT_BYTES_MAX, COMPONENT_CHUNK_BYTES};
use oprc_types::wire::{ChunkRead, ChunkStored, PutChunk};
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest as _, Sha256};

use crate::error::RuntimeError;

/// Concurrent uploads of one [`Uploader`]. A further one replaces an idle upload, or is rejected with `overloaded`.
const UPLOADS_MAX: usize = 16;
/// An upload is idle after this time without a chunk.
const UPLOAD_IDLE: Duration = Duration::from_secs(30);
/// When a rejected uploader may retry.
const RETRY_AFTER_MS: u64 = 1_000;
/// How long the store keeps a component that no class uses. Every deployment ends sooner.
pub(crate) const UNUSED_RETENTION: Duration = Duration::from_hours(1);
/// The directory of the components, in a data directory.
pub(crate) const COMPONENTS_DIR: &str = "components";
/// The prefix of the files of unfinished uploads.
const UPLOAD_PREFIX: &str = "upload-";

/// The component store. Clones share it.
#[derive(Clone)]
pub struct ComponentStore(Arc<Shared>);

struct Shared {
    dir: PathBuf,
    uploads: Mutex<Uploads>,
    /// Damaged components that were removed since the start.
    damaged: Mutex<HashSet<Digest>>,
    /// When a component was first seen to be unused. [`ComponentStore::renew`] removes the entry.
    unused_since: Mutex<HashMap<Digest, Instant>>,
    /// The number of the next temporary file.
    next_upload: AtomicU64,
}

/// The unfinished uploads.
type Uploads = HashMap<UploadKey, Arc<Mutex<Upload>>>;

/// Identifies an upload. Several clients may upload one component at the same time.
#[derive(Clone, PartialEq, Eq, Hash)]
struct UploadKey {
    uploader: Uploader,
    digest: Digest,
    /// The uploader's id of the upload.
    id: String,
}

/// The party that an upload counts for. A client can abandon its uploads, so the host has slots of its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Uploader {
    Client,
    /// This host, which fetches components from other hosts.
    Fetcher,
}

impl Uploader {
    /// Whether it may begin another upload.
    fn has_room(self, uploads: &Uploads) -> bool {
        uploads.keys().filter(|key| key.uploader == self).count() < UPLOADS_MAX
    }
}

/// An unfinished upload. Dropping it deletes its file, unless the file was renamed to the component.
struct Upload {
    file: File,
    path: PathBuf,
    hash: Sha256,
    size: u64,
    written: u64,
    last_chunk: Instant,
}

impl ComponentStore {
    /// Opens the directory, creates it if it does not exist, and deletes the files of unfinished uploads.
    ///
    /// # Errors
    /// If the file system fails.
    pub(crate) fn open(dir: &Path) -> Result<Self, RuntimeError> {
        let io_error = |source| RuntimeError::Io {
            operation: "open the component directory",
            path: dir.to_owned(),
            source,
        };
        fs::create_dir_all(dir).map_err(io_error)?;
        // makes the directory itself durable
        dir.parent()
            .map_or(Ok(()), |parent| File::open(parent)?.sync_all())
            .map_err(io_error)?;
        for entry in fs::read_dir(dir).map_err(io_error)?.flatten() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let number = name.strip_prefix(UPLOAD_PREFIX);
            if number.is_some_and(|number| number.parse::<u64>().is_ok()) {
                fs::remove_file(entry.path()).map_err(io_error)?;
            }
        }
        Ok(Self(Arc::new(Shared {
            dir: dir.to_owned(),
            uploads: Mutex::default(),
            damaged: Mutex::default(),
            unused_since: Mutex::default(),
            next_upload: AtomicU64::new(0),
        })))
    }

    /// Returns whether the component is stored.
    pub fn contains(&self, digest: &Digest) -> bool {
        self.0.path(digest).is_file()
    }

    /// Returns whether the component is stored. If so, it stays for at least [`UNUSED_RETENTION`], so that it can be deployed.
    pub fn renew(&self, digest: &Digest) -> bool {
        self.0.renew(digest)
    }

    /// Stores a chunk of a component. Chunks arrive in order, and a chunk at offset 0 starts the upload again. The last chunk
    /// completes the component. If the component is already stored, any chunk completes it.
    ///
    /// # Errors
    /// `payload-too-large`; `invalid` for a chunk out of order or a wrong digest; `overloaded` for too many uploads; `internal`
    /// if the disk fails.
    pub async fn put(&self, chunk: PutChunk) -> Result<ChunkStored, Problem> {
        self.put_as(Uploader::Client, chunk).await
    }

    /// As [`Self::put`], for a chunk that this host has fetched from another one.
    pub async fn put_fetched(&self, chunk: PutChunk) -> Result<ChunkStored, Problem> {
        self.put_as(Uploader::Fetcher, chunk).await
    }

    async fn put_as(&self, uploader: Uploader, chunk: PutChunk) -> Result<ChunkStored, Problem> {
        let shared = Arc::clone(&self.0);
        let stored = tokio::task::spawn_blocking(move || shared.put(uploader, &chunk));
        stored.await.map_err(|error| {
            Problem::new(
                Code::Internal,
                format!("storing a component failed: {error}"),
            )
        })?
    }

    /// Reads a chunk of a component for another host.
    ///
    /// # Errors
    /// `not-found` if the component is not stored, `internal` if the disk fails.
    pub async fn read_chunk(&self, digest: Digest, offset: u64) -> Result<ChunkRead, Problem> {
        let shared = Arc::clone(&self.0);
        let read = tokio::task::spawn_blocking(move || shared.read_chunk(&digest, offset)).await;
        read.map_err(|error| {
            Problem::new(
                Code::Internal,
                format!("reading a component failed: {error}"),
            )
        })?
    }

    /// Returns the size of a component in bytes.
    ///
    /// # Errors
    /// `not-found` if the component is not stored, `internal` if the file system fails.
    pub(crate) fn size(&self, digest: &Digest) -> Result<u64, Problem> {
        let metadata = fs::metadata(self.0.path(digest));
        metadata
            .map(|metadata| metadata.len())
            .map_err(|error| self.0.read_problem(&error, digest))
    }

    /// Reads a component. Blocks on the file system.
    ///
    /// # Errors
    /// `not-found` if the component is not stored or its file is damaged, `internal` if the file cannot be read.
    pub fn read(&self, digest: &Digest) -> Result<Vec<u8>, Problem> {
        let bytes =
            fs::read(self.0.path(digest)).map_err(|error| self.0.read_problem(&error, digest))?;
        if Digest::of(&bytes) != *digest {
            // without the damaged file, an upload or another host can restore the component
            self.0.damaged.lock().insert(*digest);
            self.remove(digest)?;
            return Err(self.0.read_problem(&io::ErrorKind::NotFound.into(), digest));
        }
        Ok(bytes)
    }

    /// Removes and returns the components that no class has used for [`UNUSED_RETENTION`], unless they were renewed meanwhile.
    /// `used` contains every component that was in use at the time `as_of`. Blocks on the file system.
    pub(crate) fn remove_unused(
        &self,
        used: &BTreeSet<Digest>,
        now: Instant,
        as_of: Instant,
    ) -> Vec<Digest> {
        let names = fs::read_dir(&self.0.dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name());
        let stored = names.filter_map(|name| name.to_str()?.parse::<Digest>().ok());
        let unused: HashSet<_> = stored.filter(|digest| !used.contains(digest)).collect();
        self.0
            .unused_since
            .lock()
            .retain(|digest, _| unused.contains(digest));
        let mut removed = Vec::new();
        for digest in unused {
            // Only for one file: runtime threads wait for this lock, and there can be tens of thousands.
            let mut unused_since = self.0.unused_since.lock();
            let since = *unused_since.entry(digest).or_insert(now);
            let expired = as_of
                .checked_duration_since(since)
                .is_some_and(|unused| unused >= UNUSED_RETENTION);
            if expired && self.remove(&digest).is_ok() {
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
        match fs::remove_file(self.0.path(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Problem::new(
                Code::Internal,
                format!("component {digest} cannot be removed: {error}"),
            )),
            _ => Ok(()),
        }
    }
}

impl Shared {
    fn path(&self, digest: &Digest) -> PathBuf {
        self.dir.join(digest.to_string())
    }

    fn renew(&self, digest: &Digest) -> bool {
        // the lock stops `remove_unused` until the file was checked
        let mut unused_since = self.unused_since.lock();
        unused_since.remove(digest);
        self.path(digest).is_file()
    }

    fn read_problem(&self, error: &io::Error, digest: &Digest) -> Problem {
        if error.kind() != io::ErrorKind::NotFound {
            return Problem::new(
                Code::Internal,
                format!("component {digest} cannot be read: {error}"),
            );
        }
        let detail = if self.damaged.lock().contains(digest) {
            format!("component {digest} is damaged on this host's disk")
        } else {
            format!("this host does not store component {digest}")
        };
        Problem::new(Code::NotFound, detail)
    }

    fn read_chunk(&self, digest: &Digest, offset: u64) -> Result<ChunkRead, Problem> {
        let problem = |error: io::Error| self.read_problem(&error, digest);
        let file = File::open(self.path(digest)).map_err(problem)?;
        let size = file.metadata().map_err(problem)?.len();
        let bytes = size
            .saturating_sub(offset)
            .min(COMPONENT_CHUNK_BYTES as u64);
        let mut data = vec![0; bytes as usize];
        file.read_exact_at(&mut data, offset).map_err(problem)?;
        Ok(ChunkRead {
            size,
            data: data.into(),
        })
    }

    fn put(&self, uploader: Uploader, chunk: &PutChunk) -> Result<ChunkStored, Problem> {
        let digest = check_chunk(chunk)?;
        if self.renew(&digest) {
            return Ok(ChunkStored { complete: true });
        }
        let key = UploadKey {
            uploader,
            digest,
            id: chunk.upload.clone(),
        };
        let upload = if chunk.offset == 0 {
            self.begin(&key, chunk.size)?
        } else {
            self.find(&key)?
        };
        let mut upload = upload.lock();
        let outcome = upload.append(chunk).and_then(|()| {
            let complete = upload.written == upload.size;
            if complete {
                self.finish(&mut upload, &digest).map(|()| true)
            } else {
                Ok(false)
            }
        });
        if !matches!(outcome, Ok(false)) {
            self.uploads.lock().remove(&key);
        }
        outcome.map(|complete| ChunkStored { complete })
    }

    fn begin(&self, key: &UploadKey, size: u64) -> Result<Arc<Mutex<Upload>>, Problem> {
        let mut uploads = self.uploads.lock();
        uploads.remove(key);
        if !key.uploader.has_room(&uploads) {
            // a locked upload is being written to
            uploads.retain(|_, upload| {
                upload
                    .try_lock()
                    .is_none_or(|upload| upload.last_chunk.elapsed() < UPLOAD_IDLE)
            });
        }
        if !key.uploader.has_room(&uploads) {
            let detail =
                "the uploader has its share of the component uploads in progress on this host";
            return Err(Problem::new(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS));
        }
        let number = self.next_upload.fetch_add(1, Ordering::Relaxed);
        let path = self.dir.join(format!("{UPLOAD_PREFIX}{number}"));
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .open(&path);
        let file = file.map_err(|error| disk_problem(&error))?;
        let upload = Upload {
            file,
            path,
            hash: Sha256::new(),
            size,
            written: 0,
            last_chunk: Instant::now(),
        };
        let upload = Arc::new(Mutex::new(upload));
        uploads.insert(key.clone(), Arc::clone(&upload));
        Ok(upload)
    }

    fn find(&self, key: &UploadKey) -> Result<Arc<Mutex<Upload>>, Problem> {
        let upload = self.uploads.lock().get(key).cloned();
        upload.ok_or_else(|| {
            Problem::new(Code::Invalid, "there is no such upload")
                .hint("start again with the chunk at offset 0")
        })
    }

    /// Completes an upload. The order matters: verify, fsync the file, rename it, fsync the directory.
    fn finish(&self, upload: &mut Upload, digest: &Digest) -> Result<(), Problem> {
        let computed = upload.hash.clone().finalize();
        if computed.as_slice() != digest.as_bytes() {
            return Err(Problem::new(
                Code::Invalid,
                "the uploaded component has another digest than announced",
            ));
        }
        upload
            .file
            .sync_all()
            .map_err(|error| disk_problem(&error))?;
        fs::rename(&upload.path, self.path(digest)).map_err(|error| disk_problem(&error))?;
        File::open(&self.dir)
            .and_then(|dir| dir.sync_all())
            .map_err(|error| disk_problem(&error))?;
        self.damaged.lock().remove(digest);
        Ok(())
    }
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
    File::open(&dir)?.sync_all()
}

/// Checks the sizes of a chunk, and returns the digest of its component.
fn check_chunk(chunk: &PutChunk) -> Result<Digest, Problem> {
    let digest = Digest::from_bytes(&chunk.digest)?;
    if chunk.size > COMPONENT_BYTES_MAX as u64 {
        let detail = format!(
            "the component has {} bytes; the limit is {COMPONENT_BYTES_MAX}",
            chunk.size
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    if chunk.data.len() > COMPONENT_CHUNK_BYTES {
        let detail = format!(
            "the chunk has {} bytes; the limit is {COMPONENT_CHUNK_BYTES}",
            chunk.data.len()
        );
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    if chunk.data.is_empty() {
        return Err(Problem::new(Code::Invalid, "the chunk is empty"));
    }
    Ok(digest)
}

fn disk_problem(error: &io::Error) -> Problem {
    Problem::new(
        Code::Internal,
        format!("the component store's disk failed: {error}"),
    )
}

impl Upload {
    fn append(&mut self, chunk: &PutChunk) -> Result<(), Problem> {
        let end = chunk.offset.saturating_add(chunk.data.len() as u64);
        if chunk.offset != self.written || chunk.size != self.size || end > self.size {
            let detail = format!(
                "the chunk from {} to {end} of {} bytes does not continue the upload, which has {} of {} bytes",
                chunk.offset, chunk.size, self.written, self.size
            );
            return Err(
                Problem::new(Code::Invalid, detail).hint("start again with the chunk at offset 0")
            );
        }
        self.file
            .write_all(&chunk.data)
            .map_err(|error| disk_problem(&error))?;
        self.hash.update(&chunk.data);
        self.written = end;
        self.last_chunk = Instant::now();
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // fails after the rename, when the file no longer exists
        drop(fs::remove_file(&self.path));
    }
}

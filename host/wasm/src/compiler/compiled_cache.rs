//! Stores compiled code on disk, so that a host compiles a component once for each engine version.
//!
//! A file contains the code, its [`Footprint`], and the SHA-256 of both. Its name has the engine's code version and the
//! component's digest. The process executes this code, so only its own user can access the directory and its files. A file with
//! a wrong checksum is deleted.
//!
//! The engine maps the files, so the kernel can reclaim their pages. Therefore a file never changes: it is renamed into place.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use oprc_types::error::Problem;
use oprc_types::id::Digest;
use oprc_types::limits::{KIB, MIB};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use wasmtime::Engine;
use wasmtime::component::Component;

use crate::compiler::new_code::{NewCode, create_private_dir};
use crate::engine_config::code_version;
use crate::error::RuntimeError;
use crate::error_mapping::error_chain;
use crate::limits::memory_footprint::Footprint;

const CHECKSUM_BYTES: usize = 32;
/// The part of a file that is read at once for its checksum.
const READ_BYTES: usize = 64 * KIB;
/// A smaller file counts as this large, so that the limit on bytes also limits the number of files.
const FILE_BYTES_MIN: u64 = MIB as u64;

/// The directory with compiled code.
pub(crate) struct CompiledCache {
    dir: PathBuf,
    code_version: String,
    /// The limit on code that no deployed class runs: that of dry runs, failed deployments and earlier versions.
    undeployed_bytes_max: u64,
    /// The components of the deployed classes. `None` until they are known.
    deployed: Mutex<Option<BTreeSet<Digest>>>,
    /// The footprints of the files that [`Self::get`] has verified.
    footprints: Mutex<HashMap<Digest, Footprint>>,
}

/// The compiled code of a component.
#[derive(Clone)]
pub(crate) struct CompiledCode {
    pub(crate) footprint: Footprint,
    /// The complete code. The file is open, so it can be loaded even if it was deleted meanwhile.
    file: Arc<File>,
}

impl CompiledCache {
    /// Opens the directory, and deletes unfinished files and code of other engine versions.
    ///
    /// # Errors
    /// If the directory cannot be created or read.
    pub(crate) fn open(
        dir: &Path,
        engine: &Engine,
        undeployed_bytes_max: u64,
    ) -> Result<Self, RuntimeError> {
        let io_error = |source| {
            let operation = "create the private directory";
            RuntimeError::Io {
                operation,
                path: dir.to_owned(),
                source,
            }
        };
        create_private_dir(dir).map_err(io_error)?;
        fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).map_err(io_error)?;
        let cache = Self {
            dir: dir.to_owned(),
            code_version: code_version(engine),
            undeployed_bytes_max,
            deployed: Mutex::default(),
            footprints: Mutex::default(),
        };
        for entry in fs::read_dir(dir).map_err(io_error)?.flatten() {
            let name = entry.file_name();
            if is_obsolete(&name.to_string_lossy(), &cache.code_version) {
                drop(fs::remove_file(entry.path()));
            }
        }
        Ok(cache)
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        self.dir
            .join(format!("{}-{digest}.code", self.code_version))
    }

    /// Returns whether there is a file for the component.
    pub(crate) fn contains(&self, digest: &Digest) -> bool {
        self.path(digest).is_file()
    }

    /// Returns the footprint from an earlier [`Self::get`]. That in the file could be damaged, and then prevent every load.
    pub(crate) fn known_footprint(&self, digest: &Digest) -> Option<Footprint> {
        self.footprints.lock().get(digest).copied()
    }

    /// Finds and verifies the code of a component. Returns `None` if there is none, and deletes damaged code.
    pub(crate) fn get(&self, digest: &Digest) -> Option<CompiledCode> {
        let file = File::open(self.path(digest)).ok()?;
        match verify(&file) {
            Ok(footprint) => {
                self.footprints.lock().insert(*digest, footprint);
                Some(CompiledCode {
                    footprint,
                    file: Arc::new(file),
                })
            }
            Err(error) => {
                self.remove_unusable(digest, &error.to_string());
                None
            }
        }
    }

    /// Begins the code of a component, for [`Self::put`].
    pub(crate) fn begin(&self, digest: &Digest) -> NewCode {
        NewCode::new(self.path(digest))
    }

    /// Stores the complete output of the compiler, which ends with `footprint`.
    ///
    /// # Errors
    /// Those of [`NewCode::store`].
    pub(crate) fn put(
        &self,
        digest: &Digest,
        code: NewCode,
        footprint: Footprint,
    ) -> Result<CompiledCode, Problem> {
        let file = code.store()?;
        self.remove_undeployed(digest);
        Ok(CompiledCode { footprint, file })
    }

    /// Sets the components whose code stays, however large it is.
    pub(crate) fn set_deployed(&self, deployed: BTreeSet<Digest>) {
        *self.deployed.lock() = Some(deployed);
    }

    /// Deletes the code of a component. Errors are ignored, because an unused file does no harm.
    pub(crate) fn remove(&self, digest: &Digest) {
        self.footprints.lock().remove(digest);
        let _ = fs::remove_file(self.path(digest));
    }

    /// Deletes code that cannot be loaded, and logs the reason.
    pub(crate) fn remove_unusable(&self, digest: &Digest, reason: &str) {
        tracing::warn!(%digest, reason, "deleted unusable compiled code; the component is compiled again");
        self.remove(digest);
    }

    /// Deletes the oldest code that no deployed class runs until the rest is within its limit. The code of `newest` stays.
    fn remove_undeployed(&self, newest: &Digest) {
        let Some(deployed) = self.deployed.lock().clone() else {
            return;
        };
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut files: Vec<_> = entries
            .filter_map(|entry| {
                let name = entry.file_name();
                let (_, digest) = name.to_str()?.strip_suffix(".code")?.split_once('-')?;
                let digest = digest.parse::<Digest>().ok();
                let digest = digest.filter(|digest| !deployed.contains(digest))?;
                Some((digest, entry.metadata().ok()?))
            })
            .collect();
        files.sort_by_key(|(digest, file)| (digest != newest, Reverse(file.modified().ok())));
        let mut bytes = 0;
        for (digest, file) in files {
            bytes += file.len().max(FILE_BYTES_MIN);
            if bytes > self.undeployed_bytes_max && digest != *newest {
                self.remove(&digest);
            }
        }
    }
}

/// Whether a cache has created a file with this name, and it is unfinished or of another engine version. Other files stay,
/// because the directory can be a link.
fn is_obsolete(name: &str, code_version: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or_default();
    let (version, digest) = stem.split_once('-').unwrap_or_default();
    let is_own = u64::from_str_radix(version, 16).is_ok() && digest.parse::<Digest>().is_ok();
    let is_unfinished = extension.rsplit('.').next() == Some("new");
    is_own && (is_unfinished || (extension == "code" && version != code_version))
}

/// Checks the checksum of a file without keeping its content in memory, and returns its footprint.
fn verify(file: &File) -> io::Result<Footprint> {
    let damaged = || io::Error::other("wrong checksum");
    let mut trailer = [0; Footprint::BYTES + CHECKSUM_BYTES];
    let code_bytes = file.metadata()?.len().checked_sub(trailer.len() as u64);
    let code_bytes = code_bytes.ok_or_else(damaged)?;
    file.read_exact_at(&mut trailer, code_bytes)?;
    let (footprint, checksum) = trailer.split_at(Footprint::BYTES);
    let mut content = file.take(code_bytes).chain(footprint);
    let mut hash = Sha256::new();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match content.read(&mut buffer)? {
            0 => break,
            bytes => hash.update(&buffer[..bytes]),
        }
    }
    if hash.finalize()[..] != *checksum {
        return Err(damaged());
    }
    Footprint::from_end(footprint).ok_or_else(damaged)
}

impl CompiledCode {
    /// Loads the code into the engine. Maps its file if possible: the file system may forbid executable files, or lack `/dev/fd`.
    ///
    /// # Errors
    /// If the code is from another engine version or configuration, or exceeds a limit of the pool.
    #[allow(
        unsafe_code,
        reason = "the code must come from this engine: it is from the compiler, which this host started and read through a \
                  pipe, or from a private file that this program wrote \
                  for the same engine, never changes, and whose checksum is valid"
    )]
    pub(crate) fn load(&self, engine: &Engine) -> wasmtime::Result<Component> {
        static WARNING: Once = Once::new();
        // the engine opens components only by a path
        let path = format!("/dev/fd/{}", self.file.as_raw_fd());
        // SAFETY: see the reason above. The engine itself rejects code of another version or configuration.
        let error = match unsafe { Component::deserialize_file(engine, path) } {
            Ok(component) => return Ok(component),
            Err(error) => error,
        };
        let mut code = vec![0; self.file.metadata()?.len() as usize];
        self.file.read_exact_at(&mut code, 0)?;
        // SAFETY: the same.
        let component = unsafe { Component::deserialize(engine, code) }?;
        // Only now, because the code itself can be the reason for the error.
        WARNING.call_once(|| {
            tracing::warn!(
                error = %error_chain(&error),
                "cannot map compiled code, so this host copies it into memory; it needs /dev/fd, and a data directory without noexec"
            );
        });
        Ok(component)
    }
}

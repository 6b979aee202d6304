//! Stores compiled code on disk, so that a host compiles a component once for each engine version.
//!
//! A file contains the code, the names of its types, the section `oprc:classes`, one byte that
//! names the engine, and the SHA-256 of all that. The names and the section are each followed by
//! their length in four bytes. So a load does not read the component itself. The file's name has
//! the engine's code version and the component's digest. The process executes this code, so only
//! its own user can access the directory and its files. A file with a wrong checksum is deleted.
//! Any other one stays until its component is old or unused.
//!
//! The engine maps the files, so the kernel can reclaim their pages. Therefore a file never
//! changes: it is renamed into place. All functions here block on the file system.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use oprc_types::id::Digest;
use oprc_types::limits::KIB;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use wasmtime::Engine;
use wasmtime::component::Component;

use super::function_cache;
use super::unfinished_file::create_unfinished;
use crate::engine_config::code_version;
use crate::error::error_chain;
use crate::value::TypeNames;

const CHECKSUM_BYTES: usize = 32;
/// The part of a file that is read at once for its checksum.
const READ_BYTES: usize = 64 * KIB;

/// The directory with compiled code.
pub(crate) struct CompiledCache {
    pub(super) dir: PathBuf,
    pub(super) code_version: String,
}

/// The verified code of a component.
#[derive(Clone)]
pub(crate) struct CompiledCode {
    /// The size of the machine code and its data.
    pub(crate) bytes: usize,
    /// The code is for the async engine.
    pub(crate) is_async: bool,
    /// The file is open, so it can be loaded even if it was deleted meanwhile.
    file: Arc<File>,
}

impl CompiledCache {
    /// Opens or creates the directory, and deletes unfinished files and code of other engine
    /// versions.
    pub(crate) fn open(dir: &Path, engine: &Engine) -> io::Result<Self> {
        create_private_dir(dir)?;
        fs::set_permissions(dir, fs::Permissions::from_mode(0o700))?;
        let code_version = code_version(engine);
        for entry in fs::read_dir(dir)?.flatten() {
            // Test servers share the directory, so another process may be writing the file.
            let is_in_use = || File::open(entry.path()).is_ok_and(|file| file.try_lock().is_err());
            if is_obsolete(&entry.file_name().to_string_lossy(), &code_version) && !is_in_use() {
                drop(fs::remove_file(entry.path()));
            }
        }
        let dir = std::path::absolute(dir)?; // compiler processes have another working directory
        Ok(Self { dir, code_version })
    }

    fn path(&self, digest: &Digest) -> PathBuf {
        self.dir
            .join(format!("{}-{digest}.code", self.code_version))
    }

    /// Returns whether there is a file for the component.
    pub(crate) fn contains(&self, digest: &Digest) -> bool {
        self.path(digest).is_file()
    }

    /// Finds and verifies the code of a component. Returns `None` if there is none, and deletes
    /// damaged code.
    pub(crate) fn get(&self, digest: &Digest) -> Option<CompiledCode> {
        verify(File::open(self.path(digest)).ok()?)
            .inspect_err(|error| self.remove_unusable(digest, &error.to_string()))
            .ok()
    }

    /// Gives the component `to` the code of `from`, and returns it. `None` if there is none, or the
    /// file system has no hard links.
    pub(super) fn share(&self, from: &Digest, to: &Digest) -> Option<CompiledCode> {
        fs::hard_link(self.path(from), self.path(to)).ok()?;
        self.get(to)
    }

    /// Creates the file into which a compiler writes the [`file_content`] of a component.
    pub(super) fn begin(&self, digest: &Digest) -> io::Result<NamedTempFile> {
        create_private_dir(&self.dir)?; // operators may delete it while the host runs
        let output = create_unfinished(&self.path(digest))?;
        // A full disk should fail now, and not after the compilation. The compiler overwrites this
        // byte.
        output.as_file().write_all_at(&[0], 0)?;
        Ok(output)
    }

    /// Stores the complete output of a compiler. There is no fsync: the checksum detects a file
    /// that a crash left incomplete.
    pub(super) fn put(&self, digest: &Digest, output: NamedTempFile) -> io::Result<CompiledCode> {
        let code = verify(output.as_file().try_clone()?)?;
        // An operator may have deleted the directory. The open file is still usable.
        if let Err(error) = output.persist(self.path(digest)) {
            tracing::warn!(%digest, %error, "cannot store compiled code");
        }
        Ok(code)
    }

    /// Deletes the code of a component. Errors are ignored, because an unused file does no harm.
    pub(crate) fn remove(&self, digest: &Digest) {
        let _ = fs::remove_file(self.path(digest));
    }

    /// Deletes code that cannot be loaded, and logs the reason.
    pub(crate) fn remove_unusable(&self, digest: &Digest, reason: &str) {
        tracing::warn!(%digest, reason, "deleted unusable compiled code; the component is compiled again");
        self.remove(digest);
    }
}

/// Creates a directory that only this user can access, unless it exists.
fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Whether a cache has created a file with this name, and it is unfinished or of another engine
/// version. Other files stay, because the directory can be a link.
fn is_obsolete(name: &str, code_version: &str) -> bool {
    let (stem, extension) = name.split_once('.').unwrap_or_default();
    let (version, digest) = stem.split_once('-').unwrap_or_default();
    let is_own = u64::from_str_radix(version, 16).is_ok() && digest.parse::<Digest>().is_ok();
    let is_unfinished = extension.rsplit('.').next() == Some("new");
    let is_code = matches!(extension, "code" | function_cache::EXTENSION);
    is_own && (is_unfinished || (is_code && version != code_version))
}

/// Appends the engine and the checksum to machine code. The engine ignores bytes after the code.
pub(super) fn file_content(mut code: Vec<u8>, is_async: bool) -> Vec<u8> {
    code.reserve_exact(1 + CHECKSUM_BYTES);
    code.push(u8::from(is_async));
    let checksum = Sha256::digest(&code);
    code.extend_from_slice(&checksum);
    code
}

/// Checks the checksum of a file without keeping its content in memory.
fn verify(file: File) -> io::Result<CompiledCode> {
    let mut trailer = [0; 1 + CHECKSUM_BYTES];
    let bytes = (file.metadata()?.len() as usize).saturating_sub(trailer.len());
    file.read_exact_at(&mut trailer, bytes as u64)?;
    let [engine, checksum @ ..] = trailer;
    let mut hash = Sha256::new();
    let mut buffer = vec![0; READ_BYTES];
    for offset in (0..bytes).step_by(READ_BYTES) {
        let part = &mut buffer[..READ_BYTES.min(bytes - offset)];
        file.read_exact_at(part, offset as u64)?;
        hash.update(part);
    }
    if hash.chain_update([engine]).finalize()[..] != checksum {
        return Err(io::Error::other("wrong checksum"));
    }
    Ok(CompiledCode {
        bytes,
        is_async: engine != 0,
        file: Arc::new(file),
    })
}

impl CompiledCode {
    /// Reads the content of the section `oprc:classes`, and the names of the component's types.
    pub(crate) fn declarations(&self) -> io::Result<(Vec<u8>, TypeNames)> {
        let (section, start) = self.part_before(self.bytes)?;
        let (type_names, _) = self.part_before(start)?;
        Ok((section, TypeNames::decode(&type_names)?))
    }

    /// Reads the part whose length ends at the offset `end`. Also returns the offset of the part.
    fn part_before(&self, end: usize) -> io::Result<(Vec<u8>, usize)> {
        let mut length = [0; 4];
        let end = end.saturating_sub(length.len());
        self.file.read_exact_at(&mut length, end as u64)?;
        let start = end.saturating_sub(u32::from_le_bytes(length) as usize);
        let mut part = vec![0; end - start];
        self.file.read_exact_at(&mut part, start as u64)?;
        Ok((part, start))
    }

    /// Loads the code into the engine. Maps its file if possible: the file system may forbid
    /// executable files, or lack `/dev/fd`.
    ///
    /// # Errors
    /// If the code is from another engine version or configuration, or exceeds a limit of the pool.
    #[allow(
        unsafe_code,
        reason = "the code is from a private file that this host's compiler wrote, that never changes, and whose checksum is valid"
    )]
    pub(crate) fn load(&self, engine: &Engine) -> wasmtime::Result<Component> {
        static WARNING: Once = Once::new();
        // the engine opens components only by a path
        let path = format!("/dev/fd/{}", self.file.as_raw_fd());
        // SAFETY: see the reason above. The engine itself rejects code of another version or
        // configuration.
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

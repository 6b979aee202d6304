//! Keeps the compiled functions of an interpreter, so that an edit of a TypeScript or Python class
//! does not compile it again.
//!
//! Wasmtime compiles only whole components, but Cranelift can look up each function by the hash of
//! its input. The first compilation of a component with a large core module writes all its
//! functions to one file, which is named by the hash of that module's code. Later components with
//! the same module read the file. A function that it lacks is compiled, so the file only decides
//! the speed.
//!
//! A file is a sequence of entries: Cranelift's key, the SHA-256 of key and value, the value's
//! length, and the value.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use oprc_types::id::Digest;
use oprc_types::limits::KIB;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use wasmparser::{Parser, Payload};
use wasmtime::CacheStore;

use super::unfinished_file::create_unfinished;

pub(super) const EXTENSION: &str = "functions";
/// A smaller module compiles in less than a second.
const CODE_BYTES_MIN: usize = 512 * KIB;
/// The number of files; the least recently used ones go.
const FILES_MAX: usize = 8;
const HASH_BYTES: usize = 32;
const HEADER_BYTES: usize = 2 * HASH_BYTES + size_of::<u32>();

/// The cache of one compilation. All its errors only mean that functions are compiled.
#[derive(Debug)]
pub(super) enum FunctionCache {
    Reading(File, HashMap<Vec<u8>, Entry>),
    /// The file gets its path when the compilation has succeeded. It is dropped if a write fails.
    Writing(Mutex<Option<NamedTempFile>>, PathBuf),
}

#[derive(Debug)]
pub(super) struct Entry {
    checksum: Vec<u8>,
    offset: u64,
    bytes: usize,
}

impl FunctionCache {
    /// Opens the file for `component` in `dir`, or begins it. `None` if the component has no large
    /// module, or the disk fails.
    pub(super) fn open(dir: &Path, code_version: &str, component: &[u8]) -> Option<Self> {
        let code = largest_code(component).filter(|code| code.len() >= CODE_BYTES_MIN)?;
        let path = dir.join(format!("{code_version}-{}.{EXTENSION}", Digest::of(code)));
        Self::read(&path).ok().or_else(|| {
            let file = create_unfinished(&path).ok()?;
            Some(Self::Writing(Mutex::new(Some(file)), path))
        })
    }

    fn read(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        file.set_modified(SystemTime::now())?;
        let mut offset = 0;
        let end = file.metadata()?.len();
        let mut entries = HashMap::new();
        // An entry that exceeds the file makes the next read fail.
        while offset != end {
            let mut header = [0; HEADER_BYTES];
            file.read_exact_at(&mut header, offset)?;
            let [hashes @ .., a, b, c, d] = header;
            let (key, checksum) = hashes.split_at(HASH_BYTES);
            let entry = Entry {
                checksum: checksum.to_vec(),
                offset: offset + HEADER_BYTES as u64,
                bytes: u32::from_le_bytes([a, b, c, d]) as usize,
            };
            offset = entry.offset + entry.bytes as u64;
            entries.insert(key.to_vec(), entry);
        }
        Ok(Self::Reading(file, entries))
    }

    /// Publishes a new file in `dir`, and deletes those beyond [`FILES_MAX`].
    pub(super) fn finish(&self, dir: &Path) -> io::Result<()> {
        if let Self::Writing(file, path) = self
            && let Some(file) = file.lock().take()
        {
            file.persist(path)?;
            let paths = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
            let is_cache = |path: &PathBuf| path.extension() == Some(EXTENSION.as_ref());
            let mut paths: Vec<_> = paths.filter(is_cache).collect();
            paths.sort_by_cached_key(|path| {
                Reverse(path.metadata().and_then(|it| it.modified()).ok())
            });
            paths.iter().skip(FILES_MAX).try_for_each(fs::remove_file)?;
        }
        Ok(())
    }
}

impl CacheStore for FunctionCache {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let Self::Reading(file, entries) = self else {
            return None;
        };
        let entry = entries.get(key)?;
        let mut value = vec![0; entry.bytes];
        file.read_exact_at(&mut value, entry.offset).ok()?;
        (entry.checksum == checksum(key, &value)).then_some(value.into())
    }

    fn insert(&self, key: &[u8], value: Vec<u8>) -> bool {
        let Self::Writing(output, _) = self else {
            return false;
        };
        let length = (value.len() as u32).to_le_bytes();
        let entry = [key, &checksum(key, &value), &length, &value].concat();
        let mut output = output.lock();
        output.take_if(|output| output.write_all(&entry).is_err());
        output.is_some()
    }
}

fn checksum(key: &[u8], value: &[u8]) -> [u8; HASH_BYTES] {
    let hash = Sha256::new().chain_update(key).chain_update(value);
    hash.finalize().into()
}

/// The largest code section among the core modules of a component.
fn largest_code(component: &[u8]) -> Option<&[u8]> {
    let code = |payload| match payload {
        Ok(Payload::CodeSectionStart {
            unchecked_range: range,
            ..
        }) => component.get(range.start as usize..range.end as usize),
        _ => None,
    };
    let sections = Parser::new(0).parse_all(component).filter_map(code);
    sections.max_by_key(|code| code.len())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::compiler::compile_component::machine_code;

    /// A component with a large module that returns `interpreter`, and a small one that returns
    /// `edit`.
    fn component(interpreter: usize, edit: u32) -> Vec<u8> {
        let padding = "f64.const 0 drop ".repeat(CODE_BYTES_MIN / 10 + 1);
        let text = format!(
            "(component
                (core module (func (result i32) i32.const {interpreter} return {padding}))
                (core module (func (result i32) i32.const {edit})))"
        );
        wat::parse_str(text).unwrap()
    }

    fn files(dir: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(dir).unwrap();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    /// The number of entries that can be read from a file.
    fn usable_entries(path: &Path) -> usize {
        let cache = FunctionCache::read(path).unwrap();
        let FunctionCache::Reading(_, entries) = &cache else {
            unreachable!()
        };
        entries.keys().filter_map(|key| cache.get(key)).count()
    }

    #[test]
    fn edited_component_gets_the_same_code_with_a_whole_damaged_or_truncated_cache() {
        let dir = tempfile::tempdir().unwrap();
        let edited = component(0, 2);
        let expected = machine_code(&edited, &dir.path().join("missing"), None).unwrap();
        let compiles_alike = || machine_code(&edited, dir.path(), None).unwrap() == expected;

        machine_code(&component(0, 1), dir.path(), None).unwrap();
        assert!(compiles_alike());
        let [path] = files(dir.path()).try_into().unwrap();
        let whole = usable_entries(&path);
        assert!(whole >= 2);

        let mut content = fs::read(&path).unwrap();
        *content.last_mut().unwrap() ^= 1;
        fs::write(&path, &content).unwrap();
        assert_eq!(usable_entries(&path), whole - 1);
        assert!(compiles_alike());

        fs::write(&path, &content[..content.len() - 1]).unwrap();
        assert!(compiles_alike());
        assert_eq!(usable_entries(&path), whole, "the file is written again");
    }

    #[test]
    fn only_the_latest_large_modules_have_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let small = wat::parse_str("(component (core module (func)))").unwrap();
        machine_code(&small, dir.path(), None).unwrap();
        assert!(files(dir.path()).is_empty());
        for interpreter in 0..=FILES_MAX {
            machine_code(&component(interpreter, 0), dir.path(), None).unwrap();
        }
        assert_eq!(files(dir.path()).len(), FILES_MAX);
    }
}

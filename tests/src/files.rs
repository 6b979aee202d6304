//! Files of tests: copies, secrets, and installed tools.

use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The folder of a data directory with compiled code.
const CODE_DIR: &str = "aot";
/// What builds, package managers and the compilers of hosts create.
const GENERATED: [&str; 4] = ["target", "node_modules", ".venv", CODE_DIR];

/// The folder into which the scripts install a tool. `None` if the user has no home directory.
pub fn tool_dir(tool: &str) -> Option<PathBuf> {
    let cache = env::var_os("XDG_CACHE_HOME")
        .filter(|folder| !folder.is_empty())
        .map(PathBuf::from);
    let cache = cache.or_else(|| Some(env::home_dir()?.join(".cache")))?;
    Some(cache.join("oprc").join(tool))
}

/// Creates a data directory whose compiled code is in the cache of `oprc test-server`, unless it
/// exists. Otherwise most tests would spend more processor time on compiling than on all the rest.
pub(crate) fn link_compiled_code(data_dir: &Path) {
    if data_dir.exists() {
        return;
    }
    let cache = tool_dir("compiled").expect("the user has a home directory");
    link_code_dir(data_dir, &cache);
}

/// Moves the link of [`link_compiled_code`] to the cache of the `program` that is about to start.
/// An old release has a cache of its own, because each program deletes the code of other engines.
pub(crate) fn choose_compiled_code(data_dir: &Path, program: &Path) {
    let tool = |name| tool_dir(name).expect("the user has a home directory");
    let cache = if program.starts_with(tool("releases")) {
        program.with_file_name("compiled")
    } else {
        tool("compiled")
    };
    let link = data_dir.join(CODE_DIR);
    if link.read_link().is_ok_and(|target| target != cache) {
        fs::remove_file(link).expect("the data directory is writable");
        link_code_dir(data_dir, &cache);
    }
}

fn link_code_dir(data_dir: &Path, cache: &Path) {
    let create = |dir: &Path| DirBuilder::new().recursive(true).mode(0o700).create(dir);
    create(cache)
        .and_then(|()| create(data_dir))
        .and_then(|()| symlink(cache, data_dir.join(CODE_DIR)))
        .expect("the directories are writable");
}

/// Copies a file, or a directory without build output.
///
/// # Errors
/// A file cannot be read or written.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if !GENERATED.iter().any(|name| entry.file_name() == *name) {
            copy(&entry.path(), &to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

/// Writes a line to a new file that only its owner can access: `oprc` reads secrets from no other
/// file.
///
/// # Panics
/// If it cannot be written.
pub fn write_secret(file: &Path, secret: &str) {
    let opened = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(file);
    writeln!(
        opened.expect("the file can be created"),
        "{}",
        secret.trim()
    )
    .expect("it can be written");
}

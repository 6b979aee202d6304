//! `scripts/installed-rocksdb` chooses an installed RocksDB only if it can replace the bundled one.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use oprc_tests::{copy, root};
use tempfile::TempDir;

const LZ4: &str = "LZ4_compress_fast";

/// A folder with the scripts and the lock file, so that the tests leave the repository's own
/// settings as they are.
struct Checkout(TempDir);

impl Checkout {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for name in ["scripts", "Cargo.lock"] {
            copy(&root().join(name), &dir.path().join(name)).unwrap();
        }
        fs::create_dir(dir.path().join(".cargo")).unwrap();
        Self(dir)
    }

    /// Installs a library that has only this function, with a file for pkg-config. Returns its
    /// prefix.
    fn install(&self, version: &str, function: &str) -> PathBuf {
        let prefix = self.0.path().join(version);
        let lib = prefix.join("lib");
        fs::create_dir_all(&lib).unwrap();
        fs::write(lib.join("source.c"), format!("void {function}() {{}}")).unwrap();
        let file = format!("librocksdb.so.{version}");
        let compiled = Command::new("cc")
            .args(["-shared", "source.c", "-o", &file])
            .current_dir(&lib)
            .status();
        assert!(compiled.unwrap().success());
        symlink(file, lib.join("librocksdb.so")).unwrap();
        let description = format!(
            "libdir=\"{}\"\nName: rocksdb\nDescription: test\nVersion: {version}\n",
            lib.display()
        );
        fs::write(prefix.join("rocksdb.pc"), description).unwrap();
        prefix
    }

    /// Runs the script with these variables. Returns the settings for Cargo, if there are any.
    fn detect(&self, variables: &[(&str, &Path)]) -> Option<String> {
        let dir = self.0.path();
        let done = Command::new("bash")
            .arg(dir.join("scripts/installed-rocksdb"))
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .envs([("HOME", dir), ("PKG_CONFIG_LIBDIR", dir)])
            .envs(variables.iter().copied())
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");
        fs::read_to_string(dir.join(".cargo/rocksdb.toml")).ok()
    }
}

fn bundled_version() -> String {
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    let (_, package) = lock.split_once("name = \"librocksdb-sys\"").unwrap();
    let (_, version) = package.split_once('+').unwrap();
    version.split_once('"').unwrap().0.to_owned()
}

#[test]
fn matching_library_is_used_until_it_is_removed() {
    let checkout = Checkout::new();
    for variable in ["CONDA_PREFIX", "PKG_CONFIG_PATH"] {
        let prefix = checkout.install(&bundled_version(), LZ4);
        let settings = checkout.detect(&[(variable, &prefix)]).expect(variable);
        assert!(settings.contains(&format!("'{}/lib'", prefix.display())));
        assert_eq!(checkout.detect(&[]), Some(settings));
        fs::remove_dir_all(&prefix).unwrap();
        assert_eq!(checkout.detect(&[(variable, &prefix)]), None);
    }
}

#[test]
fn library_of_another_version_or_without_lz4_is_ignored() {
    let checkout = Checkout::new();
    let other_version = checkout.install(&format!("{}0", bundled_version()), LZ4);
    let without_lz4 = checkout.install(&bundled_version(), "ZSTD_compress");
    for prefix in [other_version, without_lz4] {
        assert_eq!(checkout.detect(&[("CONDA_PREFIX", &prefix)]), None);
    }
}

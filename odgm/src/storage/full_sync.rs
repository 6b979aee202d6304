//! Fails a build for macOS whose RocksDB would not make writes durable.
//!
//! On macOS, `fsync` leaves data in the cache of the disk, and only `fcntl(F_FULLFSYNC)` flushes
//! that cache. Rust's standard library uses that call. RocksDB uses it only if it is compiled with
//! `HAVE_FULLFSYNC`, which the build script of `librocksdb-sys` does not define.
//! `.cargo/config.toml` adds the flag, but some builds do not read that file, such as
//! `cargo install --git`.

const IS_MACOS: bool = cfg!(target_os = "macos");

/// The flags that the crate `cc` passes to the C++ compiler only for this target.
const TARGET_FLAGS: Option<&str> = if cfg!(target_arch = "aarch64") {
    option_env!("CXXFLAGS_aarch64_apple_darwin")
} else {
    option_env!("CXXFLAGS_x86_64_apple_darwin")
};

/// Whether `librocksdb-sys` compiles its own RocksDB instead of linking an installed one.
const IS_BUNDLED: bool = option_env!("ROCKSDB_LIB_DIR").is_none()
    || matches!(option_env!("ROCKSDB_COMPILE"), Some(value) if matches!(value.as_bytes(), b"1"));

const _: () = assert!(
    !IS_MACOS || has_flag(TARGET_FLAGS) || has_flag(option_env!("CXXFLAGS")),
    "add -DHAVE_FULLFSYNC to the environment variable CXXFLAGS for this build: \
     without it, a power cut can lose acknowledged writes on macOS"
);
const _: () = assert!(
    !IS_MACOS || IS_BUNDLED,
    "set the environment variable ROCKSDB_COMPILE=1 for this build: if an installed RocksDB was \
     compiled without HAVE_FULLFSYNC, a power cut can lose acknowledged writes on macOS"
);

/// Whether one of the words in `flags` is `-DHAVE_FULLFSYNC`.
const fn has_flag(flags: Option<&str>) -> bool {
    let Some(flags) = flags else {
        return false;
    };
    let mut rest = flags.as_bytes();
    while !rest.is_empty() {
        let mut length = 0;
        while length < rest.len() && !rest[length].is_ascii_whitespace() {
            length += 1;
        }
        let (word, after) = rest.split_at(length);
        if matches!(word, b"-DHAVE_FULLFSYNC") {
            return true;
        }
        rest = after.trim_ascii_start();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_is_found_only_as_a_whole_word() {
        for flags in ["-DHAVE_FULLFSYNC", " -O2  -DHAVE_FULLFSYNC\t-g"] {
            assert!(has_flag(Some(flags)), "{flags}");
        }
        for flags in [None, Some(""), Some("-O2"), Some("-DHAVE_FULLFSYNC_X")] {
            assert!(!has_flag(flags), "{flags:?}");
        }
    }
}

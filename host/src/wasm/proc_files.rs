//! Reads sizes of memory from the files in `/proc`; see `proc(5)`.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};

use oprc_types::limits::KIB;

/// Reads an open file from its start. The kernel generates the content anew.
pub(super) fn read_again(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the size in the first line of `text` that starts with `name`, such as `Rss:  16 kB`.
pub(super) fn field_bytes(text: &str, name: &str) -> Option<usize> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kib: usize = value.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(KIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sizes_with_the_name_are_found() {
        let status = "Threads:\t4\nVmLib:\t 99 kB\nVmPTE:\t 16 kB\n";
        assert_eq!(field_bytes(status, "VmPTE:"), Some(16 * KIB));
        assert_eq!(field_bytes(status, "Threads:"), None);
        assert_eq!(field_bytes(status, "VmSwap:"), None);
    }
}

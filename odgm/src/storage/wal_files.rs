//! Reads the write-ahead log (WAL) of the log database without RocksDB, whose recovery neither says
//! where the intact records end nor can be run without changing the files.
//!
//! The WAL is a sequence of files `NUMBER.log`. A file consists of blocks of 32 KiB, and each write
//! batch is stored as one or more fragments. No fragment crosses the end of a block. A fragment
//! is `checksum u32, length u16, kind u8, data`; see `db/log_format.h` of RocksDB.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;
/// RocksDB stores a CRC-32C rotated by this number of bits, plus [`CHECKSUM_OFFSET`].
const CHECKSUM_ROTATION: u32 = 15;
const CHECKSUM_OFFSET: u32 = 0xa282_ead8;

/// A place in the WAL. The order is that of the writes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// The number of the file.
    pub(super) file: u64,
    /// Bytes from the start of the file.
    pub(super) offset: u64,
}

impl Position {
    pub(super) fn start_of(file: u64) -> Self {
        Self { file, offset: 0 }
    }
}

/// The path of the WAL file with this number.
pub(super) fn wal_path(dir: &Path, file: u64) -> PathBuf {
    dir.join(format!("{file:06}.log"))
}

/// The numbers of the WAL files of a database, in ascending order.
pub(super) fn wal_numbers(dir: &Path) -> io::Result<Vec<u64>> {
    file_numbers(dir, |name| name.strip_suffix(".log"))
}

/// The number of the newest file `OPTIONS-NUMBER`, or 0 without one. RocksDB writes such a file
/// each time that it has opened a database, before it accepts a write.
pub(super) fn options_number(dir: &Path) -> io::Result<u64> {
    let numbers = file_numbers(dir, |name| name.strip_prefix("OPTIONS-"))?;
    Ok(numbers.last().copied().unwrap_or(0))
}

fn file_numbers(dir: &Path, digits: fn(&str) -> Option<&str>) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let digits = name.to_str().and_then(digits);
        numbers.extend(digits.and_then(|digits| digits.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Reads the write batch that follows `offset` in the content of a WAL file. Returns the batch and
/// the offset of its end; `None` if the batch is absent, incomplete or corrupt.
pub(super) fn read_batch(file: &[u8], mut offset: usize) -> Option<(Vec<u8>, usize)> {
    let mut batch = Vec::new();
    let mut expects_first = true;
    loop {
        // The rest of a block is padding if no header fits into it.
        if BLOCK_BYTES - offset % BLOCK_BYTES < HEADER_BYTES {
            offset = offset.next_multiple_of(BLOCK_BYTES);
        }
        let (checksum, rest) = file.get(offset..)?.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::from(u16::from_le_bytes(*length));
        let checked = rest.get(..=length)?;
        let (kind, data) = checked.split_first()?;
        let (is_first, is_last) = match kind {
            1 => (true, true),
            2 => (true, false),
            3 => (false, false),
            4 => (false, true),
            _ => return None,
        };
        let expected = crc_fast::crc32_iscsi(checked)
            .rotate_right(CHECKSUM_ROTATION)
            .wrapping_add(CHECKSUM_OFFSET);
        if u32::from_le_bytes(*checksum) != expected || is_first != expects_first {
            return None;
        }

        batch.extend_from_slice(data);
        offset += HEADER_BYTES + length;
        if is_last {
            return Some((batch, offset));
        }
        expects_first = false;
    }
}

//! Removes the torn tail of the write-ahead log (WAL) of the log database, before RocksDB opens it.
//!
//! After a power cut, each sector that was written since the last fsync can have its new content,
//! zeros or stale data, in any combination. No such write was acknowledged, so it can be dropped.
//! Damage before the last fsync looks the same, but loses acknowledged writes, and must be an
//! error. No recovery mode of RocksDB tells the two apart.
//!
//! So this module finds the end of the intact write batches, and compares it with the highest
//! synced position that any [mark](super::sync_marks) reports, also a mark behind the damage.
//!
//! One case cannot be decided without a second fsync for each write: the power is cut before any
//! mark of an acknowledged write reaches the disk, and the disk also corrupts that write. It counts
//! as a torn tail, which is always logged.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::sync_marks::SyncMark;
use super::wal_files::{Position, read_batch, wal_numbers, wal_path};
use crate::error::{OdgmError, READ_WAL};

/// What the operator can do about a corrupt log database.
pub(super) const OUTLOOK: &str = "other hosts rebuild it if they are a majority; a host that is alone needs `oprc backup restore`";

/// Truncates the WAL of the closed database in `dir` after its last intact write. Does nothing if
/// the WAL has no marks: RocksDB then accepts only an incomplete last record.
///
/// # Errors
/// [`OdgmError::Corrupt`] if a synced write is corrupt or missing; no file is changed then. A file
/// cannot be read or written.
pub(super) fn remove_torn_tail(dir: &Path) -> Result<(), OdgmError> {
    let Some(stored) = SyncMark::stored(dir) else {
        return Ok(());
    };
    let files = wal_numbers(dir).map_err(OdgmError::io("list", dir))?;
    let mut scan = Scan::new(stored);
    for &file in &files {
        let path = wal_path(dir, file);
        let content = fs::read(&path).map_err(OdgmError::io(READ_WAL, &path))?;
        scan.read_file(file, &content);
    }

    // The writes before the first file are in table files.
    let start = Position::start_of(files.first().copied().unwrap_or(0));
    let end = scan.intact_end.unwrap_or(start);
    if end < scan.synced {
        let name = |at: Position| format!("byte {} of {:06}.log", at.offset, at.file);
        // `OdgmError::fault` recognizes damage by the first word.
        let detail = format!(
            "Corruption: the write-ahead log was synced up to {}, but is intact only up to {}; {OUTLOOK}",
            name(scan.synced),
            name(end)
        );
        return Err(OdgmError::corrupt("the log database", detail));
    }

    for &file in files.iter().filter(|file| **file >= end.file) {
        let path = wal_path(dir, file);
        let length = if file == end.file { end.offset } else { 0 };
        truncate(&path, length).map_err(OdgmError::io("truncate", &path))?;
    }
    Ok(())
}

/// One pass over the WAL files, in the order of their numbers.
struct Scan {
    stored: SyncMark,
    /// The end of the last batch before the first damage.
    intact_end: Option<Position>,
    has_found_damage: bool,
    /// The highest synced position in the stored mark and in the marks behind the damage.
    synced: Position,
}

impl Scan {
    fn new(stored: SyncMark) -> Self {
        Self {
            stored,
            intact_end: None,
            has_found_damage: false,
            synced: stored.synced,
        }
    }

    fn read_file(&mut self, file: u64, content: &[u8]) {
        let mut intact_bytes = 0;
        while !self.has_found_damage && intact_bytes < content.len() {
            let at = |offset: usize| Position {
                file,
                offset: offset as u64,
            };
            match read_batch(content, intact_bytes) {
                Some((batch, end)) if at(end) <= self.stored.synced || self.is_next(&batch) => {
                    intact_bytes = end;
                    self.intact_end = Some(at(end));
                }
                _ => self.has_found_damage = true,
            }
        }
        let marks = self.stored.find_all(&content[intact_bytes..]);
        self.synced = marks.map(|mark| mark.synced).fold(self.synced, Ord::max);
    }

    /// Whether a batch was written directly after the last intact batch. A valid checksum does not
    /// prove that: a stale sector can hold an older batch, and the previous file can have lost its
    /// unsynced end.
    fn is_next(&self, batch: &[u8]) -> bool {
        let Some(mark) = self.stored.of_batch(batch) else {
            return false;
        };
        match self.intact_end {
            Some(end) => mark.written == end,
            None => mark.written >= self.stored.synced,
        }
    }
}

/// Shortens a file durably, if it is longer than `length`.
fn truncate(path: &Path, length: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let bytes = file.metadata()?.len().saturating_sub(length);
    if bytes > 0 {
        let path = path.display();
        tracing::warn!(%path, offset = length, bytes, "dropping a torn write at the end of the log");
        file.set_len(length)?;
        file.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "torn_tail_tests.rs"]
mod tests;

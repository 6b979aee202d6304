//! Records how far the write-ahead log (WAL) of the log database is synced, without an fsync of its
//! own. [`super::torn_tail`] needs that position to tell a torn write from corruption.
//!
//! The position is stored in two places, because each place alone has a gap:
//!
//! | place | is durable | proves that a write was synced |
//! | --- | --- | --- |
//! | the end of each write batch | with that batch | unless the damage also covers all later batches |
//! | the file `synced`, overwritten after each fsync | when the kernel writes it back | unless the power was cut before that |
//!
//! A mark is written only after the fsync that it reports, so it can be too low, but never too
//! high. RocksDB skips the marks in batches, and ignores the file. So a release that does not know
//! the marks can open the database.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rocksdb::WriteBatch;
use xxhash_rust::xxh3::xxh3_64;

use super::data_dir::random_id;
use super::wal_files::{Position, options_number, wal_numbers, wal_path};

/// The file with the newest mark, in the directory of the log database.
pub(super) const MARK_FILE: &str = "synced";
/// Six numbers and their checksum. That is less than a sector, which a disk writes atomically.
const MARK_BYTES: usize = 7 * 8;

/// The state of the WAL between two writes.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncMark {
    /// A random number for each opening of the database. It never leaves the data directory, so
    /// neither a stored value nor a stale sector of an earlier opening can pass for a mark.
    opening: u64,
    /// The [`options_number`] after that opening.
    options: u64,
    /// The end of the last write.
    pub(super) written: Position,
    /// The end of the last synced write.
    pub(super) synced: Position,
}

impl SyncMark {
    /// Reads the mark in [`MARK_FILE`]. Returns `None` if that file is absent or unreadable, or if
    /// the database was opened since then by a release that writes no marks.
    pub(super) fn stored(dir: &Path) -> Option<Self> {
        let mark = Self::decode(&fs::read(dir.join(MARK_FILE)).ok()?)?;
        (mark.options == options_number(dir).ok()?).then_some(mark)
    }

    /// The mark at the end of a write batch, if it is from the same opening as this mark.
    pub(super) fn of_batch(&self, batch: &[u8]) -> Option<Self> {
        self.find_all(batch.last_chunk::<MARK_BYTES>()?).next()
    }

    /// The intact marks anywhere in `bytes` that are from the same opening as this mark.
    pub(super) fn find_all(&self, bytes: &[u8]) -> impl Iterator<Item = Self> {
        let opening = self.opening.to_be_bytes();
        bytes
            .windows(MARK_BYTES)
            .filter(move |window| window.starts_with(&opening))
            .filter_map(Self::decode)
    }

    fn encode(&self) -> [u8; MARK_BYTES] {
        let numbers = [
            self.opening,
            self.options,
            self.written.file,
            self.written.offset,
            self.synced.file,
            self.synced.offset,
        ];
        let content = numbers.map(u64::to_be_bytes);
        let content = content.as_flattened();
        let mut bytes = [0; MARK_BYTES];
        bytes[..content.len()].copy_from_slice(content);
        bytes[content.len()..].copy_from_slice(&xxh3_64(content).to_be_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        let numbers: [[u8; 8]; 6] = content.as_chunks::<8>().0.try_into().ok()?;
        let numbers = numbers.map(u64::from_be_bytes);
        let position = |first: usize| Position {
            file: numbers[first],
            offset: numbers[first + 1],
        };
        (xxh3_64(content) == u64::from_be_bytes(*checksum)).then(|| Self {
            opening: numbers[0],
            options: numbers[1],
            written: position(2),
            synced: position(4),
        })
    }
}

/// Writes the marks of an open database. Each write to the database must be between a call of
/// [`Self::add_to`] and a call of [`Self::record_write`].
pub(super) struct MarkWriter {
    dir: PathBuf,
    file: File,
    mark: SyncMark,
    /// The WAL file in which the last write has ended.
    wal: PathBuf,
}

impl MarkWriter {
    /// Stores the first mark durably. The database in `dir` must just have been opened, which moves
    /// all earlier writes to table files and begins a new WAL file.
    pub(super) fn create(dir: &Path) -> io::Result<Self> {
        let start = find_end(dir, 0)?;
        let mark = SyncMark {
            opening: random_id(),
            options: options_number(dir)?,
            written: start,
            synced: start,
        };
        let mut file = File::create(dir.join(MARK_FILE))?;
        file.write_all(&mark.encode())?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(Self {
            dir: dir.to_owned(),
            file,
            mark,
            wal: wal_path(dir, start.file),
        })
    }

    /// Ends a batch with the current mark. The mark goes only to the WAL, and is no key.
    pub(super) fn add_to(&self, batch: &mut WriteBatch) {
        batch.put_log_data(self.mark.encode());
    }

    /// Advances the mark past a write that has succeeded.
    pub(super) fn record_write(&mut self, is_synced: bool) -> io::Result<()> {
        let Position { file, offset } = self.mark.written;
        self.mark.written = match length(&self.wal)? {
            length if length > offset => Position {
                file,
                offset: length,
            },
            // The file has not grown, so RocksDB has begun another one.
            _ => {
                let end = find_end(&self.dir, file + 1)?;
                self.wal = wal_path(&self.dir, end.file);
                end
            }
        };
        if is_synced {
            self.mark.synced = self.mark.written;
            self.file.write_all_at(&self.mark.encode(), 0)?;
        }
        Ok(())
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }
}

/// The end of the last write in the WAL files from number `first` on. If these files are empty,
/// all writes are in table files, and the result is the start of the newest WAL file.
fn find_end(dir: &Path, first: u64) -> io::Result<Position> {
    let mut files = wal_numbers(dir)?;
    files.retain(|file| *file >= first);
    for &file in files.iter().rev() {
        let offset = length(&wal_path(dir, file))?;
        if offset > 0 {
            return Ok(Position { file, offset });
        }
    }
    let newest = files.last().copied().ok_or(io::ErrorKind::NotFound)?;
    Ok(Position::start_of(newest))
}

/// The length of a WAL file; 0 if RocksDB has deleted the file after a flush.
fn length(wal: &Path) -> io::Result<u64> {
    match fs::metadata(wal) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        metadata => Ok(metadata?.len()),
    }
}

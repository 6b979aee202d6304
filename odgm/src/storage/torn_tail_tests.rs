//! Power cuts and corruption in the files of a real log database.

#![allow(clippy::unwrap_used)]

use std::ops::Range;
use std::path::PathBuf;

use oprc_types::id::GroupId;
use rocksdb::{DB, WriteBatch};
use tempfile::TempDir;

use super::*;
use crate::config::OdgmConfig;
use crate::error::StorageFault;
use crate::storage::log_keys::log_entry;
use crate::storage::rocksdb_options::SharedOptions;
use crate::storage::sync_marks::MARK_FILE;
use crate::storage::{DataDir, LogDb};
use crate::testing::copy_dir;

const GROUP: GroupId = GroupId(1);
const SECTOR: usize = 512;

fn options(dir: &TempDir) -> SharedOptions {
    SharedOptions::new(&OdgmConfig::new(dir.path()), true)
}

fn open(dir: &TempDir) -> Result<LogDb, OdgmError> {
    let lock = DataDir::open(dir.path()).unwrap().lock().clone();
    LogDb::open(&dir.path().join("log"), &options(dir), lock, 0)
}

/// The number of entries after a start. They must have no gap.
fn entries(dir: &TempDir) -> Result<usize, OdgmError> {
    let entries = open(dir)?.read(GROUP, 0, u64::MAX, usize::MAX)?;
    assert!((0..).zip(&entries).all(|(index, it)| it.index == index));
    Ok(entries.len())
}

fn append(db: &LogDb, index: u64, value: &[u8], sync: bool) {
    let mut batch = WriteBatch::default();
    batch.put(log_entry(GROUP, index), value);
    db.write(batch, sync).unwrap();
}

fn newest_wal(dir: &TempDir) -> PathBuf {
    let log = dir.path().join("log");
    wal_path(&log, *wal_numbers(&log).unwrap().last().unwrap())
}

fn mark_file(dir: &TempDir) -> PathBuf {
    dir.path().join("log").join(MARK_FILE)
}

/// A closed database.
struct Written {
    dir: TempDir,
    /// The bytes of each write in the WAL file.
    writes: Vec<Range<usize>>,
    /// The mark file after 0, 1, 2 and more writes.
    marks: Vec<Vec<u8>>,
}

impl Written {
    /// Writes one entry for each size, with or without an fsync.
    fn new(sizes: &[(usize, bool)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let db = open(&dir).unwrap();
        let length = || fs::metadata(newest_wal(&dir)).unwrap().len() as usize;
        let mut writes = Vec::new();
        let mut marks = vec![fs::read(mark_file(&dir)).unwrap()];
        for (index, &(bytes, sync)) in (0..).zip(sizes) {
            let start = length();
            append(&db, index, &vec![b'x'; bytes], sync);
            writes.push(start..length());
            marks.push(fs::read(mark_file(&dir)).unwrap());
        }
        drop(db);
        Self { dir, writes, marks }
    }

    /// A copy with a changed WAL file, whose mark file has reached the disk after `marked` writes.
    fn image(&self, marked: usize, change: impl FnOnce(&mut Vec<u8>)) -> TempDir {
        let image = copy_dir(self.dir.path());
        fs::write(mark_file(&image), &self.marks[marked]).unwrap();
        let mut bytes = fs::read(newest_wal(&image)).unwrap();
        change(&mut bytes);
        fs::write(newest_wal(&image), bytes).unwrap();
        image
    }
}

/// A change of a WAL file, given the bytes of one write.
type Damage = fn(&mut Vec<u8>, Range<usize>);

const DAMAGES: [(&str, Damage); 9] = [
    ("zeros", |wal, write| wal[write].fill(0)),
    ("zeros to the end", |wal, write| {
        wal[write.start.next_multiple_of(SECTOR)..].fill(0);
    }),
    ("first sector missing", |wal, write| {
        wal[write.start..write.start.next_multiple_of(SECTOR)].fill(0);
    }),
    ("middle sector missing", |wal, write| {
        wal[write.start.next_multiple_of(SECTOR)..][..SECTOR].fill(0);
    }),
    ("partial sector", |wal, write| {
        wal[write.end - 3..write.end].fill(0xff);
    }),
    // RocksDB's reader loops for ever at this header of a recycled file.
    ("stale bytes", |wal, write| wal[write].fill(5)),
    ("stale batches", |wal, write| {
        wal.copy_within(..write.start.min(write.len()), write.start);
    }),
    ("wrong length", |wal, write| wal[write.start + 5] ^= 0x40),
    ("short file", |wal, write| wal.truncate(write.end - 3)),
];

fn assert_corrupt(image: &TempDir, case: &str) {
    let before = fs::read(newest_wal(image)).unwrap();
    let error = entries(image).expect_err(case);
    assert_eq!(error.fault(), Some(StorageFault::Damage), "{case}: {error}");
    assert!(before == fs::read(newest_wal(image)).unwrap(), "{case}");
}

#[test]
fn torn_write_is_dropped_and_the_same_damage_after_its_fsync_is_an_error() {
    for bytes in [2_000, 100_000] {
        let written = Written::new(&[(100, true), (3_000, true), (bytes, true)]);
        for (name, damage) in DAMAGES {
            let damage = |wal: &mut Vec<u8>| damage(wal, written.writes[2].clone());
            let torn = written.image(2, damage);
            assert_eq!(entries(&torn).unwrap(), 2, "{name}, {bytes} bytes");
            assert_corrupt(&written.image(3, damage), name);
        }
    }
}

#[test]
fn later_write_proves_the_fsync_if_the_mark_file_is_outdated() {
    let written = Written::new(&[(3_000, true), (2_000, true), (100, false)]);
    for (name, damage) in DAMAGES {
        if !matches!(name, "zeros to the end" | "short file") {
            let image = written.image(0, |wal| damage(wal, written.writes[1].clone()));
            assert_corrupt(&image, name);
        }
    }
}

#[test]
fn intact_write_behind_a_torn_one_is_dropped_too() {
    // The last write begins with a block, where RocksDB's reader would continue after zeros.
    let overhead = Written::new(&[(20_000, true)]).writes[0].len() - 20_000;
    // The length of the second value takes one byte less than that of the first.
    let second = 32 * 1024 - 20_000 - 2 * overhead + 1;
    let written = Written::new(&[(20_000, true), (second, false), (100, true)]);
    assert_eq!(written.writes[2].start, 32 * 1024);
    for (name, damage) in DAMAGES {
        let image = written.image(0, |wal| damage(wal, written.writes[1].clone()));
        assert_eq!(entries(&image).unwrap(), 1, "{name}");
    }
}

#[test]
fn intact_writes_are_kept_wherever_they_end_in_a_block() {
    let overhead = Written::new(&[(20_000, true)]).writes[0].len() - 20_000;
    for rest in [0, 1, 6, 7, 8] {
        let written = Written::new(&[(32 * 1024 - overhead - rest, true), (70_000, true)]);
        assert_eq!(written.writes[0].end, 32 * 1024 - rest);
        assert_eq!(entries(&written.image(0, |_| {})).unwrap(), 2);
    }
}

#[test]
fn batches_of_another_database_are_stale_data() {
    let other = Written::new(&[(100, true), (100, true), (100, true)]);
    let stale = fs::read(newest_wal(&other.dir)).unwrap();
    let image = Written::new(&[]).image(0, |wal| *wal = stale);
    assert_eq!(entries(&image).unwrap(), 0);
}

#[test]
fn marks_follow_the_log_into_its_next_file() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(&dir).unwrap();
    append(&db, 0, &[1; 5_000], true);
    let old_mark = fs::read(mark_file(&dir)).unwrap();
    db.db.flush().unwrap();
    append(&db, 1, &[1; 100], true);
    drop(db);
    let written = Written {
        marks: vec![old_mark, fs::read(mark_file(&dir)).unwrap()],
        writes: Vec::new(),
        dir,
    };
    assert_eq!(entries(&written.image(0, |_| {})).unwrap(), 2);
    assert_eq!(entries(&written.image(0, |wal| wal.fill(5))).unwrap(), 1);
    assert_corrupt(&written.image(1, |wal| wal.fill(0)), "zeros");

    fs::remove_file(newest_wal(&written.dir)).unwrap();
    let error = entries(&written.dir).unwrap_err();
    assert_eq!(error.fault(), Some(StorageFault::Damage), "{error}");
}

#[test]
fn release_without_marks_opens_the_log_and_its_writes_are_never_a_torn_tail() {
    let written = Written::new(&[(100, true), (100, true)]);
    let dir = &written.dir;
    let db = DB::open(&options(dir).log().unwrap(), dir.path().join("log")).unwrap();
    assert_eq!(db.full_iterator(rocksdb::IteratorMode::Start).count(), 2);
    db.put(log_entry(GROUP, 2), [1; 100]).unwrap();
    drop(db);

    let damaged = written.image(2, |wal| wal[50] ^= 1);
    let error = entries(&damaged).unwrap_err();
    assert_eq!(error.fault(), Some(StorageFault::Damage), "{error}");
    assert_eq!(entries(dir).unwrap(), 3);
}

//! The disk of a machine: files in memory, below the real RocksDB.
//!
//! A power cut keeps each file up to its last fsync, and a random part of the rest. Each sector of
//! that part can be torn, independently of the others. The names in a directory are always durable,
//! and so are bytes that are overwritten in place.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use oprc_system::{DiskUsage, Simulation};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _, SeedableRng as _, random, random_bool, random_range};
use tokio::time::sleep;

use crate::clock;

const TOTAL_BYTES: u64 = 100 << 30;
/// Half the reserve of a host on such a disk.
const LOW_BYTES: u64 = 1 << 30;
const SECTOR_BYTES: usize = 512;

/// The disk of the running process. The threads of RocksDB use it too: they only work while that
/// process waits for them.
static CURRENT: Mutex<Disk> = Mutex::new(Disk::Healthy);
/// The length of each file at its last fsync, by its inode.
static SYNCED: Mutex<BTreeMap<u64, u64>> = Mutex::new(BTreeMap::new());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disk {
    Healthy,
    /// Each fsync and other blocking work takes this long.
    Slow(Duration),
    /// Such work does not end.
    Stuck,
    /// The free space is below the reserve.
    Low,
    /// Writes fail with `ENOSPC`.
    Full,
}

impl Disk {
    /// Makes this the disk of all code during `run`.
    pub(crate) fn mount(self, run: impl FnOnce()) {
        *CURRENT.lock() = self;
        run();
        *CURRENT.lock() = Self::Healthy;
    }

    fn current() -> Self {
        *CURRENT.lock()
    }
}

/// The machine of the running process, as the product sees it.
pub(crate) struct CurrentMachine;

impl Simulation for CurrentMachine {
    fn uptime(&self) -> Duration {
        clock::uptime()
    }

    fn disk_usage(&self) -> DiskUsage {
        let free_bytes = match Disk::current() {
            Disk::Full => 0,
            Disk::Low => LOW_BYTES,
            _ => TOTAL_BYTES,
        };
        DiskUsage {
            total_bytes: TOTAL_BYTES,
            free_bytes,
        }
    }

    fn disk_delay(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(async {
            sleep(match Disk::current() {
                Disk::Slow(latency) => latency,
                _ => Duration::from_millis(random_range(0..6)),
            })
            .await;
            while Disk::current() == Disk::Stuck {
                sleep(Duration::from_millis(100)).await;
            }
        })
    }
}

pub(crate) fn rejects_writes() -> bool {
    Disk::current() == Disk::Full
}

pub(crate) fn record_sync(inode: u64, length: u64) {
    SYNCED.lock().insert(inode, length);
}

pub(crate) fn create_dir(path: &Path) {
    fs::DirBuilder::new().mode(0o700).create(path).unwrap();
}

/// Copies a data directory as the next process finds it. Without a power cut, unsynced data is
/// kept, and remains unsynced.
pub(crate) fn copy_after_crash(from: &Path, to: &Path, is_power_cut: bool) {
    // One seed for all files, because the sizes of RocksDB's own text logs differ between runs.
    let power_cut = is_power_cut.then(random::<u64>);
    copy(from, to, power_cut);
    if is_power_cut && random_bool(0.5) {
        add_interrupted_write(&to.join("log"));
    }
}

/// `power_cut` is the seed that decides what remains of unsynced data.
fn copy(from: &Path, to: &Path, power_cut: Option<u64>) {
    let status = from.symlink_metadata().unwrap();
    if status.is_symlink() {
        symlink(from.read_link().unwrap(), to).unwrap();
    } else if status.is_dir() {
        create_dir(to);
        for entry in entries(from) {
            copy(&entry, &to.join(entry.file_name().unwrap()), power_cut);
        }
    } else {
        let mut bytes = fs::read(from).unwrap();
        let synced = SYNCED.lock().remove(&status.ino()).unwrap_or(0);
        let mut durable = bytes.len().min(synced as usize);
        if let Some(seed) = power_cut {
            let mut rng = StdRng::seed_from_u64(seed);
            let kept_percent = rng.random_range(0..300_usize).clamp(100, 200) - 100;
            bytes.truncate(durable + (bytes.len() - durable) * kept_percent / 100);
            tear_sectors(&mut bytes, durable, &mut rng);
            durable = bytes.len();
        }
        store(to, &bytes, durable);
    }
}

fn store(path: &Path, bytes: &[u8], durable: usize) {
    fs::write(path, bytes).unwrap();
    record_sync(path.metadata().unwrap().ino(), durable as u64);
}

/// Extends the write-ahead log of a database by a torn write. A simulated write and its fsync are
/// one step, so no power cut falls between the two by itself.
fn add_interrupted_write(database: &Path) {
    let mut files = entries(database).into_iter();
    let Some(newest) = files.rfind(|path| path.extension() == Some("log".as_ref())) else {
        return;
    };
    let mut bytes = fs::read(&newest).unwrap();
    let start = bytes.len();
    // The host may have failed to open the database, and then writes nothing.
    if start > 0 {
        let mut rng = StdRng::seed_from_u64(random());
        bytes.resize(start + rng.random_range(1..40_000), b'x');
        tear_sectors(&mut bytes, start, &mut rng);
        store(&newest, &bytes, bytes.len());
    }
}

/// Replaces some sectors of `bytes[start..]` with what a disk has if their write has not ended.
fn tear_sectors(bytes: &mut [u8], mut start: usize, rng: &mut StdRng) {
    while start < bytes.len() {
        let end = bytes.len().min((start + 1).next_multiple_of(SECTOR_BYTES));
        match rng.random_range(0..8) {
            0 => bytes[start..end].fill(0),
            // Stale data of another file.
            1 => rng.fill_bytes(&mut bytes[start..end]),
            // Stale records with valid checksums.
            2 => bytes.copy_within(..end - start, start),
            // A partly written sector.
            3 => bytes[rng.random_range(start..end)..end].fill(0),
            _ => {}
        }
        start = end;
    }
}

/// Inverts a byte in the first record of a file: a table of the state, or the write-ahead log of
/// the Raft entries.
pub(crate) fn damage_file(data_dir: &Path) {
    let of_kind = |folder, kind: &'static str| {
        let files = entries(&data_dir.join(folder)).into_iter();
        files.filter(move |path| path.extension() == Some(kind.as_ref()))
    };
    let files: Vec<_> = of_kind("state", "sst")
        .chain(of_kind("log", "log"))
        .collect();
    let Some(file) = files.choose(&mut rand::rng()) else {
        return;
    };
    let mut bytes = fs::read(file).unwrap();
    if let Some(byte) = bytes.get_mut(random_range(8..20)) {
        *byte = !*byte;
    }
    fs::write(file, bytes).unwrap();
}

/// The entries of a directory by name; none if it does not exist.
fn entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

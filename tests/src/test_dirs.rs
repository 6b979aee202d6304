//! Ports and directories of servers under test. No other test run uses them, even while the test
//! has killed the server.
//!
//! A run reserves them with file locks. The system releases the locks however the run ends, and
//! other runs see them from any process namespace.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{LazyLock, Once};
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpSocket;

/// These ports are below the kernel's ephemeral range, so a port is still free when its server
/// restarts.
const PORT_FIRST: u16 = 12_000;
/// The number of ports in a block; a run has a block of its own.
const BLOCK_PORTS: u16 = 2_000;
/// The number of blocks.
const BLOCKS: u16 = 9;

/// A free loopback port that no other test run will use while this one runs.
///
/// # Panics
/// If there is none.
pub fn free_port() -> u16 {
    static BLOCK: LazyLock<(u16, File)> = LazyLock::new(own_block);
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = PORT_FIRST + BLOCK.0 * BLOCK_PORTS;
    loop {
        let offset = NEXT.fetch_add(1, Ordering::Relaxed);
        assert!(offset < BLOCK_PORTS, "no free port from {first} on");
        if bind_briefly((Ipv4Addr::LOCALHOST, first + offset).into()).is_ok() {
            return first + offset;
        }
    }
}

/// Fails if a server uses the address.
///
/// The TCP socket does not listen. A process that another thread is starting has a copy of it until
/// its `exec`, and a listening copy would keep the caller from binding the port.
fn bind_briefly(address: SocketAddr) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    UdpSocket::bind(address).map(drop)
}

/// Reserves a block of ports. Returns it with its lock.
fn own_block() -> (u16, File) {
    let locks = std::env::temp_dir().join("oprc-test-ports");
    fs::create_dir_all(&locks).expect("the temporary directory is writable");
    let begin = (std::process::id() % u32::from(BLOCKS)) as u16;
    for block in (0..BLOCKS).map(|n| (begin + n) % BLOCKS) {
        let path = locks.join(block.to_string());
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path);
        // a lock file of another user counts as locked
        if let Ok(file) = file
            && file.try_lock().is_ok()
        {
            return (block, file);
        }
    }
    panic!("{BLOCKS} test runs hold all ports; see {}", locks.display());
}

/// The directory of one server. Dropping it removes it.
pub(crate) struct Place {
    dir: TempDir,
    _lock: File,
}

impl Place {
    /// Creates a directory. The first call also removes those of finished runs, which cannot delete
    /// the directories of their shared servers.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub(crate) fn new() -> Self {
        static SWEPT: Once = Once::new();
        let all = all();
        SWEPT.call_once(|| sweep(&all));
        let dir = TempDir::with_prefix_in("server-", &all).expect("a directory can be made");
        let lock = File::open(dir.path()).and_then(|lock| lock.lock().map(|()| lock));
        Self {
            dir,
            _lock: lock.expect("a directory can be locked"),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }
}

/// In the build directory, because others may clean the system's temporary directory at any time.
fn all() -> PathBuf {
    let all = crate::binary::profile_dir().with_file_name("tmp");
    fs::create_dir_all(&all).expect("the target directory is writable");
    all
}

/// Newer directories are never removed, because their owners may not have locked them yet.
const YOUNG: Duration = Duration::from_mins(10);

fn sweep(all: &Path) {
    for entry in fs::read_dir(all).into_iter().flatten().flatten() {
        let age = entry
            .metadata()
            .and_then(|about| about.modified())
            .ok()
            .and_then(|at| at.elapsed().ok());
        let old = age.is_some_and(|age| age > YOUNG);
        let over = File::open(entry.path()).is_ok_and(|dir| dir.try_lock().is_ok());
        if old && over && entry.file_name().to_string_lossy().starts_with("server-") {
            // it belongs to another run or is gone already
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

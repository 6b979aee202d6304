//! The services of the operating system that a host uses beyond the standard library: clocks, disk
//! space, memory and blocking threads.
//!
//! The simulator in `tests/simulator` runs many hosts on one thread, and replaces these services
//! with a [`Simulation`].

mod address_space;
pub mod linux;
pub mod macos;

use std::path::Path;
use std::pin::Pin;
use std::sync::OnceLock;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::task::JoinHandle;

pub use crate::address_space::{Mapping, address_space_bytes};

static SIMULATION: OnceLock<&'static dyn Simulation> = OnceLock::new();

/// The simulated machine of the host whose task is running.
pub trait Simulation: Sync {
    /// See [`uptime`].
    fn uptime(&self) -> Duration;
    /// See [`disk_usage`].
    fn disk_usage(&self) -> DiskUsage;
    /// Ends when blocking work that begins now would end.
    fn disk_delay(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// Replaces the operating system for the rest of the process. Only the first call has an effect.
pub fn simulate(simulation: &'static dyn Simulation) {
    SIMULATION.get_or_init(|| simulation);
}

/// Whether this process is a simulator. If so, a host must not start threads, because their timing
/// would differ between runs.
pub fn is_simulated() -> bool {
    SIMULATION.get().is_some()
}

/// Runs `work` on a blocking thread, like [`tokio::task::spawn_blocking`]. A simulation runs it in
/// a task, after a delay.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let Some(simulation) = SIMULATION.get() else {
        return tokio::task::spawn_blocking(work);
    };
    let delay = simulation.disk_delay();
    tokio::spawn(async move {
        delay.await;
        work()
    })
}

/// The size of a file system and its free space.
#[derive(Debug, Clone, Copy)]
pub struct DiskUsage {
    pub total_bytes: u64,
    /// The space that an unprivileged process can use.
    pub free_bytes: u64,
}

/// Measures the file system of a directory. Returns `None` if it does not report its size.
pub fn disk_usage(dir: &Path) -> Option<DiskUsage> {
    if let Some(simulation) = SIMULATION.get() {
        return Some(simulation.disk_usage());
    }
    let disk = rustix::fs::statvfs(dir).ok()?;
    Some(DiskUsage {
        total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
    })
}

/// The time since the machine booted, including suspends. This clock is monotonic.
pub fn uptime() -> Duration {
    match SIMULATION.get() {
        Some(simulation) => simulation.uptime(),
        None => linux::uptime(),
    }
}

/// The time that the machine was suspended since it booted. The result is too large if the thread
/// is interrupted, but never too small.
pub fn suspended_time() -> Duration {
    if is_simulated() {
        return Duration::ZERO;
    }
    let awake = linux::awake_time();
    uptime().saturating_sub(awake)
}

/// The processor time of this thread since its start. Simulated code takes no time.
pub fn thread_time() -> Duration {
    if is_simulated() {
        return Duration::ZERO;
    }
    clock_gettime(ClockId::ThreadCPUTime)
        .try_into()
        .unwrap_or_default()
}

/// The number of processors that this process may use.
pub fn processors() -> usize {
    if is_simulated() {
        return 1;
    }
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// The memory of this machine, or the lowest limit of the control groups of this process. Returns
/// `None` if the system does not report it.
pub fn memory_bytes() -> Option<usize> {
    linux::memory_bytes().or_else(macos::memory_bytes)
}

/// The content of `/proc/stat`; see proc(5). Returns `None` if the system has no such file.
pub fn kernel_statistics() -> Option<String> {
    if is_simulated() {
        return None;
    }
    linux::kernel_statistics()
}

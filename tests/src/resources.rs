//! The resources that a process uses, from `/proc`.

use std::fs;

/// The current usage of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resources {
    /// Open files and sockets.
    pub files: usize,
    /// Threads.
    pub threads: usize,
    /// Memory that is resident, in KiB.
    pub resident_kib: usize,
    /// The most memory that has been resident, in KiB.
    pub peak_kib: usize,
    /// The part of the resident memory that no file backs: heaps and stacks.
    pub anonymous_kib: usize,
}

impl Resources {
    /// The usage of the process `pid`; `None` if `/proc` is missing or the process has ended.
    pub fn of(pid: u32) -> Option<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        let number = |name: &str| -> Option<usize> {
            let line = status.lines().find_map(|line| line.strip_prefix(name))?;
            line.split_whitespace().next()?.parse().ok()
        };
        let files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count();
        Some(Self {
            files,
            threads: number("Threads:")?,
            resident_kib: number("VmRSS:")?,
            peak_kib: number("VmHWM:")?,
            anonymous_kib: number("RssAnon:")?,
        })
    }
}

//! Divides the memory of a host: a third for calls, a third for tasks and compilers, and a third for the databases and all queues.
//! Tasks and compilers can each use all of their third. If the memory then runs out, the kernel ends the compiler first.
//!
//! The code of loaded components is mapped from files, so the kernel can reclaim it. It has a limit beside these parts.

use std::path::{Path, PathBuf};

use oprc_types::limits::{KIB, MIB};

/// The memory of a host on a system that does not tell its size.
const DEFAULT_BYTES: usize = 4_096 * MIB;
/// The memory in which a Python or JavaScript component compiles.
const COMPILER_BYTES_MIN: usize = 512 * MIB;
/// The limit of [`TotalMemory::resident_bytes`], which a host with 4 GiB reaches.
const RESIDENT_BYTES_MAX: usize = 4 * MIB;

/// The memory of a host, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct TotalMemory(usize);

impl TotalMemory {
    /// This many MiB, or else all that the machine and the control groups allow.
    pub fn new(mib: Option<u32>) -> Self {
        let bytes = mib.map(|mib| mib as usize * MIB);
        Self(bytes.or_else(machine_bytes).unwrap_or(DEFAULT_BYTES))
    }

    /// The bytes for the permits of turns, and again for those of tasks.
    pub(crate) fn call_bytes(self) -> usize {
        self.0 / 3
    }

    /// The MiB for all compilations together. A small host gives them up to half of its memory, so that it can compile a Python
    /// component. If the memory then runs out, the kernel ends the compiler first, and the deployment fails with `overloaded`.
    pub(crate) fn compiler_mib(self) -> u64 {
        (COMPILER_BYTES_MIN.clamp(self.0 / 3, self.0 / 2) / MIB) as u64
    }

    /// The changed bytes of a linear memory that are restored in place after a turn. An interpreter changes reference counts all over its
    /// heap. If it changes more than this, the rest of its memory is unmapped, and the next turn faults in each page that it touches.
    ///
    /// These bytes stay resident in each free slot, and no permit counts them. So a small host keeps fewer.
    pub(crate) fn resident_bytes(self) -> usize {
        RESIDENT_BYTES_MAX.min(self.0 / 1_024)
    }

    /// The bytes for loaded components.
    pub(crate) fn code_bytes(self) -> usize {
        self.0 / 4
    }
}

/// The memory of this machine, or the lowest limit of the control groups of this process. `None` without `/proc`.
fn machine_bytes() -> Option<usize> {
    let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = limit_files(&groups).into_iter().filter_map(|file| {
        // without a limit the file contains `max`
        let limit = std::fs::read_to_string(file).ok()?;
        limit.trim().parse::<usize>().ok()
    });
    limits.chain(physical_bytes()).min()
}

/// Returns the files that can have a memory limit for a process in these `groups`; see cgroups(7). The limits of all ancestors
/// apply too, and a container sees its own group as the root.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for (controller, root, name) in [
        ("::", "/sys/fs/cgroup", "memory.max"),
        (":memory:", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ] {
        let line = groups.lines().find_map(|line| line.split_once(controller));
        let group = line.map_or("", |(_, group)| group.trim_start_matches('/'));
        let ancestors = Path::new(group).ancestors();
        files.extend(ancestors.map(|group| Path::new(root).join(group).join(name)));
    }
    files
}

/// `MemTotal` of proc(5), in bytes.
fn physical_bytes() -> Option<usize> {
    let info = std::fs::read_to_string("/proc/meminfo").ok()?;
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: usize = value.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(KIB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_host_gives_its_compiler_more_than_a_third() {
        let compiler_mib = |mib| TotalMemory::new(Some(mib)).compiler_mib();
        assert_eq!([512, 1_024, 3_072].map(compiler_mib), [256, 512, 1_024]);
    }

    #[test]
    fn small_host_keeps_less_memory_in_a_free_slot() {
        let resident = |mib| TotalMemory::new(Some(mib)).resident_bytes();
        assert_eq!([1_024, 4_096, 8_192].map(resident), [MIB, 4 * MIB, 4 * MIB]);
    }

    #[test]
    fn machine_memory_is_read_from_proc() {
        assert!(machine_bytes().is_some_and(|bytes| bytes > 64 * MIB));
    }

    #[test]
    fn limits_of_the_own_control_group_and_its_ancestors_apply() {
        let expected = [
            "/sys/fs/cgroup/system.slice/oprc.service/memory.max",
            "/sys/fs/cgroup/system.slice/memory.max",
            "/sys/fs/cgroup/memory.max",
            "/sys/fs/cgroup/memory/pod/memory.limit_in_bytes",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes",
        ];
        let files = limit_files("4:memory:/pod\n0::/system.slice/oprc.service\n");
        assert_eq!(files, expected.map(PathBuf::from));
    }
}

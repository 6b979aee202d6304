//! Divides the memory of a host among guests, loaded components and compilers, after a reserve for everything else.
//!
//! `docs/guide/operating.md` adds up the reserve. Change both together, and the memory limit of the Helm chart too.

use std::path::{Path, PathBuf};

use oprc_types::limits::{KIB, MIB};

use crate::fairness::{FairPool, PoolSize, runtime_threads};

/// The reserve for all that has a fixed limit: the databases, stored calls, send queues and the free slots of the engines.
const RESERVE_BYTES: usize = 2_688 * MIB;
/// The further reserve for each runtime thread: the copies on it and on its two spare threads, and half of a large read.
const THREAD_RESERVE_BYTES: usize = 384 * MIB;
/// At least this much is usable, if the host has it. The reserve is for the worst case, and a small host would have nothing
/// left after it. This much is enough for a turn with the largest `memory_mib`.
const USABLE_BYTES_MIN: usize = 3_584 * MIB;
/// The usable memory if the size of the machine's memory is unknown.
const DEFAULT_USABLE_BYTES: usize = 4_096 * MIB;
/// Guests may use one part in this many of the usable memory.
const GUEST_DIVISOR: usize = 2;
/// One part in this many of that is for nested calls.
const NESTED_DIVISOR: usize = 8;
/// Loaded components may use one part in this many of the usable memory. The kernel can reclaim most of it.
const CODE_DIVISOR: usize = 4;
/// All compilations together may use one part in this many of the usable memory.
const COMPILER_DIVISOR: usize = 3;

/// Returns the bytes that loaded components may use on this machine.
pub(super) fn code_memory_bytes() -> usize {
    usable_bytes().unwrap_or(DEFAULT_USABLE_BYTES) / CODE_DIVISOR
}

/// Returns the MiB that all compilations together may use on this machine.
pub(super) fn compiler_memory_mib() -> u64 {
    usable_bytes().map_or(u64::MAX, |bytes| (bytes / COMPILER_DIVISOR / MIB) as u64)
}

/// Returns a pool with the bytes that guests may use on this machine. One class alone gets three quarters of it, and not half:
/// unlike places, memory cannot be added for the others.
pub(super) fn guest_memory() -> FairPool {
    let bytes = usable_bytes().unwrap_or(DEFAULT_USABLE_BYTES) / GUEST_DIVISOR;
    let nested = bytes / NESTED_DIVISOR;
    FairPool::with_size(PoolSize {
        shared: bytes - nested,
        factor: 3,
        nested,
    })
}

fn usable_bytes() -> Option<usize> {
    machine_bytes().map(|bytes| usable_of(bytes, runtime_threads()))
}

/// Returns the usable memory of a host. Its parts add up to 13/12, so it is only 7/8 of what the reserve leaves.
fn usable_of(machine_bytes: usize, threads: usize) -> usize {
    let left = machine_bytes.saturating_sub(reserve_of(threads));
    (left / 8 * 7).max(USABLE_BYTES_MIN).min(machine_bytes)
}

fn reserve_of(threads: usize) -> usize {
    RESERVE_BYTES + threads * THREAD_RESERVE_BYTES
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

    #[test]
    fn all_parts_fit_into_a_host_of_the_documented_size() {
        for threads in [1, 4, 64] {
            let smallest = (6_656 + 384 * threads) * MIB;
            for machine in [smallest, smallest + MIB, 100 * smallest] {
                let usable = usable_of(machine, threads);
                let parts = [GUEST_DIVISOR, CODE_DIVISOR, COMPILER_DIVISOR];
                let shared: usize = parts.iter().map(|divisor| usable / divisor).sum();
                assert!(shared + reserve_of(threads) <= machine, "{machine}");
            }
        }
    }

    #[test]
    fn small_host_keeps_usable_memory() {
        assert_eq!(usable_of(2_048 * MIB, 4), 2_048 * MIB);
        assert_eq!(usable_of(8_192 * MIB, 64), USABLE_BYTES_MIN);
        // the Helm chart
        assert_eq!(usable_of(8_192 * MIB, 4), USABLE_BYTES_MIN);
        assert_eq!(usable_of(8_320 * MIB, 4), USABLE_BYTES_MIN);
        assert!(usable_of(8_321 * MIB, 4) > USABLE_BYTES_MIN);
    }
}

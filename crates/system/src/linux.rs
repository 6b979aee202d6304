//! All that oprc needs of Linux beyond POSIX. Each function says what it does on other systems, and
//! in a sandbox without `/proc`.

use std::path::{Path, PathBuf};
use std::{fs, io};

pub(crate) use clocks::{awake_time, uptime};

/// A path that runs this process's program, also after another version has replaced its file.
/// `None` without `/proc`.
pub fn running_program() -> Option<PathBuf> {
    Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists())
}

/// Adds to the niceness of this thread. Does nothing on other systems, where that would change the
/// whole process.
pub fn lower_thread_priority(niceness: i32) -> io::Result<()> {
    if cfg!(target_os = "linux") {
        rustix::process::nice(niceness)?;
    }
    Ok(())
}

/// Makes this process the first one that the kernel kills if memory runs out. Does nothing without
/// `/proc`.
pub fn prefer_for_oom_kill() {
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
}

/// Makes the next read of a file go to the disk, unless it has unwritten changes. Does nothing on
/// other systems.
pub fn evict_from_page_cache(file: &fs::File) {
    #[cfg(target_os = "linux")]
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    #[cfg(not(target_os = "linux"))]
    let _ = file;
}

/// The value of `vm.overcommit_memory`: whether the kernel refuses allocations beyond a limit, even
/// if the memory is never used. `None` without `/proc`.
pub fn overcommit_policy() -> Option<String> {
    fs::read_to_string("/proc/sys/vm/overcommit_memory").ok()
}

/// The content of `/proc/stat`. `None` without `/proc`.
pub(crate) fn kernel_statistics() -> Option<String> {
    fs::read_to_string("/proc/stat").ok()
}

/// The memory of this machine, or the lowest limit of the control groups of this process. `None`
/// without `/proc`.
pub(crate) fn memory_bytes() -> Option<usize> {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = limit_files(&groups).into_iter().filter_map(|file| {
        // without a limit the file contains `max`
        let limit = fs::read_to_string(file).ok()?;
        limit.trim().parse::<usize>().ok()
    });
    limits.chain(physical_bytes()).min()
}

/// Returns the files that can have a memory limit for a process in these `groups`; see cgroups(7).
/// The limits of all ancestors apply too, and a container sees its own group as the root.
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

/// Whether a control group of this process, of version 2, has less than a sixteenth of its memory
/// limit left. The kernel kills all processes of such a group together if `memory.oom.group` is
/// set, as Kubernetes does for each container. `false` without a limit, and on other systems.
pub fn is_group_memory_short() -> bool {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let files = limit_files(&groups);
    let mut folders = files.iter().filter_map(|file| file.parent());
    folders.any(|group| {
        is_memory_short(|name| fs::read_to_string(group.join(name)).ok()) == Some(true)
    })
}

/// `read` returns a file of the group. `None` unless the group has version 2 and a memory limit.
/// The page cache counts as free, because the kernel reclaims it before it kills a process.
fn is_memory_short(read: impl Fn(&str) -> Option<String>) -> Option<bool> {
    let limit: u64 = read("memory.max")?.trim().parse().ok()?;
    let current: u64 = read("memory.current")?.trim().parse().ok()?;
    let statistics = read("memory.stat")?;
    let entries = statistics.lines().filter_map(|line| line.split_once(' '));
    let reclaimable: u64 = entries
        .filter(|(key, _)| matches!(*key, "active_file" | "inactive_file" | "slab_reclaimable"))
        .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
        .sum();
    Some(current.saturating_sub(reclaimable) > limit - limit / 16)
}

/// `MemTotal` of proc(5), in bytes.
fn physical_bytes() -> Option<usize> {
    let info = fs::read_to_string("/proc/meminfo").ok()?;
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: usize = value.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1024)
}

#[cfg(target_os = "linux")]
mod clocks {
    use std::time::Duration;

    use rustix::time::{ClockId, clock_gettime};

    /// A monotonic clock that runs during a suspend.
    pub(crate) fn uptime() -> Duration {
        clock_gettime(ClockId::Boottime)
            .try_into()
            .unwrap_or_default()
    }

    /// A monotonic clock that stops during a suspend.
    pub(crate) fn awake_time() -> Duration {
        clock_gettime(ClockId::Monotonic)
            .try_into()
            .unwrap_or_default()
    }
}

/// On macOS, `CLOCK_MONOTONIC` runs during a suspend, and the clock of `Instant` stops. Leases rely
/// on the first one: check it for any further system.
#[cfg(not(target_os = "linux"))]
mod clocks {
    use std::sync::LazyLock;
    use std::time::{Duration, Instant};

    use rustix::time::{ClockId, clock_gettime};

    pub(crate) fn uptime() -> Duration {
        clock_gettime(ClockId::Monotonic)
            .try_into()
            .unwrap_or_default()
    }

    /// Counts all time before its first call as awake.
    pub(crate) fn awake_time() -> Duration {
        static FIRST_CALL: LazyLock<(Duration, Instant)> =
            LazyLock::new(|| (uptime(), Instant::now()));
        let (uptime, instant) = *FIRST_CALL;
        uptime + instant.elapsed()
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn machine_memory_is_read_from_proc() {
        assert!(memory_bytes().is_some_and(|bytes| bytes > 64 << 20));
    }

    #[test]
    fn memory_of_a_group_is_short_only_if_the_kernel_cannot_reclaim_enough() {
        for (limit, statistics, expected) in [
            ("1600\n", "anon 1590\nactive_file 0\n", Some(true)),
            (
                "1600\n",
                "file 900\nshmem 900\ninactive_file 0\n",
                Some(true),
            ),
            ("1600\n", "inactive_file 50\nactive_file 50\n", Some(false)),
            ("3200\n", "anon 1590\n", Some(false)),
            ("max\n", "anon 1590\n", None),
        ] {
            let read = |name: &str| match name {
                "memory.max" => Some(limit.to_owned()),
                "memory.current" => Some("1590\n".to_owned()),
                "memory.stat" => Some(statistics.to_owned()),
                _ => None,
            };
            assert_eq!(is_memory_short(read), expected, "{limit}{statistics}");
        }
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

//! The processor time that measured processes have used, from `/proc/PID/stat` of Linux; see
//! proc(5).

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

/// The unit of the times in `/proc`.
const TICK_MS: u64 = 10;
/// Readings that can disagree about the running processes before the time counts as unknown.
const READINGS_MAX: usize = 100;

#[derive(Debug, PartialEq, Eq)]
struct Process {
    parent: u32,
    /// Its time in user and kernel mode, and that of its children that have exited.
    ticks: u64,
}

/// The time that these processes and their descendants have used. `None` if there are none, or one
/// does not exist.
pub(super) fn of(pids: &[u32]) -> Option<Duration> {
    if pids.is_empty() {
        return None;
    }
    // If a child exits during a reading, its time may be counted neither for it nor for its parent.
    // Postgres has a child for each connection.
    let mut earlier = family(pids, running()?)?;
    for _ in 0..READINGS_MAX {
        let ticks = family(pids, running()?)?;
        if ticks.keys().eq(earlier.keys()) {
            return Some(Duration::from_millis(ticks.values().sum::<u64>() * TICK_MS));
        }
        earlier = ticks;
    }
    None
}

/// The time that this process has used.
pub(super) fn own() -> Option<Duration> {
    let process = parse(&fs::read_to_string("/proc/self/stat").ok()?)?;
    Some(Duration::from_millis(process.ticks * TICK_MS))
}

/// The ticks of these processes and of their descendants.
fn family(pids: &[u32], mut all: BTreeMap<u32, Process>) -> Option<BTreeMap<u32, u64>> {
    if !pids.iter().all(|pid| all.contains_key(pid)) {
        return None;
    }
    let mut ticks = BTreeMap::new();
    let mut waiting = pids.to_vec();
    while let Some(pid) = waiting.pop() {
        ticks.extend(all.remove(&pid).map(|process| (pid, process.ticks)));
        let children = all.iter().filter(|(_, process)| process.parent == pid);
        waiting.extend(children.map(|(child, _)| child));
    }
    Some(ticks)
}

fn running() -> Option<BTreeMap<u32, Process>> {
    let processes = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        Some((pid, parse(&stat)?))
    });
    Some(processes.collect())
}

fn parse(stat: &str) -> Option<Process> {
    // The name of the program can contain spaces and parentheses.
    let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    // utime, stime, cutime and cstime
    let times = fields.get(11..15)?.iter();
    let ticks: Option<u64> = times.map(|time| time.parse::<u64>().ok()).sum();
    Some(Process {
        parent: fields[1].parse().ok()?,
        ticks: ticks?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_gives_the_parent_and_four_times() {
        let stat = "7 (a) b) S 3 7 7 0 -1 4194560 500 600 0 0 1 20 300 4000 20 0 9 0";
        let process = Process {
            parent: 3,
            ticks: 4_321,
        };
        assert_eq!(parse(stat), Some(process));
    }

    #[test]
    fn family_has_all_descendants_and_no_others() {
        let all = || {
            let parents = [(1, 0), (5, 1), (6, 1), (7, 5), (2, 7)];
            BTreeMap::from(parents.map(|(pid, parent)| (pid, Process { parent, ticks: 9 })))
        };
        let expected = BTreeMap::from([(2, 9), (5, 9), (7, 9)]);
        assert_eq!(family(&[5, 7], all()), Some(expected));
        assert_eq!(family(&[5, 8], all()), None);
    }
}

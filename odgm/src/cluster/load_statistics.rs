//! The load of the last minute: commits of each partition, and processor time of each host's machine.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::time::Duration;

use oprc_telemetry::metrics::Counter;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Interval of the samples.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Samples that are compared. The first and the last of them are a minute apart.
const SAMPLES_MAX: usize = 7;
/// The load of a host that is silent for this long is unknown.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The last samples of a counter, the oldest first.
#[derive(Debug)]
struct Samples<T>(VecDeque<T>);

impl<T> Default for Samples<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Copy> Samples<T> {
    fn push(&mut self, sample: T) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(sample);
    }

    /// The oldest and the newest sample.
    fn ends(&self) -> Option<(T, T)> {
        Some((*self.0.front()?, *self.0.back()?))
    }
}

/// Counts the commits of one partition.
#[derive(Debug, Default)]
pub(crate) struct CommitRate {
    total: Counter,
    samples: Mutex<Samples<(Instant, u64)>>,
}

impl CommitRate {
    pub(crate) fn add(&self, commits: u64) {
        self.total.add(commits);
    }

    /// Takes a sample. To be called once in each [`SAMPLE_INTERVAL`].
    pub(crate) fn sample(&self, now: Instant) {
        self.samples.lock().push((now, self.total.get()));
    }

    /// The commits of the last minute; 0 until there are two samples. A shorter time is extrapolated.
    pub(crate) fn per_minute(&self) -> u64 {
        let Some((first, last)) = self.samples.lock().ends() else {
            return 0;
        };
        let elapsed_ms = (last.0 - first.0).as_millis() as u64;
        ((last.1 - first.1) * 60_000)
            .checked_div(elapsed_ms)
            .unwrap_or(0)
    }
}

/// Processor time of the last minute, in percent of that of all processors of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProcessorLoad {
    /// Used by all processes.
    pub(crate) machine_percent: u32,
    /// Used by this one.
    pub(crate) process_percent: u32,
}

/// Measures the processor time of this machine.
#[derive(Debug, Default)]
pub(crate) struct ProcessorMonitor(Samples<ProcessorTimes>);

impl ProcessorMonitor {
    /// Takes a sample, and returns the load of the last minute. To be called once in each [`SAMPLE_INTERVAL`]. `None` for
    /// the first sample, or if the system does not report processor times.
    pub(crate) fn sample(&mut self) -> Option<ProcessorLoad> {
        self.0.push(ProcessorTimes::read()?);
        let (first, last) = self.0.ends()?;
        last.load_since(first)
    }
}

/// Processor times, in ticks of the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ProcessorTimes {
    /// Of all processors since the machine has booted.
    total: u64,
    /// The part of `total` without work.
    idle: u64,
    /// Used by this process.
    process: u64,
}

impl ProcessorTimes {
    fn read() -> Option<Self> {
        let machine = fs::read_to_string("/proc/stat").ok()?;
        let process = fs::read_to_string("/proc/self/stat").ok()?;
        Self::parse(&machine, &process)
    }

    /// Parses `/proc/stat` and `/proc/self/stat`; see proc(5).
    fn parse(machine: &str, process: &str) -> Option<Self> {
        let numbers = |text: &str, skipped: usize, count: usize| {
            let fields = text.split_whitespace().skip(skipped).take(count);
            fields
                .map(|field| field.parse::<u64>().ok())
                .collect::<Option<Vec<_>>>()
        };
        // user, nice, system, idle, iowait, irq, softirq, steal; the two fields for guests are part of user and nice
        let times = numbers(machine.strip_prefix("cpu ")?, 0, 8)?;
        // The name of the program is in parentheses and can contain any character. utime and stime are fields 14 and 15.
        let own = numbers(process.rsplit_once(')')?.1, 11, 2)?;
        let idle = times.get(3)? + times.get(4)?;
        Some(Self {
            total: times.iter().sum(),
            idle,
            process: own.iter().sum(),
        })
    }

    fn load_since(self, first: Self) -> Option<ProcessorLoad> {
        let total = self.total.saturating_sub(first.total);
        // iowait can decrease
        let idle = self.idle.saturating_sub(first.idle).min(total);
        let percent = |time: u64| Some((time * 100).checked_div(total)?.min(100) as u32);
        Some(ProcessorLoad {
            machine_percent: percent(total - idle)?,
            process_percent: percent(self.process.saturating_sub(first.process))?,
        })
    }
}

/// The processor load of the machines of all hosts, in percent. Hosts on one machine report the same.
#[derive(Debug, Default)]
pub(crate) struct MachineLoads {
    own: Mutex<Option<u32>>,
    others: Mutex<BTreeMap<u64, (Instant, u32)>>,
}

impl MachineLoads {
    pub(crate) fn set_own(&self, percent: Option<u32>) {
        *self.own.lock() = percent;
    }

    /// The load of this host's machine; `None` if it is unknown.
    pub(crate) fn own(&self) -> Option<u32> {
        *self.own.lock()
    }

    /// Records the load that a host has reported.
    pub(crate) fn record(&self, node: u64, percent: Option<u32>, now: Instant) {
        let mut others = self.others.lock();
        if let Some(percent) = percent {
            others.insert(node, (now, percent));
        } else {
            others.remove(&node);
        }
    }

    /// The load that each host has reported lately.
    pub(crate) fn reported(&self, now: Instant) -> BTreeMap<u64, u32> {
        let mut others = self.others.lock();
        others.retain(|_, (at, _)| now.saturating_duration_since(*at) <= SILENCE_MAX);
        others
            .iter()
            .map(|(node, (_, percent))| (*node, *percent))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_counted_over_the_last_minute() {
        let start = Instant::now();
        let rate = CommitRate::default();
        assert_eq!(rate.per_minute(), 0);
        rate.add(1_000); // before the first sample
        let mut rates = Vec::new();
        for (nth, commits) in [0, 20, 0, 0, 0, 0, 0, 30].into_iter().enumerate() {
            rate.add(commits);
            rate.sample(start + SAMPLE_INTERVAL * nth as u32);
            rates.push(rate.per_minute());
        }
        assert_eq!(rates, [0, 120, 60, 40, 30, 24, 20, 30]);
    }

    #[test]
    fn processor_times_are_parsed() {
        let machine = "cpu  10 20 30 400 50 6 7 8 9 9\ncpu0 1 2 3 4 5 6 7 8 9 9\n";
        let process = "7 (a) b (c) S 1 7 7 0 -1 4194560 1 2 3 4 70 30 5 5 20 0 9 0 1";
        let times = ProcessorTimes {
            total: 531,
            idle: 450,
            process: 100,
        };
        assert_eq!(ProcessorTimes::parse(machine, process), Some(times));
        for (machine, process) in [
            ("", process),
            ("cpu  1 2 3", process),
            ("cpu  1 2 3 x 5", process),
            (machine, "7 a S"),
        ] {
            assert_eq!(
                ProcessorTimes::parse(machine, process),
                None,
                "{machine:?} {process:?}"
            );
        }
    }

    #[test]
    fn load_is_a_share_of_all_processors() {
        let first = ProcessorTimes {
            total: 1_000,
            idle: 500,
            process: 100,
        };
        let last = ProcessorTimes {
            total: 1_400,
            idle: 600,
            process: 300,
        };
        let load = ProcessorLoad {
            machine_percent: 75,
            process_percent: 50,
        };
        assert_eq!(last.load_since(first), Some(load));
        assert_eq!(first.load_since(first), None);
    }

    #[test]
    fn this_machine_reports_processor_times() {
        assert!(ProcessorTimes::read().is_some_and(|times| times.idle <= times.total));
    }

    #[test]
    fn load_of_a_silent_host_is_unknown() {
        let start = Instant::now();
        let loads = MachineLoads::default();
        loads.record(1, Some(40), start);
        loads.record(2, Some(50), start + SILENCE_MAX);
        loads.record(3, Some(60), start + SILENCE_MAX);
        loads.record(3, None, start + SILENCE_MAX);
        assert_eq!(
            loads.reported(start + SILENCE_MAX),
            BTreeMap::from([(1, 40), (2, 50)])
        );
        let later = start + SILENCE_MAX + Duration::from_millis(1);
        assert_eq!(loads.reported(later), BTreeMap::from([(2, 50)]));
    }
}

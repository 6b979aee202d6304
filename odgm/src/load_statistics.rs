//! The load of this host: commits and processor time of the last minute for the status, and the
//! work of calls in each partition for the split by load.

use std::collections::VecDeque;
use std::time::Duration;

use oprc_telemetry::metrics::Counter;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Interval of the samples.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Samples that are compared. The first and the last of them are a minute apart.
const SAMPLES_MAX: usize = 7;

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

    /// The commits of the last minute; 0 until there are two samples. A shorter time is
    /// extrapolated.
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

/// The calls and reads of the objects of one partition that have succeeded.
#[derive(Debug, Default, Clone, Copy)]
pub struct CallWork {
    /// Their number.
    pub runs: u32,
    /// What their guests have used together.
    pub processor_time: Duration,
    /// How many of them were turns. The others have only read.
    pub turns: u32,
    /// The time of those from their arrival to their commit, together.
    pub turn_time: Duration,
    /// The commits that were submitted together with a commit to another partition of the group.
    /// If a split separates the partitions, such a transaction needs a two-phase commit.
    pub cross_partition_commits: u32,
}

impl CallWork {
    pub(crate) fn add(&mut self, other: Self) {
        self.runs = self.runs.saturating_add(other.runs);
        self.processor_time += other.processor_time;
        self.turns = self.turns.saturating_add(other.turns);
        self.turn_time += other.turn_time;
        self.cross_partition_commits = self
            .cross_partition_commits
            .saturating_add(other.cross_partition_commits);
    }
}

/// Measures the processor time of this machine.
#[derive(Debug, Default)]
pub(crate) struct ProcessorMonitor(Mutex<Samples<ProcessorTimes>>);

impl ProcessorMonitor {
    /// Takes a sample. To be called once in each [`SAMPLE_INTERVAL`].
    pub(crate) fn sample(&self) {
        let text = oprc_system::kernel_statistics().unwrap_or_default();
        if let Some(times) = ProcessorTimes::parse(&text) {
            self.0.lock().push(times);
        }
    }

    /// What all processes have used in the last minute, in percent of all processors. `None` until
    /// there are two samples, or if the system does not report processor times.
    pub(crate) fn percent(&self) -> Option<u32> {
        let (first, last) = self.0.lock().ends()?;
        let total = last.total.saturating_sub(first.total);
        // iowait can decrease
        let idle = last.idle.saturating_sub(first.idle).min(total);
        Some(((total - idle) * 100).checked_div(total)? as u32)
    }
}

/// Processor times, in ticks of the kernel.
#[derive(Debug, Clone, Copy)]
struct ProcessorTimes {
    /// Of all processors since the machine has booted.
    total: u64,
    /// The part of `total` without work.
    idle: u64,
}

impl ProcessorTimes {
    /// Parses `/proc/stat`; see proc(5).
    fn parse(text: &str) -> Option<Self> {
        // user, nice, system, idle, iowait, irq, softirq, steal; the two fields for guests are part
        // of user and nice
        let fields = text.strip_prefix("cpu ")?.split_whitespace().take(8);
        let times: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
        Some(Self {
            total: times.iter().sum(),
            idle: times.get(3)? + times.get(4)?,
        })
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
    fn load_is_a_share_of_all_processors() {
        let monitor = ProcessorMonitor::default();
        for text in [
            "cpu  10 20 30 400 50 6 7 8 9 9\n",
            "cpu  210 20 130 490 60 6 7 8 99 9\n",
        ] {
            assert_eq!(monitor.percent(), None);
            monitor.0.lock().push(ProcessorTimes::parse(text).unwrap());
        }
        assert_eq!(monitor.percent(), Some(75));
        for text in ["", "cpu  1 2 3", "cpu  1 2 3 x 5"] {
            assert!(ProcessorTimes::parse(text).is_none(), "{text:?}");
        }
    }

    #[test]
    fn this_machine_reports_processor_times() {
        let monitor = ProcessorMonitor::default();
        monitor.sample();
        assert!(monitor.0.lock().ends().is_some());
    }
}

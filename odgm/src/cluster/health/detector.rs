//! Derives conditions from regular samples of the disk and the links.
//!
//! A disk or a link is compared with those of the other hosts. If all are slow, the cluster is
//! busy, and another leader would not help. Rounds are counted instead of time, so that a pause of
//! the process is not taken for a fault.

use std::collections::VecDeque;
use std::time::Duration;

use oprc_types::limits::MIB_U64;
use oprc_types::wire::{ConditionKind, Health};

use crate::partition::admission::AVAILABLE_SPACE_FACTOR;
use crate::raft::HealthReport;

/// Interval of the samples.
pub(super) const ROUND: Duration = Duration::from_millis(250);
/// Samples of the age of reads and writes that are kept.
const WINDOW_ROUNDS: usize = 16;
/// A disk is slow if most samples have an operation of this age,
const SLOW: Duration = Duration::from_millis(200);
/// and stuck if an operation has this age,
const STUCK: Duration = Duration::from_millis(1_500);
/// provided that the highest age on most other hosts is lower by this factor.
const SLOWER_FACTOR: u32 = 4;
/// With an operation of this age, a disk is stuck whatever other hosts report.
const STUCK_ANYWAY: Duration = Duration::from_secs(20);
/// Other hosts have clearly more space if they have twice as much, and this in addition.
const MORE_SPACE_BYTES: u64 = 64 * MIB_U64;
/// The links of a host are slow if their round trip exceeds this, while that of most other hosts
/// does not,
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(300);
/// in this many rounds in a row.
const SLOW_LINK_ROUNDS: u32 = 3;
/// Rounds for which a host stays degraded after the last symptom, so that leaderships do not move
/// back and forth.
const RECOVERY_ROUNDS: u32 = 40;
/// Rounds without a majority after which the host is isolated. A host that starts or resumes needs
/// some to exchange heartbeats.
const ISOLATED_ROUNDS: u32 = 8;

/// The measurements of one round.
#[derive(Default)]
pub(super) struct Sample {
    /// Of the oldest unfinished write to the log or the state, or of the read that probes the disk.
    pub(super) io_age: Duration,
    /// Free disk space above the reserve.
    pub(super) available_bytes: u64,
    pub(super) largest_class_bytes: u64,
    pub(super) is_isolated: bool,
    /// See [`HealthReport::round_trip_ms`].
    pub(super) round_trip: Duration,
    /// The reports of the hosts to compare with.
    pub(super) peers: Vec<HealthReport>,
}

impl Sample {
    fn most_peers(&self, holds: impl Fn(&HealthReport) -> bool) -> bool {
        self.peers.iter().filter(|peer| holds(peer)).count() > self.peers.len() / 2
    }

    fn is_unusual(&self, age: Duration) -> bool {
        self.most_peers(|peer| Duration::from_millis(peer.io_age_ms) < age / SLOWER_FACTOR)
    }

    fn has_slow_links(&self) -> bool {
        self.round_trip > SLOW_ROUND_TRIP
            && self.most_peers(|peer| Duration::from_millis(peer.round_trip_ms) <= SLOW_ROUND_TRIP)
    }

    /// Whether this host as leader would soon refuse writes of a class that other leaders would
    /// accept.
    fn limits_class(&self) -> bool {
        let available = self.available_bytes;
        self.largest_class_bytes / (AVAILABLE_SPACE_FACTOR - 1) > available
            && self.most_peers(|peer| {
                peer.available_bytes.saturating_sub(MORE_SPACE_BYTES) / 2 > available
            })
    }
}

/// What is remembered of earlier samples.
#[derive(Default)]
pub(super) struct Detector {
    /// The newest is first.
    io_ages: VecDeque<Duration>,
    is_stuck: bool,
    slow_rounds_left: u32,
    limiting_rounds_left: u32,
    isolated_rounds: u32,
    slow_link_rounds: u32,
    slow_link_rounds_left: u32,
}

impl Detector {
    /// Adds a sample, and returns the conditions that hold now.
    pub(super) fn next(&mut self, sample: &Sample) -> Health {
        let previous = self.io_ages.front().copied().unwrap_or_default();
        let age = sample.io_age.min(previous + ROUND);
        self.io_ages.push_front(age);
        self.io_ages.resize(WINDOW_ROUNDS, Duration::ZERO);
        let mut ages = Vec::from(self.io_ages.clone());
        let median = *ages.select_nth_unstable(WINDOW_ROUNDS / 2).1;
        // A stuck disk stays so until its operation ends, even if other disks begin to hang too.
        self.is_stuck =
            age >= STUCK_ANYWAY || (age >= STUCK && (self.is_stuck || sample.is_unusual(age)));
        let is_slow = self.is_stuck || (median >= SLOW && sample.is_unusual(median));
        let is_slow = prolong(&mut self.slow_rounds_left, is_slow);

        let mut health = Health::default();
        if self.is_stuck {
            let detail = format!(
                "a read or write of its disk has not ended for {} s",
                age.as_secs()
            );
            health.add(ConditionKind::DiskStuck, None, detail);
        } else if is_slow {
            let detail = "its disk has been unusually slow";
            health.add(ConditionKind::DiskSlow, None, detail);
        }
        // Without any space the disk is full, which is a condition of its own.
        if sample.available_bytes > 0
            && prolong(&mut self.limiting_rounds_left, sample.limits_class())
        {
            let detail = "its disk has too little space for its largest class to grow";
            health.add(ConditionKind::DiskLimitsClass, None, detail);
        }
        let are_slow =
            count(&mut self.slow_link_rounds, sample.has_slow_links()) >= SLOW_LINK_ROUNDS;
        if prolong(&mut self.slow_link_rounds_left, are_slow) {
            let detail = "its messages to most other hosts have been unusually slow";
            health.add(ConditionKind::LinksSlow, None, detail);
        }
        if count(&mut self.isolated_rounds, sample.is_isolated) >= ISOLATED_ROUNDS {
            let detail = "it cannot exchange messages with a majority of the hosts";
            health.add(ConditionKind::Isolated, None, detail);
        }
        health
    }

    /// The highest age of a read or write in the recent samples.
    pub(super) fn highest_age(&self) -> Duration {
        self.io_ages.iter().copied().max().unwrap_or_default()
    }

    /// Whether an idle host should make a synced write, because the disk of some host is in doubt.
    /// An idle disk would look fast, both in the comparison and after a slow host has lost its
    /// work.
    pub(super) fn needs_probe(&self, sample: &Sample) -> bool {
        let is_slow = |peer: &HealthReport| Duration::from_millis(peer.io_age_ms) >= SLOW;
        sample.available_bytes > 0
            && (self.slow_rounds_left > 0 || sample.peers.iter().any(is_slow))
    }
}

/// Counts the rounds in a row that have had a symptom.
fn count(rounds: &mut u32, has_symptom: bool) -> u32 {
    *rounds = if has_symptom {
        rounds.saturating_add(1)
    } else {
        0
    };
    *rounds
}

/// Whether there was a symptom in this round or in the last [`RECOVERY_ROUNDS`].
fn prolong(rounds_left: &mut u32, has_symptom: bool) -> bool {
    *rounds_left = if has_symptom {
        RECOVERY_ROUNDS
    } else {
        rounds_left.saturating_sub(1)
    };
    *rounds_left > 0
}

#[cfg(test)]
mod tests {
    use oprc_types::wire::HealthCondition;

    use super::ConditionKind::{DiskLimitsClass, DiskSlow, DiskStuck};
    use super::*;

    fn sample(own_ms: u64, others_ms: u64) -> Sample {
        let peer = HealthReport {
            io_age_ms: others_ms,
            available_bytes: 1_000 * MIB_U64,
            ..HealthReport::default()
        };
        Sample {
            io_age: Duration::from_millis(own_ms),
            peers: vec![peer; 2],
            ..Sample::default()
        }
    }

    fn after(detector: &mut Detector, rounds: u32, sample: &Sample) -> Vec<ConditionKind> {
        let health = (0..rounds).fold(Health::default(), |_, _| detector.next(sample));
        health
            .conditions
            .iter()
            .map(HealthCondition::kind)
            .collect()
    }

    #[test]
    fn disk_is_judged_by_comparison_unless_it_hangs_for_long() {
        let kinds = |own, others| after(&mut Detector::default(), 100, &sample(own, others));
        assert_eq!(kinds(100, 0), []);
        assert_eq!(kinds(300, 5), [DiskSlow]);
        assert_eq!(kinds(5_000, 5), [DiskStuck]);
        assert_eq!(kinds(5_000, 2_000), []);
        assert_eq!(kinds(30_000, 30_000), [DiskStuck]);
    }

    #[test]
    fn disk_stays_stuck_when_others_hang_too() {
        let detector = &mut Detector::default();
        assert_eq!(after(detector, 8, &sample(2_000, 0)), [DiskStuck]);
        assert_eq!(after(detector, 8, &sample(4_000, 2_000)), [DiskStuck]);
    }

    #[test]
    fn links_are_slow_if_they_stay_slower_than_those_of_other_hosts() {
        let kinds = |rounds, own_ms, round_trip_ms| {
            let sample = Sample {
                round_trip: Duration::from_millis(own_ms),
                peers: vec![
                    HealthReport {
                        round_trip_ms,
                        ..HealthReport::default()
                    };
                    2
                ],
                ..Sample::default()
            };
            after(&mut Detector::default(), rounds, &sample)
        };
        assert_eq!(kinds(SLOW_LINK_ROUNDS, 400, 1), [ConditionKind::LinksSlow]);
        assert_eq!(kinds(SLOW_LINK_ROUNDS - 1, 400, 1), []);
        assert_eq!(kinds(100, 200, 1), []);
        assert_eq!(kinds(100, 400, 400), []);
    }

    #[test]
    fn pause_of_the_process_is_no_fault_and_recovery_takes_a_while() {
        let detector = &mut Detector::default();
        assert_eq!(after(detector, 1, &sample(60_000, 0)), []);
        assert_eq!(after(detector, 5, &sample(60_000, 0)), [DiskStuck]);
        assert_eq!(
            after(detector, RECOVERY_ROUNDS - 1, &sample(0, 0)),
            [DiskSlow]
        );
        assert_eq!(after(detector, 1, &sample(0, 0)), []);
    }

    #[test]
    fn space_for_a_class_is_a_condition_only_if_other_hosts_have_more() {
        let kinds = |class_mib, available_mib| {
            let sample = Sample {
                largest_class_bytes: class_mib * MIB_U64,
                available_bytes: available_mib * MIB_U64,
                ..sample(0, 0)
            };
            after(&mut Detector::default(), 1, &sample)
        };
        assert_eq!(kinds(400, 100), [DiskLimitsClass]);
        assert_eq!(kinds(100, 100), []);
        assert_eq!(kinds(4_000, 900), []);
    }
}

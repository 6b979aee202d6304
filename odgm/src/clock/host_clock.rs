//! The clock of this host, corrected by those of the other hosts.
//!
//! Hosts send the time of their system clock with their heartbeats. If more than half of at least
//! three clocks agree, that is the time, and a host whose clock differs from it leads no group.
//! With fewer hosts there is no majority: then this host trusts its own clock, but follows a step
//! of it only after a minute. Between steps, time passes as fast as on `CLOCK_BOOTTIME`, which
//! cannot be set and also counts suspends. A forward step that no majority confirms may be wrong,
//! so stored outcomes do not age by it: see [`HostClock::unconfirmed_ms`].
//!
//! Among the clocks that agree, every host follows the latest one (Lamport, "Time, Clocks, and the
//! Ordering of Events in a Distributed System", 1978). A host underestimates that clock only by the
//! transit time of the fastest heartbeat, and an effect cannot travel faster between two hosts. So
//! an effect gets no earlier time than its cause, and the time of a message can be compared with
//! the time of an erasure on another host.
//!
//! All times are in milliseconds. A clock is represented by the time that it showed when this
//! machine booted: this does not change as time passes, so clocks that were read at different
//! moments can be compared.

use std::collections::{BTreeMap, VecDeque};

use oprc_types::clock;
use oprc_types::limits::IDEMPOTENCY_RETENTION_HOURS;
use parking_lot::Mutex;

/// Clocks that differ by at most this agree.
const DIFFERENCE_MAX_MS: i64 = 5_000;
/// A clock is considered wrong after it has differed from the majority for this time. Delayed
/// heartbeats make a right clock look wrong for a moment.
const WRONG_AFTER_MS: i64 = 3_000;
/// Without a majority, a step of the system clock is followed after this time.
const STEP_AFTER_MS: i64 = 60_000;
/// A forward step stays unconfirmed for this time, after which all earlier outcomes may expire.
const UNCONFIRMED_FOR_MS: i64 = IDEMPOTENCY_RETENTION_HOURS.cap.cast_signed() * 3_600_000;
/// A host without a heartbeat for this long has no say.
const READING_AGE_MAX_MS: i64 = 3_000;
/// The latest time of another clock, at the end of the year 9999. A later one is wrong anyway, and
/// differences to it could leave the range of the numbers.
const SYSTEM_MS_MAX: u64 = 253_402_300_799_999;
/// Heartbeats of a host that are compared. The one with the shortest way shows the host's clock
/// best.
const READINGS_MAX: usize = 8;

/// The clock of this host.
pub(crate) struct HostClock(Mutex<ClockState>);

/// A moment on two clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct HostTime {
    /// The corrected time, since the Unix epoch.
    pub(crate) now_ms: u64,
    /// Since this machine booted.
    pub(crate) uptime_ms: u64,
}

struct ClockState {
    /// The corrected time at boot.
    boot_ms: i64,
    /// Since when the system clock has differed from the corrected time, without a majority that
    /// decides.
    stepped_at_ms: Option<i64>,
    /// The forward steps that were followed without a majority.
    unconfirmed: Option<Difference>,
    /// Heartbeats of other hosts.
    peers: BTreeMap<u64, VecDeque<Reading>>,
    /// The hosts whose clocks differ from the majority, with the difference.
    wrong: BTreeMap<u64, Difference>,
}

/// The clock of another host, as a heartbeat has shown it.
#[derive(Debug, Clone, Copy)]
struct Reading {
    /// The uptime when the heartbeat was received.
    at_ms: i64,
    /// What the other clock showed at this machine's boot, or earlier by the time that the
    /// heartbeat took.
    boot_ms: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Difference {
    ahead_ms: i64,
    /// The uptime since when the clock differs.
    since_ms: i64,
}

/// Stands for this host among the others; no node has this id.
const SELF: u64 = 0;

impl HostClock {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(ClockState::new(system_boot_ms(uptime_ms()))))
    }

    /// The corrected time.
    pub(crate) fn read(&self) -> HostTime {
        let uptime_ms = uptime_ms();
        HostTime {
            now_ms: (self.0.lock().boot_ms + uptime_ms).max(0).cast_unsigned(),
            uptime_ms: uptime_ms.cast_unsigned(),
        }
    }

    /// Records the system clock of another host from its heartbeat. 0 means unknown.
    pub(crate) fn record(&self, node: u64, system_ms: u64) {
        if system_ms > 0 {
            self.0.lock().record(
                node,
                uptime_ms(),
                system_ms.min(SYSTEM_MS_MAX).cast_signed(),
            );
        }
    }

    /// Compares the clocks. To be called regularly.
    pub(crate) fn update(&self) {
        let uptime_ms = uptime_ms();
        self.0.lock().update(uptime_ms, system_boot_ms(uptime_ms));
    }

    /// The sum of the recent forward steps that this process has followed without a majority. The
    /// monotonic clock has not seen this time pass.
    pub(crate) fn unconfirmed_ms(&self) -> u64 {
        let steps = self.0.lock().unconfirmed;
        steps.map_or(0, |steps| steps.ahead_ms.cast_unsigned())
    }

    /// How far this host's system clock is ahead of the majority; negative if it is behind. `None`
    /// if it is right, or if there is no majority.
    pub(crate) fn wrong_by_ms(&self) -> Option<i64> {
        self.0.lock().wrong_by_ms(SELF, uptime_ms())
    }
}

/// Milliseconds since the machine booted, including suspends. Time that a test has added counts,
/// too. So it is not a step of the system clock, which would be followed later.
fn uptime_ms() -> i64 {
    oprc_system::uptime().as_millis() as i64 + clock::advanced_ms().cast_signed()
}

fn system_boot_ms(uptime_ms: i64) -> i64 {
    clock::now_ms().cast_signed() - uptime_ms
}

impl ClockState {
    fn new(boot_ms: i64) -> Self {
        Self {
            boot_ms,
            stepped_at_ms: None,
            unconfirmed: None,
            peers: BTreeMap::new(),
            wrong: BTreeMap::new(),
        }
    }

    fn record(&mut self, node: u64, uptime_ms: i64, system_ms: i64) {
        let readings = self.peers.entry(node).or_default();
        if readings.len() == READINGS_MAX {
            readings.pop_front();
        }
        readings.push_back(Reading {
            at_ms: uptime_ms,
            boot_ms: system_ms - uptime_ms,
        });
    }

    fn update(&mut self, uptime_ms: i64, system_boot_ms: i64) {
        self.unconfirmed
            .take_if(|steps| uptime_ms - steps.since_ms > UNCONFIRMED_FOR_MS);
        self.peers.retain(|_, readings| {
            readings.retain(|reading| uptime_ms - reading.at_ms <= READING_AGE_MAX_MS);
            !readings.is_empty()
        });
        // the later the clock seems, the shorter was the way of the heartbeat
        let latest =
            |readings: &VecDeque<Reading>| readings.iter().map(|reading| reading.boot_ms).max();
        let peers = self
            .peers
            .iter()
            .filter_map(|(node, readings)| Some((*node, latest(readings)?)));
        let clocks: BTreeMap<u64, i64> = peers.chain([(SELF, system_boot_ms)]).collect();
        let latest_near = |reference_ms: i64| {
            let agrees = |boot_ms: &i64| (boot_ms - reference_ms).abs() <= DIFFERENCE_MAX_MS;
            let agreeing = clocks.values().copied().filter(agrees);
            agreeing.fold(reference_ms, i64::max)
        };
        let Some(majority) = majority(clocks.values().copied().collect()) else {
            self.wrong.clear();
            return self.follow_system_clock(uptime_ms, latest_near(system_boot_ms));
        };
        let before = std::mem::take(&mut self.wrong);
        for (&node, boot_ms) in &clocks {
            let ahead_ms = boot_ms - majority;
            if ahead_ms.abs() > DIFFERENCE_MAX_MS {
                let since_ms = before
                    .get(&node)
                    .map_or(uptime_ms, |difference| difference.since_ms);
                self.wrong.insert(node, Difference { ahead_ms, since_ms });
            }
        }
        self.boot_ms = latest_near(majority);
        self.stepped_at_ms = None;
    }

    /// Without a majority: small corrections at once, steps after [`STEP_AFTER_MS`].
    fn follow_system_clock(&mut self, uptime_ms: i64, system_boot_ms: i64) {
        let is_step = (system_boot_ms - self.boot_ms).abs() > DIFFERENCE_MAX_MS;
        let stepped_at_ms = is_step.then(|| self.stepped_at_ms.unwrap_or(uptime_ms));
        if stepped_at_ms.is_none_or(|at_ms| uptime_ms - at_ms >= STEP_AFTER_MS) {
            if is_step && system_boot_ms > self.boot_ms {
                let earlier_ms = self.unconfirmed.map_or(0, |steps| steps.ahead_ms);
                self.unconfirmed = Some(Difference {
                    ahead_ms: earlier_ms + system_boot_ms - self.boot_ms,
                    since_ms: uptime_ms,
                });
            }
            self.boot_ms = system_boot_ms;
            self.stepped_at_ms = None;
        } else {
            self.stepped_at_ms = stepped_at_ms;
        }
    }

    fn wrong_by_ms(&self, node: u64, uptime_ms: i64) -> Option<i64> {
        let difference = self.wrong.get(&node)?;
        (uptime_ms - difference.since_ms >= WRONG_AFTER_MS).then_some(difference.ahead_ms)
    }
}

/// The median clock, if there are at least three and more than half of them agree with it.
fn majority(mut clocks: Vec<i64>) -> Option<i64> {
    if clocks.len() < 3 {
        return None;
    }
    clocks.sort_unstable();
    let median = clocks[clocks.len() / 2];
    let agreeing = clocks
        .iter()
        .filter(|clock| (*clock - median).abs() <= DIFFERENCE_MAX_MS)
        .count();
    (agreeing * 2 > clocks.len()).then_some(median)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const BOOT_MS: i64 = 1_700_000_000_000;

    /// The state after heartbeats of these hosts for `ms`. `boots` has the clock of this host
    /// first.
    fn run(state: &mut ClockState, from_ms: i64, ms: i64, boots: &[i64]) -> i64 {
        let mut at_ms = from_ms;
        while at_ms < from_ms + ms {
            at_ms += 250;
            for (node, boot_ms) in (1..).zip(&boots[1..]) {
                let delay_ms = at_ms % 7; // heartbeats take some time
                state.record(node, at_ms, boot_ms + at_ms - delay_ms);
            }
            state.update(at_ms, boots[0]);
        }
        at_ms
    }

    #[test]
    fn majority_needs_three_clocks_of_which_more_than_half_agree() {
        assert_eq!(majority(vec![0, 0]), None);
        assert_eq!(majority(vec![0, 3, DAY_MS]), Some(3));
        assert_eq!(majority(vec![0, 0, DAY_MS, DAY_MS]), None);
        assert_eq!(
            majority(vec![0, DIFFERENCE_MAX_MS, DAY_MS]),
            Some(DIFFERENCE_MAX_MS)
        );
        assert_eq!(majority(vec![0, DIFFERENCE_MAX_MS + 1, DAY_MS]), None);
    }

    #[test]
    fn wrong_clock_is_corrected_at_once_and_reported_after_a_while() {
        for ahead_ms in [DAY_MS, -DAY_MS] {
            let mut state = ClockState::new(BOOT_MS);
            let at_ms = run(&mut state, 0, 5_000, &[BOOT_MS, BOOT_MS, BOOT_MS]);
            let at_ms = run(
                &mut state,
                at_ms,
                250,
                &[BOOT_MS + ahead_ms, BOOT_MS, BOOT_MS],
            );
            assert!((state.boot_ms - BOOT_MS).abs() < 10, "{}", state.boot_ms);
            assert_eq!(
                state.wrong_by_ms(SELF, at_ms),
                None,
                "it may be a delayed heartbeat"
            );
            let at_ms = run(
                &mut state,
                at_ms,
                WRONG_AFTER_MS,
                &[BOOT_MS + ahead_ms, BOOT_MS, BOOT_MS],
            );
            assert!(
                state
                    .wrong_by_ms(SELF, at_ms)
                    .is_some_and(|by_ms| (by_ms - ahead_ms).abs() < 10)
            );
            assert_eq!(state.wrong_by_ms(1, at_ms), None);
            let at_ms = run(&mut state, at_ms, 250, &[BOOT_MS, BOOT_MS, BOOT_MS]);
            assert_eq!(
                (state.wrong_by_ms(SELF, at_ms), state.boot_ms),
                (None, BOOT_MS)
            );
        }
    }

    #[test]
    fn wrong_clock_of_another_host_changes_nothing_here() {
        let mut state = ClockState::new(BOOT_MS);
        let at_ms = run(&mut state, 0, 5_000, &[BOOT_MS, BOOT_MS + DAY_MS, BOOT_MS]);
        assert_eq!(
            (state.boot_ms, state.wrong_by_ms(SELF, at_ms)),
            (BOOT_MS, None)
        );
        assert!(state.wrong_by_ms(1, at_ms).is_some() && state.wrong_by_ms(2, at_ms).is_none());
    }

    #[test]
    fn impossible_time_of_another_host_only_makes_its_clock_wrong() {
        let host_clock = HostClock::new();
        for system_ms in [
            SYSTEM_MS_MAX + 1,
            i64::MAX.cast_unsigned(),
            1 << 63,
            u64::MAX,
        ] {
            host_clock.record(1, system_ms);
            host_clock.record(2, clock::now_ms());
            host_clock.record(3, clock::now_ms());
            host_clock.update();
            assert_eq!(host_clock.wrong_by_ms(), None);
            assert!(
                host_clock.read().now_ms.abs_diff(clock::now_ms())
                    < DIFFERENCE_MAX_MS.cast_unsigned()
            );
        }
    }

    #[test]
    fn two_hosts_follow_their_own_clocks() {
        let mut state = ClockState::new(BOOT_MS);
        let at_ms = run(&mut state, 0, 10_000, &[BOOT_MS, BOOT_MS + DAY_MS]);
        assert_eq!(
            (state.boot_ms, state.wrong_by_ms(SELF, at_ms)),
            (BOOT_MS, None)
        );
        // hosts that have fallen silent do not count either
        let mut state = ClockState::new(BOOT_MS);
        let at_ms = run(&mut state, 0, 5_000, &[BOOT_MS + DAY_MS, BOOT_MS, BOOT_MS]);
        assert!(state.wrong_by_ms(SELF, at_ms).is_some());
        let at_ms = run(
            &mut state,
            at_ms,
            READING_AGE_MAX_MS + 250,
            &[BOOT_MS + DAY_MS],
        );
        assert_eq!(state.wrong_by_ms(SELF, at_ms), None);
    }

    #[test]
    fn step_without_a_majority_is_followed_after_a_minute() {
        let mut state = ClockState::new(BOOT_MS);
        let at_ms = run(&mut state, 0, STEP_AFTER_MS, &[BOOT_MS + DAY_MS]);
        assert_eq!(state.boot_ms, BOOT_MS);
        // a clock that is set back in time was never followed
        let at_ms = run(&mut state, at_ms, 250, &[BOOT_MS]);
        let at_ms = run(&mut state, at_ms, STEP_AFTER_MS, &[BOOT_MS + DAY_MS]);
        assert_eq!(state.boot_ms, BOOT_MS);
        run(&mut state, at_ms, 250, &[BOOT_MS + DAY_MS]);
        assert_eq!(state.boot_ms, BOOT_MS + DAY_MS);
        // small corrections need no confirmation
        run(&mut state, at_ms, 250, &[BOOT_MS + DAY_MS + 100]);
        assert_eq!(state.boot_ms, BOOT_MS + DAY_MS + 100);
    }

    #[test]
    fn hosts_whose_clocks_differ_by_seconds_have_the_same_time() {
        for offsets in [&[0, 4_000][..], &[-4_000, 0, 4_000], &[0, 4_000, DAY_MS]] {
            let mut boots: Vec<i64> = offsets.iter().map(|ms| BOOT_MS + ms).collect();
            for _ in offsets {
                let mut state = ClockState::new(boots[0]);
                run(&mut state, 0, 5_000, &boots);
                assert_eq!(state.boot_ms, BOOT_MS + 4_000, "{boots:?}");
                assert_eq!(state.unconfirmed, None);
                boots.rotate_left(1);
            }
        }
    }

    #[test]
    fn forward_steps_without_a_majority_stay_unconfirmed_for_the_longest_retention() {
        let mut state = ClockState::new(BOOT_MS);
        let mut at_ms = 0;
        for (days, unconfirmed_days) in [(2, 2), (1, 2), (4, 5)] {
            let boots = [BOOT_MS + days * DAY_MS];
            at_ms = run(&mut state, at_ms, STEP_AFTER_MS + 250, &boots);
            let unconfirmed_ms = state.unconfirmed.map(|steps| steps.ahead_ms);
            assert_eq!(unconfirmed_ms, Some(unconfirmed_days * DAY_MS));
        }
        state.update(at_ms + UNCONFIRMED_FOR_MS, state.boot_ms);
        assert!(state.unconfirmed.is_some());
        state.update(at_ms + UNCONFIRMED_FOR_MS + 1, state.boot_ms);
        assert_eq!(state.unconfirmed, None);
    }

    #[test]
    fn delayed_heartbeats_do_not_move_the_clock() {
        let mut state = ClockState::new(BOOT_MS);
        let at_ms = run(&mut state, 0, 5_000, &[BOOT_MS, BOOT_MS, BOOT_MS]);
        // the process was stopped for a minute, and now receives what came meanwhile
        let resumed_ms = at_ms + 60_000;
        for node in [1, 2] {
            for sent_ms in (at_ms..=resumed_ms).step_by(250) {
                state.record(node, resumed_ms, BOOT_MS + sent_ms);
            }
        }
        state.update(resumed_ms, BOOT_MS);
        assert_eq!((state.boot_ms, state.wrong.len()), (BOOT_MS, 0));
    }
}

//! Limits the bytes per second that each team adds to the logs that this host leads.
//!
//! The storage quota does not count overwritten values. But followers receive all of them, databases compact them, and the archive
//! keeps them. Beyond a burst, a write therefore waits for its place in the rate (virtual scheduling: ITU-T I.371, annex A).
//!
//! Small and large writes each have the whole rate. So a client that sends large values does not stop the other calls of its team.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{KIB, MIB_U64};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::commit_work::SMALL_COMMIT_BYTES_MAX;
use crate::raft::Group;
use crate::state_machine::holds::HoldChange;
use crate::storage::records::CommitRecord;

/// A team can be ahead of its rate by this time, and by one write.
const BURST: Duration = Duration::from_mins(1);
/// While a snapshot is sent, the log keeps all entries, but only up to 2 GiB. So a team's rate halves after each such amount.
const PINNED_BYTES_PER_HALVING: u64 = 256 * MIB_U64;
const HALVINGS_MAX: u64 = 6;

/// What the teams have written.
pub(crate) struct WriteRates {
    kib_per_s: NonZeroU32,
    /// When the admitted writes would have ended at the rate.
    ends: Mutex<HashMap<Flow, Instant>>,
}

/// The writes that share one rate.
#[derive(PartialEq, Eq, Hash)]
struct Flow {
    team: Team,
    is_large: bool,
}

#[derive(Clone, Copy)]
struct Write {
    team: Team,
    bytes: usize,
    kind: WriteKind,
    /// What the team has written to the log during the snapshot that is being sent.
    pinned_bytes: u64,
}

/// Decides how long a write may wait before it is rejected.
#[derive(Debug, Clone, Copy)]
pub(super) enum WriteKind {
    /// Its turn has had no effect yet.
    New,
    /// It continues a held turn, or stores how a call or message has ended. It may wait longer, so new writes cannot starve it.
    Finishing,
}

impl WriteKind {
    pub(super) fn of(commit: &CommitRecord) -> Self {
        let continues_hold = commit.hold.as_ref().and_then(HoldChange::continued);
        if continues_hold.is_some() || commit.ignores_version || commit.class == 0 {
            Self::Finishing
        } else {
            Self::New
        }
    }

    fn wait_max(self) -> Duration {
        match self {
            Self::New => Duration::from_secs(2),
            Self::Finishing => Duration::from_secs(10),
        }
    }
}

impl WriteRates {
    pub(crate) fn new(kib_per_s: NonZeroU32) -> Self {
        Self {
            kib_per_s,
            ends: Mutex::default(),
        }
    }

    /// Waits until a team may write `bytes` to a log, and counts them.
    ///
    /// # Errors
    /// `overloaded` if the wait would be too long. The bytes do not count then.
    pub(super) async fn admit(
        &self,
        log: &Group,
        team: Team,
        bytes: usize,
        kind: WriteKind,
    ) -> Result<(), Problem> {
        let pinned_bytes = log.log_pins().written_bytes(log.id(), team);
        let write = Write {
            team,
            bytes,
            kind,
            pinned_bytes,
        };
        let wait = self.reserve(write, Instant::now())?;
        log.log_pins().count_write(log.id(), team, bytes as u64);
        if !wait.is_zero() {
            Box::pin(sleep(wait)).await; // Boxed, because it would make the future of each commit larger.
        }
        Ok(())
    }

    /// Counts a write, and returns how long it must wait.
    fn reserve(&self, write: Write, now: Instant) -> Result<Duration, Problem> {
        let Write {
            team,
            bytes,
            kind,
            pinned_bytes,
        } = write;
        let halvings = (pinned_bytes / PINNED_BYTES_PER_HALVING).min(HALVINGS_MAX);
        let kib_per_s = (self.kib_per_s.get() >> halvings).max(1);
        let is_large = bytes > SMALL_COMMIT_BYTES_MAX;
        let flow = Flow { team, is_large };
        let mut ends = self.ends.lock();
        if !ends.contains_key(&flow) {
            ends.retain(|_, end| *end > now);
        }
        let end = ends.entry(flow).or_insert(now);
        let wait = end.saturating_duration_since(now + BURST);
        if wait > kind.wait_max() {
            return Err(exceeded(kib_per_s, wait));
        }
        let cost = Duration::from_secs(bytes as u64) / KIB as u32 / kib_per_s;
        *end = now.max(*end) + cost;
        Ok(wait)
    }
}

fn exceeded(kib_per_s: u32, wait: Duration) -> Problem {
    let detail =
        format!("the team of the class writes more than {kib_per_s} KiB per second on this host");
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(wait.as_millis() as u64)
        .hint("write less, or ask an operator to raise --team-write-kib on the hosts")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::limits::{MIB, TEAM_WRITE_KIB_DEFAULT};

    use super::WriteKind::{Finishing, New};
    use super::*;

    /// Returns a function that writes at a time in seconds, with a rate of 1 KiB per second. It returns the wait in seconds.
    fn writer() -> impl Fn(&str, usize, WriteKind, u64) -> Option<u64> {
        let rates = WriteRates::new(NonZeroU32::MIN);
        let start = Instant::now();
        move |team, bytes, kind, at| {
            let team = ClassSettings::of_team(team).team().unwrap();
            let write = Write {
                team,
                bytes,
                kind,
                pinned_bytes: 0,
            };
            let wait = rates.reserve(write, start + Duration::from_secs(at));
            wait.ok().map(|wait| wait.as_secs())
        }
    }

    #[test]
    fn writes_past_the_burst_wait_and_are_then_rejected() {
        let write = writer();
        let waits = |kind, at| -> Vec<u64> {
            let all = std::iter::from_fn(|| write("Red*", KIB, kind, at));
            all.take(100).collect()
        };
        let burst = [vec![0; 61], vec![1, 2]].concat();
        assert_eq!(waits(New, 0), burst);
        assert_eq!(waits(Finishing, 0), [3, 4, 5, 6, 7, 8, 9, 10]);
        assert_eq!(waits(New, 10), [1, 2]);
        assert_eq!(waits(New, 1_000), burst, "a long pause earns one burst");
    }

    #[test]
    fn team_needs_hours_to_outrun_a_snapshot_with_large_writes() {
        let rates = WriteRates::new(TEAM_WRITE_KIB_DEFAULT);
        let start = Instant::now();
        let mut now = start;
        for mib in 0..2_048 {
            let write = Write {
                team: ClassSettings::of_team("Red*").team().unwrap(),
                bytes: MIB,
                kind: New,
                pinned_bytes: mib * MIB_U64,
            };
            while let Err(problem) = rates.reserve(write, now) {
                now += Duration::from_millis(problem.retry_after_ms);
            }
        }
        assert_eq!((now - start).as_secs() / 3_600, 3);
    }

    #[test]
    fn large_writes_stop_neither_small_ones_nor_other_teams() {
        let write = writer();
        let large = SMALL_COMMIT_BYTES_MAX + 1;
        assert_eq!(write("Red*", 100 * KIB, New, 0), Some(0));
        assert_eq!(write("Red*", SMALL_COMMIT_BYTES_MAX, New, 0), Some(0));
        assert_eq!(write("Blue*", large, New, 0), Some(0));
        assert_eq!(write("Red*", large, New, 37), None);
        assert_eq!(write("Red*", large, New, 38), Some(2));
    }
}

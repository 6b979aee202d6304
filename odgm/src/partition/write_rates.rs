//! Limits the bytes per second that each team adds to the logs that this host leads.
//!
//! The storage quota does not count overwritten values. But followers receive all of them, databases compact them, and the archive
//! keeps them. So a team can be only a burst ahead of its rate (virtual scheduling: ITU-T I.371, annex A).
//!
//! Small and large writes each have the whole rate. So a client that sends large values does not stop the other calls of its team.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{KIB, MIB_U64};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::commit_work::SMALL_COMMIT_BYTES_MAX;
use crate::raft::Group;
use crate::state_machine::holds::HoldChange;
use crate::storage::records::CommitRecord;

/// A write that has waited this long is rejected.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Builds of indexes leave the rest of the burst to calls.
const BACKGROUND_BURST: Duration = Duration::from_secs(30);
/// A flow without writes is forgotten after this time.
const IDLE_MAX: Duration = Duration::from_mins(1);
/// While a snapshot is sent, the log keeps all entries, but only up to 2 GiB. So a team's rate halves after each such amount.
const PINNED_BYTES_PER_HALVING: u64 = 256 * MIB_U64;
const HALVINGS_MAX: u64 = 6;

/// What the teams have written.
pub(crate) struct WriteRates {
    kib_per_s: NonZeroU32,
    /// By team, and by whether the writes are large.
    flows: Mutex<HashMap<(Team, bool), Arc<Flow>>>,
}

/// The writes that share one rate.
struct Flow {
    /// When the admitted writes would have ended at the rate.
    end: Mutex<Instant>,
    /// The waiting writes of each [`WriteKind`]. Only the first one watches `end`.
    queues: [tokio::sync::Mutex<()>; 2],
}

/// Decides which writes go first.
#[derive(Debug, Clone, Copy)]
pub(super) enum WriteKind {
    /// Its turn has had no effect yet.
    New,
    /// It continues a held turn, or stores how a call or message has ended. New writes must not starve it.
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

    /// How far a flow can be ahead of its rate before such a write.
    fn burst(self) -> Duration {
        match self {
            Self::New => Duration::from_mins(1),
            Self::Finishing => Duration::from_secs(75),
        }
    }
}

impl WriteRates {
    pub(crate) fn new(kib_per_s: NonZeroU32) -> Self {
        Self {
            kib_per_s,
            flows: Mutex::default(),
        }
    }

    /// Waits until a team may write `bytes` to a log, and then counts them.
    ///
    /// # Errors
    /// `overloaded` after [`WAIT_MAX`].
    pub(super) async fn admit(
        &self,
        log: &Group,
        team: Team,
        bytes: usize,
        kind: WriteKind,
    ) -> Result<(), Problem> {
        let pins = log.log_pins();
        let kib_per_s = self.rate_after(pins.written_bytes(log.id(), team));
        let cost = cost(bytes, kib_per_s);
        let flow = self.flow(team, bytes);
        let is_first = flow.queues[kind as usize].try_lock().is_ok();
        let taken = if is_first {
            flow.try_take(cost, kind, Instant::now())
        } else {
            Err(WAIT_MAX)
        };
        if let Err(wait) = taken {
            // Boxed, because it would make the future of each commit larger.
            let taken = Box::pin(timeout(WAIT_MAX, flow.take(cost, kind))).await;
            taken.map_err(|_| exceeded(kib_per_s, wait.max(WAIT_MAX)))?;
        }
        pins.count_write(log.id(), team, bytes as u64);
        Ok(())
    }

    /// Counts `bytes` of background work as a large write. It does not wait, because one task does this work for all teams.
    ///
    /// # Errors
    /// `overloaded` beyond [`BACKGROUND_BURST`].
    pub(super) fn admit_background(
        &self,
        log: &Group,
        team: Team,
        bytes: usize,
    ) -> Result<(), Problem> {
        let pins = log.log_pins();
        let kib_per_s = self.rate_after(pins.written_bytes(log.id(), team));
        let flow = self.flow(team, usize::MAX);
        let taken = flow.try_take_within(cost(bytes, kib_per_s), BACKGROUND_BURST, Instant::now());
        taken.map_err(|wait| exceeded(kib_per_s, wait))?;
        pins.count_write(log.id(), team, bytes as u64);
        Ok(())
    }

    /// The KiB per second of a team that has written this much during a snapshot.
    fn rate_after(&self, pinned_bytes: u64) -> u32 {
        let halvings = (pinned_bytes / PINNED_BYTES_PER_HALVING).min(HALVINGS_MAX);
        (self.kib_per_s.get() >> halvings).max(1)
    }

    fn flow(&self, team: Team, bytes: usize) -> Arc<Flow> {
        let key = (team, bytes > SMALL_COMMIT_BYTES_MAX);
        let mut flows = self.flows.lock();
        if let Some(flow) = flows.get(&key) {
            return flow.clone();
        }
        let now = Instant::now();
        flows.retain(|_, flow| Arc::strong_count(flow) > 1 || *flow.end.lock() + IDLE_MAX > now);
        let flow = Arc::new(Flow {
            end: Mutex::new(now),
            queues: Default::default(),
        });
        flows.insert(key, flow.clone());
        flow
    }
}

impl Flow {
    /// Counts a write that takes `cost` at the rate, or returns how long it must wait.
    fn try_take(&self, cost: Duration, kind: WriteKind, now: Instant) -> Result<(), Duration> {
        self.try_take_within(cost, kind.burst(), now)
    }

    fn try_take_within(
        &self,
        cost: Duration,
        burst: Duration,
        now: Instant,
    ) -> Result<(), Duration> {
        let mut end = self.end.lock();
        let wait = end.saturating_duration_since(now + burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        *end = now.max(*end) + cost;
        Ok(())
    }

    /// Counts a write after its wait. Otherwise turns that time out and run again could use up the rate without writing.
    async fn take(&self, cost: Duration, kind: WriteKind) {
        let _first = self.queues[kind as usize].lock().await;
        while let Err(wait) = self.try_take(cost, kind, Instant::now()) {
            sleep(wait).await;
        }
    }
}

/// How long a write takes at a rate.
fn cost(bytes: usize, kib_per_s: u32) -> Duration {
    Duration::from_secs(bytes as u64) / KIB as u32 / kib_per_s
}

fn exceeded(kib_per_s: u32, wait: Duration) -> Problem {
    let detail =
        format!("the team or caller writes more than {kib_per_s} KiB per second on this host");
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(wait.as_millis() as u64)
        .hint("write less, or ask an operator to raise --team-write-kib on the hosts")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use oprc_types::catalog::ClassSettings;
    use oprc_types::limits::TEAM_WRITE_KIB_DEFAULT;

    use super::WriteKind::{Finishing, New};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const HOUR: Duration = Duration::from_hours(1);

    fn team(pattern: &str) -> Team {
        ClassSettings::of_team(pattern).team().unwrap()
    }

    fn rates() -> WriteRates {
        WriteRates::new(TEAM_WRITE_KIB_DEFAULT)
    }

    #[test]
    fn finishing_writes_go_on_after_the_burst_of_new_ones() {
        let flow = rates().flow(team("Red*"), 1);
        let start = Instant::now();
        let admitted = |kind, now| {
            (0..100)
                .map_while(|_| flow.try_take(SECOND, kind, now).ok())
                .count()
        };
        assert_eq!(admitted(New, start), 61);
        assert_eq!(flow.try_take(SECOND, New, start), Err(SECOND));
        assert_eq!(admitted(Finishing, start), 15);
        assert_eq!(admitted(New, start + 20 * SECOND), 5);
        assert_eq!(
            admitted(New, start + HOUR),
            61,
            "a long pause earns one burst"
        );
    }

    #[tokio::test]
    async fn waiting_write_counts_only_when_it_is_admitted() {
        let flow = rates().flow(team("Red*"), 1);
        flow.take(New.burst() + SECOND / 10, New).await;
        flow.take(HOUR, New).await;
        let end = *flow.end.lock();
        assert!(end <= Instant::now() + New.burst() + HOUR);
        assert!(flow.take(HOUR, Finishing).now_or_never().is_none());
        assert_eq!(*flow.end.lock(), end);
    }

    #[test]
    fn large_writes_stop_neither_small_ones_nor_other_teams() {
        let rates = rates();
        let is_admitted = |pattern, bytes| {
            let flow = rates.flow(team(pattern), bytes);
            flow.try_take(HOUR, New, Instant::now()).is_ok()
        };
        let large = SMALL_COMMIT_BYTES_MAX + 1;
        assert!(is_admitted("Red*", large));
        assert!(is_admitted("Red*", SMALL_COMMIT_BYTES_MAX) && is_admitted("Blue*", large));
        assert!(!is_admitted("Red*", large));
    }

    #[test]
    fn rate_halves_while_a_team_writes_during_a_snapshot() {
        let step = PINNED_BYTES_PER_HALVING;
        let kib_per_s = [step - 1, step, 6 * step, u64::MAX].map(|bytes| rates().rate_after(bytes));
        assert_eq!(kib_per_s, [4_096, 2_048, 64, 64]);
    }
}

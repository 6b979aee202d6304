//! What hosts tell each other about their health with each heartbeat.
//!
//! The reports only steer leaderships. Safety never depends on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::wire::Severity;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::config::{lease, quorum_timeout};

/// An unhealthy host waits this many leases longer than others before it asks for votes. That is
/// enough for a healthy one to reach its election timeout.
const CANDIDACY_DELAY_LEASES: u32 = 2;
/// For this time after it was degraded, a host gets no leadership that only serves to spread the
/// load. A slow disk or a narrow link may show only under the load of a leader, so the host looks
/// healthy as soon as it has handed over.
const PROBATION: Duration = Duration::from_mins(5);

/// The health of the sender of a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct HealthReport {
    /// Of the conditions that concern the whole host.
    #[prost(enumeration = "Severity", tag = "1")]
    pub(crate) severity: i32,
    /// The highest age of an unfinished read or write in the last seconds.
    #[prost(uint64, tag = "2")]
    pub(crate) io_age_ms: u64,
    /// Free disk space above the reserve.
    #[prost(uint64, tag = "3")]
    pub(crate) available_bytes: u64,
    /// The number of hosts with which the sender exchanges heartbeats.
    #[prost(uint32, tag = "4")]
    pub(crate) reached_hosts: u32,
    /// The round trip within which the sender reaches half of the other hosts.
    #[prost(uint64, tag = "5")]
    pub(crate) round_trip_ms: u64,
    /// The sender's uptime.
    #[prost(int64, tag = "6")]
    pub(crate) sent_ms: i64,
    /// The [`Received::transit_ms`] of the last report that the sender has got from the receiver.
    /// Absent if it gets no heartbeats from there.
    #[prost(sint64, optional, tag = "7")]
    pub(crate) transit_ms: Option<i64>,
}

#[derive(Clone, Copy)]
struct Received {
    report: HealthReport,
    at: Instant,
    /// The time that the report has taken, plus the difference between the uptimes of the two
    /// hosts. In the sum for both directions the differences cancel out, which leaves the round
    /// trip (RFC 5905, section 8).
    transit_ms: i64,
    /// When the last report with [`Severity::Degraded`] arrived.
    degraded_at: Option<Instant>,
}

impl Received {
    fn is_recent(&self) -> bool {
        self.at.elapsed() <= quorum_timeout()
    }
}

/// The latest reports of this host and of the others.
pub(crate) struct HealthReports {
    own: Mutex<HealthReport>,
    received: Mutex<BTreeMap<u64, Received>>,
    started: Instant,
}

impl Default for HealthReports {
    fn default() -> Self {
        Self {
            own: Mutex::default(),
            received: Mutex::default(),
            started: Instant::now(),
        }
    }
}

impl HealthReports {
    /// Sets what the next heartbeats carry. [`Severity::Stopping`] is final.
    pub(crate) fn publish(&self, mut report: HealthReport) {
        let mut own = self.own.lock();
        if own.severity() == Severity::Stopping {
            report.set_severity(Severity::Stopping);
        }
        *own = report;
    }

    pub(crate) fn publish_stopping(&self) {
        self.own.lock().set_severity(Severity::Stopping);
    }

    /// The published severity of this host.
    pub(crate) fn severity(&self) -> Severity {
        self.own.lock().severity()
    }

    pub(crate) fn report_for(&self, node: u64) -> HealthReport {
        HealthReport {
            sent_ms: uptime_ms(),
            transit_ms: self.recent(node).map(|last| last.transit_ms),
            ..*self.own.lock()
        }
    }

    pub(crate) fn record(&self, from: u64, report: HealthReport) {
        let at = Instant::now();
        let mut all = self.received.lock();
        let degraded_at = match report.severity() {
            Severity::Degraded => Some(at),
            _ => all.get(&from).and_then(|last| last.degraded_at),
        };
        let received = Received {
            report,
            at,
            transit_ms: uptime_ms().wrapping_sub(report.sent_ms),
            degraded_at,
        };
        all.insert(from, received);
    }

    fn recent(&self, node: u64) -> Option<Received> {
        self.received
            .lock()
            .get(&node)
            .copied()
            .filter(Received::is_recent)
    }

    /// The last round trip to a host. `None` unless heartbeats are exchanged with it in both
    /// directions.
    pub(crate) fn round_trip(&self, node: u64) -> Option<Duration> {
        let last = self.recent(node)?;
        let ms = last.transit_ms.wrapping_add(last.report.transit_ms?);
        Some(Duration::from_millis(ms.try_into().unwrap_or(0)))
    }

    /// The reports of the other hosts with which heartbeats are exchanged in both directions.
    pub(crate) fn reachable(&self) -> BTreeMap<u64, HealthReport> {
        let received = self.received.lock();
        let mutual = received
            .iter()
            .filter(|(_, last)| last.is_recent() && last.report.transit_ms.is_some());
        mutual.map(|(node, last)| (*node, last.report)).collect()
    }

    /// What another host reports. A silent one counts as healthy: callers know by other means
    /// whether it replies.
    pub(crate) fn severity_of(&self, node: u64) -> Severity {
        self.recent(node)
            .map_or(Severity::Healthy, |last| last.report.severity())
    }

    /// Whether another host cannot commit entries together with this one, even if some of its
    /// messages arrive.
    pub(crate) fn is_unavailable(&self, node: u64) -> bool {
        let reports_fault = |Received { report, .. }| {
            report.transit_ms.is_none() || report.severity() == Severity::Unavailable
        };
        self.recent(node).is_some_and(reports_fault) || self.silence(node) > lease()
    }

    /// Whether the heartbeats of a host have ended. After a storage failure, its process can still
    /// be on the mesh.
    pub(crate) fn has_fallen_silent(&self, node: u64) -> bool {
        self.silence(node) > silence_max()
    }

    /// Whether the heartbeats of a host have ended, or have not begun in the same time since the
    /// start of this host.
    pub(crate) fn is_unheard(&self, node: u64) -> bool {
        let last = self.received.lock().get(&node).map(|last| last.at);
        last.unwrap_or(self.started).elapsed() > silence_max()
    }

    /// Whether a host has reported [`Severity::Degraded`] in the last [`PROBATION`].
    pub(crate) fn is_on_probation(&self, node: u64) -> bool {
        let received = self.received.lock();
        let degraded_at = received.get(&node).and_then(|last| last.degraded_at);
        degraded_at.is_some_and(|at| at.elapsed() < PROBATION)
    }

    /// The time since the last report of a host; zero if there was none.
    fn silence(&self, node: u64) -> Duration {
        self.received
            .lock()
            .get(&node)
            .map_or(Duration::ZERO, |last| last.at.elapsed())
    }

    /// Whether one of `hosts` reports that it can write, even if it hears nothing from this one.
    pub(crate) fn can_any_write(&self, hosts: &BTreeSet<u64>) -> bool {
        let can_write =
            |last: &Received| last.is_recent() && last.report.severity() < Severity::ReadOnly;
        let received = self.received.lock();
        hosts
            .iter()
            .filter_map(|node| received.get(node))
            .any(can_write)
    }

    /// Whether a reachable host reports less than `severity`.
    fn has_healthier_host(&self, severity: Severity) -> bool {
        let is_healthier = |report: &HealthReport| report.severity() < severity;
        severity > Severity::Healthy && self.reachable().values().any(is_healthier)
    }
}

/// The time without a heartbeat after which a host, or the link from it, counts as failed.
fn silence_max() -> Duration {
    2 * quorum_timeout()
}

fn uptime_ms() -> i64 {
    oprc_system::uptime().as_millis() as i64
}

/// The first and the last time at which a replica wanted pre-votes, in the current series of
/// attempts.
#[derive(Default)]
pub(crate) struct Candidacy(Mutex<Option<(Instant, Instant)>>);

impl Candidacy {
    /// Records an attempt, and returns whether it must be skipped so that a healthier replica wins.
    /// The delay is limited, because this replica may be the only one whose log is long enough.
    pub(crate) fn must_wait(&self, reports: &HealthReports) -> bool {
        let now = Instant::now();
        let delay = lease() * CANDIDACY_DELAY_LEASES;
        let mut attempts = self.0.lock();
        // openraft repeats an attempt within two leases, so a much longer gap means that there was
        // a leader.
        let series = attempts.filter(|(_, last)| now < *last + 2 * delay);
        let first = series.map_or(now, |(first, _)| first);
        *attempts = Some((first, now));
        now < first + delay && reports.has_healthier_host(reports.severity())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn host_is_unheard_also_if_its_link_has_never_worked() {
        let reports = HealthReports::default();
        assert!(!reports.is_unheard(2), "this host has just started");
        tokio::time::advance(2 * silence_max()).await;
        assert!(reports.is_unheard(2));
        reports.record(2, HealthReport::default());
        assert!(!reports.is_unheard(2));
    }

    #[tokio::test(start_paused = true)]
    async fn probation_follows_a_degraded_host_and_not_a_restarted_one() {
        let reports = HealthReports::default();
        for (node, severity) in [(2, Severity::Degraded), (3, Severity::Stopping)] {
            let mut report = HealthReport::default();
            report.set_severity(severity);
            reports.record(node, report);
            reports.record(node, HealthReport::default());
        }
        assert!(reports.is_on_probation(2) && !reports.is_on_probation(3));
        tokio::time::advance(PROBATION).await;
        assert!(!reports.is_on_probation(2));
    }

    #[tokio::test(start_paused = true)]
    async fn unhealthy_host_asks_for_votes_late_but_not_never() {
        let reports = HealthReports::default();
        let candidacy = Candidacy::default();
        reports.own.lock().set_severity(Severity::ReadOnly);
        reports.record(2, reports.report_for(2));
        reports.record(2, reports.report_for(2));
        assert!(!candidacy.must_wait(&reports), "no host is healthier");
        for (leases, must_wait) in [(0, true), (1, true), (1, false), (2, false), (60, true)] {
            tokio::time::advance(lease() * leases).await;
            let healthy = HealthReport {
                transit_ms: Some(0),
                ..HealthReport::default()
            };
            reports.record(3, healthy);
            assert_eq!(candidacy.must_wait(&reports), must_wait);
        }
    }
}

//! Closes the connections that no gateway holds any more.
//!
//! Each gateway reports its connections to all hosts, so a new leader knows them at once. The
//! leader of a partition compares the stored connections with these reports. That covers a gateway
//! that has crashed or is cut off, a close that was lost, and the connections in a restored backup.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use oprc_odgm::{Odgm, Partition, ReadyKey};
use oprc_pool::KeyedSemaphores;
use oprc_types::id::ClassId;
use oprc_types::wire::{CloseConnection, ConnectionId, ReportConnections};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use super::turns::close;
use crate::executor::TurnExecutor;

/// How long a report counts.
const REPORT_VALIDITY: Duration = Duration::from_secs(3);
/// A lease is over after this many checks in a row without a report. Checks are counted instead of
/// time, so that a host that was stalled does not blame the gateways.
const MISSED_CHECKS_MAX: u32 = 5;
/// Connections of one class that this host closes at the same time.
const CLOSING_MAX: usize = 32;

/// The last report of each gateway, with the time of its arrival.
#[derive(Default)]
pub(crate) struct Reports(Mutex<HashMap<u64, (Instant, Vec<u64>)>>);

impl Reports {
    pub(crate) fn record(&self, report: ReportConnections) {
        let mut reports = self.0.lock();
        reports.retain(|_, (arrived, _)| arrived.elapsed() < REPORT_VALIDITY);
        reports.insert(report.gateway, (Instant::now(), report.numbers));
    }

    fn contains(&self, id: ConnectionId) -> bool {
        self.0
            .lock()
            .get(&id.gateway)
            .is_some_and(|(arrived, numbers)| {
                arrived.elapsed() < REPORT_VALIDITY && numbers.binary_search(&id.number).is_ok()
            })
    }
}

/// A connection that the partition has stored. It may have been removed since.
struct Lease {
    connection: CloseConnection,
    missed_checks: u32,
}

impl Lease {
    const fn new(connection: CloseConnection) -> Self {
        Self {
            connection,
            missed_checks: 0,
        }
    }

    /// Makes one check, and returns whether the lease is over.
    fn check(&mut self, reports: &Reports) -> bool {
        if reports.contains(self.connection.id) {
            self.missed_checks = 0;
        } else {
            self.missed_checks += 1;
        }
        self.missed_checks >= MISSED_CHECKS_MAX
    }
}

/// Closes abandoned connections in the partitions that this host leads, until `stop` is cancelled.
pub(crate) async fn close_abandoned(
    odgm: Arc<Odgm>,
    turns: Arc<TurnExecutor>,
    reports: Arc<Reports>,
    stop: CancellationToken,
) {
    let checker = Arc::new(LeaseChecker {
        turns,
        reports,
        slots: KeyedSemaphores::new(CLOSING_MAX),
    });
    let task = |partition, _| checker.clone().run(partition);
    odgm.while_leading(task, stop).await;
}

struct LeaseChecker {
    turns: Arc<TurnExecutor>,
    reports: Arc<Reports>,
    slots: KeyedSemaphores<ClassId>,
}

impl LeaseChecker {
    /// Checks the leases of one partition in one term.
    async fn run(self: Arc<Self>, partition: Arc<Partition>) {
        let mut events = partition.follow_events();
        let mut checks = interval(ReportConnections::INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut newest = ReadyKey::default();
        let mut leases: Vec<Lease> = Vec::new();
        let mut closing = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = checks.tick() => {}
                Some(remaining) = closing.next() => {
                    leases.extend(remaining);
                    continue;
                }
            }
            let over = leases.extract_if(.., |lease| lease.check(&self.reports));
            closing.extend(over.map(|lease| self.end(lease)));

            events.mark_unchanged();
            match partition.connections_after(newest).await {
                Ok(added) => {
                    for (key, connection) in added {
                        newest = key;
                        leases.push(Lease::new(connection));
                    }
                }
                Err(error) => {
                    tracing::warn!(partition = partition.id().0, %error, "cannot read the connections");
                    continue;
                }
            }

            // Each new connection has an event, so an idle partition needs no checks.
            if leases.is_empty() && closing.is_empty() && events.changed().await.is_err() {
                return;
            }
        }
    }

    /// Closes a connection. If that fails, returns a new lease, whose end is the next attempt.
    async fn end(&self, lease: Lease) -> Option<Lease> {
        let connection = lease.connection;
        let slots = self.slots.of(&connection.class_id);
        let _slot = slots.acquire().await;
        let problem = Box::pin(close(&self.turns, &connection)).await.err()?;
        tracing::debug!(%problem, "a connection is closed later");
        Some(Lease::new(connection))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the lease of a connection ends while no further report arrives.
    fn ends(reports: &Reports, gateway: u64, number: u64) -> bool {
        let mut lease = Lease::new(CloseConnection {
            id: ConnectionId { gateway, number },
            ..CloseConnection::default()
        });
        for _ in 1..MISSED_CHECKS_MAX {
            assert!(!lease.check(reports));
        }
        lease.check(reports)
    }

    #[tokio::test(start_paused = true)]
    async fn lease_lasts_while_its_own_gateway_reports_it() {
        let reports = Reports::default();
        reports.record(ReportConnections {
            gateway: 1,
            numbers: vec![2, 5],
        });
        assert!(!ends(&reports, 1, 5));
        assert!(ends(&reports, 1, 3), "its close was lost");
        assert!(ends(&reports, 2, 5), "another process has held it");

        tokio::time::advance(REPORT_VALIDITY).await;
        assert!(ends(&reports, 1, 5));
    }
}

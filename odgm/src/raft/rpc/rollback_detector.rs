//! Finds hosts that have lost writes of their logs, because their data is a copy that was made
//! while they ran.
//!
//! Each message between hosts has the sender's [`WriteCount`], which covers all votes and entries
//! that it has acknowledged. Each host remembers the highest count of every other one. A host is
//! rolled back if
//!
//! - a later start begins with a lower count. The other hosts then drop its messages, and reject
//!   its requests;
//! - another host returns a count that it does not have. This also finds a virtual machine that was
//!   reset with its memory.
//!
//! A count is durable before it is sent, and belongs to no group. So crashes, delayed messages,
//! changes of leaders, snapshots and replicas that are destroyed or added again cause no false
//! alarm.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use oprc_types::id::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::messages::WriteReport;
use crate::catalog::rollback_error;
use crate::storage::WriteCount;

/// A start of a host counts as running for this long after its last message.
const RUNNING_SILENCE_MAX: Duration = Duration::from_secs(2);

/// The write counts that one host knows.
#[derive(Default)]
pub(crate) struct RollbackDetector {
    own: OnceLock<OwnStart>,
    is_rolled_back: AtomicBool,
    others: Mutex<OtherHosts>,
}

struct OwnStart {
    number: u64,
    at_start: u64,
    writes: Arc<WriteCount>,
}

#[derive(Default)]
struct OtherHosts {
    known: HashMap<u64, KnownWrites>,
    /// Hosts whose latest contact showed a rollback.
    refused: BTreeSet<u64>,
}

/// The latest start of a host that took part in Raft, and the highest count that the host has
/// reported.
#[derive(Clone, Copy, Default)]
struct KnownWrites {
    start: u64,
    highest: u64,
    /// When the last message of this start was received.
    heard_at: Option<Instant>,
}

impl OtherHosts {
    fn has_lost_writes(&self, node: u64, start: u64, at_start: u64) -> bool {
        let known = self.known.get(&node);
        known.is_some_and(|known| start > known.start && at_start < known.highest)
    }

    fn refuse(&mut self, node: u64) {
        if self.refused.insert(node) {
            tracing::error!("refused a host: {}", rollback_error(NodeId(node)).detail);
        }
    }
}

impl RollbackDetector {
    /// Begins to report the count of this host. `number` is that of its start, and `at_start` the
    /// count that this start reports.
    pub(crate) fn begin(&self, number: u64, at_start: u64, writes: Arc<WriteCount>) {
        self.own.get_or_init(|| OwnStart {
            number,
            at_start,
            writes,
        });
    }

    /// Whether another host knows of writes that this one lacks. Stays true until the process ends.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.is_rolled_back.load(Ordering::Acquire)
    }

    /// Whether `node` had more writes before this start than `at_start`.
    pub(crate) fn has_lost_writes(&self, node: u64, start: u64, at_start: u64) -> bool {
        self.others.lock().has_lost_writes(node, start, at_start)
    }

    /// Whether a later start of `node` than `start` is running. Then a request of `start` says
    /// nothing about the host: it may be a delayed one of the previous process. Messages of `start`
    /// do not count, because a rolled-back host sends them too.
    pub(crate) fn is_later_start_running(&self, node: u64, start: u64, now: Instant) -> bool {
        let known = self.others.lock().known.get(&node).copied();
        let heard_at = known
            .filter(|known| start < known.start)
            .and_then(|known| known.heard_at);
        heard_at.is_some_and(|at| now.saturating_duration_since(at) <= RUNNING_SILENCE_MAX)
    }

    /// Records whether a request of `node` showed a rollback. Logs the first one that does.
    pub(crate) fn set_refused(&self, node: u64, is_refused: bool) {
        let mut others = self.others.lock();
        if is_refused {
            others.refuse(node);
        } else {
            others.refused.remove(&node);
        }
    }

    /// The hosts whose latest contact showed a rollback.
    pub(crate) fn refused(&self) -> Vec<u64> {
        self.others.lock().refused.iter().copied().collect()
    }

    /// The report for a message to `to`. A host that is held back promises nothing, so others must
    /// not remember its count.
    pub(super) fn report(&self, to: u64, is_held_back: bool) -> Option<WriteReport> {
        let own = self.own.get()?;
        let known = self.others.lock().known.get(&to).copied();
        Some(WriteReport {
            start: own.number,
            at_start: own.at_start,
            durable: (!is_held_back).then(|| own.writes.durable()),
            of_receiver: known.unwrap_or_default().highest,
            is_rolled_back: self.is_rolled_back(),
        })
    }

    /// Records the report in a message. Returns `false` if the message must be dropped, because its
    /// sender or this host is rolled back.
    pub(crate) fn accept(&self, from: u64, report: WriteReport) -> bool {
        let own = self.own.get();
        if own.is_some_and(|own| own.writes.durable() < report.of_receiver) {
            self.is_rolled_back.store(true, Ordering::Release);
        }
        let mut others = self.others.lock();
        if report.is_rolled_back || others.has_lost_writes(from, report.start, report.at_start) {
            others.refuse(from);
            return false;
        }
        if let Some(durable) = report.durable {
            let known = others.known.entry(from).or_default();
            if report.start >= known.start {
                known.start = report.start;
                known.heard_at = Some(Instant::now());
                known.highest = known.highest.max(durable);
                others.refused.remove(&from);
            }
        }
        !self.is_rolled_back()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const HOST: u64 = 1;
    const PEER: u64 = 2;

    fn started(number: u64, at_start: u64, durable: u64) -> RollbackDetector {
        // The count at which the log was opened must not matter: refused starts raise it.
        let writes = WriteCount::new(durable);
        let detector = RollbackDetector::default();
        detector.begin(number, at_start, Arc::new(writes));
        detector
    }

    fn send(host: &RollbackDetector, peer: &RollbackDetector) -> bool {
        peer.accept(HOST, host.report(PEER, false).unwrap())
    }

    fn reply(peer: &RollbackDetector, host: &RollbackDetector) -> bool {
        host.accept(PEER, peer.report(HOST, false).unwrap())
    }

    /// A peer that knows of 50 writes in the first start of the host.
    fn peer() -> RollbackDetector {
        let peer = started(1, 0, 7);
        assert!(send(&started(1, 0, 50), &peer));
        peer
    }

    #[test]
    fn start_with_all_writes_is_accepted_and_one_without_the_last_is_not() {
        let peer = peer();
        assert!(!send(&started(2, 49, 49), &peer));
        assert!(!send(&started(3, 49, 90), &peer), "new writes do not help");
        assert!(peer.has_lost_writes(HOST, 2, 49));
        assert_eq!(peer.refused(), [HOST]);

        let original = started(2, 50, 50);
        assert!(!peer.has_lost_writes(HOST, 2, 50));
        assert!(reply(&peer, &original) && send(&original, &peer));
        assert!(peer.refused().is_empty());
    }

    #[test]
    fn delayed_messages_cause_no_alarm() {
        let peer = peer();
        assert!(send(&started(1, 0, 20), &peer));
        let restarted = started(2, 50, 60);
        assert!(send(&restarted, &peer));
        assert!(send(&started(1, 0, 30), &peer));
        assert!(send(&started(2, 50, 55), &peer));
        assert!(!peer.has_lost_writes(HOST, 2, 50));
        assert!(reply(&peer, &restarted));
        assert!(peer.has_lost_writes(HOST, 3, 59), "the highest count stays");
    }

    #[test]
    fn earlier_start_is_ignored_only_while_a_later_one_sends_messages() {
        let peer = peer();
        assert!(send(&started(2, 50, 60), &peer));
        let limit = peer.others.lock().known[&HOST].heard_at.unwrap() + RUNNING_SILENCE_MAX;
        assert!(peer.is_later_start_running(HOST, 1, limit));
        assert!(!peer.is_later_start_running(HOST, 2, limit));

        assert!(send(&started(1, 0, 30), &peer));
        assert!(!peer.is_later_start_running(HOST, 1, limit + Duration::from_nanos(1)));
    }

    #[test]
    fn machine_that_was_reset_with_its_memory_finds_out_and_tells_the_others() {
        let peer = peer();
        let reset = started(1, 0, 49);
        assert!(!reply(&peer, &reset));
        assert!(reset.is_rolled_back());
        assert!(!reply(&started(1, 0, 7), &reset), "it trusts no other host");
        assert!(!send(&reset, &peer));
        assert_eq!(peer.refused(), [HOST]);
    }

    #[test]
    fn copy_that_is_held_back_does_not_outdate_the_original() {
        let peer = peer();
        assert!(peer.accept(HOST, started(2, 50, 70).report(PEER, true).unwrap()));
        let original = started(1, 0, 60);
        assert!(reply(&peer, &original) && send(&original, &peer));
        assert!(peer.has_lost_writes(HOST, 2, 50));
    }
}

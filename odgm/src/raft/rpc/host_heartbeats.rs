//! Heartbeats between hosts.
//!
//! A host remembers the heartbeats that it receives and returns them with its messages. So the
//! original sender learns, on its own clock, that such a message was made after the heartbeat was
//! sent. Leases and the age of data rely on this alone. Only [`HostClock`] compares the clocks of
//! hosts.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use oprc_types::clock;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::health_reports::HealthReports;
use super::messages::Heartbeat;
use crate::clock::HostClock;

/// The heartbeats that this host sends and receives.
pub(crate) struct HostHeartbeats {
    /// Distinguishes this process from earlier ones on the same host.
    process: u64,
    started: Instant,
    received: Mutex<HashMap<u64, LastContact>>,
    clock: HostClock,
    pub(crate) health: HealthReports,
}

/// The last contact to another host.
struct LastContact {
    /// When the last message of any kind was received.
    at: Instant,
    last: Option<Heartbeat>,
    second_last: Option<Heartbeat>,
}

impl HostHeartbeats {
    pub(crate) fn new() -> Self {
        Self {
            process: RandomState::new().hash_one(()),
            started: Instant::now(),
            received: Mutex::default(),
            clock: HostClock::new(),
            health: HealthReports::default(),
        }
    }

    pub(crate) fn clock(&self) -> &HostClock {
        &self.clock
    }

    /// A heartbeat of this host, for the current time.
    pub(crate) fn own(&self) -> Heartbeat {
        let at_ms = self.started.elapsed().as_millis() as u64;
        Heartbeat {
            process: self.process,
            at_ms,
            system_ms: clock::now_ms(),
            health: None,
        }
    }

    /// Records a message of another host, and its heartbeat if it is one.
    pub(crate) fn record(&self, from: u64, heartbeat: Option<Heartbeat>) {
        let at = Instant::now();
        // hosts also send heartbeats to themselves
        if let Some(heartbeat) = heartbeat.filter(|heartbeat| heartbeat.process != self.process) {
            self.clock.record(from, heartbeat.system_ms);
            self.health
                .record(from, heartbeat.health.unwrap_or_default());
        }
        let heartbeat = heartbeat.map(|heartbeat| Heartbeat {
            system_ms: 0,
            health: None,
            ..heartbeat
        });
        let mut received = self.received.lock();
        let contact = received.entry(from).or_insert(LastContact {
            at,
            last: None,
            second_last: None,
        });
        contact.at = at;
        if heartbeat.is_some() {
            contact.second_last = std::mem::replace(&mut contact.last, heartbeat);
        }
    }

    /// Time since the last message of a host; [`Duration::MAX`] if there was none.
    pub(crate) fn silence(&self, node: u64, now: Instant) -> Duration {
        let at = self.received.lock().get(&node).map(|contact| contact.at);
        at.map_or(Duration::MAX, |at| now.saturating_duration_since(at))
    }

    /// The heartbeat to return to a host. This is the last but one, because the message that it
    /// travels with may have been made shortly before the last one was received.
    pub(crate) fn to_return(&self, node: u64) -> Option<Heartbeat> {
        self.received.lock().get(&node)?.second_last
    }

    /// When this host sent a heartbeat. `None` if an earlier process did.
    pub(crate) fn sent_at(&self, heartbeat: Heartbeat) -> Option<Instant> {
        (heartbeat.process == self.process)
            .then(|| self.started + Duration::from_millis(heartbeat.at_ms))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn returned_heartbeat_gives_the_time_at_which_it_was_sent() {
        let one = HostHeartbeats::new();
        let two = HostHeartbeats::new();
        let start = Instant::now();
        let first = one.own();
        two.record(1, Some(first));
        assert_eq!(
            two.to_return(1),
            None,
            "the newest heartbeat proves nothing about earlier messages"
        );
        two.record(1, Some(one.own()));
        two.record(1, None);
        let first = Heartbeat {
            system_ms: 0,
            ..first
        };
        assert_eq!(two.to_return(1), Some(first));
        assert!(
            one.sent_at(first)
                .is_some_and(|sent| sent <= Instant::now() && sent + Duration::from_secs(1) > start)
        );
        assert_eq!(two.sent_at(first), None, "another process has sent it");
    }

    #[test]
    fn host_without_messages_is_silent_forever() {
        let heartbeats = HostHeartbeats::new();
        let now = Instant::now();
        assert_eq!(heartbeats.silence(1, now), Duration::MAX);
        heartbeats.record(1, None);
        assert!(heartbeats.silence(1, Instant::now()) < Duration::from_mins(1));
    }
}

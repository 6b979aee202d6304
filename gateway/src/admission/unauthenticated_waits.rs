//! Bounds waits that need no credentials.
//!
//! If a full room rejected new arrivals, one client could keep all others out. So a new arrival ends another wait instead.
//! The room chooses the address with the most waits, then its connection with the most, and ends the longest wait of that.
//! A flood thus displaces its own waits, and one client alone can still use all places.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{AbortHandle, Abortable};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::http::client_address::ClientSource;

/// Places for a limited number of waits.
pub(crate) struct WaitingRoom {
    places_max: usize,
    waits: Mutex<Waits>,
}

#[derive(Default)]
struct Waits {
    arrivals: u64,
    by_arrival: BTreeMap<u64, Wait>,
    networks: Groups<Option<IpAddr>>,
    /// The connections of each network.
    connections: BTreeMap<Option<IpAddr>, Groups<Option<SocketAddr>>>,
}

struct Wait {
    source: ClientSource,
    start: Instant,
    abort: AbortHandle,
}

/// Arrivals, grouped by a key.
#[derive(Default)]
struct Groups<K> {
    by_key: BTreeMap<K, BTreeSet<u64>>,
    /// The size and the first arrival of each group.
    ranks: BTreeSet<(usize, Reverse<u64>)>,
}

/// A place, which becomes free when this is dropped.
pub(crate) struct WaitingPlace {
    room: Arc<WaitingRoom>,
    arrival: u64,
}

impl WaitingRoom {
    pub(crate) fn new(places_max: usize) -> Arc<Self> {
        Arc::new(Self {
            places_max,
            waits: Mutex::default(),
        })
    }

    /// Takes a place for `source`. The room calls `abort` if a later arrival needs it.
    pub(crate) fn enter(
        self: &Arc<Self>,
        source: ClientSource,
        abort: AbortHandle,
    ) -> WaitingPlace {
        let mut waits = self.waits.lock();
        let arrival = waits.insert(source, abort);
        if waits.by_arrival.len() > self.places_max
            && let Some(victim) = waits.victim()
            && let Some(wait) = waits.remove(victim)
        {
            wait.abort.abort();
        }
        WaitingPlace {
            room: self.clone(),
            arrival,
        }
    }

    /// Ends the wait that a full room would end, if `has_expired` accepts its start. Returns whether it did.
    pub(super) fn end_wait_of_largest_source(
        &self,
        has_expired: impl FnOnce(Instant) -> bool,
    ) -> bool {
        let mut waits = self.waits.lock();
        let victim = waits.victim();
        victim.is_some_and(|arrival| waits.end_if(arrival, has_expired))
    }

    /// Ends the longest wait, if `has_expired` accepts its start. Returns whether it did.
    pub(super) fn end_longest_wait(&self, has_expired: impl FnOnce(Instant) -> bool) -> bool {
        let mut waits = self.waits.lock();
        let longest = waits.by_arrival.keys().next().copied();
        longest.is_some_and(|arrival| waits.end_if(arrival, has_expired))
    }

    /// Waits for `future`; `None` if a later arrival needed its place. A future that is ready at once takes no place.
    pub(crate) async fn wait<F: Future>(
        self: &Arc<Self>,
        source: ClientSource,
        future: F,
    ) -> Option<F::Output> {
        let mut future = pin!(future);
        if let Some(output) = future.as_mut().now_or_never() {
            return Some(output);
        }
        let (abort, registration) = AbortHandle::new_pair();
        let _place = self.enter(source, abort);
        Abortable::new(future, registration).await.ok()
    }
}

impl Drop for WaitingPlace {
    fn drop(&mut self) {
        self.room.waits.lock().remove(self.arrival);
    }
}

impl Waits {
    fn insert(&mut self, source: ClientSource, abort: AbortHandle) -> u64 {
        self.arrivals += 1;
        let arrival = self.arrivals;
        let start = Instant::now();
        self.by_arrival.insert(
            arrival,
            Wait {
                source,
                start,
                abort,
            },
        );
        self.change_groups(source, |group| group.insert(arrival));
        arrival
    }

    fn remove(&mut self, arrival: u64) -> Option<Wait> {
        let wait = self.by_arrival.remove(&arrival)?;
        self.change_groups(wait.source, |group| group.remove(&arrival));
        Some(wait)
    }

    fn change_groups(&mut self, source: ClientSource, change: impl Fn(&mut BTreeSet<u64>) -> bool) {
        let network = source.network();
        self.networks.change(network, &change);
        let connections = self.connections.entry(network).or_default();
        connections.change(source.connection, &change);
        if connections.by_key.is_empty() {
            self.connections.remove(&network);
        }
    }

    /// Chooses the wait that makes room.
    fn victim(&self) -> Option<u64> {
        let wait = self.by_arrival.get(&self.networks.first_of_largest()?)?;
        self.connections
            .get(&wait.source.network())?
            .first_of_largest()
    }

    fn end_if(&mut self, arrival: u64, has_expired: impl FnOnce(Instant) -> bool) -> bool {
        let wait = self.by_arrival.get(&arrival);
        let must_end = wait.is_some_and(|wait| has_expired(wait.start));
        if must_end && let Some(wait) = self.remove(arrival) {
            wait.abort.abort();
        }
        must_end
    }
}

impl<K: Ord> Groups<K> {
    /// Adds an arrival to a group or removes it, and updates the rank of the group.
    fn change(&mut self, key: K, change: impl FnOnce(&mut BTreeSet<u64>) -> bool) {
        let mut group = self.by_key.remove(&key).unwrap_or_default();
        if let Some(&first) = group.first() {
            self.ranks.remove(&(group.len(), Reverse(first)));
        }
        let has_changed = change(&mut group);
        debug_assert!(has_changed, "each wait is in one group");
        if let Some(&first) = group.first() {
            self.ranks.insert((group.len(), Reverse(first)));
            self.by_key.insert(key, group);
        }
    }

    /// The first arrival of the largest group. Among groups of equal size, the earliest one.
    fn first_of_largest(&self) -> Option<u64> {
        self.ranks.last().map(|&(_, Reverse(first))| first)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn arrival_in_a_full_room_ends_the_longest_wait() {
        let room = WaitingRoom::new(2);
        let source = ClientSource::default();
        let arrive = || {
            let mut wait = Box::pin(room.wait(source, pending::<()>()));
            assert_eq!(wait.as_mut().now_or_never(), None);
            wait
        };
        let mut first = arrive();
        drop(arrive());
        let mut second = arrive();
        assert_eq!(room.wait(source, ready(7)).now_or_never(), Some(Some(7)));
        assert_eq!(first.as_mut().now_or_never(), None, "two waits fit");
        let _third = arrive();
        assert_eq!(first.now_or_never(), Some(None));
        assert_eq!(second.as_mut().now_or_never(), None);
    }

    #[test]
    fn flood_ends_only_the_waits_of_its_own_connection() {
        let room = WaitingRoom::new(7);
        let enter = |host: u8, port: u16| {
            let (abort, _) = AbortHandle::new_pair();
            let source = ClientSource::of_peer(SocketAddr::from(([192, 0, 2, host], port)));
            (room.enter(source, abort.clone()), abort)
        };
        let honest = [enter(1, 1), enter(1, 1), enter(1, 1), enter(2, 1)];
        let flood: Vec<_> = (0..20).map(|_| enter(2, 2)).collect();
        assert!(honest.iter().all(|(_, abort)| !abort.is_aborted()));
        let waiting = flood.iter().position(|(_, abort)| !abort.is_aborted());
        assert_eq!(waiting, Some(17));
        // more connections give an address no larger share
        let spread: Vec<_> = (3..20).map(|port| enter(2, port)).collect();
        assert!(honest[..3].iter().all(|(_, abort)| !abort.is_aborted()));
        drop((honest, flood, spread));
        let waits = room.waits.lock();
        assert!(waits.connections.is_empty() && waits.networks.ranks.is_empty());
    }
}

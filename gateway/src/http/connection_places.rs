//! Shares the places for authenticated connections among callers. One caller can have all places, but loses them to others.
//!
//! The caller of a new connection is unknown, so the listener has spare places for it. Only a request with valid credentials evicts
//! a busy connection. A connection counts for the caller of its latest such request, because a proxy uses it for many callers.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hyper::http::request::Parts;
use oprc_types::error::{Code, Execution};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::auth::Caller;
use crate::http::api_error::ApiError;

/// The places of a gateway for connections with an authenticated request.
pub(crate) struct ConnectionPlaces {
    places_max: usize,
    next_id: AtomicU64,
    table: Mutex<Table>,
}

/// The claim of one connection to a place. If the gateway requires credentials, requests carry it as an extension.
pub(crate) struct PlaceClaim {
    places: Arc<ConnectionPlaces>,
    id: u64,
    authenticated: CancellationToken,
    /// Cancelled when the connection has lost its place or has ended. It gets no place afterwards.
    lost: CancellationToken,
}

/// Frees the place of a connection when it is dropped. Requests can keep the claim longer than their connection lasts.
pub(crate) struct ClaimGuard(pub(crate) Arc<PlaceClaim>);

#[derive(Default)]
struct Table {
    by_id: HashMap<u64, Place>,
    by_caller: HashMap<Arc<str>, CallerPlaces>,
    /// Each caller with the number of its places.
    by_count: BTreeSet<(usize, Arc<str>)>,
    /// For each caller with an idle connection: the number of its places, and its connection that has been idle longest.
    idle_by_count: BTreeSet<(usize, Reverse<IdlePlace>)>,
}

/// The places of one caller.
#[derive(Default)]
struct CallerPlaces {
    ranks: BTreeSet<Rank>,
    idle: BTreeSet<IdlePlace>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct IdlePlace {
    since: Instant,
    id: u64,
}

struct Place {
    caller: Arc<str>,
    rank: Rank,
    idle: Option<IdlePlace>,
    lost: CancellationToken,
}

/// Orders the connections of a caller. It loses the greatest one first: the newest that no other caller has used.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_one_caller: bool,
    id: u64,
}

impl ConnectionPlaces {
    pub(crate) fn new(places_max: usize) -> Arc<Self> {
        Arc::new(Self {
            places_max,
            next_id: AtomicU64::new(0),
            table: Mutex::default(),
        })
    }

    /// Returns the claim of a new connection, which has no place yet.
    pub(crate) fn open(self: &Arc<Self>) -> ClaimGuard {
        ClaimGuard(Arc::new(PlaceClaim {
            places: self.clone(),
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            authenticated: CancellationToken::new(),
            lost: CancellationToken::new(),
        }))
    }
}

impl PlaceClaim {
    /// Counts the connection of `request` for `caller`, if the caller has a name. This can evict another connection.
    ///
    /// # Errors
    /// `overloaded` if all places are in use, and the caller has its share of them, all busy. The connection then stays unauthenticated.
    pub(crate) fn take_for(request: &Parts, caller: &Caller) -> Result<(), ApiError> {
        match (request.extensions.get::<Arc<Self>>(), caller.shared_name()) {
            (Some(claim), Some(name)) => claim.take(name, caller.is_admin()),
            _ => Ok(()),
        }
    }

    /// As [`Self::take_for`], for the name of a caller.
    pub(crate) fn take(&self, caller: Arc<str>, is_admin: bool) -> Result<(), ApiError> {
        let mut table = self.places.table.lock();
        let place = table.by_id.get(&self.id);
        if place.is_some_and(|place| place.caller == caller) {
            table.set_idle(self.id, false);
            return Ok(());
        }
        if self.lost.is_cancelled() {
            return Ok(()); // the client has sent this request before it learned of the end
        }
        let had_other_caller = table.remove(self.id).is_some();
        if table.by_id.len() >= self.places.places_max {
            let own = table.by_caller.get(&caller);
            let held = own.map_or(0, |own| own.ranks.len());
            let victim = table
                .idle_victim(held)
                .or_else(|| Some(own?.idle.first()?.id))
                .or_else(|| table.busy_victim(held, is_admin));
            let evicted = victim.and_then(|id| table.remove(id));
            evicted.ok_or_else(|| share_in_use(held))?.lost.cancel();
        }
        table.insert(Place {
            caller,
            rank: Rank {
                has_one_caller: !had_other_caller,
                id: self.id,
            },
            idle: None,
            lost: self.lost.clone(),
        });
        self.set_authenticated();
        Ok(())
    }

    /// The caller for which the connection counts; `None` if it has no place.
    pub(crate) fn caller(&self) -> Option<Arc<str>> {
        let table = self.places.table.lock();
        table.by_id.get(&self.id).map(|place| place.caller.clone())
    }

    /// Records whether the connection is idle. An idle one loses its place to its own caller, or to one with fewer places.
    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.places.table.lock().set_idle(self.id, is_idle);
    }

    /// The token that is cancelled when the connection has to close for another one.
    pub(crate) fn lost(&self) -> &CancellationToken {
        &self.lost
    }

    /// From now on, a client without credentials cannot evict the connection while it is busy.
    pub(crate) fn set_authenticated(&self) {
        self.authenticated.cancel();
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        self.authenticated.is_cancelled()
    }

    /// Waits for `future`; `None` if the connection is authenticated first.
    pub(crate) async fn run_until_authenticated<F: Future>(&self, future: F) -> Option<F::Output> {
        self.authenticated.run_until_cancelled(future).await
    }
}

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        self.0.lost.cancel(); // first, so that no late request takes a place again
        self.0.places.table.lock().remove(self.0.id);
    }
}

impl Table {
    /// Chooses an idle connection of a caller with more than `held` places. The caller with the most loses one first.
    fn idle_victim(&self, held: usize) -> Option<u64> {
        let (most, Reverse(idle)) = self.idle_by_count.last()?;
        (*most > held).then_some(idle.id)
    }

    /// Chooses the busy connection that makes room for a caller with `held` places.
    fn busy_victim(&self, held: usize, is_admin: bool) -> Option<u64> {
        let (most, caller) = self.by_count.last()?;
        // Without the margin, two callers would take a place from each other forever. An administrator has to get in
        // also if each other caller has one place.
        let margin = usize::from(!is_admin || held > 0);
        let rank = self.by_caller.get(caller)?.ranks.last()?;
        (*most > held + margin).then_some(rank.id)
    }

    fn insert(&mut self, place: Place) {
        self.change(&place.caller, |places| places.ranks.insert(place.rank));
        self.by_id.insert(place.rank.id, place);
    }

    fn remove(&mut self, id: u64) -> Option<Place> {
        self.set_idle(id, false);
        let place = self.by_id.remove(&id)?;
        self.change(&place.caller, |places| places.ranks.remove(&place.rank));
        Some(place)
    }

    /// Adds or removes an entry in the places of `caller`, and updates the indexes by count.
    fn change(&mut self, caller: &Arc<str>, change: impl FnOnce(&mut CallerPlaces) -> bool) {
        let mut places = self.by_caller.remove(caller).unwrap_or_default();
        self.by_count.remove(&(places.ranks.len(), caller.clone()));
        if let Some(key) = places.idle_key() {
            self.idle_by_count.remove(&key);
        }
        let has_changed = change(&mut places);
        debug_assert!(has_changed, "each place has one entry");
        self.idle_by_count.extend(places.idle_key());
        if !places.ranks.is_empty() {
            self.by_count.insert((places.ranks.len(), caller.clone()));
            self.by_caller.insert(caller.clone(), places);
        }
    }

    fn set_idle(&mut self, id: u64, is_idle: bool) {
        let place = self.by_id.get_mut(&id);
        let Some(place) = place.filter(|place| place.idle.is_some() != is_idle) else {
            return;
        };
        let caller = place.caller.clone();
        if let Some(idle) = place.idle.take() {
            self.change(&caller, |places| places.idle.remove(&idle));
        } else {
            let since = Instant::now();
            let idle = IdlePlace { since, id };
            place.idle = Some(idle);
            self.change(&caller, |places| places.idle.insert(idle));
        }
    }
}

impl CallerPlaces {
    /// The entry of the caller in [`Table::idle_by_count`]; `None` if all its connections are busy.
    fn idle_key(&self) -> Option<(usize, Reverse<IdlePlace>)> {
        Some((self.ranks.len(), Reverse(*self.idle.first()?)))
    }
}

fn share_in_use(held: usize) -> ApiError {
    let detail = format!(
        "all connections of the gateway are in use, and this caller has {held}, which is its fair share"
    );
    ApiError::new(Code::Overloaded, detail)
        .hint("retry later, use fewer connections, or raise --max-connections")
        .execution(Execution::NotRun)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Opens a connection with one request of `caller`; `None` if the request is rejected.
    fn connect(places: &Arc<ConnectionPlaces>, caller: &str) -> Option<ClaimGuard> {
        let guard = places.open();
        let result = guard.0.take(caller.into(), caller == "admin");
        assert_eq!(guard.0.is_authenticated(), result.is_ok());
        result.is_ok().then_some(guard)
    }

    /// Opens connections until the caller gets no more.
    fn connect_all(places: &Arc<ConnectionPlaces>, caller: &str) -> Vec<ClaimGuard> {
        std::iter::from_fn(|| connect(places, caller)).collect()
    }

    fn lost(guards: &[ClaimGuard]) -> Vec<bool> {
        let is_lost = |guard: &ClaimGuard| guard.0.lost().is_cancelled();
        guards.iter().map(is_lost).collect()
    }

    #[test]
    fn one_caller_gets_all_places_and_loses_the_newest_to_others() {
        let places = ConnectionPlaces::new(5);
        let first = connect_all(&places, "a");
        assert_eq!(lost(&first), [false; 5]);
        let second = connect_all(&places, "b");
        assert_eq!(lost(&first), [false, false, false, true, true]);
        assert!(connect(&places, "a").is_none());
        let third = connect_all(&places, "c");
        assert_eq!(lost(&first), [false, false, true, true, true]);
        assert_eq!(lost(&second), [false; 2]);
        assert_eq!(lost(&third), [false]);
    }

    #[test]
    fn only_an_administrator_takes_the_last_place_of_a_caller() {
        let places = ConnectionPlaces::new(2);
        let held = ["a", "b"].map(|caller| connect(&places, caller).unwrap());
        assert!(connect(&places, "c").is_none());
        assert_eq!(connect_all(&places, "admin").len(), 1);
        assert_eq!(lost(&held), [false, true]);
    }

    #[test]
    fn idle_connection_goes_first_until_its_next_request() {
        let places = ConnectionPlaces::new(3);
        let held = ["a", "b", "b"].map(|caller| connect(&places, caller).unwrap());
        held[1].0.set_idle(true);
        held[0].0.set_idle(true);
        held[1].0.take("b".into(), false).unwrap();
        assert!(connect(&places, "c").is_some());
        assert_eq!(lost(&held), [true, false, false]);
    }

    #[test]
    fn idle_connection_goes_only_to_a_caller_with_fewer_places() {
        let places = ConnectionPlaces::new(5);
        let held = ["a", "a", "b", "b", "c"].map(|caller| connect(&places, caller).unwrap());
        held[0].0.set_idle(true);
        held[4].0.set_idle(true);
        assert!(connect(&places, "b").is_none());
        held[3].0.set_idle(true);
        let _replacement = connect(&places, "b").unwrap();
        assert_eq!(lost(&held), [false, false, false, true, false]);
        assert!(connect(&places, "c").is_some());
        assert_eq!(lost(&held), [true, false, false, true, false]);
    }

    #[test]
    fn new_caller_replaces_the_longest_idle_connection_of_the_largest_callers() {
        let places = ConnectionPlaces::new(4);
        let held = ["a", "b", "c", "c"].map(|caller| connect(&places, caller).unwrap());
        for guard in &held[..3] {
            guard.0.set_idle(true);
        }
        let _first = connect(&places, "d").unwrap();
        assert_eq!(lost(&held), [false, false, true, false]);
        let _second = connect(&places, "e").unwrap();
        assert_eq!(lost(&held), [true, false, true, false]);
    }

    #[test]
    fn connection_of_a_proxy_counts_for_its_latest_caller_and_goes_last() {
        let places = ConnectionPlaces::new(3);
        let held = ["a", "b", "b"].map(|caller| connect(&places, caller).unwrap());
        held[2].0.take("a".into(), false).unwrap();
        assert_eq!(lost(&held), [false; 3]);
        assert!(connect(&places, "c").is_some());
        assert_eq!(lost(&held), [true, false, false]);
    }

    #[test]
    fn late_request_of_a_closed_connection_takes_no_place() {
        let places = ConnectionPlaces::new(1);
        let guard = connect(&places, "a").unwrap();
        let claim = guard.0.clone();
        claim.set_idle(true);
        drop(guard);
        claim.take("a".into(), false).unwrap();
        let table = places.table.lock();
        assert!(table.by_id.is_empty() && table.idle_by_count.is_empty());
        assert!(table.by_caller.is_empty() && table.by_count.is_empty());
    }
}

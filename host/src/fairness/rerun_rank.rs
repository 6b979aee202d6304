//! The order of the reruns of a class or team: a hierarchical round robin over clients, their callers, methods and turns.
//!
//! A rerun that misses its deadline loses its work. So reruns do not share the processor step by step. The first client stays first
//! for a long *slice* of processor time, and then moves to the back. So do its first caller, and the first method of that caller.
//! A turn moves only between its runs.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::shareholder::Shareholder;
use super::threads::runtime_threads;

/// The slice of a turn. The levels above it get this for each thread, because their first turns run side by side.
const SLICE: Duration = Duration::from_secs(2);
/// The least cost of a permit. Other requests get every second one, so short steps could keep a rank for a long time.
const PERMIT_COST: Duration = Duration::from_millis(2);

/// A run costs this part of its duration for its place. Otherwise reruns that only wait could keep all places of their team.
const PLACE_COST_DIVISOR: u32 = 64;

/// When the client, the caller, the method and the turn have moved to the back. The lowest is first.
pub(super) type Rank = [Instant; 4];

/// A place in one round robin.
#[derive(Debug)]
struct Position {
    since: Instant,
    slice: Duration,
    /// It carries over to the next run: otherwise many short runs would keep their rank.
    remaining: Duration,
}

/// The positions of the clients, callers and methods that have reruns.
#[derive(Default)]
pub(crate) struct RerunPositions(Mutex<HashMap<PositionKey, Weak<Mutex<Position>>>>);

/// The shareholder, and the names of the levels down to that of the position.
type PositionKey = (Shareholder, Vec<String>);

/// The positions that a rerun shares with others: those of its client, its caller and its method.
#[derive(Debug)]
pub(crate) struct RerunGroup([Arc<Mutex<Position>>; 3]);

/// The place of a rerun in the queues of its shareholder.
#[derive(Debug)]
pub(super) struct RerunRank {
    group: RerunGroup,
    turn: Position,
    /// The time that is paid with the last permit. `None` if the rank did not get it. Such steps are free: they are too rare to finish
    /// a run, and would still use up its slices.
    prepaid: Option<Duration>,
}

impl Position {
    fn new(slice: Duration) -> Self {
        Self {
            since: Instant::now(),
            slice,
            remaining: slice,
        }
    }

    fn charge(&mut self, time: Duration) {
        self.remaining = self.remaining.saturating_sub(time);
    }

    fn move_to_back_if_served(&mut self) {
        if self.remaining.is_zero() {
            *self = Self::new(self.slice);
        }
    }
}

impl RerunPositions {
    /// The group of the reruns with these names of their client, caller and method. A new one of these begins at the back.
    pub(crate) fn group(&self, holder: &Shareholder, names: &[String; 3]) -> RerunGroup {
        let mut positions = self.0.lock();
        RerunGroup(std::array::from_fn(|level| {
            let key = (holder.clone(), names[..=level].to_vec());
            positions
                .get(&key)
                .and_then(Weak::upgrade)
                .unwrap_or_else(|| {
                    let slice = SLICE * runtime_threads() as u32;
                    let position = Arc::new(Mutex::new(Position::new(slice)));
                    positions.retain(|_, position| position.strong_count() > 0);
                    positions.insert(key, Arc::downgrade(&position));
                    position
                })
        }))
    }
}

impl RerunRank {
    pub(super) fn new(group: RerunGroup) -> Self {
        Self {
            group,
            turn: Position::new(SLICE),
            prepaid: None,
        }
    }

    /// Begins a further run. An operator may have released the turn, so the group can be another one.
    pub(super) fn begin_run(&mut self, group: RerunGroup) {
        self.group = group;
        self.turn.move_to_back_if_served();
    }

    pub(super) fn get(&self) -> Rank {
        let [client, caller, method] = self.group.0.each_ref().map(|shared| shared.lock().since);
        [client, caller, method, self.turn.since]
    }

    /// Notes that the rerun has passed a queue, by its rank or without it.
    pub(super) fn pass_queue(&mut self, by_rank: bool) {
        self.prepaid = by_rank.then_some(PERMIT_COST);
        if by_rank {
            self.use_slices(PERMIT_COST);
        }
    }

    /// Counts processor time.
    pub(super) fn charge(&mut self, time: Duration) {
        if let Some(prepaid) = self.prepaid {
            self.prepaid = Some(prepaid.saturating_sub(time));
            self.use_slices(time.saturating_sub(prepaid));
        }
    }

    /// Counts the time for which a run has had a place.
    pub(super) fn charge_place(&mut self, time: Duration) {
        self.use_slices(time / PLACE_COST_DIVISOR);
    }

    fn use_slices(&mut self, time: Duration) {
        self.turn.charge(time);
        for shared in &self.group.0 {
            let mut position = shared.lock();
            position.charge(time);
            position.move_to_back_if_served();
        }
    }
}

#[cfg(test)]
impl RerunGroup {
    /// A group that shares nothing.
    pub(super) fn single() -> Self {
        std::thread::sleep(Duration::from_millis(1)); // so that its position is a later one
        RerunPositions::default().group(&Shareholder::Undeployed, &Default::default())
    }
}

#[cfg(test)]
impl RerunRank {
    /// The rest of the turn's slice.
    pub(super) fn remaining(&self) -> Duration {
        self.turn.remaining
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn group(positions: &RerunPositions, names: [&str; 3]) -> RerunGroup {
        std::thread::sleep(Duration::from_micros(10));
        positions.group(&Shareholder::Undeployed, &names.map(String::from))
    }

    /// Gives a step to the first rerun, and returns its index.
    fn serve(reruns: &mut [RerunRank], step: Duration) -> usize {
        let first = (0..reruns.len()).min_by_key(|n| reruns[*n].get()).unwrap();
        reruns[first].pass_queue(true);
        reruns[first].charge(step);
        first
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn endless_reruns_delay_another_client_caller_or_method_by_one_slice() {
        for (level, step) in [(0, Duration::ZERO), (1, PERMIT_COST), (2, PERMIT_COST)] {
            let positions = RerunPositions::default();
            let rerun = |names| RerunRank::new(group(&positions, names));
            let mut names = ["hostile"; 3];
            let mut reruns: Vec<_> = (0..50).map(|_| rerun(names)).collect();
            names[level] = "honest";
            reruns.push(rerun(names));
            let order: Vec<_> = (0..6_000).map(|_| serve(&mut reruns, step) == 50).collect();
            assert_eq!(
                order,
                [[false; 2_000], [true; 2_000], [false; 2_000]].concat()
            );
        }
    }

    #[test]
    fn turn_moves_to_the_back_after_the_run_that_uses_up_its_slice() {
        let positions = RerunPositions::default();
        let group = || group(&positions, ["a"; 3]);
        let mut reruns = [(); 2].map(|()| RerunRank::new(group()));
        let order = [(); 3].map(|()| {
            let first = serve(&mut reruns, SLICE / 2);
            assert!(reruns[first].get() <= reruns[1 - first].get());
            reruns[first].begin_run(group());
            first
        });
        assert_eq!(order, [0, 0, 1]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn client_whose_reruns_only_wait_moves_to_the_back() {
        let positions = RerunPositions::default();
        let [mut first, second] =
            ["a", "b"].map(|name| RerunRank::new(group(&positions, [name; 3])));
        first.charge_place(SLICE * (PLACE_COST_DIVISOR - 1));
        assert!(first.get() < second.get());
        first.charge_place(SLICE);
        assert!(first.get() > second.get());
    }

    #[test]
    fn positions_end_with_their_reruns() {
        let positions = RerunPositions::default();
        drop(group(&positions, ["a"; 3]));
        let _other = group(&positions, ["b"; 3]);
        assert_eq!(positions.0.lock().len(), 3);
    }
}

//! Shares a log among classes, by limiting the bytes that each class has in flight.
//!
//! A log applies commits in the order of their submission, and the pipelines of objects and the
//! conflict table rely on that order. So work waits here, before it is submitted, and the work of
//! other classes passes it. Bytes include the estimated [work](super::commit_work) of replicas.
//!
//! Each class has three [lanes](Lane). A lane admits its work in order of arrival, while that work
//! fits into the lane's *window*. The window is the lowest *demand* of a competing class: the most
//! bytes that the competitor has recently had in flight or waiting. This is max-min fairness.
//!
//! | the competitors | the window |
//! | --- | --- |
//! | none | only `in_flight_kib` limits it |
//! | all are busy | large, so entries stay large |
//! | one is light | the minimum: what replicas apply in a millisecond, or in two round trips |

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::ClassId;
use oprc_types::limits::{IN_FLIGHT_KIB_DEFAULT, KIB};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

/// Commits up to this size use [`Lane::Small`]. The limit on concurrent calls bounds their number.
pub(super) const SMALL_COMMIT_BYTES_MAX: usize = 4 * KIB;
/// The default of `in_flight_kib`, in bytes.
pub(super) const LIMIT_BYTES_DEFAULT: usize = IN_FLIGHT_KIB_DEFAULT as usize * KIB;
/// Replicas apply about this many bytes in a millisecond.
const BYTES_PER_MS: usize = 64 * KIB;
/// The smallest window.
const WINDOW_BYTES_MIN: usize = 64 * KIB;
/// A window holds at least the work that replicas apply in this many round trips. Otherwise a
/// distant or slow log would be idle for most of the time.
const WINDOW_ROUND_TRIPS: usize = 2;
/// A class competes for this long after its last commit.
const COMPETES_FOR: Duration = Duration::from_secs(5);
/// The demand of a class falls when it has not been reached for this long.
const DEMAND_KEPT_FOR: Duration = Duration::from_secs(1);
/// Work measures the round trip only if the log has at most this many bytes in flight. Otherwise a
/// large window would lengthen the measured round trip, and thereby enlarge itself.
const MEASURED_BYTES_MAX: usize = 128 * KIB;
/// The round trip is the minimum of the measurements in the last two periods of this length.
const ROUND_TRIP_PERIOD: Duration = Duration::from_secs(30);
/// Bounds the pause after a commit that has waited for an election or an unhealthy host.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A kind of work of one class. Work waits only behind work of its own class and lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    /// Commits, accepted messages and asynchronous calls of up to [`SMALL_COMMIT_BYTES_MAX`].
    Small,
    /// Larger commits, accepted messages and asynchronous calls.
    Large,
    /// Index builds, purges, and the upkeep of timers and outboxes. This work counts for no demand,
    /// and the commits of its own class compete with it too.
    Background,
}

impl Lane {
    /// The lane of a commit with this size.
    pub(super) fn of_commit(bytes: usize) -> Self {
        if bytes <= SMALL_COMMIT_BYTES_MAX {
            Self::Small
        } else {
            Self::Large
        }
    }
}

/// Work that is about to be submitted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Work {
    pub(super) class: ClassId,
    pub(super) lane: Lane,
    pub(super) bytes: usize,
    /// The window of the lane is never larger than this.
    pub(super) limit_bytes: usize,
}

/// The windows of one log.
#[derive(Default)]
pub(super) struct BytesInFlight(Arc<Mutex<Windows>>);

/// Counts work as in flight until it is dropped.
pub(super) struct BytesPermit {
    windows: Arc<Mutex<Windows>>,
    work: Work,
    /// When the work may be submitted. This is in the future while its lane pauses.
    begins: Instant,
    /// Whether the time until the work is applied measures the round trip.
    measures_round_trip: bool,
}

/// Work that waits in its lane. Dropping this cancels the work.
pub(super) struct WaitingWork(oneshot::Receiver<BytesPermit>);

/// Permits with their receivers. They are sent after the lock is released, because a permit that
/// has no receiver any more is dropped, which takes the lock.
type Grants = Vec<(oneshot::Sender<BytesPermit>, BytesPermit)>;

#[derive(Default)]
struct Windows {
    classes: BTreeMap<ClassId, ClassState>,
    /// The sum of [`LaneState::in_flight_bytes`].
    in_flight_bytes: usize,
    round_trip: Option<RoundTrip>,
}

#[derive(Default)]
struct ClassState {
    /// Indexed by [`Lane`].
    lanes: [LaneState; 3],
    /// The demand in bytes, and when the class last reached it.
    demand: Option<(usize, Instant)>,
}

/// Work waits only while the lane has bytes in flight, so the end of a permit always follows.
#[derive(Default)]
struct LaneState {
    in_flight_bytes: usize,
    waiting_bytes: usize,
    waiting: VecDeque<(Work, oneshot::Sender<BytesPermit>)>,
    paused_until: Option<Instant>,
}

/// The shortest times in which the log has replicated and applied a small entry.
struct RoundTrip {
    previous: Duration,
    current: Duration,
    current_since: Instant,
}

impl BytesInFlight {
    /// Returns a permit if `work` may be submitted at once. Otherwise the work waits in its lane.
    /// Work that is larger than the window waits until the lane has nothing in flight.
    pub(super) fn acquire(&self, work: Work) -> Result<BytesPermit, WaitingWork> {
        let now = Instant::now();
        let mut windows = self.0.lock();
        windows.record_demand(work, now);
        let window_bytes = windows.window_bytes(work.class, work.lane, now);
        let lane = windows.lane(work);
        let is_admitted = lane.waiting.is_empty() && lane.fits(work, window_bytes);
        if is_admitted && lane.paused_until.is_none_or(|until| until <= now) {
            return Ok(windows.admit(&self.0, work, now));
        }
        let (sender, receiver) = oneshot::channel();
        lane.waiting.push_back((work, sender));
        lane.waiting_bytes += work.bytes;
        let grants = windows.admit_waiting(&self.0, work, window_bytes, now);
        drop(windows);
        send(grants);
        Err(WaitingWork(receiver))
    }

    /// The size that one step of divisible work should have now: the window of its lane. It is
    /// very large if no class competes.
    pub(super) fn step_bytes(&self, class: ClassId, lane: Lane) -> usize {
        self.0.lock().window_bytes(class, lane, Instant::now())
    }
}

impl WaitingWork {
    /// Waits until the work may be submitted. Returns `None` if the log has been dropped.
    pub(super) async fn permit(self) -> Option<BytesPermit> {
        let permit = self.0.await.ok()?;
        if permit.begins > Instant::now() {
            sleep_until(permit.begins).await;
        }
        Some(permit)
    }
}

impl BytesPermit {
    /// Ends the permit of work that the log has applied.
    pub(super) fn applied(self) {
        if self.measures_round_trip {
            let now = Instant::now();
            self.windows.lock().measure(now - self.begins, now);
        }
    }
}

impl Drop for BytesPermit {
    fn drop(&mut self) {
        let (work, now) = (self.work, Instant::now());
        let mut windows = self.windows.lock();
        windows.in_flight_bytes -= work.bytes;
        let window_bytes = windows.window_bytes(work.class, work.lane, now);
        let lane = windows.lane(work);
        lane.in_flight_bytes -= work.bytes;
        // A window cannot divide a commit. So the lane pauses for the part of the commit's time
        // that exceeds the window, which leaves that much time to the competitors.
        if work.bytes > window_bytes {
            let excess_percent = 100 - (100 * window_bytes / work.bytes) as u32;
            let pause = (now - self.begins).min(PAUSE_MAX) * excess_percent / 100;
            lane.paused_until = Some(now + pause);
        }
        let grants = windows.admit_waiting(&self.windows, work, window_bytes, now);
        drop(windows);
        send(grants);
    }
}

fn send(grants: Grants) {
    for (sender, permit) in grants {
        drop(sender.send(permit));
    }
}

impl Windows {
    fn lane(&mut self, work: Work) -> &mut LaneState {
        &mut self.classes.entry(work.class).or_default().lanes[work.lane as usize]
    }

    /// Counts new work for the demand of its class. A new class replaces the idle classes.
    fn record_demand(&mut self, work: Work, now: Instant) {
        if !self.classes.contains_key(&work.class) {
            self.classes.retain(|_, class| {
                class.demand_at(now).is_some() || class.lanes.iter().any(|lane| lane.bytes() > 0)
            });
        }
        // Commits without a class, such as the decisions of transactions, serve other commits.
        if work.lane == Lane::Background || work.class == ClassId::NONE {
            return;
        }
        let class = self.classes.entry(work.class).or_default();
        let [small, large, _] = &class.lanes;
        let bytes = small.bytes() + large.bytes() + work.bytes;
        let is_kept = |(demand, at): (usize, Instant)| demand > bytes && now < at + DEMAND_KEPT_FOR;
        if !class.demand.is_some_and(is_kept) {
            class.demand = Some((bytes, now));
        }
    }

    /// The window of a lane, without [`Work::limit_bytes`].
    fn window_bytes(&self, class: ClassId, lane: Lane, now: Instant) -> usize {
        let round_trip = self.round_trip.as_ref();
        let round_trip = round_trip.map_or(Duration::ZERO, |it| it.previous.min(it.current));
        let least = (round_trip.as_micros() as usize * WINDOW_ROUND_TRIPS * BYTES_PER_MS / 1_000)
            .clamp(WINDOW_BYTES_MIN, LIMIT_BYTES_DEFAULT);

        let mut window_bytes = usize::MAX;
        for (other, state) in &self.classes {
            match state.demand_at(now) {
                Some(_) if *other == class && lane != Lane::Background => {}
                Some(demand) if demand <= least => return least,
                Some(demand) => window_bytes = window_bytes.min(demand),
                None => {}
            }
        }
        window_bytes
    }

    fn admit(&mut self, shared: &Arc<Mutex<Self>>, work: Work, now: Instant) -> BytesPermit {
        self.in_flight_bytes += work.bytes;
        let lane = self.lane(work);
        lane.in_flight_bytes += work.bytes;
        BytesPermit {
            windows: shared.clone(),
            work,
            begins: lane.paused_until.map_or(now, |until| until.max(now)),
            measures_round_trip: self.in_flight_bytes <= MEASURED_BYTES_MAX,
        }
    }

    /// Admits the waiting work that fits into the lane of `of`, and forgets cancelled work.
    fn admit_waiting(
        &mut self,
        shared: &Arc<Mutex<Self>>,
        of: Work,
        window_bytes: usize,
        now: Instant,
    ) -> Grants {
        let mut grants = Vec::new();
        while let Some((work, sender)) = self.lane(of).pop_waiting(window_bytes) {
            if !sender.is_closed() {
                grants.push((sender, self.admit(shared, work, now)));
            }
        }
        grants
    }

    fn measure(&mut self, time: Duration, now: Instant) {
        let previous = match &mut self.round_trip {
            Some(known) if now < known.current_since + ROUND_TRIP_PERIOD => {
                known.current = known.current.min(time);
                return;
            }
            Some(known) => known.current,
            None => time,
        };
        self.round_trip = Some(RoundTrip {
            previous,
            current: time,
            current_since: now,
        });
    }
}

impl ClassState {
    /// The demand of the class; `None` if the class does not compete.
    fn demand_at(&self, now: Instant) -> Option<usize> {
        let (bytes, at) = self.demand?;
        (now < at + COMPETES_FOR).then_some(bytes)
    }
}

impl LaneState {
    fn bytes(&self) -> usize {
        self.in_flight_bytes + self.waiting_bytes
    }

    fn fits(&self, work: Work, window_bytes: usize) -> bool {
        self.in_flight_bytes == 0
            || self.in_flight_bytes + work.bytes <= window_bytes.min(work.limit_bytes)
    }

    /// Removes the first waiting work, if it fits or is cancelled.
    fn pop_waiting(&mut self, window_bytes: usize) -> Option<(Work, oneshot::Sender<BytesPermit>)> {
        let &(work, ref sender) = self.waiting.front()?;
        if !sender.is_closed() && !self.fits(work, window_bytes) {
            return None;
        }
        self.waiting_bytes -= work.bytes;
        self.waiting.pop_front()
    }
}

#[cfg(test)]
#[path = "bytes_in_flight_tests.rs"]
mod tests;

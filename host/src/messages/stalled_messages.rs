//! Messages whose runs have no outcome because of a class of another owner. Pure.
//!
//! Such runs count as no attempts, because the calls of another attempt would have new ids and could take effect twice. So the
//! time is limited instead. It begins anew with each leader.

use std::collections::HashMap;
use std::time::Duration;

use oprc_odgm::{ReadyMessage, shortened_problem};
use oprc_types::error::{Code, Problem};
use tokio::time::Instant;

use super::delivery::invocation;
use crate::fairness::{FairPool, Share, Shareholder};
use crate::turn::foreign_wait_clock::ForeignWaitClock;
use crate::turn::foreign_waits::{foreign_cause, waited_too_long};

/// A stall is forgotten if it has not ended a run for this time. This is longer than any run.
const FORGET_AFTER: Duration = Duration::from_mins(5);
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);

/// The stalls of one partition. Half of them can be of one class or team. The time of its further ones counts when it has room again.
/// A limit is needed, because a stall outlasts a message that ends without a successful delivery.
const STALLS_MAX: usize = 4_096;

/// The stalled messages of one partition.
pub(super) struct StalledMessages {
    stalls: HashMap<Attempt, Stall>,
    places: FairPool,
    /// When stalls were last forgotten.
    pruned: Instant,
}

#[derive(PartialEq, Eq, Hash)]
struct Attempt {
    class: String,
    object: String,
    invocation: String,
    number: u32,
}

impl Attempt {
    fn of(ready: &ReadyMessage) -> Self {
        Self {
            class: ready.message.class.clone(),
            object: ready.message.object.clone(),
            invocation: invocation(&ready.message),
            number: ready.attempts,
        }
    }
}

struct Stall {
    clock: ForeignWaitClock,
    last: Instant,
    cause: String,
    /// The detail of the last failure, if that was a lack of disk space.
    lack_of_space: Option<String>,
    place: Share,
}

impl Default for StalledMessages {
    fn default() -> Self {
        Self {
            stalls: HashMap::new(),
            places: FairPool::new(STALLS_MAX),
            pruned: Instant::now(),
        }
    }
}

impl StalledMessages {
    /// Records a run from `begun` to `now`. Failures with other causes stop the clock, but do not restart it.
    pub(super) fn record(
        &mut self,
        ready: &ReadyMessage,
        holder: &Shareholder,
        failure: Option<&Problem>,
        begun: Instant,
        now: Instant,
    ) {
        let Some(problem) = failure else {
            if !self.stalls.is_empty() {
                self.stalls.remove(&Attempt::of(ready));
            }
            return;
        };
        let attempt = Attempt::of(ready);
        let Some(cause) = foreign_cause(problem) else {
            if let Some(stall) = self.stalls.get_mut(&attempt) {
                stall.clock.record(problem, begun, now);
            }
            return;
        };
        if now - self.pruned >= PRUNE_INTERVAL {
            self.stalls
                .retain(|_, stall| now - stall.last < FORGET_AFTER);
            self.pruned = now;
        }
        let known = self.find(&attempt, now);
        let mut clock = known.map(|stall| stall.clock.clone()).unwrap_or_default();
        clock.record(problem, begun, now);
        let earlier = self.stalls.remove(&attempt).map(|stall| stall.place);
        let Some(place) = earlier.or_else(|| self.places.take(holder).ok()) else {
            return;
        };
        let stall = Stall {
            clock,
            last: now,
            cause: cause.to_owned(),
            lack_of_space: (problem.kind() == Code::DiskFull)
                .then(|| shortened_problem(problem).detail),
            place,
        };
        self.stalls.insert(attempt, stall);
    }

    /// The problem for the dead letter of a message that has waited for `limit`.
    pub(super) fn overdue(
        &self,
        ready: &ReadyMessage,
        limit: Duration,
        now: Instant,
    ) -> Option<Problem> {
        if self.stalls.is_empty() {
            return None;
        }
        let stall = self.find(&Attempt::of(ready), now)?;
        stall.clock.has_reached(limit).then(|| {
            let mut problem = waited_too_long(&stall.cause);
            if let Some(detail) = &stall.lack_of_space {
                problem.detail = format!("{}. The last attempt failed: {detail}", problem.detail);
            }
            problem
        })
    }

    fn find(&self, attempt: &Attempt, now: Instant) -> Option<&Stall> {
        self.stalls
            .get(attempt)
            .filter(|stall| now - stall.last < FORGET_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use oprc_odgm::{Message, ReadyKey};

    use super::*;
    use crate::turn::foreign_waits::{FOREIGN_WAIT_MAX, caused_by};

    /// Whether a message is overdue after runs of 25 seconds that end at these seconds.
    fn is_overdue(runs: &[(u64, Option<&Problem>)]) -> bool {
        let ready = ReadyMessage {
            key: ReadyKey::default(),
            attempts: 0,
            message: Message::default(),
        };
        let start = Instant::now();
        let mut stalled = StalledMessages::default();
        let mut now = start;
        for (second, failure) in runs {
            now = start + Duration::from_secs(*second);
            stalled.record(
                &ready,
                &Shareholder::class("A"),
                *failure,
                now - Duration::from_secs(25),
                now,
            );
        }
        stalled.overdue(&ready, FOREIGN_WAIT_MAX, now).is_some()
    }

    #[test]
    fn each_shareholder_has_a_limited_number_of_stalls() {
        let foreign = caused_by(Problem::new(Code::CallTimeout, "x"), "Pay");
        let mut stalled = StalledMessages::default();
        let start = Instant::now();
        let mut add = |class: &str, id: usize, now| {
            let message = Message {
                class: class.into(),
                id: id.to_string(),
                ..Message::default()
            };
            let ready = ReadyMessage {
                key: ReadyKey::default(),
                attempts: 0,
                message,
            };
            stalled.record(&ready, &Shareholder::class(class), Some(&foreign), now, now);
            stalled.stalls.len()
        };
        for id in 1..=STALLS_MAX / 2 {
            assert_eq!(add("A", id, start), id);
        }
        assert_eq!(add("A", 0, start), STALLS_MAX / 2);
        assert_eq!(add("B", 0, start), STALLS_MAX / 2 + 1);
        assert_eq!(add("A", 0, start + FORGET_AFTER), 1);
    }

    #[test]
    fn message_waits_a_minute_for_another_owner() {
        let own = Problem::new(Code::CallTimeout, "x");
        let foreign = caused_by(own.clone(), "Pay");
        let busy = caused_by(Problem::new(Code::Deadline, "x"), "Pay");
        let [own, foreign, busy] = [&own, &foreign, &busy].map(Some);
        assert!(!is_overdue(&[(25, foreign), (55, foreign), (84, foreign)]));
        assert!(is_overdue(&[(25, foreign), (55, foreign), (85, foreign)]));
        assert!(is_overdue(&[(25, busy), (60, busy)]));
        assert!(!is_overdue(&[(25, foreign), (200, foreign)]));
        assert!(!is_overdue(&[(25, busy), (50, own), (75, busy)]));
        assert!(is_overdue(&[
            (25, busy),
            (50, own),
            (75, busy),
            (100, busy)
        ]));
        assert!(!is_overdue(&[(25, busy), (50, None), (75, busy)]));
        assert!(!is_overdue(&[(25, busy), (325, busy)]));
    }
}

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

/// A failed message is ready again within this time. Its delivery can be much later, because a backlog is in front of it.
const READY_AGAIN_MS_MAX: u64 = 5 * 60_000;
/// A stall is forgotten after this time without a run, even if no later message of its shareholder shows that it has ended.
const FORGET_AFTER_MS: u64 = 24 * 3_600_000;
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
    /// The partition's time at the end of the last run.
    last_ms: u64,
    cause: String,
    /// The detail of the last failure, if that was a lack of disk space.
    lack_of_space: Option<String>,
    place: Share,
}

impl Stall {
    /// Whether its message is gone, given that `delivered` has the same shareholder. Their messages run in the order of their keys.
    fn has_ended_before(&self, delivered: &ReadyMessage) -> bool {
        delivered.key.at_ms.saturating_sub(self.last_ms) >= READY_AGAIN_MS_MAX
    }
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
    /// Records a run from `begun` to `now`, which is `now_ms` in the partition. Failures with other causes stop the clock, but do not restart it.
    pub(super) fn record(
        &mut self,
        ready: &ReadyMessage,
        holder: &Shareholder,
        failure: Option<&Problem>,
        begun: Instant,
        now: Instant,
        now_ms: u64,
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
                stall.last_ms = now_ms;
            }
            return;
        };
        if now - self.pruned >= PRUNE_INTERVAL {
            self.stalls.retain(|_, stall| {
                let has_ended = stall.place.holder() == holder && stall.has_ended_before(ready);
                !has_ended && now_ms.saturating_sub(stall.last_ms) < FORGET_AFTER_MS
            });
            self.pruned = now;
        }
        let known = self.find(&attempt, ready);
        let mut clock = known.map(|stall| stall.clock.clone()).unwrap_or_default();
        clock.record(problem, begun, now);
        let earlier = self.stalls.remove(&attempt).map(|stall| stall.place);
        let Some(place) = earlier.or_else(|| self.places.take(holder).ok()) else {
            return;
        };
        let stall = Stall {
            clock,
            last_ms: now_ms,
            cause: cause.to_owned(),
            lack_of_space: (problem.kind() == Code::DiskFull)
                .then(|| shortened_problem(problem).detail),
            place,
        };
        self.stalls.insert(attempt, stall);
    }

    /// The problem for the dead letter of a message that has waited for `limit`.
    pub(super) fn overdue(&self, ready: &ReadyMessage, limit: Duration) -> Option<Problem> {
        if self.stalls.is_empty() {
            return None;
        }
        let stall = self.find(&Attempt::of(ready), ready)?;
        stall.clock.has_reached(limit).then(|| {
            let mut problem = waited_too_long(&stall.cause);
            if let Some(detail) = &stall.lack_of_space {
                problem.detail = format!("{}. The last attempt failed: {detail}", problem.detail);
            }
            problem
        })
    }

    fn find(&self, attempt: &Attempt, ready: &ReadyMessage) -> Option<&Stall> {
        self.stalls
            .get(attempt)
            .filter(|stall| !stall.has_ended_before(ready))
    }
}

#[cfg(test)]
mod tests {
    use oprc_odgm::{Message, ReadyKey};

    use super::*;
    use crate::turn::foreign_waits::{FOREIGN_WAIT_MAX, caused_by};

    fn ready_at(at_ms: u64, message: Message) -> ReadyMessage {
        ReadyMessage {
            key: ReadyKey {
                at_ms,
                ..ReadyKey::default()
            },
            attempts: 0,
            message,
        }
    }

    /// Whether a message is overdue after runs of 25 seconds that end at these seconds.
    fn is_overdue(runs: &[(u64, Option<&Problem>)]) -> bool {
        is_overdue_behind(0, runs)
    }

    /// The same, if the message was ready for `backlog_s` seconds before each run.
    fn is_overdue_behind(backlog_s: u64, runs: &[(u64, Option<&Problem>)]) -> bool {
        let start = Instant::now();
        let holder = Shareholder::class("A");
        let mut stalled = StalledMessages::default();
        let mut ready = ready_at(0, Message::default());
        for &(second, failure) in runs {
            let now = start + Duration::from_secs(second);
            let begun = now - Duration::from_secs(25);
            ready.key.at_ms = second.saturating_sub(25 + backlog_s) * 1_000;
            stalled.record(&ready, &holder, failure, begun, now, second * 1_000);
        }
        stalled.overdue(&ready, FOREIGN_WAIT_MAX).is_some()
    }

    #[test]
    fn backlog_does_not_restart_the_wait() {
        let busy = caused_by(Problem::new(Code::Deadline, "x"), "Pay");
        let runs = [(25, Some(&busy)), (3_600, Some(&busy))];
        assert!(is_overdue_behind(3_540, &runs));
        assert!(!is_overdue_behind(0, &runs));
    }

    #[test]
    fn each_shareholder_has_a_limited_number_of_stalls() {
        let foreign = caused_by(Problem::new(Code::CallTimeout, "x"), "Pay");
        let mut stalled = StalledMessages::default();
        let start = Instant::now();
        let mut add = |class: &str, id: usize, now_ms| {
            let message = Message {
                class: class.into(),
                id: id.to_string(),
                ..Message::default()
            };
            let (ready, holder) = (ready_at(now_ms, message), Shareholder::class(class));
            let now = start + Duration::from_millis(now_ms);
            stalled.record(&ready, &holder, Some(&foreign), now, now, now_ms);
            stalled.stalls.len()
        };
        for id in 1..=STALLS_MAX / 2 {
            assert_eq!(add("A", id, 0), id);
        }
        assert_eq!(add("A", 0, 0), STALLS_MAX / 2);
        assert_eq!(add("B", 0, 0), STALLS_MAX / 2 + 1);
        assert_eq!(add("A", 0, READY_AGAIN_MS_MAX), 2);
        assert_eq!(add("A", 0, FORGET_AFTER_MS), 1);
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
        assert!(is_overdue(&[(25, busy), (349, busy)]));
        assert!(!is_overdue(&[(25, busy), (350, busy)]));
    }
}

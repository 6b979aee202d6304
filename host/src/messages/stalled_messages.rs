//! Messages whose runs have no outcome because of a class of another owner. Pure.
//!
//! Such runs count as no attempts, because the calls of another attempt would have new ids and could take effect twice. So the
//! time is limited instead. It begins anew with each leader.

use std::collections::HashMap;
use std::time::Duration;

use oprc_odgm::ReadyMessage;
use oprc_types::error::Problem;
use tokio::time::Instant;

use super::delivery::invocation;
use crate::turn::foreign_wait_clock::ForeignWaitClock;
use crate::turn::foreign_waits::{foreign_cause, waited_too_long};

/// A stall is forgotten if it has not ended a run for this time. This is longer than any run.
const FORGET_AFTER: Duration = Duration::from_mins(5);

/// The stalled messages of one partition. A delivery queue has at most one at a time.
#[derive(Default)]
pub(super) struct StalledMessages(HashMap<Attempt, Stall>);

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
}

impl StalledMessages {
    /// Records a run from `begun` to `now`. Failures with other causes stop the clock, but do not restart it.
    pub(super) fn record(
        &mut self,
        ready: &ReadyMessage,
        failure: Option<&Problem>,
        begun: Instant,
        now: Instant,
    ) {
        let Some(problem) = failure else {
            if !self.0.is_empty() {
                self.0.remove(&Attempt::of(ready));
            }
            return;
        };
        let attempt = Attempt::of(ready);
        let Some(cause) = foreign_cause(problem) else {
            if let Some(stall) = self.0.get_mut(&attempt) {
                stall.clock.record(problem, begun, now);
            }
            return;
        };
        if self.0.len() == self.0.capacity() {
            self.0.retain(|_, stall| now - stall.last < FORGET_AFTER);
        }
        let known = self.find(&attempt, now);
        let mut clock = known.map(|stall| stall.clock.clone()).unwrap_or_default();
        clock.record(problem, begun, now);
        let stall = Stall {
            clock,
            last: now,
            cause: cause.to_owned(),
        };
        self.0.insert(attempt, stall);
    }

    /// The problem for the dead letter of a message that has waited for `limit`.
    pub(super) fn overdue(
        &self,
        ready: &ReadyMessage,
        limit: Duration,
        now: Instant,
    ) -> Option<Problem> {
        if self.0.is_empty() {
            return None;
        }
        let stall = self.find(&Attempt::of(ready), now)?;
        stall
            .clock
            .has_reached(limit)
            .then(|| waited_too_long(&stall.cause))
    }

    fn find(&self, attempt: &Attempt, now: Instant) -> Option<&Stall> {
        self.0
            .get(attempt)
            .filter(|stall| now - stall.last < FORGET_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use oprc_odgm::{Message, ReadyKey};
    use oprc_types::error::Code;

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
            stalled.record(&ready, *failure, now - Duration::from_secs(25), now);
        }
        stalled.overdue(&ready, FOREIGN_WAIT_MAX, now).is_some()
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

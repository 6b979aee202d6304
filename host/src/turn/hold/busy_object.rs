//! The wait of a turn that gave way, until the object that was in its way is free for it.
//!
//! The turn holds nothing meanwhile, so that no other turn waits for it. Then it begins anew. The object's leader decides
//! when that is: see [`super::reservation`].

use std::time::Duration;

use oprc_types::error::{BusyObject, Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Answer, AwaitObject, Op, TurnAge};
use tokio::time::{Instant, sleep};

use crate::turn::foreign_waits::{caused_by, wait_deadline};
use crate::turn::request::TurnRequest;
use crate::turn::transaction::remote_objects::ObjectClient;

/// The longest pause before a turn begins anew if no host can tell when the object is free.
const PAUSE_MS_MAX: u64 = 64;

/// A turn that has given way, and holds nothing.
pub(in crate::turn) struct YieldedTurn {
    /// That of its outermost caller.
    age: TurnAge,
    /// How often it has given way.
    yields: u32,
    deadline: Instant,
    /// It runs a message, which keeps a delivery place while it waits.
    is_message: bool,
}

impl YieldedTurn {
    pub(in crate::turn) fn new(request: &TurnRequest<'_>, yields: u32) -> Self {
        Self {
            age: request.age,
            yields,
            deadline: request.deadline(),
            is_message: request.is_message(),
        }
    }

    /// Waits until the turn, which is one of `class`, may begin anew. `problem` is the `yield` that ended its run.
    /// Returns the class of another owner that has caused the wait, if there is one.
    ///
    /// # Errors
    /// `deadline` if such a wait takes all of the turn's time. `overloaded` for a message if an unfinished
    /// turn of its own team holds the object: that can take half an hour.
    pub(in crate::turn) async fn wait(
        &self,
        objects: &ObjectClient,
        class: &ClassName,
        problem: &Problem,
    ) -> Result<Option<String>, Problem> {
        let busy = problem.busy.as_deref();
        let foreign = busy.and_then(|busy| foreign_cause_of(objects, class, busy));
        let until = foreign.map_or(self.deadline, |_| wait_deadline(self.deadline));
        let can_postpone = self.is_message && foreign.is_none();
        let is_free = match busy {
            Some(busy) => match self.wait_for(objects, busy, can_postpone, until).await {
                Err(held) if can_postpone && held.kind() == Code::Conflict => {
                    let problem = Problem::new(Code::Overloaded, held.detail)
                        .with_execution(Execution::NotRun);
                    return Err(problem.retry_after_ms(held.retry_after_ms));
                }
                answer => answer.is_ok(),
            },
            None => false,
        };
        if !is_free {
            sleep(pause(self.yields, self.age.number)).await;
        }
        let Some((busy, cause)) = busy.zip(foreign).filter(|_| Instant::now() >= until) else {
            return Ok(foreign.map(str::to_owned));
        };
        let detail = format!("{}/{} was busy until the deadline", busy.class, busy.object);
        let late = Problem::new(Code::Deadline, detail).with_execution(Execution::NotRun);
        Err(caused_by(late, cause))
    }

    async fn wait_for(
        &self,
        objects: &ObjectClient,
        busy: &BusyObject,
        can_postpone: bool,
        until: Instant,
    ) -> Result<Answer, Problem> {
        let class = ClassName::parse(&busy.class)?;
        let object = ObjectId::parse(&busy.object)?;
        let op = Op::AwaitObject(AwaitObject {
            class: busy.class.clone(),
            object: busy.object.clone(),
            age: self.age,
            yields: self.yields,
            can_postpone,
        });
        objects.send_to_leader(&class, &object, op, until).await
    }
}

/// The class with another owner than `class` that has the busy object, or whose call has met it.
fn foreign_cause_of<'b>(
    objects: &ObjectClient,
    class: &ClassName,
    busy: &'b BusyObject,
) -> Option<&'b str> {
    let catalog = objects.catalog();
    let access = catalog.class(class.as_str())?.settings.access.as_ref()?;
    [busy.class.as_str(), busy.through.as_str()]
        .into_iter()
        .find(|other| !other.is_empty() && !access.has_same_owner(class.as_str(), other))
}

/// The pause of a turn that gave way for the `nth` time. `seed` makes two turns wait differently.
fn pause(nth: u32, seed: u64) -> Duration {
    let longest = 1u64
        .checked_shl(nth)
        .map_or(PAUSE_MS_MAX, |ms| ms.min(PAUSE_MS_MAX));
    Duration::from_millis(1 + seed.rotate_right(nth) % longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_grows_up_to_its_limit() {
        for (nth, longest) in [(1, 2), (5, 32), (6, 64), (7, 64), (u32::MAX, 64)] {
            assert_eq!(
                pause(nth, u64::MAX),
                Duration::from_millis(longest),
                "{nth}"
            );
            assert_eq!(pause(nth, 0), Duration::from_millis(1), "{nth}");
        }
    }
}

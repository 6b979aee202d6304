//! The wait of a turn that gave way, until the object that was in its way is free for it.
//!
//! The turn holds nothing meanwhile, so that no other turn waits for it. Then it begins anew. The object's leader decides
//! when that is: see [`super::reservation`].

use std::time::Duration;

use oprc_types::error::{BusyObject, Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Answer, AwaitObject, Op, TurnAge};
use tokio::time::{Instant, sleep};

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
    /// It runs a message, which keeps a delivery slot while it waits.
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

    /// Waits until the turn may be retried. `problem` is the `yield` that ended its run.
    ///
    /// # Errors
    /// `overloaded` for a message if an unfinished turn holds the object: that can take half an hour.
    pub(in crate::turn) async fn wait(
        &self,
        objects: &ObjectClient,
        problem: &Problem,
    ) -> Result<(), Problem> {
        let is_free = match problem.busy.as_deref() {
            Some(busy) => match self.wait_for(objects, busy).await {
                Err(held) if self.is_message && held.kind() == Code::Conflict => {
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
        Ok(())
    }

    async fn wait_for(&self, objects: &ObjectClient, busy: &BusyObject) -> Result<Answer, Problem> {
        let class = ClassName::parse(&busy.class)?;
        let object = ObjectId::parse(&busy.object)?;
        let op = Op::AwaitObject(AwaitObject {
            class: busy.class.clone(),
            object: busy.object.clone(),
            age: self.age,
            yields: self.yields,
            can_postpone: self.is_message,
        });
        objects
            .send_to_leader(&class, &object, op, self.deadline)
            .await
    }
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

//! What all holds of a host share: their context, their ids, and their errors.

use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::held_effects::HeldEffects;
use super::recovery_queue::RecoveryQueue;
use super::unfinished_turns::{HeldObjectKey, UnfinishedTurns};
use crate::metrics::Metrics;
use crate::turn::follow_commit::PipelinedCommit;
use crate::turn::mailbox::{MailboxGuard, Mailboxes};

/// What all holds of a host have in common.
pub(crate) struct HoldContext {
    pub(in crate::turn) mailboxes: Arc<Mailboxes>,
    /// Follows commits whose callers may be gone.
    pub(in crate::turn) tasks: TaskTracker,
    pub(in crate::turn) metrics: Arc<Metrics>,
    pub(crate) unfinished: UnfinishedTurns,
    pub(super) queue: RecoveryQueue,
    pub(in crate::turn) effects: HeldEffects,
}

impl HoldContext {
    pub(in crate::turn) fn new(
        mailboxes: Arc<Mailboxes>,
        tasks: TaskTracker,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            mailboxes,
            tasks,
            metrics,
            unfinished: UnfinishedTurns::default(),
            queue: RecoveryQueue::default(),
            effects: HeldEffects::default(),
        }
    }

    /// Adds a change of a hold to the pipeline of its object. No turn may build on it.
    pub(in crate::turn) fn add_to_pipeline(
        &self,
        key: &HeldObjectKey,
        term: u64,
    ) -> PipelinedCommit {
        let guard = self.mailbox(key);
        let commit = guard.pipeline().push(term, None, Vec::new(), "");
        PipelinedCommit { guard, commit }
    }

    /// The mailbox of a held object.
    pub(in crate::turn) fn mailbox(&self, key: &HeldObjectKey) -> MailboxGuard {
        self.mailboxes.guard(key.class, &key.object)
    }
}

/// A random id. Never 0.
pub(in crate::turn) fn new_hold_id() -> u64 {
    (Uuid::new_v4().as_u128() as u64).max(1)
}

/// The problem of a turn whose class cannot hold another object of the partition.
pub(in crate::turn) fn too_many_holds(class: &str) -> Problem {
    let detail = format!(
        "too many turns of class {class} or its team wait for others: all classes of a partition share its room for such \
         turns, and one class or team can use up to half of it"
    );
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(1_000)
}

/// The problem of a hold whose commit takes too long.
pub(super) fn late() -> Problem {
    Problem::new(Code::CallTimeout, "the object could not be held in time")
}

/// The problem of an effect after a change of its hold has failed.
pub(super) fn lost_inputs() -> Problem {
    Problem::new(Code::Unavailable, "the inputs of the turn were not stored")
}

//! What all holds of a host share: their context, their ids, and the error at their limit.

use std::sync::Arc;

use oprc_types::error::{Code, Execution, Problem};
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::held_effects::HeldEffects;
use super::run_places::RunPlaces;
use super::unfinished_turns::UnfinishedTurns;
use crate::metrics::Metrics;
use crate::turn::mailbox::Mailboxes;

/// What all holds of a host have in common.
pub(crate) struct HoldContext {
    pub(in crate::turn) mailboxes: Arc<Mailboxes>,
    /// Follows commits whose callers may be gone.
    pub(in crate::turn) tasks: TaskTracker,
    pub(in crate::turn) metrics: Arc<Metrics>,
    pub(crate) unfinished: UnfinishedTurns,
    pub(crate) places: RunPlaces,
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
            places: RunPlaces::new(),
            effects: HeldEffects::default(),
        }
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

//! Where an asynchronous invocation is stored, and what state it is in.

use std::sync::Arc;

use oprc_odgm::{InvocationFailure, Partition, PendingInvocation, StoredOutcome, StoredResult};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{FINGERPRINT_BYTES, Invocation, InvocationState};

use super::running_invocations::{InvocationKey, RunningInvocations};
use crate::components::class_registry::find_class;
use crate::turn::TurnExecutor;
use crate::turn::idempotency::TurnOutcome;

/// The partition that stores an invocation, and its key there.
pub(super) struct InvocationLocation {
    pub(super) partition: Arc<Partition>,
    pub(super) class: ClassName,
    pub(super) key: InvocationKey,
}

/// What is stored under an invocation id.
pub(super) enum StoredInvocation {
    Absent,
    /// The invocation with the expected fingerprint.
    Found(Box<Invocation>),
    /// Another call under the same id.
    OtherCall,
}

impl InvocationLocation {
    /// Finds the partition of an invocation. `object` is `None` for a function.
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader` if this host has no replica of the partition.
    pub(super) fn find(
        turns: &TurnExecutor,
        name: &ClassName,
        object: Option<&ObjectId>,
        invocation: &str,
    ) -> Result<Self, Problem> {
        let catalog = turns.locator.catalog();
        let class = find_class(&catalog, name)?;
        let group = catalog
            .locate_call(class, name, object, invocation)
            .map_or(0, |info| info.group);
        let key = InvocationKey {
            class: class.id,
            object: object.map_or_else(String::new, |object| object.as_str().to_owned()),
            invocation: invocation.to_owned(),
        };
        Ok(Self {
            partition: turns.locator.partition(group)?,
            class: name.clone(),
            key,
        })
    }

    /// Reads what is stored of the invocation. `fingerprint` is the call's fingerprint, or its beginning.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(super) fn read(
        &self,
        running: &RunningInvocations,
        fingerprint: &[u8],
    ) -> Result<StoredInvocation, Problem> {
        let key = &self.key;
        let InvocationKey {
            class,
            object,
            invocation,
        } = key;
        // in this order: the entry that stores the outcome also removes the pending invocation
        let pending = self
            .partition
            .pending_invocation(*class, object, invocation)?;
        let outcome = self.partition.stored_outcome(*class, object, invocation)?;
        let is_same = |stored: &[u8]| !fingerprint.is_empty() && stored.starts_with(fingerprint);
        Ok(match (outcome, pending) {
            (Some(outcome), _) if is_same(&outcome.outcome.fingerprint) => {
                StoredInvocation::Found(Box::new(decided(outcome)))
            }
            (None, Some(pending)) if is_same(&pending.fingerprint) => {
                StoredInvocation::Found(Box::new(undecided(pending, running.is_running(key))))
            }
            (None, None) => StoredInvocation::Absent,
            _ => StoredInvocation::OtherCall,
        })
    }
}

/// An invocation in this state, without a result.
pub(super) fn in_state(state: InvocationState, fingerprint: &[u8]) -> Invocation {
    let beginning = &fingerprint[..fingerprint.len().min(FINGERPRINT_BYTES)];
    Invocation {
        state: state as i32,
        fingerprint: bytes::Bytes::copy_from_slice(beginning),
        ..Invocation::default()
    }
}

/// The outcome of a cancelled invocation.
pub(super) fn cancelled() -> Problem {
    Problem::new(Code::Conflict, "the call was cancelled")
}

fn undecided(invocation: PendingInvocation, is_running: bool) -> Invocation {
    let state = |state| in_state(state, &invocation.fingerprint);
    match invocation.dead {
        None if invocation.is_cancelled => Invocation {
            problem: Some(cancelled()),
            ..state(InvocationState::Failed)
        },
        None if is_running => state(InvocationState::Running),
        None => match invocation.failure {
            Some(InvocationFailure {
                attempts, problem, ..
            }) => Invocation {
                problem: Some(problem),
                attempts,
                ..state(InvocationState::Pending)
            },
            None => state(InvocationState::Pending),
        },
        Some(dead) => {
            let attempts = dead.attempts;
            let detail = format!(
                "{} (given up after {attempts} attempts)",
                dead.problem.detail
            );
            let problem = Some(Problem {
                detail,
                ..dead.problem
            });
            Invocation {
                problem,
                attempts,
                ..state(InvocationState::Failed)
            }
        }
    }
}

fn decided(stored: StoredOutcome) -> Invocation {
    let state = match &stored.outcome.result {
        // a call whose result is not stored is done too: `problem` says so
        Some(StoredResult::Invoked(_) | StoredResult::TooLarge(_) | StoredResult::Dropped(_)) => {
            InvocationState::Done
        }
        _ => InvocationState::Failed,
    };
    let invocation = in_state(state, &stored.outcome.fingerprint);
    match TurnOutcome::replay(stored).and_then(TurnOutcome::into_invoked) {
        Ok(invoked) => Invocation {
            invoked: Some(invoked),
            ..invocation
        },
        Err(problem) => Invocation {
            problem: Some(problem),
            ..invocation
        },
    }
}

//! Applies commits to several objects in the partitions of one group: all of them, or none.
//!
//! The commits to one partition are a part: consecutive, ordinary commits in its batch, which keep
//! their place among the others. The batches advance to their parts and wait there, until the
//! fences of all parts are checked. Batches depend on each other only at these points. So the
//! result is that of applying all commits of the entry in the order of their submission.

use super::batch_applier::BatchApplier;
use crate::error::OdgmError;
use crate::events::OLD_VALUES_BYTES_MAX;
use crate::idempotency::RetainedOutcomes;
use crate::locks::ObjectLocks;
use crate::objects::CommittedState;
use crate::records::{CommitPart, CommitReply, CrossPartitionCommit};

/// Applies a cross-partition commit, after the commits before its parts. Returns whether it takes
/// effect. Otherwise all its commits get the reply of the first one that a fence has stopped.
///
/// `batches` has `None` for a partition that has left the group. Its part is stopped with the reply
/// `moved`.
///
/// # Errors
/// Those of [`BatchApplier`]; a part does not exist, or is out of order.
pub(crate) fn apply_cross_partition<S: CommittedState + RetainedOutcomes + ObjectLocks>(
    batches: &mut [Option<BatchApplier<'_, '_, S>>],
    commit: &CrossPartitionCommit,
    moved: &CommitReply,
) -> Result<bool, OdgmError> {
    let mut stopped = None;
    for part in &commit.parts {
        let Some(batch) = batch_of(batches, *part)? else {
            stopped.get_or_insert_with(|| moved.clone());
            continue;
        };
        batch.apply_before(part.commits().start)?;
        stopped = stopped.or(batch.check(part.commits())?);
    }
    // One limit for all commits, so that the entry costs no more than with a single object.
    let mut old_values_bytes = OLD_VALUES_BYTES_MAX;
    for part in &commit.parts {
        if let Some(batch) = batch_of(batches, *part)? {
            batch.decide(part.commits(), stopped.as_ref(), &mut old_values_bytes)?;
        }
    }

    let takes_effect = stopped.is_none();
    debug_assert!(
        commit
            .parts
            .iter()
            .all(|part| has_taken_effect(batches, *part) == takes_effect),
        "invariant 3: all parts of a commit take effect, or none does"
    );
    Ok(takes_effect)
}

/// Whether the commits of a part that is decided have taken effect.
fn has_taken_effect<S: CommittedState + RetainedOutcomes + ObjectLocks>(
    batches: &[Option<BatchApplier<'_, '_, S>>],
    part: CommitPart,
) -> bool {
    let is_committed = |reply| matches!(reply, &CommitReply::Committed(_));
    batches[part.batch as usize]
        .as_ref()
        .is_some_and(|batch| batch.replies(part.commits()).iter().all(is_committed))
}

fn batch_of<B>(batches: &mut [B], part: CommitPart) -> Result<&mut B, OdgmError> {
    let batch = batches.get_mut(part.batch as usize);
    batch.ok_or_else(|| OdgmError::corrupt("a commit in the log", "its batch does not exist"))
}

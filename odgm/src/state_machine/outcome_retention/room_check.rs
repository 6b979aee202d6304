//! Whether a partition has room for the outcome of a call, before the call runs.

use super::bounds::{has_room_for, is_half_full};
use super::stored_outcomes::RetainedOutcomes;
use crate::error::OdgmError;
use crate::storage::records::{ClassShare, OutcomeSpace, SpaceUsage};

/// Whether a partition probably has room for the id of another call of a class, or of a team with this number. `now_ms` is the time at which
/// the call would commit. `apply` decides; this answer saves the run of a call that could not commit.
///
/// # Errors
/// The database cannot be read.
pub(crate) fn has_room(
    stored: &impl RetainedOutcomes,
    class: u64,
    retention_ms: u64,
    now_ms: u64,
) -> Result<bool, OdgmError> {
    let retention = stored.retention()?;
    let space = OutcomeSpace::of_id(retention_ms);
    let total = retention.spaces.of(space);
    let bounds = stored.bounds();
    let max = bounds.of(space);
    // The commit itself would delete expired outcomes, and an idle partition has no other occasion.
    // A turn that passes without room has no effect: `apply` rejects its commit, or the begin of its hold.
    if !is_half_full(total, max) || stored.earliest_expiry_ms() <= now_ms {
        return Ok(true);
    }
    let class = stored.class_usage(ClassShare { class, space })?.usage;
    Ok(has_room_for(
        SpaceUsage { count: 1, bytes: 0 },
        class,
        *total,
        max,
    ))
}

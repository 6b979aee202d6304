//! Makes room for a new result: drops the oldest results of its class.
//!
//! Each read of a result leaves progress in the class's record, also if the room is not enough in the end. Otherwise each
//! later commit would repeat the same reads on all replicas.

use super::bounds::{NESTED_RESERVE_DIVISOR, NESTED_RESULT_MS_MIN, has_room_for};
use super::entry_retention::{OutcomeRetention, only_bytes};
use super::stored_outcomes::RetainedOutcomes;
use crate::error::OdgmError;
use crate::storage::records::{ClassShare, ClassUsageRecord, OutcomeSpace, SpaceUsage};

/// An entry drops up to this many results.
pub(super) const DROPPED_MAX: usize = 1_024;
/// An entry reads no further result after this many bytes.
pub(super) const READ_BYTES_MAX: u64 = 32 * 1024 * 1024;

/// Whether a new result fits into the shares of its class and team.
enum Room {
    Enough,
    AfterDrops,
    /// Not even without the other results of the class.
    TooSmall,
}

impl<S: RetainedOutcomes> OutcomeRetention<'_, S> {
    /// Drops results of a class, the oldest first. Returns whether there is room for another one of `bytes` then. Results of
    /// other classes remain. `team` is 0 if the class has none.
    pub(super) fn make_room(
        &mut self,
        bytes: u64,
        share: ClassShare,
        team: u64,
    ) -> Result<bool, OdgmError> {
        loop {
            match self.room(bytes, share, team)? {
                Room::Enough => return Ok(true),
                Room::TooSmall => return Ok(false),
                Room::AfterDrops => {}
            }
            if !self.drop_oldest(share)? {
                return Ok(false);
            }
        }
    }

    fn room(&mut self, bytes: u64, share: ClassShare, team: u64) -> Result<Room, OdgmError> {
        let new = SpaceUsage { count: 1, bytes };
        let bounds = self.stored.bounds();
        let max = bounds.of(share.space);
        let class = self.class(share)?.usage;
        let total = *self.now.spaces.of(share.space);
        let team_bytes = self.team_bytes_with(bytes, share, team)?;
        let has_reserve = share.space == OutcomeSpace::NestedResults;
        if has_reserve && team_bytes.max(class.bytes + bytes) <= max.bytes / NESTED_RESERVE_DIVISOR
        {
            return Ok(Room::Enough);
        }
        let others = only_bytes(team_bytes.saturating_sub(class.bytes));
        // The class may have more than the total, because of its excess.
        let without_class = only_bytes(total.bytes.saturating_sub(class.bytes));
        Ok(if !has_room_for(new, others, without_class, max) {
            Room::TooSmall
        } else if has_room_for(new, class.plus(only_bytes(team_bytes)), total, max) {
            Room::Enough
        } else {
            Room::AfterDrops
        })
    }

    /// Size of a team's results with a new one of `bytes`; 0 without a team.
    fn team_bytes_with(
        &mut self,
        bytes: u64,
        share: ClassShare,
        team: u64,
    ) -> Result<u64, OdgmError> {
        Ok(match share.of_team(team) {
            Some(team) => self.class(team)?.usage.bytes + bytes,
            None => 0,
        })
    }

    /// Drops the oldest result of a class, or passes it if the entry has deleted it. Returns `false` if it can do neither.
    fn drop_oldest(&mut self, share: ClassShare) -> Result<bool, OdgmError> {
        let record = *self.class(share)?;
        if self.dropped.len() >= DROPPED_MAX
            || self.read_bytes >= READ_BYTES_MAX
            || self.now.now_ms < record.kept_until_ms
            || self.exhausted.contains(&share)
        {
            return Ok(false);
        }
        let Some(oldest) = self.stored.oldest_result(share, record.dropped_through)? else {
            self.exhausted.insert(share);
            return Ok(false);
        };
        self.read_bytes += oldest.bytes;
        if self.deleted_numbers.contains(&oldest.number) {
            self.class(share)?.dropped_through = oldest.number;
            return Ok(true);
        }
        let kept_until_ms = oldest.stored_ms.saturating_add(NESTED_RESULT_MS_MIN);
        if share.space == OutcomeSpace::NestedResults && self.now.now_ms < kept_until_ms {
            *self.class(share)? = ClassUsageRecord {
                // The results before it have expired. The next search need not step over their tombstones.
                dropped_through: oldest.number - 1,
                kept_until_ms,
                ..record
            };
            return Ok(false);
        }
        self.drop_result(oldest, share)?;
        Ok(true)
    }
}

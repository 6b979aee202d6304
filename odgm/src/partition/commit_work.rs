//! Counts what replicas read and write for a commit besides its log entry. It counts towards the size of the entry, and uses
//! the [share](super::work_shares) of the commit's class and team.

use std::sync::Arc;

use oprc_types::access::Team;

use super::work_shares::{QueuedWork, TEAM_QUEUED_BYTES_MAX, WorkShare, WorkShares};
use crate::commit::Change;
use crate::error::OdgmError;
use crate::state_machine::holds::{HeldTurns as _, HoldChange};
use crate::state_machine::{CommittedState as _, ObjectWrite, index_work};
use crate::storage::records::CommitRecord;
use crate::storage::{GroupState, Reader};

/// Counted for each timer that a commit may cancel or send: each replica changes several records for it.
const TIMER_OVERHEAD_BYTES: u64 = 512;
/// Counted in the share of a team for each message that a commit sends, for the same reason.
const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// Commits up to this size, with their work and messages, do not use the share of their team. The places of hosts and gateways
/// limit their number.
const SMALL_COMMIT_BYTES_MAX: usize = 4 * 1024;

/// Counts the work of commits to one partition.
pub(super) struct CommitWork<'p> {
    pub(super) state: &'p Arc<GroupState>,
    pub(super) shares: &'p WorkShares,
}

impl CommitWork<'_> {
    /// Waits until a commit may enter the proposer's queue. Returns its work in bytes, and what it has of the shares. `team`
    /// returns the team of the commit's class.
    pub(super) async fn admit(
        &self,
        commit: &CommitRecord,
        team: impl FnOnce() -> Option<Team>,
    ) -> Result<(usize, QueuedWork), OdgmError> {
        let mut work = QueuedWork::default();
        let mut bytes = self.bytes(commit, &mut work.shares)?;
        let load = bytes + commit.bytes() + commit.sent_messages().count() * MESSAGE_OVERHEAD_BYTES;
        if load > SMALL_COMMIT_BYTES_MAX
            && let Some(team) = team()
        {
            // Before the share of the class: closing that must not wait for the other classes of the team.
            let share = self.shares.of_team(team);
            let permits = load.min(TEAM_QUEUED_BYTES_MAX) as u32;
            work.team_permit = share.clone().try_acquire_many_owned(permits).ok();
            if work.team_permit.is_none() {
                work.team_permit = share.acquire_many_owned(permits).await.ok(); // It is never closed.
                bytes = self.bytes(commit, &mut work.shares)?; // The indexes may have changed.
            }
        }
        if bytes == 0 && !self.shares.has_closed() {
            return Ok((0, work));
        }
        let share = self.shares.of(commit.class);
        let mut closings = share.closings();
        work.permit = share.acquire(bytes).await;
        // Each repetition needs another deployment of the class.
        while closings != share.closings() {
            closings = share.closings();
            work.permit = None;
            bytes = self.bytes(commit, &mut work.shares)?;
            work.permit = share.acquire(bytes).await;
        }
        work.shares.push(share);
        Ok((bytes, work))
    }

    /// The work for a commit and its linked ones. Adds the shares of their classes with indexes to `used`.
    fn bytes(
        &self,
        commit: &CommitRecord,
        used: &mut Vec<Arc<WorkShare>>,
    ) -> Result<usize, OdgmError> {
        let mut bytes = self.timer_bytes(commit)? + self.held_turn_bytes(commit)?;
        for commit in commit.linked.iter().chain([commit]) {
            let write = ObjectWrite {
                class: commit.class,
                object: &commit.object,
                base: commit.base,
                change: commit.change(),
                writes: &commit.writes,
            };
            bytes += self.index_bytes(write, used)?;
        }
        Ok(bytes)
    }

    /// The work for the indexes of an object. Adds the share of its class to `used` if the class has indexes.
    pub(super) fn index_bytes(
        &self,
        write: ObjectWrite<'_>,
        used: &mut Vec<Arc<WorkShare>>,
    ) -> Result<usize, OdgmError> {
        if write.change == Change::Keep {
            return Ok(0);
        }
        let indexes = self.state.indexes(write.class)?;
        if indexes.items.is_empty() {
            return Ok(0);
        }
        // Before the state is read: a commit that is applied in between is then in one of the two.
        let share = self.shares.of(write.class);
        let work = index_work(self.state.as_ref(), &indexes, write, share.largest_write())?;
        share.add_write(work.largest_write);
        used.push(share);
        Ok(work.bytes)
    }

    /// Size of the timers that a commit may cancel or send.
    fn timer_bytes(&self, commit: &CommitRecord) -> Result<usize, OdgmError> {
        let mut bytes = 0;
        for commit in commit.ending_timers() {
            let reader = Reader::newest(self.state.clone());
            let totals = reader.timer_totals(commit.class, &commit.object)?;
            bytes += totals.bytes + totals.timers * TIMER_OVERHEAD_BYTES;
        }
        Ok(bytes as usize)
    }

    /// Size of the held turn, with the arguments of its call, that replicas store again when a commit adds inputs.
    fn held_turn_bytes(&self, commit: &CommitRecord) -> Result<usize, OdgmError> {
        if !matches!(commit.hold, Some(HoldChange::AddInputs(_))) {
            return Ok(0);
        }
        let held = self.state.held_turn(commit.class, &commit.object)?;
        Ok(held.map_or(0, |held| held.turn.len()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use oprc_types::catalog::ClassSettings;
    use oprc_types::wire::{FieldWrite, Tag};

    use super::*;
    use crate::state_machine::messaging::OutgoingMessage;
    use crate::testing::{TestDataDir, commit};

    /// A commit of this size.
    fn sized(class: u64, bytes: usize) -> CommitRecord {
        let mut commit = CommitRecord {
            class,
            writes: vec![FieldWrite::default()],
            ..commit("o", Tag::default(), Change::Merge, &[])
        };
        commit.writes[0].value = Some(vec![0; bytes - commit.bytes()].into());
        commit
    }

    #[test]
    fn classes_of_a_team_have_one_share_of_the_queue() {
        let dir = TestDataDir::new();
        let work = CommitWork {
            state: &dir.group(1),
            shares: &WorkShares::default(),
        };
        let admit = |commit: &CommitRecord, team: Option<&str>| {
            let team = || ClassSettings::of_team(team?).team();
            work.admit(commit, team).now_or_never().map(Result::unwrap)
        };
        let red = Some("Red*");
        let half = TEAM_QUEUED_BYTES_MAX / 2;
        let first = admit(&sized(1, half), red).unwrap();
        assert!(admit(&sized(2, half + 1), red).is_none());
        let second = admit(&sized(2, half), red).unwrap();
        assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX), red).is_some());
        assert!(admit(&sized(3, SMALL_COMMIT_BYTES_MAX + 1), red).is_none());
        let sending = CommitRecord {
            sends: vec![OutgoingMessage::default(); 8],
            ..sized(3, 100)
        };
        assert!(admit(&sending, red).is_none());
        assert!(admit(&sending, Some("Blue*")).is_some() && admit(&sending, None).is_some());
        drop((first, second));
        assert!(
            admit(&sized(3, 2 * half + 1), red).is_some(),
            "a single commit may have more"
        );
    }
}

//! Counts what replicas read and write for a commit besides its log entry. It counts towards the size of the entry, and uses
//! the [share](super::work_shares) of the commit's class and team.

use std::sync::Arc;

use futures::FutureExt as _;
use oprc_types::access::Team;
use oprc_types::limits::EVENT_CHANGES_MAX;
use oprc_types::wire::Tag;

use super::work_shares::{QueuedWork, WorkShare, WorkShares};
use crate::commit::Change;
use crate::error::OdgmError;
use crate::state_machine::holds::{HeldTurns as _, HoldChange};
use crate::state_machine::messaging::message_keys;
use crate::state_machine::{CommittedState as _, ObjectWrite, index_work};
use crate::storage::records::CommitRecord;
use crate::storage::{BlockMeter, GroupState, Reader};

/// Counted for each timer that a commit may cancel or send: each replica changes several records for it.
const TIMER_OVERHEAD_BYTES: u64 = 512;
/// The leader looks up the named timers of a commit until it has counted this much. Then it counts all timers of the object.
const LOOKED_UP_BYTES_MAX: u64 = 1024 * 1024;
/// Counted in the share of a team and in the size of an entry for each message that a commit sends, for the same reason.
const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// The same for each field, event and further commit of a part. Replicas need time for each, however small it is.
const ITEM_OVERHEAD_BYTES: usize = 256;
/// Commits up to this size, with their work and messages, do not use the share of their team. The places of hosts and gateways
/// limit their number.
pub(super) const SMALL_COMMIT_BYTES_MAX: usize = 4 * 1024;

/// Counts the work of commits to one partition.
#[derive(Clone, Copy)]
pub(super) struct CommitWork<'p> {
    pub(super) state: &'p Arc<GroupState>,
    pub(super) shares: &'p WorkShares,
}

impl CommitWork<'_> {
    /// Waits until a commit may enter the proposer's queue. Returns what it counts in its entry besides its own size, and
    /// what it has of the shares. `team` is the team of the commit's class. `others` are its parts in other partitions.
    /// All use the shares of the first commit: with a permit for each part, two commits could wait for each other.
    pub(super) async fn admit(
        &self,
        commits: &[CommitRecord],
        others: &[(CommitWork<'_>, &[CommitRecord])],
        team: Option<Team>,
    ) -> Result<(usize, QueuedWork), OdgmError> {
        let mut work = QueuedWork::default();
        let count = |used: &mut Vec<Arc<WorkShare>>| -> Result<usize, OdgmError> {
            let mut bytes = self.bytes(commits, used)?;
            for (partition, part) in others {
                bytes += partition.bytes(part, used)?;
            }
            Ok(bytes)
        };
        let mut bytes = count(&mut work.shares)?;
        let mut overhead = overhead_bytes(commits);
        let mut load = bytes + total_bytes(commits);
        for (_, part) in others {
            overhead += overhead_bytes(part);
            load += total_bytes(part);
        }
        load += overhead;
        if load > SMALL_COMMIT_BYTES_MAX
            && let Some(team) = team
        {
            // Before the share of the class: closing that must not wait for the other classes of the team.
            let share = self.shares.of_team(team);
            work.team_permit = share.clone().acquire(load).now_or_never().flatten();
            if work.team_permit.is_none() {
                work.team_permit = share.acquire(load).await;
                bytes = count(&mut work.shares)?; // The indexes may have changed.
            }
        }
        if bytes == 0 && !self.shares.has_closed() {
            return Ok((overhead, work));
        }
        let share = self.shares.of(commits[0].class);
        let mut closings = share.closings();
        work.permit = share.acquire(bytes).await;
        // Each repetition needs another deployment of the class.
        while closings != share.closings() {
            closings = share.closings();
            work.permit = None;
            bytes = count(&mut work.shares)?;
            work.permit = share.acquire(bytes).await;
        }
        work.shares.push(share);
        Ok((bytes + overhead, work))
    }

    /// The work for the commits of a part. Adds the shares of their classes with indexes to `used`.
    fn bytes(
        &self,
        commits: &[CommitRecord],
        used: &mut Vec<Arc<WorkShare>>,
    ) -> Result<usize, OdgmError> {
        let mut bytes = unless_small(self.old_value_bytes(commits)?);
        for commit in commits {
            if let Some(settle) = &commit.settle {
                bytes += unless_small(self.state.settled_bytes(settle)?);
            }
            bytes += self.held_turn_bytes(commit);
            let write = ObjectWrite {
                class: commit.class,
                object: &commit.object,
                base: commit.base,
                change: commit.change(),
                writes: &commit.writes,
            };
            // A commit that already fills a share needs no further scans.
            let scans = bytes as u64 <= LOOKED_UP_BYTES_MAX;
            bytes += self.timer_bytes(commit, scans)? as usize + self.index_bytes(write, used)?;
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

    /// Size of the timers that a commit may cancel, replace or send. With `scans`, deleted timers count
    /// too.
    fn timer_bytes(&self, commit: &CommitRecord, scans: bool) -> Result<u64, OdgmError> {
        if !commit.ends_all_timers() && commit.timer_names().next().is_none() {
            return Ok(0);
        }
        let reader = Reader::newest(self.state.clone());
        let totals = reader.timer_totals(commit.class, &commit.object)?;
        let all_bytes = totals.bytes + totals.timers * TIMER_OVERHEAD_BYTES;
        if commit.ends_all_timers() {
            if !scans || all_bytes > LOOKED_UP_BYTES_MAX {
                return Ok(all_bytes);
            }
            return Ok(all_bytes + self.deleted_timer_bytes(commit)?);
        }
        let mut bytes = 0;
        for name in commit.timer_names() {
            if bytes >= all_bytes.min(LOOKED_UP_BYTES_MAX) {
                return Ok(all_bytes.max(bytes));
            }
            let timer = self.state.timer_size(commit.class, &commit.object, name)?;
            bytes += timer as u64 + TIMER_OVERHEAD_BYTES;
        }
        Ok(bytes)
    }

    /// The work for the deleted timers that replicas step over when a commit deletes its object or ends its hold.
    fn deleted_timer_bytes(&self, commit: &CommitRecord) -> Result<u64, OdgmError> {
        let names = (commit.change() == Change::Delete)
            .then(|| message_keys::timer_names_prefix(commit.class, &commit.object));
        let parked = matches!(commit.hold, Some(HoldChange::End(_)))
            .then(|| message_keys::parked_timers_prefix(commit.class, &commit.object));
        let mut bytes = 0;
        for prefix in names.iter().chain(&parked) {
            let found = self
                .state
                .deleted_records_bytes(prefix, LOOKED_UP_BYTES_MAX)?;
            bytes += found.unwrap_or(LOOKED_UP_BYTES_MAX + 1);
        }
        Ok(unless_small(bytes as usize) as u64)
    }

    /// By how much the old values of the commits of a part exceed the new ones, which count with the commit. Replicas read
    /// them for the events. The leader stops after [`LOOKED_UP_BYTES_MAX`], which fills an entry and a share.
    /// An absent or small value counts with the large blocks that its lookup reads.
    ///
    /// A value that is not applied yet is missing here. It has just counted with its own commit.
    fn old_value_bytes(&self, commits: &[CommitRecord]) -> Result<usize, OdgmError> {
        let mut bytes = 0;
        let mut blocks = BlockMeter::new(|| self.state.db().decompressed_bytes());
        for commit in commits {
            let is_compared = matches!(commit.change(), Change::Merge | Change::Replace);
            if !is_compared || commit.base == Tag::default() {
                continue;
            }
            let Some(head) = self.state.head_unless_small(commit.class, &commit.object)? else {
                continue;
            };
            for write in commit.writes.iter().take(EVENT_CHANGES_MAX) {
                let old = blocks.measure(|| {
                    self.state
                        .field_bytes(commit.class, &commit.object, head, &write.key)
                })?;
                bytes += old.saturating_sub(write.value.as_deref().map_or(0, <[u8]>::len));
                if bytes as u64 > LOOKED_UP_BYTES_MAX {
                    return Ok(bytes);
                }
            }
        }
        Ok(bytes)
    }

    /// What replicas store again for a commit, beyond its size in the log.
    pub(super) fn rewritten_bytes(&self, commit: &CommitRecord) -> usize {
        match commit.hold {
            Some(HoldChange::AddInputs(_)) => unless_small(self.held_turn_bytes(commit)),
            _ => 0,
        }
    }

    /// Size of the held turn that a commit changes or ends, with the arguments of its call. Replicas read it, and store it again
    /// when the commit adds inputs. For other commits they need only its header.
    fn held_turn_bytes(&self, commit: &CommitRecord) -> usize {
        if commit
            .hold
            .as_ref()
            .and_then(HoldChange::continued)
            .is_none()
        {
            return 0;
        }
        let held = self.state.hold_header(commit.class, &commit.object);
        let bytes = held.map_or(0, |held| held.turn_bytes);
        let is_stored_again = matches!(commit.hold, Some(HoldChange::AddInputs(_)));
        if is_stored_again {
            bytes
        } else {
            unless_small(bytes)
        }
    }
}

/// What the items and messages of the commits of a part count besides their size.
fn overhead_bytes(commits: &[CommitRecord]) -> usize {
    let of_items = |commit: &CommitRecord| {
        let items = commit.writes.len() + commit.emitted.len();
        // The log has the id of the object once, but the database has it in the key of each field.
        items * ITEM_OVERHEAD_BYTES
            + commit.writes.len() * commit.object.len()
            + commit.sends.len() * MESSAGE_OVERHEAD_BYTES
    };
    commits.iter().map(of_items).sum::<usize>() + (commits.len() - 1) * ITEM_OVERHEAD_BYTES
}

/// The size of commits in the log.
pub(super) fn total_bytes(commits: &[CommitRecord]) -> usize {
    commits.iter().map(CommitRecord::bytes).sum()
}

/// A small read costs no more than the others of a commit. It counts as 0, so that its commit needs no share.
fn unless_small(bytes: usize) -> usize {
    if bytes > SMALL_COMMIT_BYTES_MAX {
        bytes
    } else {
        0
    }
}

#[cfg(test)]
#[path = "commit_work_tests.rs"]
mod tests;

//! Estimates what replicas read and write for a commit besides its log entry. This counts towards the size of the entry, which
//! bounds the time to apply it, and towards the [bytes in flight](super::bytes_in_flight) of its class.

use std::sync::Arc;

use oprc_types::wire::Tag;

use super::bytes_in_flight::SMALL_COMMIT_BYTES_MAX;
use crate::commit::Change;
use crate::error::OdgmError;
use crate::index::rows::{ObjectWrite, index_work};
use crate::locks::apply::{LockChange, ObjectLocks as _};
use crate::messaging::Messages;
use crate::objects::reader::Reader;
use crate::state_machine::CommittedState as _;
use crate::storage::GroupState;
use crate::storage::records::CommitRecord;

/// Counted for each timer that a commit may cancel or send: each replica changes several records for it.
const TIMER_OVERHEAD_BYTES: u64 = 512;
/// The leader looks up the named timers of a commit until it has counted this much. Then it counts all timers of the object.
const LOOKED_UP_BYTES_MAX: u64 = 1024 * 1024;
/// Counted for each message that a commit sends, for the same reason.
const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// The same for each field, event and further commit of a part. Replicas need time for each, however small it is.
const ITEM_OVERHEAD_BYTES: usize = 256;

/// Counts the work of commits to one partition.
pub(super) struct CommitWork<'p> {
    pub(crate) state: &'p Arc<GroupState>,
}

impl CommitWork<'_> {
    /// The stored bytes that replicas read for the commits of a part.
    pub(crate) fn bytes(&self, commits: &[CommitRecord]) -> Result<usize, OdgmError> {
        let mut bytes = unless_small(self.old_value_bytes(commits)?);
        for commit in commits {
            if let Some(settle) = &commit.settle {
                bytes += unless_small(Messages(&self.state).settled_bytes(settle)?);
            }
            bytes += self.object_lock_bytes(commit);
            let write = ObjectWrite {
                class: commit.class,
                object: &commit.object,
                base: commit.base,
                change: commit.change(),
                writes: &commit.writes,
            };
            bytes += self.timer_bytes(commit)? as usize + self.index_bytes(write)?;
        }
        Ok(bytes)
    }

    /// The work for the indexes of an object.
    pub(super) fn index_bytes(&self, write: ObjectWrite<'_>) -> Result<usize, OdgmError> {
        if write.change == Change::Keep {
            return Ok(0);
        }
        let indexes = self.state.indexes(write.class)?;
        index_work(self.state.as_ref(), &indexes, write)
    }

    /// Size of the timers that a commit may cancel, replace or send.
    fn timer_bytes(&self, commit: &CommitRecord) -> Result<u64, OdgmError> {
        if !commit.ends_all_timers() && commit.timer_names().next().is_none() {
            return Ok(0);
        }
        let reader = Reader::newest(self.state.clone());
        let totals = reader.timer_totals(commit.class, &commit.object)?;
        let all_bytes = totals.bytes + totals.timers * TIMER_OVERHEAD_BYTES;
        if commit.ends_all_timers() {
            return Ok(all_bytes);
        }
        let mut bytes = 0;
        for name in commit.timer_names() {
            if bytes >= all_bytes.min(LOOKED_UP_BYTES_MAX) {
                return Ok(all_bytes.max(bytes));
            }
            let timer = Messages(&self.state).timer_size(commit.class, &commit.object, name)?;
            bytes += timer as u64 + TIMER_OVERHEAD_BYTES;
        }
        Ok(bytes)
    }

    /// By how much the old values of the commits of a part exceed the new ones, which count with the commit. Replicas read
    /// them for their sizes. The leader stops after [`LOOKED_UP_BYTES_MAX`], which fills an entry.
    ///
    /// A value that is not applied yet is missing here. It has just counted with its own commit.
    fn old_value_bytes(&self, commits: &[CommitRecord]) -> Result<usize, OdgmError> {
        let mut bytes = 0;
        for commit in commits {
            let is_compared = matches!(commit.change(), Change::Merge | Change::Replace);
            if !is_compared || commit.base == Tag::default() {
                continue;
            }
            let record = self.state.object(commit.class, commit.object.as_str())?;
            let Some(head) = record.filter(|it| !it.is_small()).map(|it| it.head) else {
                continue;
            };
            for write in &commit.writes {
                let old = self
                    .state
                    .field_bytes(commit.class, &commit.object, head, &write.key)?;
                bytes += old.saturating_sub(write.value.as_deref().map_or(0, <[u8]>::len));
                if bytes as u64 > LOOKED_UP_BYTES_MAX {
                    return Ok(bytes);
                }
            }
        }
        Ok(bytes)
    }

    /// Size of the durable turn that a commit changes or ends, with the arguments of its call. Replicas read it, and store it again
    /// when the commit adds inputs. For other commits they need only its header.
    fn object_lock_bytes(&self, commit: &CommitRecord) -> usize {
        if commit
            .hold
            .as_ref()
            .and_then(LockChange::continued)
            .is_none()
        {
            return 0;
        }
        let held = self.state.lock_header(commit.class, &commit.object);
        let bytes = held.map_or(0, |held| held.turn_bytes);
        let is_stored_again = matches!(commit.hold, Some(LockChange::AddInputs(_)));
        if is_stored_again {
            bytes
        } else {
            unless_small(bytes)
        }
    }
}

/// What the items and messages of the commits of a part count besides their size.
pub(super) fn overhead_bytes(commits: &[CommitRecord]) -> usize {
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

/// A small read costs no more than the others of a commit. It counts as 0, so that its commit needs no permit.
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

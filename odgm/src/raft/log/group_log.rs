//! One group's log: what is in memory, and where the rest is.

use std::ops::Range;
use std::sync::Arc;

use oprc_types::id::GroupId;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::entry_cache::EntryCache;
use super::log_codec;
use super::log_sizes::LogSizes;
use crate::error::{OdgmError, RECOVERY};
use crate::raft::types::{LogId, RaftVote};
use crate::records::{AppliedRecord, LogIdRecord};
use crate::storage::LogDb;
use crate::storage::failure_latch::Poison;
use crate::storage::log_writer::LogWriter;

/// Why a log and a state do not match.
const LOST: &str = "part of the data directory was lost or replaced";

/// The log of one group, shared by its writer and its readers.
pub(crate) struct GroupLog {
    /// The term of the last vote since the start, even if it is not durable yet. openraft neither
    /// publishes metrics nor takes requests while it waits for that write, so only this tells a
    /// leader with a stuck disk that it is deposed.
    pub(crate) newest_term: watch::Sender<u64>,
    pub(crate) group: GroupId,
    pub(crate) db: Arc<LogDb>,
    pub(crate) poison: Poison,
    pub(crate) writer: LogWriter,
    /// The last entry of an earlier replica that this host has destroyed.
    pub(crate) last_destroyed: Option<LogIdRecord>,
    /// Locked briefly, and never during an await or a disk read.
    pub(crate) memory: Arc<Mutex<LogMemory>>,
}

/// The part of a log that is in memory.
pub(crate) struct LogMemory {
    pub(crate) vote: Option<RaftVote>,
    /// The last purged entry.
    pub(crate) purged: Option<LogId>,
    /// The last entry; the last purged one if there is none after it.
    pub(crate) last: Option<LogId>,
    pub(super) cache: EntryCache,
    pub(crate) sizes: LogSizes,
}

impl LogMemory {
    /// The indexes after the last purged entry, up to the end of the log.
    pub(super) fn indexes(&self) -> Range<u64> {
        let after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        after(self.purged)..after(self.last)
    }
}

impl GroupLog {
    /// Reads the vote and the ends of the log.
    pub(crate) fn open(
        db: &Arc<LogDb>,
        writer: &LogWriter,
        poison: &Poison,
        group: GroupId,
    ) -> Result<Self, OdgmError> {
        let extent = db.extent(group)?;
        let purged = extent.purged.map(log_codec::log_id);
        let last = extent
            .last
            .map(|entry| log_codec::entry_log_id(&entry))
            .transpose()?;
        let memory = LogMemory {
            vote: extent.vote.map(log_codec::vote),
            purged,
            last: last.max(purged),
            cache: EntryCache::default(),
            sizes: stored_sizes(db, group, last)?,
        };
        Ok(Self {
            newest_term: watch::Sender::new(0),
            group,
            db: db.clone(),
            poison: poison.clone(),
            writer: writer.clone(),
            last_destroyed: extent.tombstone.and_then(|tombstone| tombstone.last),
            memory: Arc::new(Mutex::new(memory)),
        })
    }

    /// Whether the log ends before that of a destroyed replica. Such a replica must begin no
    /// election: the members in its log may be outdated, and name it as the only voter.
    pub(crate) fn is_behind_tombstone(&self) -> bool {
        self.last_destroyed
            .is_some_and(|last| self.memory.lock().last < Some(log_codec::log_id(last)))
    }

    /// Checks that the log and the state belong together.
    ///
    /// The state is a function of the log. If it contains entries that the log does not reach, or
    /// lacks entries that are purged, then one of the two was lost or replaced. openraft would not
    /// notice: it would purge the log over the gap and continue with a wrong state.
    ///
    /// # Errors
    /// [`OdgmError::Corrupt`] with the entries that are missing.
    pub(crate) fn check(&self, state: &AppliedRecord) -> Result<(), OdgmError> {
        let memory = self.memory.lock();
        let last = memory.last;
        let purged = memory.purged;
        let term = memory.vote.map(|vote| vote.leader_id.term);
        drop(memory);
        let applied = state.last_applied.map(log_codec::log_id);
        // A replica applies an entry as soon as a majority has stored it, even if its own write has
        // not ended. After a flush of the state and a power cut, its log lacks that entry. Its vote
        // was durable before.
        let has_others = state
            .membership
            .as_ref()
            .is_some_and(|members| members.nodes.len() > 1);
        let may_be_ahead = has_others && term >= state.last_applied.map(|id| id.term);
        let name = |id: Option<LogId>| id.map_or("no entry".to_owned(), |id| format!("entry {id}"));
        let but = |what, id| format!("{} is applied, but {what} {}", name(applied), name(id));
        let next = applied.max(purged).map_or(0, |id| id.index + 1);
        // After a crash between the installation of a snapshot and the purge, the log may end
        // before the snapshot.
        let (part, detail) = if last < applied && !state.from_snapshot && !may_be_ahead {
            ("log", but("the log ends with", last))
        } else if applied < purged {
            ("state", but("the log is purged up to", purged))
        } else if let Some(first) = self.db.first_index(self.group)?
            && first > next
        {
            let detail = format!(
                "the log begins with entry {first}, but entry {next} is to be applied next"
            );
            ("log", detail)
        } else {
            return Ok(());
        };
        Err(OdgmError::corrupt(
            format!("the {part} of raft group {}", self.group),
            format!("{detail}: {LOST}; {RECOVERY}"),
        ))
    }
}

/// The sizes of the entries up to `last` that a log has on the disk.
fn stored_sizes(db: &LogDb, group: GroupId, last: Option<LogId>) -> Result<LogSizes, OdgmError> {
    let (Some(first), Some(last)) = (db.first_index(group)?, last) else {
        return Ok(LogSizes::default());
    };
    let end = last.index + 1;
    Ok(LogSizes::of_stored(
        first,
        end.saturating_sub(first),
        db.approximate_bytes(group, first, end),
    ))
}

#[cfg(test)]
#[path = "group_log_tests.rs"]
mod tests;

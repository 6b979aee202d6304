//! Committed entries as an archive stores them, and how a replica reads them from its log.

use bytes::Bytes;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::GroupId;
use oprc_types::wire::{EntriesRead, ReadEntries};
use prost::Message;

use super::handle::Group;
use crate::error::OdgmError;
use crate::raft::log::log_codec;
use crate::raft::types::RaftEntry;

/// Size of the entries that are read at once. A single entry may be larger.
const READ_BYTES_MAX: usize = 1024 * 1024;

/// Entries of any logs. They are in archives: tags never change. The concatenation of two encoded
/// values is a value with the entries of both.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ArchivedEntries {
    #[prost(message, repeated, tag = "1")]
    pub(crate) runs: Vec<EntryRun>,
}

/// Consecutive entries of one log.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EntryRun {
    #[prost(message, required, tag = "1")]
    pub(crate) group: GroupId,
    /// The index of the first entry.
    #[prost(uint64, tag = "2")]
    pub(crate) first: u64,
    /// The entries as the log stores them.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) entries: Vec<Bytes>,
}

impl Group {
    /// Reads the first entries of a range, encoded as [`ArchivedEntries`]. Blocks.
    ///
    /// # Errors
    /// `conflict` if the log does not continue what the archiver has; `unavailable` if this replica
    /// has not applied the range.
    pub(crate) fn read_for_archive(&self, read: &ReadEntries) -> Result<EntriesRead, Problem> {
        let ReadEntries {
            group, first, last, ..
        } = *read;
        // Only entries that are applied are known to be committed.
        let applied = self.state().applied()?.last_applied;
        if applied.is_none_or(|applied| applied.index < last) {
            let detail = format!("this host has not applied entry {last} of group {group}");
            return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun));
        }
        let entries = self.entries_from(first, last)?;
        let Some(last) = entries.last().map(|entry| entry.log_id.index) else {
            let detail = format!(
                "group {group} does not have entry {first}: it was purged, or a split has created the log"
            );
            return Err(Problem::new(Code::Conflict, detail));
        };
        if let (Some(term), Some(before)) = (read.term_before, first.checked_sub(1))
            && self.term_of(before)? != Some(term)
        {
            let detail = format!("group {group} does not have entry {before} of term {term}");
            return Err(Problem::new(Code::Conflict, detail));
        }
        let encode = |entry| log_codec::encode_entry(entry).bytes;
        let runs = vec![EntryRun {
            group,
            first,
            entries: entries.iter().map(encode).collect(),
        }];
        Ok(EntriesRead {
            entries: ArchivedEntries { runs }.encode_to_vec().into(),
            last,
        })
    }

    /// The first entries of a range; none if the entry `first` is purged.
    fn entries_from(&self, first: u64, last: u64) -> Result<Vec<RaftEntry>, OdgmError> {
        let entries = self.log().read(first, last + 1, READ_BYTES_MAX);
        let mut entries = entries.map_err(|error| self.poison().record_damage(error))?;
        if entries.first().map(|entry| entry.log_id.index) != Some(first) {
            entries.clear();
        }
        Ok(entries)
    }

    /// The term of an entry that the log has, or that it has purged last.
    fn term_of(&self, index: u64) -> Result<Option<u64>, OdgmError> {
        let stored = self.entries_from(index, index)?.pop();
        let purged = self.log().memory.lock().purged;
        let id = stored.map(|entry| entry.log_id).or(purged);
        Ok(id
            .filter(|id| id.index == index)
            .map(|id| id.leader_id.term))
    }
}

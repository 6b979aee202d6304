//! Reads of one group's log: new entries from memory, older ones from the disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, LazyLock};

use futures::{Stream, TryStreamExt as _, stream};
use openraft::storage::RaftLogReader;
use openraft::{EntryPayload, OptionalSend};

use super::group_log::GroupLog;
use super::log_codec;
use crate::error::OdgmError;
use crate::raft::types::{Command, DeferredEntries, RaftEntry, RaftVote, TypeConfig};

/// The approximate size of the pieces in which entries are read. A single entry may be larger.
const CHUNK_BYTES: usize = 1024 * 1024;

/// A batch of one entry up to this size is not deferred. Openraft reads at most 1,024 such batches
/// ahead.
const SMALL_ENTRY_BYTES_MAX: usize = 4 * 1024;

/// One group's log, as openraft reads it.
pub(crate) struct LogReader(pub(super) Arc<GroupLog>);

impl GroupLog {
    /// Reads the first entries with `start <= index < end` that the log has, in order and without a
    /// gap. Stops before the total exceeds `bytes_max` and where the cache begins, but returns at
    /// least one entry if there is one.
    pub(crate) fn read(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<RaftEntry>, OdgmError> {
        let memory = self.memory.lock();
        let start = start.max(memory.indexes().start);
        let end = end.min(memory.indexes().end);
        let disk_end = memory.cache.first().map_or(end, |first| first.min(end));
        if start >= disk_end {
            return Ok(memory.cache.read(start..end, bytes_max));
        }
        // Entries below the cache change only by purges, which openraft does not run during reads.
        drop(memory);
        let stored = self.db.read(self.group, start, disk_end, bytes_max)?;
        let Some(first) = stored.first() else {
            // A log that was never purged may begin after `start`.
            return self.read(disk_end, end, bytes_max);
        };
        let decoded = (first.index..).zip(&stored).map(|(index, entry)| {
            if entry.index != index {
                return Err(self.missing(index));
            }
            let decoded = log_codec::decode_entry(index, &entry.bytes);
            decoded.map_err(|error| self.poison.halt(index, &error))
        });
        decoded.collect()
    }

    fn missing(&self, index: u64) -> OdgmError {
        OdgmError::corrupt(
            format!("the log of group {}", self.group),
            format!("entry {index} is missing"),
        )
    }

    /// Same as [`Self::read`], but a failure poisons the node. An entry that cannot be decoded
    /// halts only the group.
    fn read_or_poison(&self, start: u64, end: u64) -> io::Result<Vec<RaftEntry>> {
        self.poison.check()?;
        self.read(start, end, CHUNK_BYTES)
            .map_err(|error| match error {
                OdgmError::Halted { .. } => error.into(),
                _ => self.poison.latch(&error).into(),
            })
    }

    /// Reads the next entries of a range, and removes them from it. They must begin with its start,
    /// unless that is purged: a reader must never skip an entry.
    fn next_chunk(&self, range: &mut Range<u64>) -> io::Result<Vec<RaftEntry>> {
        let Range { start, end } = *range;
        range.start = end; // An error ends the range.
        let entries = self.read_or_poison(start, end)?;
        let first = entries.first().map(|first| first.log_id.index);
        if first != Some(start) && self.memory.lock().indexes().contains(&start) {
            return Err(self.poison.latch(&self.missing(start)).into());
        }
        range.start = entries.last().map_or(end, |last| last.log_id.index + 1);
        Ok(entries)
    }
}

/// The entries of a range. Only one chunk is in memory at a time. An error is the last item.
struct ChunkedEntries {
    log: Arc<GroupLog>,
    chunk: std::vec::IntoIter<RaftEntry>,
    unread: Range<u64>,
}

impl ChunkedEntries {
    fn new(log: &Arc<GroupLog>, range: Range<u64>) -> Self {
        Self {
            log: log.clone(),
            chunk: Vec::new().into_iter(),
            unread: range,
        }
    }
}

impl Iterator for ChunkedEntries {
    type Item = io::Result<RaftEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.chunk.as_slice().is_empty() && !self.unread.is_empty() {
            match self.log.next_chunk(&mut self.unread) {
                Ok(chunk) => self.chunk = chunk.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
        self.chunk.next().map(Ok)
    }
}

fn to_range(bounds: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match bounds.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match bounds.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<RaftEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Range { start, end } = to_range(&range);
        let mut entries = self.0.read_or_poison(start, end)?;
        let mut rest = entries.last().map_or(end, |last| last.log_id.index + 1)..end;
        while !rest.is_empty() {
            entries.extend(self.0.next_chunk(&mut rest)?);
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.0.read_or_poison(start, end)
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        Ok(self.0.memory.lock().vote)
    }

    /// Returns the entries with [`Command::Deferred`] in place of each command. A membership stays,
    /// because openraft builds the response to its change from this stream.
    ///
    /// Only openraft's state machine worker calls this. It collects the whole stream before it
    /// applies the first entry, and limits its read-ahead only by the number of entries
    /// (`core/sm/worker/reader.rs`). With their contents, the entries of a replica that is behind
    /// could take gigabytes. So the state machine reads each chunk again when it gets there. The
    /// entries are still in the log then, because a purge waits for a snapshot that includes them.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<RaftEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = to_range(&range);
        let has_command = |entry: &RaftEntry| matches!(entry.payload, EntryPayload::Normal(_));
        let commands = ChunkedEntries::new(&self.0, range.clone())
            .filter(move |read| read.as_ref().map_or(true, has_command));
        let commands = LazyLock::new(move || DeferredEntries::new(commands));
        let is_single = range.end == range.start.saturating_add(1);
        stream::iter(ChunkedEntries::new(&self.0, range)).map_ok(move |mut entry| {
            match &mut entry.payload {
                EntryPayload::Normal(Command::Shared(shared))
                    if is_single && shared.fits_into(SMALL_ENTRY_BYTES_MAX) => {}
                EntryPayload::Normal(command) => {
                    *command = Command::Deferred(DeferredEntries::clone(&commands));
                }
                _ => {}
            }
            entry
        })
    }
}

#[cfg(test)]
#[path = "log_reader_tests.rs"]
mod tests;

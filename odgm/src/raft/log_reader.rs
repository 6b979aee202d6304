//! Reads of one group's log: new entries from memory, older ones from the disk.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::Stream;
use futures::stream;
use openraft::OptionalSend;
use openraft::errors::LeaderChanged;
use openraft::impls::leader_id_std::LeaderId;
use openraft::storage::{LeaderBoundedStreamError, RaftLogReader};

use super::group_log::GroupLog;
use super::log_codec;
use super::types::{RaftEntry, RaftVote, TypeConfig};
use crate::error::OdgmError;

/// The approximate size of the pieces in which entries are read. A single entry may be larger.
const CHUNK_BYTES: usize = 1024 * 1024;

/// One group's log, as openraft reads it.
pub(super) struct LogReader(Arc<GroupLog>);

impl LogReader {
    pub(crate) fn new(log: Arc<GroupLog>) -> Self {
        Self(log)
    }
}

impl GroupLog {
    /// Reads the entries with `start <= index < end` that the log has, in order and without a gap. Stops
    /// before the total exceeds `bytes_max`, but returns at least one entry if there is one.
    pub(crate) fn read(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<RaftEntry>, OdgmError> {
        let mut found: Vec<RaftEntry> = Vec::new();
        let mut next = start;
        let mut left = bytes_max;
        loop {
            // the end of the part that must be read from the disk
            let disk_end = {
                let memory = self.memory.lock();
                let end = end.min(memory.last.map_or(0, |last| last.index + 1));
                if let Some(purged) = memory.purged {
                    next = next.max(purged.index + 1);
                }
                if next >= end {
                    return Ok(found);
                }
                match memory.cache.first() {
                    Some(first) if first <= next => {
                        // The cache and the disk return a first entry of any size.
                        if found.is_empty() || memory.cache.bytes_of(next) <= Some(left) {
                            self.extend(&mut found, memory.cache.read(next..end, left))?;
                        }
                        return Ok(found);
                    }
                    Some(first) => first.min(end),
                    None => end,
                }
            };
            // This needs no lock: entries below the cache change only by purges, which openraft does not run
            // during reads.
            let stored = self.db.read(self.group, next, disk_end, left)?;
            let bytes: usize = stored.iter().map(|entry| entry.bytes.len()).sum();
            if bytes > left && !found.is_empty() {
                return Ok(found);
            }
            left = left.saturating_sub(bytes);
            let decoded = stored.into_iter().map(|entry| {
                let decoded = log_codec::decode_entry(entry.index, &entry.bytes.into());
                decoded.map_err(|error| self.poison.halt(entry.index, &error))
            });
            self.extend(&mut found, decoded.collect::<Result<_, _>>()?)?;
            next = match found.last() {
                Some(last) if last.log_id.index + 1 < disk_end && bytes_max == usize::MAX => {
                    return Err(self.missing(last.log_id.index + 1));
                }
                Some(last) if last.log_id.index + 1 < disk_end || left == 0 => return Ok(found),
                Some(last) => last.log_id.index + 1,
                // a log that was never purged may begin after `start`
                None => disk_end,
            };
        }
    }

    /// Appends entries to those found so far, and checks that there is no gap between them.
    fn extend(&self, found: &mut Vec<RaftEntry>, more: Vec<RaftEntry>) -> Result<(), OdgmError> {
        for entry in more {
            if let Some(last) = found.last()
                && last.log_id.index + 1 != entry.log_id.index
            {
                return Err(self.missing(last.log_id.index + 1));
            }
            found.push(entry);
        }
        Ok(())
    }

    fn missing(&self, index: u64) -> OdgmError {
        OdgmError::corrupt(
            format!("the log of group {}", self.group),
            format!("entry {index} is missing"),
        )
    }

    /// Same as [`Self::read`], but a failure poisons the node. An entry that cannot be decoded halts only the
    /// group.
    fn read_or_poison(
        &self,
        start: u64,
        end: u64,
        bytes_max: usize,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.poison.check()?;
        self.read(start, end, bytes_max)
            .map_err(|error| match error {
                OdgmError::Halted { .. } => error.into(),
                _ => self.poison.latch(&error).into(),
            })
    }

    /// Reads the next entries of a stream. They must begin with `start`, unless that is purged: a stream must
    /// never skip an entry.
    fn read_chunk(&self, start: u64, end: u64) -> Result<Vec<RaftEntry>, io::Error> {
        let entries = self.read_or_poison(start, end, CHUNK_BYTES)?;
        if entries
            .first()
            .is_some_and(|first| first.log_id.index == start)
        {
            return Ok(entries);
        }
        let should_exist = {
            let memory = self.memory.lock();
            let is_purged = memory.purged.is_some_and(|purged| start <= purged.index);
            !is_purged
                && memory
                    .last
                    .is_some_and(|last| start <= last.index && start < end)
        };
        if should_exist {
            Err(self.poison.latch(&self.missing(start)).into())
        } else {
            Ok(entries)
        }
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

type Chunk<E> = Result<Vec<RaftEntry>, E>;

/// Streams the entries of a range. `read` returns the next chunk of them, so memory use does not depend on
/// the range.
fn chunked<E: Send + 'static>(
    range: Range<u64>,
    read: impl Fn(u64, u64) -> Chunk<E> + Send + 'static,
) -> impl Stream<Item = Result<RaftEntry, E>> + Send {
    let end = range.end;
    let chunks = stream::unfold(Some(range.start), move |start| {
        let chunk = start
            .filter(|start| *start < end)
            .and_then(|start| match read(start, end) {
                Ok(entries) => {
                    let next = entries.last().map(|last| last.log_id.index + 1)?;
                    Some((entries.into_iter().map(Ok).collect::<Vec<_>>(), Some(next)))
                }
                Err(error) => Some((vec![Err(error)], None)),
            });
        std::future::ready(chunk)
    });
    futures::StreamExt::flat_map(chunks, stream::iter)
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<RaftEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let range = to_range(&range);
        self.0.read_or_poison(range.start, range.end, usize::MAX)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.0.read_or_poison(start, end, CHUNK_BYTES)
    }

    async fn read_vote(&mut self) -> Result<Option<RaftVote>, io::Error> {
        Ok(self.0.memory.lock().vote)
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let log = self.0.clone();
        chunked(to_range(&range), move |start, end| {
            log.read_chunk(start, end)
        })
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderId<u64, u64>,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, LeaderBoundedStreamError<TypeConfig>>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let log = self.0.clone();
        let check_leader = move |log: &GroupLog| {
            let vote = log.memory.lock().vote;
            match vote {
                Some(vote) if vote.leader_id == leader && vote.committed => Ok(()),
                other => Err(LeaderBoundedStreamError::from(LeaderChanged::new(
                    leader, other,
                ))),
            }
        };
        let read = move |start, end| {
            check_leader(&log)?;
            let entries = log.read_chunk(start, end)?;
            // again: if the leader changed during the read, the entries may have been truncated
            check_leader(&log)?;
            Ok(entries)
        };
        chunked(to_range(&range), read)
    }
}

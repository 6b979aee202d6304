//! openraft's writes to one group's log. The log writer makes them durable. Appended entries can be
//! read from memory at once.

use std::io;
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use oprc_types::catalog::CATALOG_GROUP;

use super::group_log::GroupLog;
use super::log_codec;
use super::log_reader::LogReader;
use crate::raft::types::{Command, LogId, RaftEntry, RaftVote, TypeConfig};
use crate::storage::ActiveVersion;
use crate::storage::log_writer::LogOp;

/// One group's log, as openraft uses it, and the version for the entries that this host proposes.
pub(crate) struct LogStore(pub(crate) Arc<GroupLog>, pub(crate) Arc<ActiveVersion>);

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let memory = self.0.memory.lock();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader(self.0.clone())
    }

    async fn save_vote(&mut self, vote: &RaftVote) -> io::Result<()> {
        debug_assert!(
            self.0
                .memory
                .lock()
                .vote
                .is_none_or(|earlier| earlier.leader_id.term <= vote.leader_id.term),
            "invariant 1: a replica never returns to an earlier term"
        );

        self.0.newest_term.send_replace(vote.leader_id.term);
        let op = LogOp::Vote(log_codec::vote_record(vote));
        self.0.writer.write(self.0.group, op).await?;
        self.0.memory.lock().vote = Some(*vote);
        Ok(())
    }

    /// Stores the position of the catalog, which a host needs after a crash even if that group has
    /// no leader. Other groups serve nothing without one, so they save the write.
    ///
    /// Nothing waits for it. openraft calls this before it applies the entries, and the writer
    /// keeps the order across groups. So whatever the host writes to any log because of these
    /// entries is durable only together with this position.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(last) = committed.filter(|_| self.0.group == CATALOG_GROUP) {
            let op = LogOp::Committed(log_codec::log_id_record(&last));
            self.0.writer.submit(self.0.group, op, Box::new(drop));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let stored = self.0.db.committed(self.0.group);
        let stored = stored.map_err(|error| self.0.poison.latch(&error))?;
        Ok(stored.map(log_codec::log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + Send,
        I::IntoIter: Send,
    {
        let memory = self.0.memory.clone();
        let mut encoded = Vec::new();
        let mut last = None;
        for entry in entries {
            if let EntryPayload::Normal(Command::Shared(shared)) = &entry.payload {
                shared.stamp(self.1.get());
            }
            let stored = log_codec::encode_entry(&entry);
            last = Some(entry.log_id);
            let mut memory = memory.lock();
            memory.last = last;
            memory.sizes.push(stored.index, stored.bytes.len());
            memory.cache.push(entry, stored.bytes.len());
            encoded.push(stored);
        }
        let on_written = Box::new(move |result: io::Result<()>| {
            if let (Ok(()), Some(last)) = (&result, last) {
                memory.lock().cache.set_durable(last.index);
            }
            callback.io_completed(result);
        });
        let op = LogOp::Append(encoded);
        self.0.writer.submit(self.0.group, op, on_written);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let first = last.map_or(0, |last| last.index + 1);
        let Some(end) = self.0.memory.lock().last.filter(|end| end.index >= first) else {
            return Ok(());
        };
        let op = LogOp::Truncate(first..end.index + 1);
        self.0.writer.write(self.0.group, op).await?;
        // The memory changes only now. Earlier appends are completed by this time, so none of them
        // can mark a truncated entry as durable any more.
        let mut memory = self.0.memory.lock();
        memory.cache.truncate_after(last.map(|last| last.index));
        memory.sizes.truncate(first);
        memory.last = last.max(memory.purged);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let mut memory = self.0.memory.lock();
        // After a snapshot, `upto` may be far beyond the end of the log. Entries that never existed
        // need no deletion.
        let mut deleted = memory.indexes();
        deleted.end = deleted.end.min(upto.index + 1);
        memory.purged = memory.purged.max(Some(upto));
        if memory.last.is_none_or(|last| last.index < upto.index) {
            memory.last = Some(upto);
        }
        memory.cache.purge(upto.index);
        memory.sizes.purge(upto.index);
        drop(memory);
        let op = LogOp::Purge(deleted, log_codec::log_id_record(&upto));
        // Nothing waits for the result: a failure poisons the node, and a purge that a crash undoes
        // is repeated.
        self.0.writer.submit(self.0.group, op, Box::new(drop));
        Ok(())
    }
}

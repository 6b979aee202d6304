//! Counters of a host's state database, for metrics. Entries that are replayed at the start are
//! counted too.

use oprc_telemetry::metrics::Counter;

use crate::records::CommitReply;

/// What all groups of this host together have done since the start.
#[derive(Debug, Default)]
pub(crate) struct StateCounters {
    /// Applied Raft entries.
    pub(crate) entries: Counter,
    /// Records that were written to the database.
    pub(crate) puts: Counter,
    /// Single records that were deleted from it.
    pub(crate) deletes: Counter,
    /// Commits that took effect.
    pub(crate) committed: Counter,
    /// Commits of calls that had already taken effect.
    pub(crate) duplicates: Counter,
    /// Commits that a fence rejected.
    pub(crate) rejected: Counter,
    /// Cross-partition commits that took effect. Each of their parts also counts as a commit.
    pub(crate) cross_partition: Counter,
    /// Commits and asynchronous calls that this host refused, because their class had reached a
    /// limit.
    pub(crate) refused: Counter,
    /// Snapshots built by checkpoints.
    pub(crate) snapshots_built: Counter,
    /// Snapshots received from other hosts and installed.
    pub(crate) snapshots_installed: Counter,
    /// Replicas whose state differed from that of most others.
    pub(crate) quarantines: Counter,
    /// Pages and steps of counts that queries have read, each from one snapshot.
    pub(crate) queries: Counter,
    /// Index rows that they have read.
    pub(crate) query_rows: Counter,
    /// Objects that they have read for these rows.
    pub(crate) query_objects: Counter,
}

impl StateCounters {
    /// Counts the commits of one entry by their replies.
    pub(crate) fn count_commits(&self, replies: &[CommitReply]) {
        for reply in replies {
            let counter = match reply {
                CommitReply::Committed(_) => &self.committed,
                CommitReply::Duplicate(_) => &self.duplicates,
                CommitReply::Rejected(_) => &self.rejected,
            };
            counter.increment();
        }
    }
}

/// Counts the operations of a batch. The binding stops at the deletion of a range, which is rare.
impl rocksdb::WriteBatchIteratorCf for &StateCounters {
    fn put_cf(&mut self, _: u32, _: &[u8], _: &[u8]) {
        self.puts.increment();
    }

    fn merge_cf(&mut self, _: u32, _: &[u8], _: &[u8]) {}

    fn delete_cf(&mut self, _: u32, _: &[u8]) {
        self.deletes.increment();
    }
}

//! Combines the commits of one log into Raft entries. Several partitions can share the log.
//!
//! Only a few entries are pending at a time. Commits that arrive meanwhile go into the next entry together,
//! so that entries grow with the load and the cost of each commit falls.
//!
//! No caller waits forever for a majority. Commits that are not proposed yet fail as soon as the leader has
//! lost the majority, and [`PendingEntries`] replies to the callers of proposed ones.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::Problem;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::entry_builder::EntryBuilder;
use super::pending_entries::{CommitCaller, EntryCallers, PendingEntries, fail_all};
use super::problems::{no_quorum, not_leader, proposal_failed, stopped_while_pending};
use crate::commit::ENTRY_COMMITS_MAX;
use crate::raft::{Command, Group, ProposalError, Reply};
use crate::storage::failure_latch::Poison;
use crate::storage::records::{CommitRecord, SharedOperation};

/// Commits in the queue. Further callers wait until there is space.
pub(super) const QUEUED_COMMITS_MAX: usize = 4096;
/// Size of an entry, with the [work](super::commit_work) of its commits. A single commit may be larger.
const ENTRY_BYTES_MAX: usize = 1024 * 1024;
/// How long a small entry waits for more commits while another one is pending. On slow links, entries still overlap.
const GROWTH_WAIT_MAX: Duration = Duration::from_millis(5);
/// Interval at which the proposer checks the leadership while it waits for a pending entry.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long a stopping proposer waits for pending entries. By then, [`PendingEntries`] has replied to all
/// callers.
const STOP_MAX: Duration = Duration::from_secs(8);

/// Commits that take effect together, and their caller. Most callers have only one.
pub(crate) struct QueuedCommit {
    pub(crate) partition: u64,
    /// The commits to `partition`. The caller gets the reply of the first one.
    pub(crate) commits: Vec<CommitRecord>,
    /// The numbers of other partitions of the log, each with its commits.
    pub(crate) others: Vec<(u64, Vec<CommitRecord>)>,
    /// Counted towards the size of its entry.
    pub(crate) bytes: usize,
    /// Its positions in the entry, with those of `others`. At most [`ENTRY_COMMITS_MAX`].
    pub(crate) positions: usize,
    /// Its part of the bytes that its class may have in flight.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    pub(super) caller: CommitCaller,
}

/// The task that proposes the commits of one log.
pub(crate) struct Proposer {
    group: Arc<Group>,
    poison: Poison,
    queue: mpsc::Receiver<QueuedCommit>,
    /// Commits for the next entries.
    received: VecDeque<QueuedCommit>,
    /// One permit for each entry that may be pending.
    entry_permits: Arc<Semaphore>,
    entries_max: u32,
    pending: Arc<PendingEntries>,
    finished: CancellationToken,
}

impl Proposer {
    /// `entry_permits` has one permit for each entry that may be pending. `finished` is cancelled when the
    /// proposer has ended.
    pub(crate) fn new(
        group: Arc<Group>,
        poison: Poison,
        queue: mpsc::Receiver<QueuedCommit>,
        entry_permits: Arc<Semaphore>,
        finished: CancellationToken,
    ) -> Self {
        Self {
            group,
            poison,
            queue,
            received: VecDeque::new(),
            entries_max: entry_permits.available_permits() as u32,
            entry_permits,
            pending: Arc::default(),
            finished,
        }
    }

    /// Runs until the partition is dropped or `stop` is cancelled. Then it accepts no further commits,
    /// proposes those that it has, and waits for their outcome.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let finished = self.finished.clone().drop_guard();
        let group = self.group.clone();
        let pending = self.pending.clone();
        let propose = async {
            self.propose_all(&stop).await;
            // When the group stops, the remaining entries are dropped.
            let _ = timeout(STOP_MAX, self.entry_permits.acquire_many(self.entries_max)).await;
        };
        tokio::select! {
            () = propose => {}
            () = pending.watch(&group) => {}
        }
        drop(finished);
    }

    async fn propose_all(&mut self, stop: &CancellationToken) {
        let mut is_stopping = false;
        let mut last_commits = 0;
        loop {
            if self.received.is_empty() && !self.wait_for_commit(stop, &mut is_stopping).await {
                return;
            }
            // First wait for the permit: all commits that arrive meanwhile go into this entry.
            let permit = timeout(CHECK_INTERVAL, self.entry_permits.clone().acquire_owned()).await;
            self.receive_waiting();
            if self.group.has_lost_quorum() {
                self.fail_received(&no_quorum());
                continue;
            }
            let Ok(permit) = permit else {
                if !self.group.is_leader() {
                    self.fail_received(&not_leader(self.group.leader()));
                }
                continue;
            };
            let Ok(permit) = permit else { return };
            self.wait_for_larger_entry(last_commits).await;
            let entry = self.next_entry();
            last_commits = entry.len();
            if !entry.is_empty() {
                self.propose(entry, permit).await;
            }
        }
    }

    /// While other entries are pending, waits until the next one has about twice the commits of the last one.
    ///
    /// An entry costs as much as several commits. Without this wait, each permit is used by the first few callers that return.
    async fn wait_for_larger_entry(&mut self, last_commits: usize) {
        // after an entry with a single commit, nothing waits
        let wanted = (2 * last_commits).saturating_sub(1).min(ENTRY_COMMITS_MAX);
        let others = self.entry_permits.acquire_many(self.entries_max - 1);
        let mut others_ended = pin!(timeout(GROWTH_WAIT_MAX, others));
        while self.received.len() < wanted {
            let commit = tokio::select! {
                biased;
                commit = self.queue.recv() => commit,
                _ = &mut others_ended => None,
            };
            let Some(commit) = commit else { return };
            self.received.push_back(commit);
        }
    }

    /// Waits for a commit. Returns `false` if there will be none.
    async fn wait_for_commit(&mut self, stop: &CancellationToken, is_stopping: &mut bool) -> bool {
        let commit = tokio::select! {
            biased;
            commit = self.queue.recv() => commit,
            () = stop.cancelled(), if !*is_stopping => {
                *is_stopping = true;
                self.queue.close();
                self.queue.recv().await
            }
        };
        let has_commit = commit.is_some();
        self.received.extend(commit);
        has_commit
    }

    /// Takes the waiting commits from the queue, up to the size of an entry.
    fn receive_waiting(&mut self) {
        while self.received.len() < ENTRY_COMMITS_MAX {
            let Ok(commit) = self.queue.try_recv() else {
                return;
            };
            self.received.push_back(commit);
        }
    }

    /// Replies with an error to the callers of commits that were not proposed.
    fn fail_received(&mut self, problem: &Problem) {
        fail_all(
            self.received.drain(..).map(|queued| queued.caller.reply),
            problem,
        );
    }

    /// Takes the commits of the next entry. If a caller has disconnected, its commit is dropped.
    fn next_entry(&mut self) -> Vec<QueuedCommit> {
        let mut entry = Vec::with_capacity(self.received.len());
        let mut bytes = 0;
        let mut positions = 0;
        while let Some(next) = self.received.front() {
            bytes += next.bytes;
            positions += next.positions;
            let is_full =
                positions > ENTRY_COMMITS_MAX || (bytes > ENTRY_BYTES_MAX && !entry.is_empty());
            if is_full {
                break;
            }
            let next = self.received.pop_front();
            entry.extend(next.filter(|queued| !queued.caller.reply.is_closed()));
        }
        entry
    }

    async fn propose(&self, entry: Vec<QueuedCommit>, permit: OwnedSemaphorePermit) {
        let mut builder = EntryBuilder::new(self.group.now_ms());
        let mut callers = Vec::with_capacity(entry.len());
        let mut positions = Vec::with_capacity(entry.len());
        let mut permits = vec![permit];
        for queued in entry {
            positions.push(builder.add(queued.partition, queued.commits, queued.others));
            callers.push(queued.caller);
            permits.extend(queued.permit);
        }
        let reply_indexes = builder.reply_indexes(&positions);
        let command = Command::from(SharedOperation::Commits(builder.finish()));
        let callers = Arc::new(EntryCallers::new(callers));
        self.pending.add(&callers);
        let guard = ReplyGuard {
            callers,
            reply_indexes,
            poison: self.poison.clone(),
            _permits: permits,
        };
        // If the proposal fails, the guard is dropped, and replies to the callers.
        let _ = self
            .group
            .propose(command, move |result| guard.reply(result))
            .await;
    }
}

/// Replies to the callers of a pending entry. If it is dropped before, the reply is that the outcome is unknown.
struct ReplyGuard {
    callers: Arc<EntryCallers>,
    /// For each caller, the index of its reply among those of the entry.
    reply_indexes: Vec<usize>,
    poison: Poison,
    /// That of the entry, and those of its commits.
    _permits: Vec<OwnedSemaphorePermit>,
}

impl ReplyGuard {
    fn reply(self, result: Result<Reply, ProposalError>) {
        match result {
            Ok(Reply::Commits(replies)) => {
                for (caller, index) in self
                    .callers
                    .take_waiting()
                    .into_iter()
                    .zip(&self.reply_indexes)
                {
                    if let Some(reply) = replies.get(*index) {
                        // A caller that has disconnected needs no reply.
                        let _ = caller.send(Ok(reply.clone()));
                    }
                }
            }
            Ok(Reply::None | Reply::Catalog(_) | Reply::Messages(_)) => {
                self.callers.fail(&stopped_while_pending(&self.poison));
            }
            Err(error) => self.callers.fail(&proposal_failed(error, &self.poison)),
        }
    }
}

impl Drop for ReplyGuard {
    fn drop(&mut self) {
        self.callers.fail(&stopped_while_pending(&self.poison));
    }
}

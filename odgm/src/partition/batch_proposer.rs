//! Combines the commits of one log into Raft entries. Several partitions can share the log. The
//! commands that move messages wait in the same queue, and are treated like commits.
//!
//! An entry costs each replica an fsync, messages and several switches of threads, which is as much
//! as many commits. So the proposer makes few entries. For each one, it
//! 1. waits for a commit;
//! 2. waits for the end of the pending entry, while further commits collect in the queue without
//!    waking it. If the link is slow or the last entry was full, entries overlap;
//! 3. after an entry with many commits, waits briefly for their callers to return. A few callers
//!    never wait here;
//! 4. proposes all that fits into an entry.
//!
//! No caller waits forever for a majority. Commits that are not proposed yet fail as soon as the
//! leader has lost the majority, and [`answer_callers`] replies to the callers of proposed ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use oprc_types::error::Problem;
use oprc_types::version::Feature;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use super::bytes_in_flight::BytesPermit;
use super::entry_builder::{Content, EntryBuilder};
use super::pending_entry::{Answer, CHECK_INTERVAL, answer_callers};
use super::problems::{no_quorum, not_leader, proposal_failed};
use crate::conflicts::IntentGuard;
use crate::raft::Group;
use crate::records::{ENTRY_COMMITS_MAX, SharedOperation};

/// Size of an entry, with the [work](super::commit_work) of its commits. A single commit may be
/// larger.
pub(super) const ENTRY_BYTES_MAX: usize = 1024 * 1024;
/// Entries that may be pending at a time.
const PENDING_ENTRIES_MAX: u32 = 2;
/// When an entry has been pending for this long, the next one no longer waits for it.
const OVERLAP_AFTER: Duration = Duration::from_millis(8);
/// An entry with this many callers shows that the log is busy.
const BUSY_CALLERS: usize = 8;
/// With this many callers, the cost of an entry is small beside that of their calls.
const ENOUGH_CALLERS: usize = 32;
/// How long after the end of an entry a busy log waits for more callers. The runtime rounds this up
/// to its next millisecond.
const GROWTH_WAIT_MAX: Duration = Duration::from_millis(1);
/// How long a stopping proposer waits for pending entries. By then, all callers have an answer.
const STOP_MAX: Duration = Duration::from_secs(8);

/// What a caller waits for.
pub(super) struct Submission {
    /// At most [`ENTRY_COMMITS_MAX`] commits.
    pub(super) content: Content,
    /// Counted towards the size of its entry.
    pub(super) bytes: usize,
    /// Its part of the bytes that its class may have in flight.
    pub(super) permit: BytesPermit,
    /// Its commits in the conflict table.
    pub(super) intent: Option<IntentGuard>,
    pub(super) caller: oneshot::Sender<Answer>,
}

/// What a proposer waits for, besides the first commit of an entry.
pub(super) struct Pacing {
    /// One permit for each entry that may be pending. Never closed.
    entries: Arc<Semaphore>,
    /// The length of the queue at which `grown` is notified.
    wanted: AtomicUsize,
    grown: Notify,
}

impl Pacing {
    pub(super) fn new() -> Self {
        Self {
            entries: Arc::new(Semaphore::new(PENDING_ENTRIES_MAX as usize)),
            wanted: AtomicUsize::new(0),
            grown: Notify::new(),
        }
    }

    /// Waits until no entry is pending. No further entry is proposed while the returned permit
    /// exists.
    pub(super) async fn pause(&self) -> Option<SemaphorePermit<'_>> {
        self.entries.acquire_many(PENDING_ENTRIES_MAX).await.ok()
    }

    /// Reports the length of the queue after a submission.
    pub(super) fn report_queued(&self, queued: usize) {
        if queued >= self.wanted.load(Ordering::Relaxed) {
            self.grown.notify_waiters();
        }
    }
}

/// The task that proposes the commits of one log.
pub(super) struct Proposer {
    pub(super) group: Arc<Group>,
    pub(super) queue: mpsc::Receiver<Submission>,
    pub(super) pacing: Arc<Pacing>,
}

impl Proposer {
    /// Runs until the log is dropped or `stop` is cancelled. Then it accepts no further commits,
    /// proposes those that it has, and waits for their outcome.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        let mut last_callers = 0;
        let mut last_proposed = Instant::now();
        while let Some(first) = self.receive(&stop).await {
            self.let_entry_grow(last_callers, last_proposed).await;
            let mut next = Some(first);
            while let Some(first) = next.take() {
                match self.entry_permit().await {
                    Ok(permit) => {
                        let entry;
                        (entry, next) = take_entry(first, &mut self.queue);
                        last_callers = entry.len();
                        self.propose(entry, permit).await;
                    }
                    Err(problem) => self.fail_waiting(first, &problem),
                }
            }
            last_proposed = Instant::now();
        }
        // When the group stops, the remaining entries are dropped.
        let _ = timeout(STOP_MAX, self.pacing.pause()).await;
    }

    /// Waits for a submission. `None` if there will be none.
    async fn receive(&mut self, stop: &CancellationToken) -> Option<Submission> {
        if let Some(received) = stop.run_until_cancelled(self.queue.recv()).await {
            return received;
        }
        self.queue.close();
        self.queue.recv().await
    }

    /// Steps 2 and 3. The first submission of the entry is no longer in the queue.
    async fn let_entry_grow(&self, last_callers: usize, last_proposed: Instant) {
        let latest = last_proposed + OVERLAP_AFTER;
        drop(timeout_at(latest, self.pacing.pause()).await);
        let now = Instant::now();
        let grown = self.pacing.grown.notified();
        let queued = self.queue.len();
        let wanted = wanted_in_queue(last_callers, queued);
        if queued < wanted && now < latest {
            self.pacing.wanted.store(wanted, Ordering::Relaxed);
            let _ = timeout_at(now + GROWTH_WAIT_MAX, grown).await;
        }
    }

    /// Waits until a further entry may be pending. Fails if the log cannot commit.
    async fn entry_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        loop {
            let permit = self.pacing.entries.clone().acquire_owned();
            match timeout(CHECK_INTERVAL, permit).await {
                _ if self.group.has_lost_quorum() => return Err(no_quorum()),
                Ok(Ok(permit)) => return Ok(permit),
                _ if !self.group.is_leader() => return Err(not_leader(self.group.leader())),
                _ => {}
            }
        }
    }

    /// Replies with an error to the callers of all commits that are not proposed.
    fn fail_waiting(&mut self, first: Submission, problem: &Problem) {
        let others = (0..self.queue.len()).map_while(|_| self.queue.try_recv().ok());
        for Submission { caller, .. } in others.chain([first]) {
            let _ = caller.send(Answer::Failed(Box::new(problem.clone())));
        }
    }

    async fn propose(&self, entry: Vec<Submission>, permit: OwnedSemaphorePermit) {
        if entry.is_empty() {
            return;
        }
        let mut builder = EntryBuilder::new(self.group.now_ms(), self.group.expiry_lag_ms());
        let mut callers = Vec::with_capacity(entry.len());
        let mut guards = Vec::with_capacity(entry.len());
        for submission in entry {
            builder.add(submission.content);
            callers.push(submission.caller);
            guards.push((submission.intent, submission.permit));
        }
        let (mut commits, reply_indexes) = builder.finish();
        let version = self.group.rpc().client().version.get();
        commits.has_direct_messages = version.has(Feature::DirectMessages);
        let callers = callers.into_iter().zip(reply_indexes).collect();
        let (sender, outcome) = oneshot::channel();
        // The task ends with the entry, at the latest when the group is dropped. So it must not
        // keep the group.
        let group = Arc::downgrade(&self.group);
        let can_commit = move || {
            let group = group.upgrade();
            group.is_some_and(|group| group.is_leader() && !group.has_lost_quorum())
        };
        let answered = answer_callers(outcome, callers, can_commit, CHECK_INTERVAL);
        tokio::spawn(answered.map(move |()| drop(permit)));
        let poison = self.group.poison().clone();
        let done = move |result: Result<_, _>| {
            for (intent, bytes) in guards {
                drop(intent); // before the callers' next reads
                if result.is_ok() {
                    bytes.applied();
                }
            }
            let _ = sender.send(result.map_err(|error| proposal_failed(error, &poison)));
        };
        let command = SharedOperation::Commits(commits).into();
        // If the group has stopped, `done` is dropped, which ends the task.
        let _ = self.group.propose(command, done).await;
    }
}

/// The length of the queue to wait for, when an entry with `last_callers` has ended and `queued`
/// others wait. It counts only on callers that were just seen, so a fixed number of clients reaches
/// it. The proposer has taken one of them from the queue.
fn wanted_in_queue(last_callers: usize, queued: usize) -> usize {
    if last_callers < BUSY_CALLERS {
        return 0;
    }
    (last_callers + queued).min(ENOUGH_CALLERS) - 1
}

/// Takes the submissions of the next entry, without those whose callers have disconnected. Also
/// returns the first one that has no capacity in it.
fn take_entry(
    first: Submission,
    queue: &mut mpsc::Receiver<Submission>,
) -> (Vec<Submission>, Option<Submission>) {
    let mut entry = Vec::with_capacity(queue.len() + 1);
    let mut bytes = 0;
    let mut commits = 0;
    let waiting = std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok()));
    for next in waiting.filter(|next| !next.caller.is_closed()) {
        bytes += next.bytes;
        commits += next.content.count();
        if !entry.is_empty() && (commits > ENTRY_COMMITS_MAX || bytes > ENTRY_BYTES_MAX) {
            return (entry, Some(next));
        }
        entry.push(next);
    }
    (entry, None)
}

#[cfg(test)]
mod tests {
    use oprc_types::id::{ClassId, PartitionId};

    use super::*;
    use crate::partition::bytes_in_flight::{BytesInFlight, Lane, Work};
    use crate::records::Commit;

    #[test]
    fn only_a_busy_log_waits_and_only_for_callers_that_it_has_seen() {
        assert_eq!(wanted_in_queue(BUSY_CALLERS - 1, 3), 0);
        assert_eq!(wanted_in_queue(BUSY_CALLERS, 0), BUSY_CALLERS - 1);
        assert_eq!(wanted_in_queue(1_000, 3), ENOUGH_CALLERS - 1);
    }

    #[test]
    fn entry_ends_at_its_limits_and_omits_cancelled_commits() {
        let (sender, mut queue) = mpsc::channel(8);
        let submit = |bytes, commits| {
            let (caller, answer) = oneshot::channel();
            let commits = vec![(PartitionId(1), Commit::default()); commits];
            let Ok(permit) = BytesInFlight::default().acquire(Work {
                class: ClassId(1),
                lane: Lane::Small,
                bytes,
                limit_bytes: bytes,
            }) else {
                panic!("an empty lane admits any work");
            };
            assert!(
                sender
                    .try_send(Submission {
                        intent: None,
                        content: Content::Commits(commits),
                        bytes,
                        permit,
                        caller
                    })
                    .is_ok()
            );
            answer
        };
        let _first = [submit(ENTRY_BYTES_MAX + 1, 1), submit(1, 1)];
        drop(submit(2, 1));
        let _last = [submit(3, ENTRY_COMMITS_MAX - 1), submit(4, 1)];
        let mut next = queue.try_recv().ok();
        let mut entries: Vec<Vec<usize>> = Vec::new();
        while let Some(first) = next {
            let entry;
            (entry, next) = take_entry(first, &mut queue);
            entries.push(entry.iter().map(|taken| taken.bytes).collect());
        }
        assert_eq!(entries, [vec![ENTRY_BYTES_MAX + 1], vec![1, 3], vec![4]]);
    }
}

//! Proposed entries that are not committed yet, with a timeout for their callers.
//!
//! Without a majority, an entry may stay pending forever. Its callers then get the reply that the outcome is
//! unknown. The entry still counts as pending, so that the number of entries stays limited.

use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_types::error::Problem;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::problems::unconfirmed;
use crate::commit::CommitReply;
use crate::raft::Group;

/// Interval between two checks of whether pending entries can be committed.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An entry's callers get a reply after this number of failed checks in a row. Checks are counted instead of
/// time, so that a process that was suspended does not time out at the moment when it continues.
const FAILED_CHECKS_MAX: u32 = 12;

/// The result of a commit.
pub(super) type CommitResult = Result<CommitReply, Problem>;

/// The caller of a commit.
pub(super) struct CommitCaller {
    /// Receives the result.
    pub(crate) reply: oneshot::Sender<CommitResult>,
    /// Dropped when the commit's outcome is final. If the reply is that the outcome is unknown, this is later
    /// than the reply.
    pub(crate) end: oneshot::Sender<()>,
}

/// The callers of the commits in one entry. Each of them gets one reply: the entry's, or that of a timeout.
pub(super) struct EntryCallers {
    replies: Mutex<Vec<oneshot::Sender<CommitResult>>>,
    _ends: Vec<oneshot::Sender<()>>,
}

impl EntryCallers {
    pub(crate) fn new(callers: Vec<CommitCaller>) -> Self {
        let (replies, ends): (Vec<_>, _) = callers
            .into_iter()
            .map(|caller| (caller.reply, caller.end))
            .unzip();
        Self {
            replies: Mutex::new(replies),
            _ends: ends,
        }
    }

    /// Returns the callers that still wait for a reply. The receiver of this list must reply to them.
    pub(super) fn take_waiting(&self) -> Vec<oneshot::Sender<CommitResult>> {
        std::mem::take(&mut *self.replies.lock())
    }

    /// Replies with an error to all callers that still wait.
    pub(super) fn fail(&self, problem: &Problem) {
        fail_all(self.take_waiting(), problem);
    }
}

/// The pending entries of one partition.
#[derive(Default)]
pub(super) struct PendingEntries {
    entries: Mutex<Vec<PendingEntry>>,
    added: Notify,
}

struct PendingEntry {
    callers: Weak<EntryCallers>,
    /// Number of failed checks in a row.
    failed_checks: u32,
}

impl PendingEntries {
    /// Adds a proposed entry. It is pending until all other references to `callers` are dropped.
    pub(super) fn add(&self, callers: &Arc<EntryCallers>) {
        let mut entries = self.entries.lock();
        entries.retain(PendingEntry::is_pending);
        entries.push(PendingEntry {
            callers: Arc::downgrade(callers),
            failed_checks: 0,
        });
        self.added.notify_one();
    }

    /// Checks pending entries until the future is dropped. Sleeps while there are none.
    pub(super) async fn watch(&self, group: &Group) {
        loop {
            self.added.notified().await;
            loop {
                tokio::time::sleep(CHECK_INTERVAL).await;
                if !self.check(group.is_leader() && !group.has_lost_quorum()) {
                    break;
                }
            }
        }
    }

    /// Performs one check. Returns whether there are pending entries.
    fn check(&self, can_commit: bool) -> bool {
        let mut entries = self.entries.lock();
        entries.retain(PendingEntry::is_pending);
        for entry in entries.iter_mut() {
            entry.failed_checks = if can_commit {
                0
            } else {
                entry.failed_checks + 1
            };
            if entry.failed_checks >= FAILED_CHECKS_MAX
                && let Some(callers) = entry.callers.upgrade()
            {
                callers.fail(&unconfirmed());
            }
        }
        !entries.is_empty()
    }
}

impl PendingEntry {
    fn is_pending(&self) -> bool {
        self.callers.strong_count() > 0
    }
}

/// Replies with the same error to all callers.
pub(super) fn fail_all(
    callers: impl IntoIterator<Item = oneshot::Sender<CommitResult>>,
    problem: &Problem,
) {
    for caller in callers {
        // A caller that has disconnected needs no reply.
        let _ = caller.send(Err(problem.clone()));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::error::{Code, Execution};

    #[test]
    fn callers_get_one_reply_after_too_many_failed_checks() {
        let pending = PendingEntries::default();
        assert!(!pending.check(false));
        let (reply, mut received) = oneshot::channel();
        let (end, mut ended) = oneshot::channel();
        let callers = Arc::new(EntryCallers::new(vec![CommitCaller { reply, end }]));
        pending.add(&callers);
        // A successful check resets the count.
        for can_commit in [false, true] {
            for _ in 1..FAILED_CHECKS_MAX {
                assert!(pending.check(can_commit));
            }
        }
        for _ in 1..FAILED_CHECKS_MAX {
            assert!(pending.check(false));
        }
        assert!(received.try_recv().is_err());
        assert!(pending.check(false), "the entry is still pending");
        let problem = received.try_recv().unwrap().unwrap_err();
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::NoQuorum, Execution::Unknown)
        );
        assert!(callers.take_waiting().is_empty());
        assert_eq!(
            ended.try_recv(),
            Err(oneshot::error::TryRecvError::Empty),
            "it may still be committed"
        );
        drop(callers);
        assert_eq!(ended.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        assert!(!pending.check(false));
    }
}

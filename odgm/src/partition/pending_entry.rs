//! Replies to the callers of a proposed entry.
//!
//! Without a majority, an entry may stay pending forever. Its callers then get the reply that the
//! outcome is unknown. The entry still counts as pending, so that the number of entries stays
//! limited.

use std::time::Duration;

use oprc_types::error::Problem;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::entry_builder::ReplyIndex;
use crate::raft::Reply;
use crate::records::{CommitReply, MessageReply};

/// Interval between two checks of whether a log can still commit entries.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// An entry's callers get a reply after this number of failed checks in a row. Checks are counted
/// instead of time, so that a process that was suspended does not time out at the moment when it
/// continues.
const FAILED_CHECKS_MAX: u32 = 12;

/// What the caller of a commit or command receives. If the sender is dropped instead, the log has
/// stopped and the outcome is unknown.
pub(super) enum Answer {
    Commit(CommitReply),
    Command(MessageReply),
    Failed(Box<Problem>),
    /// The entry is still pending. The token is cancelled when its outcome is final.
    Unconfirmed(CancellationToken),
}

/// Waits for the outcome of an entry, and answers each caller once. A caller comes with the index
/// of its reply among those of the entry. Callers that have disconnected are ignored.
pub(super) async fn answer_callers(
    mut outcome: oneshot::Receiver<Result<Reply, Problem>>,
    callers: Vec<(oneshot::Sender<Answer>, ReplyIndex)>,
    can_commit: impl Fn() -> bool,
    check_interval: Duration,
) {
    let mut failed_checks = 0;
    while failed_checks < FAILED_CHECKS_MAX {
        let Ok(outcome) = timeout(check_interval, &mut outcome).await else {
            failed_checks = if can_commit() { 0 } else { failed_checks + 1 };
            continue;
        };
        for (caller, index) in callers {
            let _ = caller.send(match &outcome {
                Ok(Ok(Reply::Commits(replies))) => match index {
                    ReplyIndex::Commit(index) => Answer::Commit(replies.commits[index].clone()),
                    ReplyIndex::Command(index) => Answer::Command(replies.commands[index]),
                },
                Ok(Err(problem)) => Answer::Failed(Box::new(problem.clone())),
                Ok(Ok(_)) | Err(_) => return,
            });
        }
        return;
    }
    let ended = CancellationToken::new();
    for (caller, _) in callers {
        let _ = caller.send(Answer::Unconfirmed(ended.clone()));
    }
    let _ends = ended.drop_guard();
    let _ = outcome.await;
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn caller_is_answered_after_failed_checks_in_a_row_and_learns_the_end_later() {
        let (entry, outcome) = oneshot::channel();
        let (caller, answer) = oneshot::channel();
        let checks = AtomicU32::new(0);
        // The fifth check succeeds, which resets the count.
        let can_commit = || checks.fetch_add(1, Ordering::Relaxed) == 4;
        let callers = vec![(caller, ReplyIndex::Commit(0))];
        let answering = answer_callers(outcome, callers, can_commit, Duration::ZERO);
        let waiting = async {
            let Ok(Answer::Unconfirmed(ended)) = answer.await else {
                panic!("the entry has no outcome");
            };
            assert_eq!(checks.load(Ordering::Relaxed), 5 + FAILED_CHECKS_MAX);
            assert!(!ended.is_cancelled(), "it may still be committed");
            drop(entry);
            ended.cancelled().await;
        };
        tokio::join!(answering, waiting);
    }
}

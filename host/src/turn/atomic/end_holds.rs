//! Commits to several objects that a transaction holds, as one log entry.

use std::sync::Arc;

use oprc_odgm::{
    Change, Commit, CommitReply, HoldChange, MessageEffects, OtherCommit, Partition, Rejection,
};
use oprc_types::error::{Code, Problem};
use tokio_util::task::TaskTracker;

use super::branches::PreparedObject;
use crate::turn::commit::{FollowedCommit, PipelinedCommit};
use crate::turn::mailbox::MailboxTicket;

/// A stored change that is about to take effect, or to be dropped.
pub(super) struct EndingHold<'a> {
    /// The object's mailbox. Only its holder may end the hold.
    pub(super) ticket: &'a MailboxTicket,
    pub(super) hold: u64,
    pub(super) change: Commit,
}

impl<'a> EndingHold<'a> {
    pub(super) fn of(prepared: &'a PreparedObject) -> Self {
        Self {
            ticket: &prepared.ticket,
            hold: prepared.hold,
            change: prepared.change.clone(),
        }
    }
}

/// Ends the holds of objects by one log entry.
///
/// # Errors
/// Why the objects may still be held.
pub(super) async fn end_holds(
    tasks: &TaskTracker,
    partition: &Arc<Partition>,
    holds: Vec<EndingHold<'_>>,
    is_committed: bool,
) -> Result<(), Problem> {
    let term = partition.leader_term()?;
    let is_single = holds.len() == 1;
    let tickets: Vec<_> = holds.iter().map(|hold| hold.ticket).collect();
    let commits = holds.into_iter().map(|EndingHold { hold, change, .. }| {
        let hold = Some(HoldChange::End(hold));
        if is_committed {
            Commit {
                term,
                hold,
                ..change
            }
        } else {
            Commit {
                hold,
                ..without_effects(term, change)
            }
        }
    });
    match submit(tasks, partition, tickets, commits.collect()).await? {
        CommitReply::Committed(_) => Ok(()),
        // Another host has ended it. Among several objects, the others may still be held.
        CommitReply::Rejected(Rejection::HoldEnded) if is_single => Ok(()),
        CommitReply::Rejected(_) | CommitReply::Duplicate(_) => Err(Problem::new(
            Code::Unavailable,
            "the end of the transaction had no effect",
        )),
    }
}

fn without_effects(term: u64, change: Commit) -> Commit {
    Commit {
        term,
        change: Change::Keep,
        writes: Vec::new(),
        emitted: Vec::new(),
        messages: MessageEffects::default(),
        ..change
    }
}

/// Proposes commits to several objects as one, and follows them to their end. No turn may build on them. `tickets` are
/// those of the objects' mailboxes.
///
/// # Errors
/// Those of [`Partition::commit`].
pub(super) async fn submit(
    tasks: &TaskTracker,
    partition: &Arc<Partition>,
    tickets: Vec<&MailboxTicket>,
    commits: Vec<Commit>,
) -> Result<CommitReply, Problem> {
    let mut commits = commits.into_iter();
    let Some(commit) = commits.next() else {
        return Ok(CommitReply::Committed(None));
    };
    let term = commit.term;
    let others = commits
        .map(|commit| OtherCommit {
            partition: partition.clone(),
            commit,
        })
        .collect();
    let pending = if matches!(commit.hold, Some(HoldChange::End(_))) {
        partition.submit_prepared(commit, others).await?
    } else {
        partition.submit_together(commit, others).await?
    };
    let mut pipelined: Vec<_> = tickets
        .into_iter()
        .map(|ticket| {
            let commit = ticket.pipeline().push(term, None, Vec::new(), "");
            PipelinedCommit {
                guard: ticket.guard(),
                commit,
            }
        })
        .collect();
    let Some(first) = pipelined.pop() else {
        return pending.reply().await;
    };
    FollowedCommit::together(tasks, first, None, pipelined, (), pending)
        .reply()
        .await
}

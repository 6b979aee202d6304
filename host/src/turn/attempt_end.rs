//! The end of an attempt of a turn: commits what the run wrote, or decides that the turn must run again.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_odgm::Rejection;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Tag;
use tokio_util::task::TaskTracker;

use super::atomic::coordinator::{AtomicCommit, Coordinator};
use super::atomic::transaction_scope::TransactionScope;
use super::commit::{CommitResult, commit};
use super::hold::turn_hold::TurnHold;
use super::mailbox::MailboxTicket;
use super::outcome::{TurnOutcome, TurnReply};
use super::output_gate::is_current;
use super::request::TurnRequest;
use super::run_result::{depends_on_reads, is_outcome};
use super::snapshot::TurnSnapshot;
use super::write_set::WriteSet;

/// How an attempt ended.
pub(super) enum AttemptEnd {
    /// The turn has an outcome.
    Done(TurnOutcome),
    /// Its commit had no effect: run it again.
    Rejected(Rejection),
    /// It has given way to another turn for this reason, and nothing that it did has taken effect: run it again after that.
    Yielded(Box<Problem>),
}

/// The parts of the executor that end attempts.
pub(super) struct AttemptFinisher<'a> {
    /// The transactions of atomic methods.
    pub(super) transactions: &'a Coordinator,
    /// Counts the turns that committed.
    pub(super) committed: &'a AtomicU64,
    /// Follows commits whose callers may be gone.
    pub(super) tasks: &'a TaskTracker,
}

impl AttemptFinisher<'_> {
    /// Ends an attempt: commits what it wrote, or confirms that what it read is current. A failed run needs this too,
    /// because its failure may depend on what it read.
    ///
    /// # Errors
    /// The method's failure, or why the turn has no outcome. If it still holds its object, it is finished later.
    pub(super) async fn finish(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        snapshot: &TurnSnapshot,
        write_set: Option<WriteSet>,
        reply: Result<TurnReply, Problem>,
        hold: Option<Arc<TurnHold>>,
    ) -> Result<AttemptEnd, Problem> {
        if let Some(hold) = &hold {
            if let Some(rejection) = hold.rejection() {
                return Ok(AttemptEnd::Rejected(rejection));
            }
            if let Some(problem) = yielded(&reply) {
                if hold.has_effects() {
                    return Ok(AttemptEnd::Rejected(Rejection::Held)); // it can only be finished
                }
                hold.give_up()
                    .await
                    .map_err(|problem| problem.with_execution(Execution::Unknown))?;
                return Ok(AttemptEnd::Yielded(problem));
            }
        }
        let Some(write_set) = write_set else {
            if hold.is_some_and(|hold| hold.id().is_some()) {
                return reply.map(|reply| done(reply, snapshot.tag()));
            }
            if !is_current(snapshot, ticket, request.consistency()).await? {
                return Ok(AttemptEnd::Rejected(Rejection::Base {
                    current: snapshot.base(),
                }));
            }
            return Ok(done(reply?, snapshot.tag()));
        };
        let committed = commit(
            self.tasks,
            ticket,
            snapshot,
            write_set,
            request.key.as_ref(),
        )
        .await?;
        if let (CommitResult::Committed(_), Some(hold)) = (&committed, &hold) {
            hold.end();
        }
        self.end_of_commit(committed, reply)
    }

    /// Ends an attempt of an atomic method: commits it with everything that it called, or rolls that back.
    ///
    /// # Errors
    /// The method's failure, or why the turn has no outcome. Nothing that it called is changed then.
    pub(super) async fn finish_atomic(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        snapshot: &TurnSnapshot,
        write_set: Option<WriteSet>,
        reply: Result<TurnReply, Problem>,
        scope: &TransactionScope,
    ) -> Result<AttemptEnd, Problem> {
        let failure = reply.as_ref().err();
        let is_lost = failure.is_none_or(|problem| problem.kind() == Code::Unavailable);
        if scope.must_roll_back() && is_lost {
            scope.roll_back();
            return Ok(AttemptEnd::Rejected(Rejection::Base {
                current: snapshot.base(),
            }));
        }
        if let Some(problem) = yielded(&reply) {
            scope.roll_back();
            return Ok(AttemptEnd::Yielded(problem));
        }
        if failure.is_some_and(|problem| !depends_on_reads(problem)) {
            scope.roll_back();
        }
        if !scope.has_branches() {
            let nothing_ran = |problem: Problem| {
                if is_outcome(&problem) {
                    problem
                } else {
                    problem.with_execution(Execution::NotRun)
                }
            };
            let reply = reply.map_err(nothing_ran);
            return self
                .finish(request, ticket, snapshot, write_set, reply, None)
                .await;
        }
        let commit = AtomicCommit {
            snapshot,
            write_set: write_set.unwrap_or_else(WriteSet::unchanged),
            key: request.key.as_ref(),
            has_failed: reply.is_err(),
            deadline: request.deadline(),
        };
        match self.transactions.commit(scope, ticket, commit).await {
            // The method has failed, like one that writes too much to its own object.
            Err(problem) if problem.kind() == Code::WriteLimit => {
                scope.roll_back();
                let write_set = WriteSet::of_failure(request, snapshot, &problem)?;
                self.finish(request, ticket, snapshot, write_set, Err(problem), None)
                    .await
            }
            committed => self.end_of_commit(committed?, reply),
        }
    }

    fn end_of_commit(
        &self,
        committed: CommitResult,
        reply: Result<TurnReply, Problem>,
    ) -> Result<AttemptEnd, Problem> {
        match committed {
            CommitResult::Committed(tag) => {
                self.committed.fetch_add(1, Ordering::Relaxed);
                Ok(done(reply?, tag))
            }
            CommitResult::Duplicate(stored) => TurnOutcome::replay(*stored).map(AttemptEnd::Done),
            CommitResult::Rejected(rejection) => Ok(AttemptEnd::Rejected(rejection)),
        }
    }
}

fn done(reply: TurnReply, tag: Option<Tag>) -> AttemptEnd {
    AttemptEnd::Done(TurnOutcome {
        reply,
        tag,
        replayed: false,
    })
}

/// Why the turn has to give way, if so.
fn yielded(reply: &Result<TurnReply, Problem>) -> Option<Box<Problem>> {
    let failure = reply
        .as_ref()
        .err()
        .filter(|problem| problem.kind() == Code::Yield);
    failure.map(|problem| Box::new(problem.clone()))
}

//! The end of a turn's attempt: checks a completed run against other runs, and commits it.

use std::pin::pin;

use oprc_mesh::listings::Contention;
use oprc_odgm::{MessageKind, Rejection, conflict};
use oprc_telemetry::trace::Span;
use oprc_types::error::{Code, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::wire::Validation;

use super::run_outcome::CompletedRun;
use super::turn_executor::TurnExecutor;
use crate::atomic::validation::{Committer, await_not_reserved, check_not_reserved, is_refusal};
use crate::commit::proposal::{Clearance, CommitResult, commit_together};
use crate::commit::write_set::WriteSet;
use crate::mailbox::MailboxTicket;
use crate::turn::idempotency::TurnOutcome;
use crate::turn::output_gate::is_current;
use crate::turn::request::{TurnBody, TurnRequest};
use crate::turn::retry_policy::attempt_deadline;

impl TurnExecutor {
    /// Commits what a run wrote, or confirms that what it read is current. A failed run needs this
    /// too, because its failure may depend on what it read. After a rejection, the turn must run
    /// again.
    ///
    /// # Errors
    /// The method's failure, or why the turn has no outcome. If its object is still locked, the
    /// recovery finishes it. `yield` if the turn has had a conflict, and must run again.
    pub(crate) async fn commit(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        mut run: Box<CompletedRun>,
    ) -> Result<Result<TurnOutcome, Rejection>, Problem> {
        let mut committed = None;
        if run.mode.scope().is_some_and(|scope| scope.has_branches()) {
            committed = pin_in_place(|| self.commit_atomic(request, ticket, &mut run)).await?;
        }

        let clearance = self.clear(request, &mut run).await?;
        let is_unwritten = committed.is_none() && run.write_set.is_none();
        let is_validated = is_unwritten && run.reads_to_validate().is_some();
        let session = run.session.take().filter(|_| is_validated);

        // The wait for the commit needs neither the class nor its component.
        let durable = run.mode.turn().cloned();
        drop(run.mode);
        let snapshot = &run.snapshot;
        if let Some(write_set) = run.write_set {
            let tasks = &self.durable.tasks;
            let key = request.key.as_ref();
            let alone = clearance.into();
            committed =
                Some(commit_together(tasks, ticket, snapshot, write_set, key, alone).await?);
        }

        // While the object is locked, a replay can still give the call another outcome.
        debug_assert!(
            committed.is_some()
                || durable
                    .as_ref()
                    .and_then(|turn| turn.state().lock())
                    .is_none(),
            "a turn that has locked its object replies without a commit"
        );
        let tag = match committed {
            Some(CommitResult::Committed(tag)) => {
                self.metrics.committed.increment();
                if let Some(durable) = durable {
                    durable.finish();
                }
                tag
            }
            Some(CommitResult::Duplicate(stored)) => return TurnOutcome::replay(*stored).map(Ok),
            Some(CommitResult::Rejected(rejection)) => return Ok(Err(rejection)),
            None if is_current(snapshot, ticket, request.consistency).await? => snapshot.tag(),
            None => return Ok(Err(snapshot.outdated())),
        };

        if let Some(session) = session
            && !Box::pin(session.validate(Validation::Reader, request.deadline)).await
        {
            return Err(conflict());
        }

        let reply = run.reply?;
        snapshot.count_as_load(Some(request.elapsed()));
        if let Some(lease) = run.lease {
            lease.release();
        }
        Ok(Ok(TurnOutcome {
            reply,
            tag,
            replayed: false,
        }))
    }

    /// Takes the write set of an atomic method, and commits it with everything that the method
    /// called. If that is too much, or a unique index refuses it, returns `None` and makes `run` a
    /// failed one, like that of a method that writes too much to its own object.
    async fn commit_atomic(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        run: &mut CompletedRun,
    ) -> Result<Option<CommitResult>, Problem> {
        let (Some(scope), TurnBody::Method(call)) = (run.mode.scope(), &request.body) else {
            return Ok(None);
        };

        let snapshot = &run.snapshot;
        let has_failed = run.reply.is_err();
        let write_set = run.write_set.take().unwrap_or_else(WriteSet::unchanged);
        let commit = scope.commit(request, ticket, snapshot, write_set, has_failed);
        let problem = match commit.await {
            Err(problem) if problem.kind() == Code::WriteLimit || is_refusal(&problem) => problem,
            committed => return committed.map(Some),
        };

        scope.roll_back();
        run.refuse(request, call, problem)?;
        Ok(None)
    }

    /// Checks the write set of a run that commits alone. If a unique index refuses the changes of a
    /// method, makes `run` a failed one.
    async fn clear(
        &self,
        request: &TurnRequest<'_>,
        run: &mut CompletedRun,
    ) -> Result<Clearance, Problem> {
        let Some(write_set) = &run.write_set else {
            return Ok(Clearance::default());
        };
        let turns = [(&*run.snapshot, write_set)];
        if run.is_locked() {
            await_not_reserved(&turns, request.age).await?;
        } else {
            check_not_reserved(&turns, request.age)?;
        }

        let kind = request.source.kind();
        let is_workflow = matches!(
            kind,
            Some(MessageKind::Workflow | MessageKind::ResumedWorkflow)
        );
        // The replay of a workflow can outlast the deadline of its request.
        let deadline = if is_workflow {
            attempt_deadline(&run.snapshot.location.limits)
        } else {
            request.deadline
        };
        let committer = Committer {
            client: &self.guests.objects,
            age: request.age,
            deadline,
            session: run.reads_to_validate(),
            prepared: None,
        };
        match (committer.clear(&turns).await, &request.body) {
            (Err(problem), TurnBody::Method(call)) if is_refusal(&problem) && !is_workflow => {
                run.refuse(request, call, problem)?;
                Ok(Clearance::default())
            }
            (cleared, _) => cleared,
        }
    }

    /// Waits before the next attempt of a turn that has had a conflict. The turn keeps its place
    /// unless an older call wants the object, because the turn may be waiting for that call's
    /// reservation.
    ///
    /// # Errors
    /// `deadline`
    pub(super) async fn back_off(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        contention: &mut Contention,
    ) -> Result<(), Problem> {
        Span::current().event("conflict", || []);
        self.metrics.record_conflict();
        let mut backoff = pin!(contention.back_off(request.deadline));
        if ticket.has_turn() {
            ticket.pipeline().calling_turn.clear();
            tokio::select! {
                biased;
                () = ticket.older_call() => {}
                waited = &mut backoff => return waited,
            }
            ticket.release_turn();
        }
        backoff.await
    }
}

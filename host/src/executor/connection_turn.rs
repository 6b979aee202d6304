//! The turns of a connection that run no guest: the connection has ended, or the class has no
//! method for the step.

use oprc_odgm::StoredResult;
use oprc_types::error::Problem;
use oprc_types::wire::{ConnectionCall, ConnectionStep, Consistency, Invoke, Invoked};

use super::run_outcome::{CompletedRun, RunOutcome};
use crate::commit::write_set::WriteSet;
use crate::guest::external_access::RunMode;
use crate::turn::request::TurnRequest;
use crate::turn::snapshot::TurnSnapshot;

/// Whether the call comes too late for its connection. It must not run then: it could create a
/// deleted object again, or reach the next one with its id.
///
/// # Errors
/// This host no longer leads, or the database cannot be read.
pub(super) async fn has_ended(
    snapshot: &TurnSnapshot,
    call: &ConnectionCall,
) -> Result<bool, Problem> {
    let is_missing = || -> Result<bool, Problem> {
        Ok(match call.step() {
            ConnectionStep::Open => false,
            ConnectionStep::Message => snapshot
                .connection(call.id)?
                .is_none_or(|stored| stored.is_closed),
            ConnectionStep::Close => snapshot.connection(call.id)?.is_none(),
        })
    };
    if !is_missing()? {
        return Ok(false);
    }

    // An admission need not change the object's version, so no fence would show a missed one.
    let partition = &snapshot.location.partition;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    is_missing()
}

/// The outcome of a call that does not run. The end of a connection is no error: its gateway learns
/// of it from the events, after the last messages.
pub(super) fn skipped(snapshot: Box<TurnSnapshot>, result: Result<(), Problem>) -> RunOutcome {
    RunOutcome::Completed(Box::new(CompletedRun {
        snapshot,
        reply: result.map(|()| StoredResult::Invoked(Invoked::default())),
        write_set: None,
        mode: RunMode::Plain,
        lease: None,
        session: None,
    }))
}

/// The outcome of a turn that only adds or removes its connection.
pub(super) fn without_method(
    request: &TurnRequest<'_>,
    snapshot: Box<TurnSnapshot>,
    invoke: &Invoke,
) -> RunOutcome {
    let reply = Ok(StoredResult::Invoked(Invoked::default()));
    let mut write_set = WriteSet::unchanged();
    write_set.change_connection(&snapshot, invoke);
    write_set.store_outcome(request, &snapshot, reply.as_ref());
    RunOutcome::Completed(Box::new(CompletedRun {
        snapshot,
        reply,
        write_set: Some(write_set),
        mode: RunMode::Plain,
        lease: None,
        session: None,
    }))
}

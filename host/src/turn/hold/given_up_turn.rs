//! Gives up a held turn without running it again: its call fails, its own writes are dropped, and the object is free. What
//! it called stands, and its dead letter lists that.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{HeldTurn, Partition, Rejection};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::MethodName;
use tokio::time::Instant;

use super::dead_letter::add_dead_letter;
use super::held_call::HeldCall;
use super::unfinished_turns::HeldObjectKey;
use crate::turn::commit::{CommitResult, commit};
use crate::turn::executor::{TurnExecutor, take_snapshot};
use crate::turn::mailbox::MailboxTicket;
use crate::turn::request::{MethodCall, TurnRequest};
use crate::turn::snapshot::TurnSnapshot;
use crate::turn::write_set::WriteSet;

/// The outcome under a gateway's key is stored for as long as the call could have run.
const CALLER_WAITS: Duration = Duration::from_mins(2);

/// Returns the request of a held turn that runs `class`, and a snapshot of its object.
///
/// # Errors
/// Those of [`take_snapshot`].
pub(super) fn request_and_snapshot<'a>(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &'a HeldObjectKey,
    class: &Class,
    call: MethodCall<'a>,
) -> Result<(TurnRequest<'a>, TurnSnapshot), Problem> {
    let request = TurnRequest::method(&key.name, &key.object, call);
    let locator = &turns.locator;
    let mut location = locator.location(&locator.catalog(), class, &key.object, partition.clone());
    location.class = key.class;
    let snapshot = take_snapshot(&request, location, None)?;
    Ok((request, snapshot))
}

/// Whether the log of the process may get a line about the problem of a held turn. The code of a class can cause many.
pub(super) fn may_log(turns: &TurnExecutor, key: &HeldObjectKey, problem: &Problem) -> bool {
    let bytes = key.object.as_str().len() + problem.detail.len();
    let budget = &turns.guests.logs.process_log;
    budget.admit(key.name.as_str(), bytes)
}

/// Ends the hold of an object, and stores `problem` as the outcome of the held call, with a dead letter. Only
/// the holder of the object's mailbox may call this. It needs no component.
///
/// # Errors
/// Why the object may still be held.
pub(super) async fn give_up(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &HeldObjectKey,
    ticket: &mut MailboxTicket,
    held: &HeldTurn,
    problem: &Problem,
) -> Result<(), Problem> {
    let held_call = HeldCall::read(&held.turn)?;
    let HeldCall { invoke, class, .. } = &held_call;
    let method = MethodName::parse(&invoke.method)?;
    let deadline = Instant::now() + CALLER_WAITS;
    let call = held_call.method_call(&method, deadline);
    let (request, snapshot) = request_and_snapshot(turns, partition, key, class, call)?;
    let mut write_set = WriteSet::of_given_up(
        class,
        &snapshot,
        &call,
        request.key.as_ref(),
        held.id,
        problem,
    );
    let effects = turns.holds.effects.find(partition, key, held).read();
    add_dead_letter(&mut write_set.messages, &snapshot, &call, problem, effects);
    let committed = commit(
        &turns.holds.tasks,
        ticket,
        &snapshot,
        write_set,
        request.key.as_ref(),
    )
    .await?;
    match committed {
        CommitResult::Committed(_) => {
            let HeldObjectKey {
                group,
                name,
                object,
                ..
            } = key;
            let invocation = &held.invocation;
            if may_log(turns, key, problem) {
                tracing::warn!(group, class = %name, %object, %method, invocation, %problem, "gave up a held turn");
            }
            Ok(())
        }
        CommitResult::Rejected(Rejection::HoldEnded) => Ok(()),
        CommitResult::Rejected(_) | CommitResult::Duplicate(_) => Err(Problem::new(
            Code::Unavailable,
            "the end of the held turn had no effect",
        )),
    }
}

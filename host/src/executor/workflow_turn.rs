//! One turn of a workflow: reads its journal, runs its guest, and plans its commit. The turn has no
//! effects before that, so it is always complete.
//!
//! A replay takes longer with each step. So the guest of a long workflow stays in its instance, and
//! the next turn reads only the new entries. These also show whether this turn has committed.

use bytes::Bytes;
use oprc_odgm::{Message, MessageKind, Progress, StoredResult};
use oprc_telemetry::failpoint::failpoint;
use oprc_types::catalog::{ClassLimits, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::MethodName;
use oprc_types::limits::{MEMORY_MIB, WORKFLOW_EXTRA_MEMORY_MIB, WORKFLOW_STEPS_MAX};
use oprc_wasm::{
    Authorization, CallContext, CallOutput, Callee, SuspendedGuest, WorkflowSteps as _,
};

use super::run_outcome::{CompletedRun, RunOutcome};
use super::state_upgrade::{call_hook, explain};
use super::step_failures::new_step_failures;
use crate::changes::buffered_changes::BufferedChanges;
use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::LoadedClass;
use crate::durable::state_machine::random_seed;
use crate::grid::sessions::{LazySession, SessionKind};
use crate::guest::external_access::RunMode;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::{GuestRunner, call_context, reply};
use crate::guest::standing_effects::after_commit;
use crate::metrics::Metrics;
use crate::problems::already_settled;
use crate::turn::idempotency::client_retention_ms;
use crate::turn::request::{MethodCall, TurnRequest, TurnSource, payload_form};
use crate::turn::retry_policy::{backoff, workflow_attempts};
use crate::turn::snapshot::TurnSnapshot;
use crate::workflows::replay::{Replay, TurnEnd};
use crate::workflows::scheduler::TurnContext;

/// A workflow with fewer steps is replayed, which costs little time and no memory between turns.
const KEPT_STEPS_MIN: usize = 16;

/// A workflow between two turns.
struct KeptWorkflow {
    /// The term of the partition. A later leader may have another journal, after a recovery.
    term: u64,
    replay: Replay,
    guest: SuspendedGuest,
}

/// The write set of a turn, and its result.
type Plan = (WriteSet, Result<CallOutput, Problem>);

/// Runs the next turn of a workflow, once.
pub(super) async fn run_workflow(
    guests: &GuestRunner,
    metrics: &Metrics,
    class: &LoadedClass,
    request: &TurnRequest<'_>,
    call: &MethodCall<'_>,
    snapshot: Box<TurnSnapshot>,
) -> RunOutcome {
    let (replay, mut suspended) = match read_workflow(class, call, &snapshot) {
        Ok(read) => read,
        Err(problem) => return RunOutcome::of_write(request, snapshot, Err(problem)),
    };

    let mut context = guest_context(class, call, &replay);
    if suspended.is_none() {
        context.deadline += context.workflow_replay_time(replay.steps());
    }
    let mut run = MethodAccess::new(guests.objects.clone(), snapshot, RunMode::Plain, false);
    run.external.session = LazySession::of_turn(SessionKind::Turn, request.age, &run.snapshot);
    // Later turns replay the workflow without `authorize`. So that gets an instance of its own, and
    // leaves nothing in the memory of the first turn.
    if let Some(asked) = context.authorization.take() {
        let question = CallContext {
            kind: MethodKind::Plain,
            authorization: Some(Authorization {
                runs_method: false,
                ..asked
            }),
            ..call_context(class, call)
        };
        run = match guests
            .attempt(class, call, question.into(), run, |_| false)
            .await
        {
            (Ok(_), run) => run,
            (Err(problem), run) => return RunOutcome::of_unadmitted(*run, problem),
        };
    }

    let may_stay = !guests.always_replays && replay.steps() >= KEPT_STEPS_MIN;
    if suspended.is_none() {
        metrics.replayed_steps.add(replay.steps() as u64);
    }
    let mut result = Ok(CallOutput::NONE);
    if run.workflow.insert(Box::new(replay)).is_over() {
        suspended = None;
    } else if may_stay {
        let ended;
        (ended, run) = guests
            .call_workflow(class, context.into(), run, suspended)
            .await;
        (result, suspended) = match ended {
            Ok((output, suspended)) => (Ok(output), suspended),
            Err(problem) => (Err(problem), None),
        };
    } else {
        (result, run) = guests.call(class, context.into(), run).await;
    }
    failpoint("before-commit");

    let Some(mut replay) = run.workflow.take() else {
        return RunOutcome::of_method(class, request, call, *run, result);
    };
    let is_logged = result.is_err();
    let changes = std::mem::take(&mut run.changes);
    let builder = WriteSetBuilder::new(&class.class, &run.snapshot, call.source);
    let plan = replay.finish(result.map_err(as_committed)).and_then(|end| {
        for text in new_step_failures(&replay, &end.progress, &run.snapshot) {
            guests.log_step_failure(&text, call_context(class, call), &*run);
        }
        plan_commit(builder, call, changes, end)
    });
    let has_failed = plan.is_err();
    let (mut write_set, result) =
        plan.unwrap_or_else(|problem| plan_failure(builder, call, problem));
    if has_failed {
        // A failed first turn can commit as if it were suspended, but it is no load.
        run.snapshot.processor_time = None;
    } else if let Some(guest) = suspended {
        let id = replay.id().to_owned();
        let kept = KeptWorkflow {
            term: run.snapshot.term,
            replay: *replay,
            guest,
        };
        class.component.keep_workflow(&class.revision, id, kept);
    }
    if let Err(problem) = &result
        && !is_logged
    {
        guests.log_failure(problem, call_context(class, call), &*run);
    }

    let stored = result.map(|output| StoredResult::Invoked(reply(class, output)));
    write_set.store_outcome(request, &run.snapshot, stored.as_ref());
    RunOutcome::Completed(Box::new(CompletedRun {
        session: run.external.opened_session(),
        snapshot: run.snapshot,
        reply: stored,
        write_set: (!write_set.is_empty()).then_some(write_set),
        mode: RunMode::Plain,
        lease: None,
    }))
}

/// Reads the journal of the workflow whose message `call` delivers. It is complete, because the
/// commit of the turn before has made the message ready under this key. Also returns the guest of
/// that turn, if it can go on.
fn read_workflow(
    class: &LoadedClass,
    call: &MethodCall<'_>,
    snapshot: &TurnSnapshot,
) -> Result<(Replay, Option<SuspendedGuest>), Problem> {
    let messages = snapshot.location.partition.messages();
    let ready = messages.ready_message(call.source.delivery().unwrap_or_default().ready)?;
    let message = ready.ok_or_else(already_settled)?.message;
    let id = &message.id;
    let context = || turn_context(class, call.method, &message, snapshot);

    let kept = class.component.take_workflow(&class.revision, id);
    if let Some(KeptWorkflow {
        term,
        replay,
        guest,
    }) = kept
        && term == snapshot.term
    {
        let stored = messages.journal_from(id, replay.first_added())?;
        if let Some(replay) = replay.into_next_turn(context(), stored) {
            return Ok((replay, Some(guest)));
        }
    }
    Ok((Replay::new(context(), messages.journal(id)?), None))
}

/// What the next turn of the workflow with this `message` depends on.
pub(crate) fn turn_context(
    class: &LoadedClass,
    method: &MethodName,
    message: &Message,
    snapshot: &TurnSnapshot,
) -> TurnContext {
    let parent = message
        .reply_to
        .as_ref()
        .and_then(|to| to.workflow.as_ref());
    TurnContext {
        id: message.id.clone(),
        own: Callee {
            class: class.name.clone(),
            object: Some(snapshot.object.clone()),
            method: method.clone(),
            payload: Bytes::new(),
            is_as_caller: false,
        },
        class: class.class.id,
        is_child: parent.is_some(),
        now_ms: snapshot.now_ms(),
        replay_stop_ms: None,
        entropy: random_seed(),
        attempts: workflow_attempts(&class.class.settings),
        backoff,
        retention_ms: client_retention_ms(&snapshot.location.limits),
    }
}

/// Runs the next turn of a workflow in a version that is not deployed, and commits nothing.
/// Returns `false` if [`TurnContext::replay_stop_ms`] has stopped its replay.
///
/// # Errors
/// What that turn would fail with.
pub(crate) async fn try_workflow(
    guests: &GuestRunner,
    class: &LoadedClass,
    call: &MethodCall<'_>,
    replay: Replay,
    snapshot: Box<TurnSnapshot>,
) -> Result<bool, Problem> {
    if replay.is_over() {
        return Ok(true);
    }

    // New local steps expect the state that the upgrade will have made.
    let (snapshot, changes) = if snapshot.is_outdated(&class.class)? {
        let upgraded = call_hook(guests, class, snapshot, None).await;
        let upgraded = upgraded.map_err(explain)?;
        (upgraded.snapshot, upgraded.changes)
    } else {
        (snapshot, BufferedChanges::default())
    };

    let context = guest_context(class, call, &replay);
    let mut run = MethodAccess::new(guests.objects.clone(), snapshot, RunMode::Plain, false);
    run.changes = changes;
    run.workflow = Some(Box::new(replay));
    let (result, mut run) = guests.call(class, context.into(), run).await;
    match &mut run.workflow {
        Some(replay) => replay.finish(result).map(|_| !replay.is_cut()),
        None => result.map(|_| true),
    }
}

fn guest_context(class: &LoadedClass, call: &MethodCall<'_>, replay: &Replay) -> CallContext {
    let mut context = call_context(class, call);
    let memory_mib = context.limits.memory_mib + WORKFLOW_EXTRA_MEMORY_MIB;
    context.limits.memory_mib = memory_mib.min(MEMORY_MIB.cap);
    if let Some(payload) = replay.payload() {
        context.form = payload_form(&payload);
        context.payload = payload;
    }
    context
}

/// A workflow's own error commits its changes, unlike that of other methods.
fn as_committed(problem: Problem) -> Problem {
    match problem.kind() {
        Code::FunctionError => after_commit(problem),
        _ => problem,
    }
}

fn plan_commit(
    builder: WriteSetBuilder<'_>,
    call: &MethodCall<'_>,
    mut changes: BufferedChanges,
    end: TurnEnd,
) -> Result<Plan, Problem> {
    // One turn may send an attempt and its cancellation for each step.
    let own = builder.snapshot.location.limits;
    let limits = ClassLimits {
        messages_max: own.messages_max + 2 * WORKFLOW_STEPS_MAX as u64,
        ..own
    };
    for message in end.messages {
        changes.messages.send(message, &limits)?;
    }

    let Some(result) = end.result else {
        return Ok((
            builder.of_suspended(call, changes, end.progress)?,
            Ok(CallOutput::NONE),
        ));
    };
    Ok((
        builder.of_ended_workflow(call, changes, &result, end.progress)?,
        result,
    ))
}

/// A workflow whose code fails in its first turn has begun nevertheless. So it keeps its signals,
/// does not block the next messages of its sender, and is retried and paused like any other. An
/// outside caller gets the failure instead, as for all its calls.
fn plan_failure(builder: WriteSetBuilder<'_>, call: &MethodCall<'_>, problem: Problem) -> Plan {
    let is_first = call.source.kind() != Some(MessageKind::ResumedWorkflow);
    let has_run = matches!(
        problem.kind(),
        Code::Trap
            | Code::CpuLimit
            | Code::MemoryLimit
            | Code::WallLimit
            | Code::WriteLimit
            | Code::MissingIndex
    );
    // A caller can correct invalid arguments. Without one, only the pause tells anyone.
    let has_caller = call.source.has_reply() || !matches!(call.source, TurnSource::Message { .. });
    let has_begun = has_run || (problem.kind() == Code::Invalid && !has_caller);
    if is_first && has_begun && !call.invoke.is_from_outside {
        let progress = Progress {
            class: builder.class.id,
            due_ms: Some(builder.snapshot.now_ms()),
            ..Progress::default()
        };
        if let Ok(write_set) = builder.of_suspended(call, BufferedChanges::default(), progress) {
            return (write_set, Ok(CallOutput::NONE));
        }
    }
    (builder.of_failure(call, &problem), Err(problem))
}

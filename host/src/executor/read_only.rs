//! Read-only methods, which need neither the mailbox nor a commit, unless they are the first to use
//! an initial value or a new state version.

use std::pin::pin;
use std::time::Duration;

use oprc_mesh::listings::Contention;
use oprc_odgm::{Handover, Read, Reader};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ObjectId;
use oprc_types::read_set::Dependency;
use oprc_types::wire::{Consistency, Invoke, Invoked};

use super::idle_upgrades::upgrade_object;
use super::memo::Lookup;
use super::precondition;
use super::turn_executor::TurnExecutor;
use crate::components::class_registry::LoadedClass;
use crate::durable::lock_record::decode_prepared;
use crate::grid::guarded_reads::GuardedRead;
use crate::grid::read_consistency::{ReadPermission, confirm_object_read};
use crate::grid::sessions::{LazySession, RunSession};
use crate::guest::external_access::RunMode;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::{call_context, reply};
use crate::problems::is_outcome;
use crate::turn::request::{MethodCall, TurnRequest, TurnSource};
use crate::turn::snapshot::TurnSnapshot;

/// Runs a method that the manifest lists as read-only: beside the mailbox, on the committed state
/// of one moment. A call that only asks `authorize` runs in the same way.
///
/// # Errors
/// `suspended`, `not-leader`, `no-quorum`, `unavailable`, and what the method fails with.
pub(crate) async fn run_read_only(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let only_authorizes = call.invoke.only_authorizes();
    if only_authorizes && call.authorization(&class.class.settings).is_none() {
        return Ok(Invoked::default());
    }

    let mut contention = Contention::default();
    loop {
        let wall_ms = class.class.settings.limits.wall_ms;
        let mut session = LazySession::of_reader(call.invoke, &contention, wall_ms);
        let is_stale = call.invoke.consistency() == Consistency::Stale;
        if (contention.has_conflicts() && !is_stale) || call.invoke.session.is_some() {
            session.open(&turns.guests.objects, ""); // so that it has the own object too
        }
        let mut outcome = run_once(turns, class, object, call, &mut session).await;
        if session.finish(&mut outcome, call.deadline).await {
            return outcome;
        }
        turns.metrics.record_conflict();
        Box::pin(contention.back_off(call.deadline)).await?;
    }
}

/// Runs a read-only method once. `session` has its reads afterwards.
async fn run_once(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
    session: &mut LazySession,
) -> Result<Invoked, Problem> {
    let only_authorizes = call.invoke.only_authorizes();
    let opened = session.opened().map(AsRef::as_ref);
    let (mut snapshot, mut permission) = read_snapshot(turns, class, object, call, opened).await?;
    if snapshot.is_outdated(&class.class)? {
        let partition = snapshot.location.partition.clone();
        Box::pin(upgrade_if_writable(turns, snapshot, call)).await?;
        if let Some(opened) = opened {
            partition.conflicts(decode_prepared).advance(opened.id())?;
        }
        (snapshot, permission) =
            Box::pin(read_snapshot(turns, class, object, call, opened)).await?;
    }
    precondition::check_call(&turns.guests.objects.receivers, call, &snapshot)?;
    let tag = snapshot.base();
    let respond = |output| Invoked {
        version: Some(tag.version),
        stale_ms: permission.stale_ms,
        ..reply(class, output)
    };
    let lookup = match turns.memo.look_up(class, call, &snapshot).await? {
        Lookup::Hit(output) if call.authorization(&class.class.settings).is_none() => {
            (snapshot.location.partition).count_call(Duration::ZERO, None);
            return Ok(respond(output));
        }
        lookup => lookup,
    };
    let handover = snapshot.admit(call.deadline, !call.invoke.chain.is_empty());

    let guests = &turns.guests;
    let mut run = MethodAccess::new(guests.objects.clone(), snapshot, RunMode::Plain, true);
    run.external.session = std::mem::take(session);
    run.purity = lookup.purity();
    let live = run.external.record_if_live(call.invoke);
    // also for a message: nested calls only read, so they need no ids that differ between attempts
    let source = TurnSource::Caller;
    let mut context = call_context(class, &MethodCall { source, ..*call });
    if let (Lookup::Hit(_), Some(asked)) = (&lookup, &mut context.authorization) {
        asked.runs_method = false;
    }
    let attempt = pin!(guests.attempt(class, call, context.into(), run, |_| false));
    let ended = Handover::drive(handover, attempt).await;
    let (result, mut run) = ended.map_err(|handover| handover.refusal())?;
    let result = lookup.finish(result, &run);
    *session = std::mem::take(&mut run.external.session);
    let needs_turn = run.has_initialized && result.is_ok() && !only_authorizes;
    let mut outcome = if needs_turn {
        let partition = run.snapshot.location.partition.id();
        drop(run);
        let outcome = Box::pin(run_as_turn(turns, class, object, call)).await;
        if outcome.as_ref().err().is_none_or(is_outcome) {
            session.leave(partition);
        }
        outcome
    } else {
        if result.is_ok() {
            run.snapshot.count_as_load(None);
        }
        result.map(respond)
    };

    if let Some(live) = live {
        live.add(if needs_turn {
            // The reads of that turn are not recorded.
            Dependency::on_object(&class.name, object.as_str())
        } else {
            Dependency::on_field(&class.name, object.as_str(), "")
        });
        live.report(tag, &mut outcome);
    }
    outcome
}

/// The committed state of the object, with the consistency that the call asks for.
async fn read_snapshot(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
    session: Option<&RunSession>,
) -> Result<(Box<TurnSnapshot>, ReadPermission), Problem> {
    let location = turns
        .locator
        .locate_for(&class.class, &class.name, object)?;
    call.check_allowed(&location.catalog(), &class.name, Some(object))?;

    let replica = &location.partition;
    let consistency = match call.invoke.consistency() {
        // A stale replica could admit a caller whose access has ended.
        Consistency::Stale if call.authorization(&class.class.settings).is_some() => {
            Consistency::Linearizable
        }
        asked => asked,
    };
    if let Some(RunSession { session, .. }) = session {
        let request = session.begin_read(replica.id(), false)?;
        let mut guarded = GuardedRead::new(replica, Some(&request), consistency, call.deadline);
        let read = |reader: Reader| Ok((reader, Read::of_object(location.class, object.as_str())));
        let reader = Box::pin(guarded.run(read)).await?;
        session.end_read(replica.id(), request.read);

        let (term, stale_ms) = (guarded.term, None);
        let snapshot = TurnSnapshot::new(&class.name, object, location, term, reader, None)?;
        return Ok((snapshot, ReadPermission { term, stale_ms }));
    }
    let permission =
        confirm_object_read(replica, location.class, object, consistency, call.deadline).await?;
    // Connections are stored beside the object, and must be of the same moment as its fields.
    let reader = if class.class.settings.socket.is_some() {
        replica.snapshot()
    } else {
        replica.object_snapshot(location.class, object)?
    };
    let snapshot = TurnSnapshot::new(&class.name, object, location, permission.term, reader, None)?;
    Ok((snapshot, permission))
}

/// Upgrades an object before it is read. An object that cannot be written now stays readable: the
/// run of the method then begins with the upgrade hook, and its writes are dropped.
async fn upgrade_if_writable(
    turns: &TurnExecutor,
    snapshot: Box<TurnSnapshot>,
    call: &MethodCall<'_>,
) -> Result<(), Problem> {
    let location = &snapshot.location;
    if location
        .partition
        .has_lock_on(location.class, &snapshot.object)
    {
        return Ok(());
    }
    match upgrade_object(
        turns,
        &snapshot.class,
        &snapshot.object,
        call.client,
        call.deadline,
    )
    .await
    {
        Err(problem) if matches!(problem.kind(), Code::Suspended | Code::DiskFull) => Ok(()),
        upgraded => upgraded,
    }
}

/// Runs a read-only method in the mailbox of its object, and commits the initial values that it
/// sets. Of several such calls, the first decides the values, and the others read them.
async fn run_as_turn(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let mut invoke = Invoke {
        readonly: Some(true),
        session: None,
        ..call.invoke.clone()
    };
    if invoke.consistency() == Consistency::Stale {
        invoke.set_consistency(Consistency::Linearizable);
    }
    let call = MethodCall {
        invoke: &invoke,
        source: TurnSource::Caller,
        ..*call
    };
    // A repetition finds the values, so the turn needs no stored outcome.
    let request = TurnRequest {
        key: None,
        ..TurnRequest::method(&class.name, object, call)
    };
    turns.execute(&request, None).await?.into_invoked()
}

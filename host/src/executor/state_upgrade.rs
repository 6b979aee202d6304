//! Brings an object to the state version of its class, in a commit of its own.
//!
//! An object can grow by any number of turns, so its upgrade cannot have the limits of one, nor the
//! deadline of a caller. The call that finds the object outdated lends its turn to a task. That
//! runs the upgrade hook, commits all its changes or none, and gives the turn back. Calls keep
//! their order meanwhile, and the task goes on if its caller gives up.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{Change, Rejection};
use oprc_types::catalog::{ClassLimits, UPGRADE_METHOD};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{FieldKey, MethodName};
use oprc_types::indexes::ComputedPath;
use oprc_types::limits::MEMORY_MIB;
use oprc_types::wire::Invoke;
use oprc_wasm::ClientCall;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use crate::atomic::validation::Committer;
use crate::commit::proposal::{CommitResult, commit_together};
use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::LoadedClass;
use crate::guest::external_access::RunMode;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::{GuestRunner, call_context};
use crate::mailbox::MailboxTicket;
use crate::problems::is_unfinished;
use crate::turn::request::{MethodCall, TurnSource, new_age};
use crate::turn::snapshot::TurnSnapshot;

/// Fields that an upgrade writes or deletes; more is `write-limit`. They are one log entry, and the
/// other commits of the Raft group wait while it is applied.
const UPGRADE_WRITE_KEYS_MAX: u64 = 500_000;
/// Size of their keys and values; more is `write-limit`. It must fit into that entry.
const UPGRADE_WRITE_KIB_MAX: u64 = 128 * 1024;

/// Upgrades the object whose turn `ticket` has. Returns the rejection if the commit had no effect.
/// Either way the ticket still has the turn, and needs a new snapshot. For a `client`, the hook
/// waits for its permit.
///
/// # Errors
/// `suspended`, and the failure of the hook or of its commit. The waiting call has not run.
pub(super) async fn upgrade_state(
    guests: &GuestRunner,
    tasks: &TaskTracker,
    class: LoadedClass,
    snapshot: Box<TurnSnapshot>,
    ticket: &mut MailboxTicket,
    client: Option<Arc<ClientCall>>,
) -> Result<Option<Rejection>, Problem> {
    snapshot.location.catalog().check_writable(&class.name)?;

    let mut lent = ticket.lend_turn();
    let guests = guests.clone();
    let own_tasks = tasks.clone();
    let task = tasks.spawn(Box::pin(async move {
        let committed = async {
            let HookRun {
                snapshot,
                write_set,
                ..
            } = {
                let hook = pin!(run_hook(&guests, &class, snapshot, client.as_ref()));
                lent.run_for(client.as_ref(), hook).await?
            };
            check_computed_fields(&class, &snapshot, &write_set)?;
            // It passes reservations, because the run that has one may wait for this upgrade.
            let wall = Duration::from_millis(snapshot.location.limits.wall_ms);
            let committer = Committer {
                client: &guests.objects,
                age: new_age(snapshot.object.as_str()),
                deadline: Instant::now() + wall,
                session: None,
                prepared: None,
            };
            let alone = committer.clear(&[(&snapshot, &write_set)]).await?.into();
            commit_together(&own_tasks, &mut lent, &snapshot, write_set, None, alone).await
        };
        let committed = committed.await;
        (committed, lent)
    }));

    let broke_off = |error| Problem::new(Code::Internal, format!("an upgrade broke off: {error}"));
    let (committed, lent) = task.await.map_err(broke_off)?;
    ticket.take_back(lent);
    match committed {
        Ok(CommitResult::Rejected(rejection)) => Ok(Some(rejection)),
        Ok(_) => Ok(None),
        Err(problem) => Err(explain(problem)),
    }
}

/// What a run of the upgrade hook has done.
pub(crate) struct HookRun {
    snapshot: Box<TurnSnapshot>,
    pub(crate) write_set: WriteSet,
    /// It has read or called other objects, so another run may have another result.
    pub(crate) has_read_others: bool,
}

/// Runs the upgrade hook. It may only read other objects, so a run that is not committed leaves no
/// trace.
pub(crate) async fn run_hook(
    guests: &GuestRunner,
    class: &LoadedClass,
    snapshot: Box<TurnSnapshot>,
    client: Option<&Arc<ClientCall>>,
) -> Result<HookRun, Problem> {
    let access = call_hook(guests, class, snapshot, client).await?;
    let builder = WriteSetBuilder::new(&class.class, &access.snapshot, TurnSource::Caller);
    let write_set = builder.of_upgrade(access.changes)?;
    Ok(HookRun {
        snapshot: access.snapshot,
        write_set,
        has_read_others: access.external.has_read_others(),
    })
}

/// Checks that an upgrade leaves no computed initial value missing. Otherwise the object would
/// need one upgrade after another.
fn check_computed_fields(
    class: &LoadedClass,
    snapshot: &TurnSnapshot,
    write_set: &WriteSet,
) -> Result<(), Problem> {
    let write = write_set.object_write(snapshot);
    if write.change == Change::Delete {
        return Ok(());
    }
    for name in &class.computed_fields {
        let path = ComputedPath::parse(name);
        let is_missing = match write.value(path.key) {
            Some(written) => path.is_missing_in(written),
            None if write.keeps(path.key) => {
                let content = snapshot.live_field(&FieldKey::parse(path.key)?)?;
                path.is_missing_in(content.as_deref())
            }
            None => path.is_missing_in(None),
        };
        if is_missing {
            let detail = format!("it has not stored the computed initial value of {name}");
            return Err(Problem::new(Code::Trap, detail)
                .hint("store the field in the upgrade hook, or give it a constant initial value"));
        }
    }
    Ok(())
}

/// Like [`run_hook`], but returns the changes in their buffer.
pub(super) async fn call_hook(
    guests: &GuestRunner,
    class: &LoadedClass,
    mut snapshot: Box<TurnSnapshot>,
    client: Option<&Arc<ClientCall>>,
) -> Result<Box<MethodAccess>, Problem> {
    let limits = upgrade_limits(&snapshot.location.limits);
    snapshot.location.limits = limits;
    // An upgrade is no use of the object, so it does not postpone the object's expiry.
    snapshot.location.expire_after_hours = 0;

    let method = MethodName::parse(UPGRADE_METHOD)?;
    let invoke = Invoke {
        invocation: Uuid::new_v4().to_string().into(),
        ..Invoke::default()
    };
    let call = MethodCall {
        method: &method,
        invoke: &invoke,
        client,
        source: TurnSource::Caller,
        // later than the limit, so that the error of a slow hook names that
        deadline: Instant::now() + 2 * Duration::from_millis(limits.wall_ms),
    };
    let mut context = call_context(class, &call);
    context.limits = limits;
    context.reuse = None;

    let access = MethodAccess::new(Arc::clone(&guests.objects), snapshot, RunMode::Plain, true);
    let (result, access) = guests.call(class, context.into(), access).await;
    result.map(|_| access)
}

/// The limits of an upgrade in a class with these limits.
fn upgrade_limits(class: &ClassLimits) -> ClassLimits {
    ClassLimits {
        cpu_ms: class.task_cpu_ms,
        wall_ms: class.task_wall_ms,
        memory_mib: MEMORY_MIB.cap,
        write_keys: UPGRADE_WRITE_KEYS_MAX,
        write_kib: UPGRADE_WRITE_KIB_MAX,
        concurrency: 0,
        ..*class
    }
}

/// Turns the failure of an upgrade into that of the call which has waited for it.
pub(crate) fn explain(mut problem: Problem) -> Problem {
    if !is_unfinished(&problem) {
        problem.detail = format!("the upgrade of the state failed: {}", problem.detail);
    }
    let problem = problem.with_execution(Execution::NotRun);
    match problem.kind() {
        Code::CpuLimit | Code::WallLimit => problem
            .hint("an upgrade has the times of a task: raise task_cpu_ms or task_wall_ms"),
        Code::WriteLimit | Code::MemoryLimit => problem.hint(
            "change less in the upgrade hook: declare both forms of the entries, and convert them in methods",
        ),
        _ => problem,
    }
}

//! Serves the steps of transactions. A call runs on an object that then stays locked until its
//! transaction ends.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Problem};
use oprc_types::future::pin_in_place;
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::wire::{
    CallInTransaction, CalledInTransaction, Empty, Invoke, Invoked, Operation as _, Transaction,
    TransactionRequest, TransactionResult, TransactionStep, answer_to,
};
use tokio::time::Instant;

use super::TurnExecutor;
use crate::atomic::branch::{LocalBranch, LockedObject, check_bytes};
use crate::atomic::transaction_scope::{Participant, TransactionScope};
use crate::atomic::{grid_drain, recovery, two_phase};
use crate::changes::buffered_changes::BufferedChanges;
use crate::commit::triggers::event_of;
use crate::guest::external_access::RunMode;
use crate::guest::external_calls::not_atomic;
use crate::guest::function_access::FunctionAccess;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::{call_context, reply};
use crate::mailbox::turn_queue::TransactionRole;
use crate::mailbox::wait_die::name_busy_object;
use crate::metrics::CallSource;
use crate::problems::check_deadline;
use crate::turn::message_clients::client_of;
use crate::turn::object_location::{ObjectLocation, check_class};
use crate::turn::request::{MethodCall, TurnRequest, TurnSource};
use crate::turn::snapshot::TurnSnapshot;

/// Does one step of a transaction.
///
/// # Errors
/// Those of the step.
pub(crate) async fn run_step(
    turns: &TurnExecutor,
    request: TransactionRequest,
    deadline: Instant,
) -> Result<TransactionResult, Problem> {
    let TransactionRequest { transaction, step } = request;
    let host = &turns.transactions;
    let result = match step {
        Some(TransactionStep::Call(invoke)) => {
            let class = ClassName::parse(&invoke.class)?;
            turns
                .classes
                .wait_for_class(&class, invoke.revision, deadline)
                .await?;

            let id = transaction.id.clone();
            let called = call(turns, transaction, &invoke, deadline).await?;
            // This host does not see when the caller waits.
            host.branches.mark_waiting(&id, &called.branches);
            CallInTransaction::wrap_answer(called)
        }
        Some(TransactionStep::Prepare(branch)) => {
            // If the caller is lost meanwhile, this host still has to know what it has prepared.
            let host = host.clone();
            let prepare = async move { two_phase::prepare(&host, transaction, branch).await };
            let prepared = tokio::spawn(prepare).await.map_err(|error| {
                let detail = format!("the branch of a transaction could not be prepared: {error}");
                Problem::new(Code::Internal, detail)
            })?;
            answer_to(&branch)(prepared?)
        }
        Some(TransactionStep::Finish(branch)) => {
            two_phase::finish_branch(host, &transaction, branch, deadline).await?;
            answer_to(&branch)(Empty {})
        }
        Some(TransactionStep::ReadDecision(read)) => {
            answer_to(&read)(recovery::read_decision(host, &transaction).await? as i32)
        }
        Some(TransactionStep::Drain(partition)) => {
            grid_drain::drain_partition(host, partition, deadline).await?;
            answer_to(&partition)(Empty {})
        }
        None => {
            let detail = "this host does not know the step of the transaction";
            return Err(Problem::not_run(Code::Unavailable, detail));
        }
    };
    Ok(TransactionResult {
        result: Some(result),
    })
}

impl Participant for TurnExecutor {
    fn call<'a>(
        &'a self,
        transaction: Transaction,
        invoke: &'a Invoke,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<CalledInTransaction, Problem>> {
        pin_in_place(move || call(self, transaction, invoke, deadline))
    }
}

/// Runs a call within a transaction. Nothing of it is committed yet. This host must know the
/// revision of the class that the caller has seen.
///
/// # Errors
/// Why the call has not run. The failure of a call that ran is part of the result.
pub(crate) async fn call(
    turns: &TurnExecutor,
    transaction: Transaction,
    invoke: &Invoke,
    deadline: Instant,
) -> Result<CalledInTransaction, Problem> {
    let (class, object, method) = invoke.names()?;
    let call = MethodCall {
        method: &method,
        invoke,
        client: None,
        source: TurnSource::Caller,
        deadline,
    };
    let scope = turns.transactions.join(transaction);
    let begun = Instant::now();
    let called = match &object {
        Some(object) => call_object(turns, &scope, &class, object, call).await,
        None => pin_in_place(|| call_function(turns, &scope, &class, call)).await,
    };

    let error = match &called {
        Ok(called) => called.problem.as_ref().map(Problem::kind),
        Err(problem) => Some(problem.kind()),
    };
    let class = class.as_str();
    let method = method.as_str();
    turns.record_call(class, method, CallSource::Call, error, begun);
    called
}

/// Runs a function. What it calls is part of the transaction.
async fn call_function(
    turns: &TurnExecutor,
    scope: &Arc<TransactionScope>,
    name: &ClassName,
    call: MethodCall<'_>,
) -> Result<CalledInTransaction, Problem> {
    let target = CallTarget::Function(&call.invoke.invocation);
    let class = turns.classes.resolve(name, target).await?;
    check_class(call.invoke.class_id, class.class.id)?;
    if let Err(problem) = call.check_allowed(&turns.locator.catalog(), name, None) {
        return Ok(called(scope, Err(problem), false));
    }
    if class.class.settings.is_external(call.method.as_str()) {
        return Ok(called(scope, Err(not_atomic(call.method)), false));
    }

    let reads_only = call.is_read() || class.is_readonly(call.method);
    let access =
        FunctionAccess::in_transaction(turns.guests.objects.clone(), scope.clone(), reads_only);
    let context = call_context(&class, &call);
    let guest = pin!(turns.guests.call(&class, context.into(), Box::new(access)));
    let (result, _) = scope.run(None, guest).await;
    let result = result.map(|output| reply(&class, output));
    Ok(called(scope, result, false))
}

async fn call_object(
    turns: &TurnExecutor,
    scope: &Arc<TransactionScope>,
    class: &ClassName,
    object: &ObjectId,
    call: MethodCall<'_>,
) -> Result<CalledInTransaction, Problem> {
    check_allowed(turns, class, object, &call).await?;

    let location = turns.locator.locate(class, object)?;
    let branches = &turns.transactions.branches;
    let branch = branches.open(&scope.transaction, location.partition.id());
    let key = (location.class, object.clone());
    let known = branch.begin_call(&key)?;
    let mut running = RunningCall {
        branch: &branch,
        key: &key,
        is_lost: true,
    };

    let locked = match known {
        Some(locked) => locked,
        None => match lock(turns, class, object, location, &call, &scope.transaction).await {
            Ok(locked) => locked,
            Err(problem) => {
                running.end(None);
                branches.remove_if_unused(&branch);
                return Err(name_busy_object(problem, class, object));
            }
        },
    };

    let reads_only = locked.class.is_readonly(call.method);
    let bytes_before = locked.changes.bytes();
    let (locked, result) = run(turns, scope, locked, call).await;
    // A read-only method can add initial values.
    let has_written = result.is_ok() && (!reads_only || locked.changes.bytes() != bytes_before);
    let too_large = check_bytes(branch.bytes() + locked.bytes()).err();
    running.end(Some(locked));

    let is_too_large = too_large.is_some();
    let mut called = called(scope, too_large.map_or(result, Err), has_written);
    called.must_roll_back |= is_too_large;
    called.branches.retain(|other| other.id != branch.id);
    called
        .branches
        .push(branch.describe(turns.transactions.node));
    Ok(called)
}

/// As [`TurnRequest::check_allowed`], but a read-only class allows methods that only read.
///
/// # Errors
/// `denied`, `suspended`, and why the class cannot be loaded.
async fn check_allowed(
    turns: &TurnExecutor,
    class: &ClassName,
    object: &ObjectId,
    call: &MethodCall<'_>,
) -> Result<(), Problem> {
    let catalog = turns.locator.catalog();
    call.check_allowed(&catalog, class, Some(object))?;
    let Err(suspended) = catalog.check_writable(class) else {
        return Ok(());
    };
    drop(catalog);
    let loaded = turns
        .classes
        .resolve(class, CallTarget::Object(object))
        .await?;
    if loaded.is_readonly(call.method) {
        Ok(())
    } else {
        Err(suspended)
    }
}

/// A call that runs on an object of a branch. If it is lost, so are the object's changes, and the
/// branch ends.
struct RunningCall<'b> {
    branch: &'b LocalBranch,
    key: &'b (ClassId, ObjectId),
    is_lost: bool,
}

impl RunningCall<'_> {
    /// `None` for an object that could not be locked.
    fn end(&mut self, locked: Option<Box<LockedObject>>) {
        self.is_lost = false;
        self.branch.end_call(self.key, locked);
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        if self.is_lost {
            self.branch.take_prepared(); // a branch that runs calls has none
        }
    }
}

/// Waits until an object is free, and locks it.
async fn lock(
    turns: &TurnExecutor,
    name: &ClassName,
    object: &ObjectId,
    location: ObjectLocation,
    call: &MethodCall<'_>,
    transaction: &Transaction,
) -> Result<Box<LockedObject>, Problem> {
    let until = Instant::now() + Duration::from_millis(transaction.left_ms);
    check_class(call.invoke.class_id, location.class)?;
    location.partition.leader_term()?; // otherwise the call would wait for nothing

    let request = &TurnRequest::in_transaction(name, object, *call);
    let mut queued = request.queued_call();
    queued.role = TransactionRole::Participant;
    let mut ticket = turns.mailboxes.ticket(location.class, object, queued)?;
    let mut can_compute = true;
    loop {
        let speculative = turns
            .wait_for_object(request, &mut ticket, &location)
            .await?;
        check_deadline(call.deadline)?;

        let class = turns
            .classes
            .resolve(name, CallTarget::Object(object))
            .await?;
        check_class(location.class, class.class.id)?;
        // again, because the call may have waited for the object
        call.check_allowed(&location.catalog(), name, Some(object))?;
        call.check_readonly(class.is_readonly(call.method))?;

        let location = turns.locator.locate_for(&class.class, name, object)?;
        let mut snapshot = TurnSnapshot::for_turn(name, object, location, speculative)?;
        if snapshot.is_of_earlier_term() {
            ticket.pipeline().abort();
            continue;
        }

        if snapshot.needs_upgrade(&class.class, class.computed_fields_if(can_compute))? {
            can_compute =
                pin_in_place(|| turns.upgrade(&class, snapshot, &mut ticket, request)).await?;
            continue;
        }

        // A transaction has no effects before its commit, so it also runs if it is not awaited.
        snapshot.admit(until, true);
        let call = Invoke {
            payload: Bytes::new(),
            headers: Vec::new(),
            claims: Bytes::new(),
            ..call.invoke.clone()
        };
        let changes = BufferedChanges::default();
        let locked = Box::new(LockedObject {
            ticket,
            class,
            snapshot,
            changes,
            events: Vec::new(),
            call: Box::new(call),
            client: None,
        });
        return Ok(locked);
    }
}

/// Runs a method on a locked object. If it fails, the changes of earlier calls remain.
async fn run(
    turns: &TurnExecutor,
    scope: &Arc<TransactionScope>,
    mut locked: Box<LockedObject>,
    call: MethodCall<'_>,
) -> (Box<LockedObject>, Result<Invoked, Problem>) {
    let class = &locked.class;
    let reads_only = class.is_readonly(call.method);
    let client = turns.guests.objects.clone();
    let mode = RunMode::Atomic(scope.clone());
    let mut access = MethodAccess::new(client, locked.snapshot, mode, reads_only);
    access.changes = locked.changes.clone();
    access.changes.has_writing_call |= !reads_only;

    let context = call_context(class, &call);
    let (result, ended) = {
        let own = &locked.ticket.pipeline().calling_turn;
        let guest = pin!(turns.guests.call(class, context.into(), access));
        scope.run(Some(own), guest).await
    };
    locked.snapshot = ended.snapshot;
    // Like any nested call, this one counts whatever becomes of its caller. Its time is a part of
    // that caller's.
    if result.is_ok() {
        locked.snapshot.count_as_load(Some(Duration::ZERO));
    }
    locked.snapshot.processor_time = None;

    if !reads_only {
        locked.events.extend(event_of(&class.class, &call, &result));
    }
    if result.is_ok() && (!reads_only || ended.has_initialized) {
        locked.changes = ended.changes;
        locked.client = locked.client.take().or_else(|| client_of(&call));
    }
    let result = result.map(|output| reply(class, output));
    (locked, result)
}

/// The reply to the caller.
fn called(
    scope: &TransactionScope,
    result: Result<Invoked, Problem>,
    has_written: bool,
) -> CalledInTransaction {
    let has_failed = result.is_err();
    let (invoked, problem) = match result {
        Ok(invoked) => (Some(invoked), None),
        Err(problem) => (None, Some(problem)),
    };
    CalledInTransaction {
        invoked,
        problem,
        must_roll_back: scope.must_roll_back() || (has_failed && scope.has_written()),
        has_written: has_written || scope.has_written(),
        // The caller has to end them from now on.
        branches: scope.take_branches(),
        reads: (scope.session()).map_or_else(Vec::new, |it| it.session.take_reads()),
    }
}

//! Runs turns. [`TurnExecutor::run_attempts`] is the path of a call:
//!
//! ```text
//! resolve -> queue -> snapshot -> permit and run -> commit -> reply
//!              ^         |              |             |
//!              +---------+--------------+-------------+   retry
//! ```
//!
//! An attempt that cannot take effect is retried there and nowhere else: an earlier commit of the
//! same call was in flight, the turn had to abort for an older one, its commit was rejected, or
//! another run has changed what it has read. [`super::turn_commit`] has the step from the run to
//! the reply.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use futures::future::poll_immediate;
use oprc_mesh::Mesh;
use oprc_mesh::listings::Contention;
use oprc_odgm::{Handover, Odgm, Rejection};
use oprc_telemetry::failpoint::failpoint;
use oprc_telemetry::trace::Span;
use oprc_types::Backoff;
use oprc_types::catalog::{CallTarget, Class, MethodKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{AwaitObject, Invoke, WriteObject};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::TaskTracker;

use super::connection_turn;
use super::memo::Memo;
use super::output_starts::OutputStarts;
use super::precondition;
use super::run_outcome::RunOutcome;
use super::running_functions::RunningFunctions;
use super::state_upgrade::upgrade_state;
use super::unbound_calls::UnboundCalls;
use super::workflow_turn::run_workflow;
use crate::atomic::transaction_scope::Transactions;
use crate::commit::expiry_turn::write_set_of_expiry;
use crate::commit::external_write::write_set_of_write;
use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::{ClassRegistry, LoadedClass};
use crate::durable::registry::{DurableTurns, LockKey};
use crate::durable::state_machine::{DurableTurn, LazyTurn};
use crate::grid::object_client::ObjectClient;
use crate::grid::sessions::{LazySession, SessionKind};
use crate::guest::external_access::RunMode;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::{GuestRunner, call_context};
use crate::mailbox::commit_pipeline::SpeculativeState;
use crate::mailbox::turn_queue::{QueuePosition, TransactionRole};
use crate::mailbox::wait_die::name_busy_object;
use crate::mailbox::{MailboxTicket, Mailboxes};
use crate::metrics::{CallSource, Metrics};
use crate::problems::{
    after_external_effects, already_settled, check_deadline, is_unfinished, keeps_changing, purged,
    still_locked, too_many_transactions,
};
use crate::turn::idempotency::{DuplicateCheck, TurnOutcome, check_duplicate};
use crate::turn::object_location::{ObjectLocation, ObjectLocator, check_class};
use crate::turn::request::{
    Expiry, MethodCall, TurnBody, TurnRequest, TurnSource, readonly_changed,
};
use crate::turn::snapshot::TurnSnapshot;
use crate::turn::span_attributes::partition;
use crate::workers::Dispatcher;

/// After this many attempts the caller has to retry.
const ATTEMPTS_MAX: u32 = 16;
/// The pause after a commit was rejected for its term, until this host notices that it leads in a
/// later one.
const TERM_PAUSE: Duration = Duration::from_millis(20);
/// The backoff before a turn is retried if no host can tell when the object is free.
const BACKOFF: Backoff = Backoff::from_millis(1, 64);
/// How long a message waits for a locked object while it keeps a delivery slot. Its next delivery
/// waits without one.
const MESSAGE_WAIT_MAX: Duration = Duration::from_secs(1);

/// Runs turns on the objects that this host leads.
pub(crate) struct TurnExecutor {
    pub(crate) classes: Arc<ClassRegistry>,
    pub(crate) locator: ObjectLocator,
    pub(crate) guests: GuestRunner,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) mailboxes: Arc<Mailboxes>,
    /// How turns lock their objects.
    pub(crate) durable: Arc<DurableTurns>,
    /// The transactions of atomic methods.
    pub(crate) transactions: Arc<Transactions>,
    /// The memoized results of read-only methods.
    pub(crate) memo: Memo,
    pub(crate) output_starts: OutputStarts,
    pub(super) functions: RunningFunctions,
    pub(crate) unbound_calls: UnboundCalls,
}

/// A turn with a ticket for its object's mailbox.
pub(crate) struct QueuedTurn {
    pub(crate) ticket: MailboxTicket,
    pub(crate) location: ObjectLocation,
    /// The class that `location` was resolved with, until the turn waits or uses it.
    class: Option<LoadedClass>,
    /// An attempt has had effects outside the object.
    has_effects: bool,
}

/// The body of a turn, with the class that an attempt runs it at.
enum ResolvedBody<'a> {
    Method(LoadedClass, MethodCall<'a>),
    Write(Arc<Class>, &'a WriteObject),
    Expiry(Arc<Class>, Expiry<'a>),
    Connection(&'a Invoke),
}

impl TurnExecutor {
    pub(crate) fn new(
        odgm: Arc<Odgm>,
        mesh: Mesh,
        classes: Arc<ClassRegistry>,
        tasks: TaskTracker,
        always_replays: bool,
    ) -> Self {
        let metrics = Arc::<Metrics>::default();
        let runtime = classes.runtime.clone();
        let objects = ObjectClient::new(odgm.clone(), mesh.clone(), metrics.clone(), runtime);
        let objects = Arc::new(objects);
        let logs = Arc::default();
        let mailboxes = Mailboxes::new();
        let durable = Arc::new(DurableTurns::new(mailboxes.clone(), tasks, metrics.clone()));
        let node = odgm.node_id();
        let workers = Dispatcher::new(mesh.clone(), node);
        let locator = ObjectLocator::new(odgm, mesh);
        let transactions =
            Transactions::new(node, locator.clone(), objects.clone(), durable.clone());

        Self {
            memo: Memo::new(classes.runtime.memo_bytes_max()),
            classes,
            locator,
            guests: GuestRunner {
                objects,
                logs,
                workers,
                always_replays,
            },
            output_starts: OutputStarts::default(),
            functions: RunningFunctions::default(),
            unbound_calls: UnboundCalls::default(),
            metrics,
            mailboxes,
            durable,
            transactions,
        }
    }

    /// Counts a call that ends now, whether or not its method ran. `error` is `None` after a
    /// success.
    pub(crate) fn record_call(
        &self,
        class: &str,
        method: &str,
        source: CallSource,
        error: Option<Code>,
        begun: Instant,
    ) {
        let calls = &self.metrics.calls;
        let view = self.locator.catalog();
        let duration = begun.elapsed();
        calls.record(&view, class, method, source as usize, error, duration);
    }

    /// Runs a turn to its outcome. `class` is that of a method that writes, if the caller has just
    /// resolved it.
    ///
    /// # Errors
    /// What [`Self::queue`] and [`Self::run`] fail with.
    pub(crate) async fn execute(
        &self,
        request: &TurnRequest<'_>,
        class: Option<LoadedClass>,
    ) -> Result<TurnOutcome, Problem> {
        let _component = class.as_ref().map(|class| class.component.clone()); // stays loaded while the call waits
        let turn = self.admit(request, class)?;
        check_not_cancelled(request, &turn.location)?;
        self.run(request, turn).await
    }

    /// Waits in the object's mailbox until this turn may begin. `class` is as for
    /// [`Self::execute`].
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader`; `overloaded`; `yield`.
    pub(crate) async fn queue(
        &self,
        request: &TurnRequest<'_>,
        class: Option<LoadedClass>,
    ) -> Result<QueuedTurn, Problem> {
        let mut turn = self.admit(request, class)?;
        let taken = clear_if_pending(&mut turn.class, pin!(turn.ticket.take_turn())).await;
        taken.map_err(|problem| name_busy_object(problem, request.class, request.object))?;
        Ok(turn)
    }

    /// Locates the object, and takes a ticket for its mailbox.
    fn admit(
        &self,
        request: &TurnRequest<'_>,
        class: Option<LoadedClass>,
    ) -> Result<QueuedTurn, Problem> {
        let name = request.class;
        let object = request.object;
        let location = match &class {
            Some(class) => self.locator.locate_for(&class.class, name, object)?,
            None => self.locator.locate(name, object)?,
        };
        check_class(request.class_id, location.class)?;
        location.partition.leader_term()?; // otherwise the call would wait for nothing

        let mut call = request.queued_call();
        if let (Some(class), TurnBody::Method(MethodCall { method, .. })) = (&class, request.body)
            && call.position == QueuePosition::Outermost
            && class.class.settings.is_atomic(method.as_str())
        {
            call.role = TransactionRole::Beginning;
        }
        Ok(QueuedTurn {
            ticket: self.mailboxes.ticket(location.class, object, call)?,
            location,
            class,
            has_effects: false,
        })
    }

    /// Runs a queued turn, and retries it until it has an outcome.
    ///
    /// # Errors
    /// The failure of the method, or why the turn has no outcome.
    pub(crate) async fn run(
        &self,
        request: &TurnRequest<'_>,
        mut turn: QueuedTurn,
    ) -> Result<TurnOutcome, Problem> {
        let mut outcome = self.run_attempts(request, &mut turn).await;
        if turn.has_effects {
            outcome = outcome.map_err(after_external_effects);
        }
        outcome.map_err(|problem| name_busy_object(problem, request.class, request.object))
    }

    async fn run_attempts(
        &self,
        request: &TurnRequest<'_>,
        turn: &mut QueuedTurn,
    ) -> Result<TurnOutcome, Problem> {
        let mut attempts = 0;
        let mut yields = 0;
        let mut contention = Contention::default();
        let mut can_compute = true;
        while attempts - yields < ATTEMPTS_MAX {
            attempts += 1;

            // Queue. A deployment can overtake a turn that waits, so only such a turn resolves its
            // class again.
            let speculative = {
                let ready = pin!(self.wait_for_object(request, &mut turn.ticket, &turn.location));
                clear_if_pending(&mut turn.class, ready).await?
            };
            let (body, location) = self.resolve(request, turn).await?;
            check_deadline(request.deadline)?;

            // Snapshot. A call that took effect before gets its stored outcome.
            let ticket = &mut turn.ticket;
            let mut snapshot =
                TurnSnapshot::for_turn(request.class, request.object, location, speculative)?;
            snapshot.reserve_ms = contention.reserve_ms();
            let term = snapshot.term;
            match check_duplicate(&snapshot, ticket, request.key.as_ref()).await? {
                DuplicateCheck::New if turn.has_effects => {} // it has begun, so it is finished
                DuplicateCheck::New => {
                    if let Some(key) = &request.key {
                        key.check_not_ended(|| snapshot.location.partition.now_ms())?;
                    }
                    request.check_allowed(&snapshot.location.catalog())?;
                }
                DuplicateCheck::Duplicate(outcome) => return Ok(*outcome),
                DuplicateCheck::Again => continue,
            }
            request.check_task_owner(&snapshot)?;
            Span::current().set(|| [partition(snapshot.location.partition.id())]);

            if let ResolvedBody::Method(class, _) = &body
                && snapshot.needs_upgrade(&class.class, class.computed_fields_if(can_compute))?
            {
                can_compute = Box::pin(self.upgrade(class, snapshot, ticket, request)).await?;
                continue;
            }

            // Permit and run. The runtime takes the permit when it starts the guest. An operator
            // can interrupt the run, and so can a handover that does not wait for it.
            let is_nested =
                matches!(request.body, TurnBody::Method(call) if !call.invoke.chain.is_empty());
            let handover = snapshot.admit(request.deadline, is_nested);
            let calling_turn = &ticket.pipeline().calling_turn;
            let outcome = {
                let run = pin!(self.run_body(request, body, snapshot, turn.has_effects));
                let run = pin!(ticket.run_for(request.client(), run));
                Handover::drive(handover, pin!(calling_turn.run(run))).await
            };
            let outcome = match outcome {
                Ok(outcome) => outcome,
                Err(handover) => {
                    ticket.release_turn(); // an awaited call may need the object
                    return Err(Box::pin(handover.hold_back(request.deadline)).await);
                }
            };
            if outcome.as_ref().is_none_or(RunOutcome::has_effects) {
                turn.has_effects = true;
                ticket.never_yield();
            }

            // Commit and reply.
            let rejection = match outcome {
                Some(RunOutcome::Completed(run)) => match self.commit(request, ticket, run).await {
                    Ok(Ok(outcome)) => return Ok(outcome),
                    Ok(Err(rejection)) => rejection,
                    Err(problem) if problem.kind() == Code::Yield => {
                        attempts -= 1;
                        Box::pin(self.back_off(request, ticket, &mut contention)).await?;
                        continue;
                    }
                    Err(problem) => return Err(problem),
                },
                Some(RunOutcome::Retry { cause, .. }) => cause,
                Some(RunOutcome::Yield(problem, durable)) => {
                    yields += 1;
                    // Rare steps are boxed, so that the future of a plain call stays small.
                    Box::pin(self.abort(request, ticket, durable, problem, yields)).await?;
                    continue;
                }
                Some(RunOutcome::Unfinished(problem, _)) => return Err(problem),
                None => continue,
            };
            self.wait_after(rejection, &turn.location, term, request.deadline)
                .await?;
        }
        Err(keeps_changing())
    }

    /// Waits until the ticket has the turn, the commit pipeline has capacity, and the object is not
    /// locked. Returns the commits in flight that the turn builds on.
    ///
    /// # Errors
    /// `yield`; this host no longer leads; the object stays locked.
    pub(super) async fn wait_for_object(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        location: &ObjectLocation,
    ) -> Result<Option<SpeculativeState>, Problem> {
        let partition = &location.partition;
        loop {
            ticket.take_turn().await?;
            let speculative = location.while_serving(ticket.pipeline().ready()).await?;
            if speculative.is_some() {
                return Ok(speculative);
            }
            let Some(owner) = partition.locking_invocation(location.class, request.object) else {
                return Ok(None);
            };
            Box::pin(self.wait_for_lock(request, ticket, location, &owner)).await?;
        }
    }

    /// Lets the recovery finish the turn that has locked the object, and waits for that. `owner` is
    /// its invocation id.
    async fn wait_for_lock(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        location: &ObjectLocation,
        owner: &str,
    ) -> Result<(), Problem> {
        let partition = &location.partition;
        let key = LockKey::at(location, request.class, request.object);
        let unfinished = self.durable.unfinished.finish(key);
        ticket.release_turn();

        // An earlier attempt of this very call may have the lock. Then the call has begun, and
        // cannot abort.
        let is_own =
            matches!(request.body, TurnBody::Method(call) if call.invoke.invocation == owner);
        let age = ticket.yields().filter(|_| !is_own);
        let calling_turn = &ticket.pipeline().calling_turn;
        let finished = async {
            calling_turn.wait_behind(age, unfinished.done()).await??;
            // The recovery also ends without finishing the turn: if this host no longer leads, or
            // stops.
            self.locator.partition(partition.id())?.leader_term()?;
            if partition.has_lock_on(location.class, request.object) {
                sleep(TERM_PAUSE).await;
            }
            Ok(())
        };

        let delivery = request.source.delivery();
        let mut until = request.deadline;
        if delivery.is_some() && !is_own {
            until = until.min(Instant::now() + MESSAGE_WAIT_MAX);
        }
        let finished = timeout_at(until, location.while_serving(finished)).await;
        match finished.unwrap_or_else(|_| Err(still_locked())).flatten() {
            Err(problem) if is_own => return Err(problem.with_execution(Execution::Unknown)),
            finished => finished?,
        }

        match delivery {
            // The finished turn may have been run for the same message.
            Some(message) if !partition.messages().is_ready(message.ready)? => {
                Err(already_settled())
            }
            _ => Ok(()),
        }
    }

    /// What an attempt runs and where: as the caller has resolved it, or else at the newest
    /// revision of the class.
    async fn resolve<'a>(
        &self,
        request: &TurnRequest<'a>,
        turn: &mut QueuedTurn,
    ) -> Result<(ResolvedBody<'a>, ObjectLocation), Problem> {
        let resolved = match (turn.class.take(), request.body) {
            (Some(class), TurnBody::Method(call)) => {
                Ok((ResolvedBody::Method(class, call), turn.location.clone()))
            }
            _ => self.resolve_newest(request).await,
        };

        if (turn.has_effects || request.is_message()) && self.locator.is_purged(turn.location.class)
        {
            return Err(purged()); // a new class of this name would repeat the effects, or get the message
        }
        let (body, location) = resolved?;
        check_class(turn.location.class, location.class)?;
        Ok((body, location))
    }

    async fn resolve_newest<'a>(
        &self,
        request: &TurnRequest<'a>,
    ) -> Result<(ResolvedBody<'a>, ObjectLocation), Problem> {
        let name = request.class;
        let object = request.object;
        match request.body {
            TurnBody::Method(call) => {
                let target = CallTarget::Object(object);
                let class = self.classes.resolve(name, target).await?;
                if class.is_readonly(call.method) != call.is_read() {
                    return Err(readonly_changed());
                }
                let location = self.locator.locate_for(&class.class, name, object)?;
                Ok((ResolvedBody::Method(class, call), location))
            }
            TurnBody::Write(write) => {
                let (class, location) = self.locator.find(name, object)?;
                Ok((ResolvedBody::Write(class, write), location))
            }
            TurnBody::Connection(invoke) => {
                let location = self.locator.locate(name, object)?;
                Ok((ResolvedBody::Connection(invoke), location))
            }
            TurnBody::Expiry(expiry) => {
                let (class, location) = self.locator.find(name, object)?;
                Ok((ResolvedBody::Expiry(class, expiry), location))
            }
        }
    }

    /// Makes one attempt to upgrade an object: see [`upgrade_state`]. Returns `false` if the object
    /// only lacks computed fields, and the upgrade fails. The method then runs without those
    /// fields, because an unreadable field must fail only the methods that use it.
    pub(super) async fn upgrade(
        &self,
        class: &LoadedClass,
        snapshot: Box<TurnSnapshot>,
        ticket: &mut MailboxTicket,
        request: &TurnRequest<'_>,
    ) -> Result<bool, Problem> {
        let deadline = request.deadline;
        let client = request.client().cloned();
        let location = snapshot.location.clone();
        let term = snapshot.term;
        let is_optional = !snapshot.is_outdated(&class.class)?;
        let tasks = &self.durable.tasks;
        let upgraded = upgrade_state(&self.guests, tasks, class.clone(), snapshot, ticket, client);
        let rejection = match upgraded.await {
            Err(problem) if is_optional && !is_unfinished(&problem) => return Ok(false),
            upgraded => upgraded?,
        };
        if let Some(rejection) = rejection {
            self.wait_after(rejection, &location, term, deadline)
                .await?;
        }
        Ok(true)
    }

    /// Runs a body once. Nothing of it is committed yet. A turn that `has_effects` has begun, so
    /// its precondition can no longer refuse it.
    async fn run_body(
        &self,
        request: &TurnRequest<'_>,
        body: ResolvedBody<'_>,
        snapshot: Box<TurnSnapshot>,
        has_effects: bool,
    ) -> RunOutcome {
        if let ResolvedBody::Method(_, call) = &body
            && !has_effects
            && let Err(problem) =
                precondition::check_call(&self.guests.objects.receivers, call, &snapshot)
        {
            return RunOutcome::of_refusal(snapshot, problem);
        }

        if let Some(call) = request.connection() {
            match Box::pin(connection_turn::has_ended(&snapshot, call)).await {
                Ok(false) => {}
                ended => return connection_turn::skipped(snapshot, ended.map(drop)),
            }
        }

        match request.source.is_for_erased(&snapshot) {
            Ok(false) => {}
            Ok(true) => return RunOutcome::of_erased(request, snapshot),
            Err(problem) => return RunOutcome::of_write(request, snapshot, Err(problem)),
        }

        let target = CallTarget::Object(request.object);
        let builder = |class| WriteSetBuilder::new(class, &snapshot, TurnSource::Caller);
        let planned = match &body {
            _ if request.source.is_for_deleted(snapshot.base()) => {
                Ok(Some(WriteSet::dropping(request.source)))
            }
            ResolvedBody::Method(class, call)
                if call.kind(&class.class.settings) == MethodKind::Workflow =>
            {
                let run = run_workflow(&self.guests, &self.metrics, class, request, call, snapshot);
                return Box::pin(run).await;
            }
            ResolvedBody::Method(class, call) => {
                let mode = if call.is_read() {
                    RunMode::Plain
                } else if class.class.settings.is_atomic(call.method.as_str()) {
                    let scope = self.transactions.begin(&snapshot, request.age);
                    let mode = RunMode::Atomic(scope.clone());
                    let run = pin!(self.run_method(class, request, call, snapshot, mode));
                    return scope.run(None, run).await;
                } else {
                    RunMode::Durable(LazyTurn::new(&self.durable, class, request))
                };
                return self.run_method(class, request, call, snapshot, mode).await;
            }
            ResolvedBody::Write(class, write) => {
                let builder = builder(class.serving(target));
                write_set_of_write(builder, write, request.source, &self.classes.field_checks)
            }
            ResolvedBody::Connection(invoke) => {
                return connection_turn::without_method(request, snapshot, invoke);
            }
            ResolvedBody::Expiry(class, expiry) => {
                let builder = builder(class.serving(target));
                write_set_of_expiry(builder, *expiry, request.source, &self.classes.field_checks)
            }
        };
        RunOutcome::of_write(request, snapshot, planned)
    }

    /// Runs the method of a turn, once.
    pub(crate) async fn run_method(
        &self,
        class: &LoadedClass,
        request: &TurnRequest<'_>,
        call: &MethodCall<'_>,
        snapshot: Box<TurnSnapshot>,
        mode: RunMode,
    ) -> RunOutcome {
        let context = Arc::new(call_context(class, call).replay_if(mode.state().is_replay()));
        let can_be_refused = context.authorization.is_some() && !context.is_replay;
        let mut run =
            MethodAccess::new(self.guests.objects.clone(), snapshot, mode, call.is_read());
        run.external.record_clock(call.source.begun_ms());
        let kind = if call.is_read() {
            SessionKind::Reader
        } else {
            SessionKind::Turn
        };
        if run.external.mode.scope().is_none() {
            run.external.session = LazySession::of_turn(kind, request.age, &run.snapshot);
        }
        let is_locked = |run: &MethodAccess| run.external.mode.state().lock().is_some();
        let (result, run) = self
            .guests
            .attempt(class, call, context, run, is_locked)
            .await;
        let outcome = match result {
            Err(problem) if can_be_refused && !run.is_admitted() => {
                RunOutcome::of_unadmitted(*run, problem)
            }
            result => RunOutcome::of_method(class, request, call, *run, result),
        };
        if request.is_message() {
            failpoint("before-commit");
        }
        outcome
    }

    /// Aborts a turn whose run has ended with the `yield` in `problem`, and waits until it may be
    /// retried. It has neither a lock nor the mailbox meanwhile. The leader of the busy object
    /// decides when that is free: see [`super::reservation`].
    ///
    /// # Errors
    /// `problem` for a nested call, whose callers keep objects too and must abort as well.
    /// `overloaded` for a message if an unfinished turn has locked the busy object: that can take
    /// half an hour, and the message keeps a delivery slot.
    async fn abort(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        durable: Option<Arc<DurableTurn>>,
        problem: Problem,
        yields: u32,
    ) -> Result<(), Problem> {
        if let Some(durable) = durable {
            durable.abort().await?;
        }
        if ticket.yields().is_some() {
            return Err(problem);
        }

        Span::current().event("abort", || []);
        ticket.release_turn();
        self.metrics.yields.increment();

        if let Some(busy) = problem.busy {
            let class = ClassName::parse(&busy.class)?;
            let object = ObjectId::parse(&busy.object)?;
            let op = AwaitObject {
                class: busy.class,
                object: busy.object,
                age: request.age,
                yields,
                can_postpone: request.is_message(),
            };
            let objects = &self.guests.objects;
            let until = request.deadline;
            match objects.send(&class, Some(&object), op, until).await {
                Ok(_) => return Ok(()),
                Err(locked) if request.is_message() && locked.kind() == Code::Conflict => {
                    let problem = Problem::not_run(Code::Overloaded, locked.detail);
                    return Err(problem.retry_after_ms(locked.retry_after_ms));
                }
                Err(_) => {}
            }
        }

        sleep(pause(yields, request.age.number)).await;
        Ok(())
    }

    /// Waits until this host knows why a commit was rejected, so that the next attempt can succeed.
    async fn wait_after(
        &self,
        rejection: Rejection,
        location: &ObjectLocation,
        term: u64,
        deadline: Instant,
    ) -> Result<(), Problem> {
        Span::current().event("run again", || []);
        self.metrics.record_retry(&rejection);
        match rejection {
            Rejection::Revision { current } => {
                self.classes.wait_for_revision(current, deadline).await
            }
            // The partition is in a later term than this host knew. It leads in that one, or not at
            // all.
            Rejection::Term { .. } => {
                let pause = tokio::time::sleep_until(deadline.min(Instant::now() + TERM_PAUSE));
                if location.partition.leader_term()? == term {
                    pause.await;
                }
                Ok(())
            }
            // The next attempt waits for the turn that has locked the object.
            Rejection::Base { .. } | Rejection::Locked | Rejection::LockEnded => Ok(()),
            // Of the commits that end a turn, only the decision of a transaction begins a lock.
            Rejection::TooManyLocks => Err(too_many_transactions()),
            Rejection::Settled => Err(already_settled()),
        }
    }
}

/// Awaits `future`, and drops `value` as soon as that has to wait.
async fn clear_if_pending<T, F: Future>(
    value: &mut Option<T>,
    mut future: Pin<&mut F>,
) -> F::Output {
    if let Some(output) = poll_immediate(future.as_mut()).await {
        return output;
    }
    *value = None;
    future.await
}

/// The pause of a turn that aborted for the `nth` time. `seed` makes two turns wait differently.
fn pause(nth: u32, seed: u64) -> Duration {
    Duration::from_millis(1) + BACKOFF.jittered_delay(nth, seed.rotate_right(nth))
}

/// Fails with `call-timeout` if a replay repeats a call that an earlier run has cancelled.
///
/// Such a call must not wait for the object. Two turns that wait for each other end only by a
/// cancellation, whose reply can come too late for the run that has sent it.
fn check_not_cancelled(
    request: &TurnRequest<'_>,
    location: &ObjectLocation,
) -> Result<(), Problem> {
    let TurnBody::Method(call) = request.body else {
        return Ok(());
    };
    if !call.invoke.chain.iter().any(|caller| caller.is_replay) {
        return Ok(());
    }
    let partition = &location.partition;
    let object = request.object.as_str();
    let stored = partition.outcome_for_replay(location.class, object, &call.invoke.invocation)?;
    match stored.map(TurnOutcome::replay) {
        Some(Err(problem)) if problem.kind() == Code::CallTimeout => Err(problem),
        _ => Ok(()),
    }
}

#[cfg(test)]
#[path = "turn_executor_tests.rs"]
mod tests;

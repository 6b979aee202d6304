//! Runs turns: waits for the object's mailbox, runs the body on a snapshot, and commits what it wrote.
//!
//! An attempt that cannot take effect is repeated here and nowhere else: its commit was rejected, the term changed, the turn
//! had to give way to another one, or an earlier commit of the same call had to be waited for.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_mesh::Mesh;
use oprc_odgm::{Odgm, Rejection};
use oprc_telemetry::failpoint::failpoint;
use oprc_telemetry::trace::Span;
use oprc_types::canary::CallTarget;
use oprc_types::catalog::Class;
use oprc_types::error::{BusyObject, Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{Answer, AwaitObject, Invoked, Op, Tag, TurnAge, WriteObject};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::TaskTracker;

use super::atomic::coordinator::AtomicCommit;
use super::atomic::transaction_scope::{TransactionScope, Transactions};
use super::atomic::undecided_reads::StoredObject;
use super::commit::{CommitResult, commit};
use super::commit_pipeline::SpeculativeState;
use super::completed_run::{CompletedRun, release_instance};
use super::durable::registry::{DurableTurns, LockKey};
use super::durable::state_machine::{DurableTurn, TurnDurability, TurnOrigin};
use super::guest_run::{GuestRunner, call_context, reply};
use super::idempotency::{DuplicateCheck, IdempotencyKey, TurnOutcome, TurnReply, check_duplicate};
use super::mailbox::{MailboxCounts, MailboxTicket, Mailboxes};
use super::object_location::{ObjectLocation, ObjectLocator, check_class};
use super::output_gate::is_current;
use super::problems::{
    already_settled, check_deadline, keeps_changing, purged, still_locked, too_many_transactions,
};
use super::read_consistency::confirm_object_read;
use super::request::{
    FieldExpiry, MethodCall, TurnBody, TurnRequest, TurnSource, readonly_changed,
};
use super::run_outcome::{after_external_effects, depends_on_reads, is_outcome};
use super::snapshot::TurnSnapshot;
use super::span_attributes::partition;
use super::transaction::buffered_changes::BufferedChanges;
use super::transaction::object_client::ObjectClient;
use super::transaction::turn_transaction::TurnTransaction;
use super::wait_die::name_busy_object;
use super::write_set::WriteSet;
use crate::components::class_registry::{ClassRegistry, LoadedClass};
use crate::metrics::Metrics;

/// After this many attempts the caller has to retry.
const ATTEMPTS_MAX: usize = 16;
/// The pause after a commit was rejected for its term, until this host notices that it leads in a later one.
const TERM_PAUSE: Duration = Duration::from_millis(20);

/// Runs turns on the objects that this host leads.
pub(crate) struct TurnExecutor {
    pub(crate) classes: Arc<ClassRegistry>,
    pub(crate) locator: ObjectLocator,
    pub(crate) guests: GuestRunner,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) mailboxes: Arc<Mailboxes>,
    /// How turns hold their objects.
    pub(crate) durable: Arc<DurableTurns>,
    /// The transactions of atomic methods.
    pub(crate) transactions: Arc<Transactions>,
    /// Turns that committed since the start.
    committed: AtomicU64,
    /// Follows commits whose callers may be gone.
    tasks: TaskTracker,
}

/// A turn that has its object's mailbox to itself.
pub(crate) struct QueuedTurn {
    pub(super) ticket: MailboxTicket,
    pub(super) location: ObjectLocation,
}

/// A body, ready for one attempt.
enum LoadedBody<'a> {
    Method {
        class: LoadedClass,
        call: MethodCall<'a>,
    },
    /// The reference is weak, so that a write keeps no replaced class in memory.
    Write(Weak<Class>, &'a WriteObject),
    FieldExpiry(Arc<Class>, FieldExpiry<'a>),
}

/// What a turn's attempt runs, and where.
struct LoadedTurn<'a> {
    body: LoadedBody<'a>,
    location: ObjectLocation,
}

impl TurnExecutor {
    pub(crate) fn new(
        odgm: Arc<Odgm>,
        mesh: Mesh,
        classes: Arc<ClassRegistry>,
        tasks: TaskTracker,
    ) -> Self {
        let metrics = Arc::<Metrics>::default();
        let objects = ObjectClient::new(
            odgm.clone(),
            mesh.clone(),
            metrics.clone(),
            classes.runtime().clone(),
        );
        let objects = Arc::new(objects);
        let mailboxes = Mailboxes::new();
        let durable = Arc::new(DurableTurns::new(
            mailboxes.clone(),
            tasks.clone(),
            metrics.clone(),
        ));
        let transactions = Transactions::new(&odgm, objects.clone(), durable.clone());
        Self {
            classes,
            locator: ObjectLocator::new(odgm, mesh),
            guests: GuestRunner::new(objects),
            metrics,
            mailboxes,
            durable,
            transactions,
            committed: AtomicU64::new(0),
            tasks,
        }
    }

    /// Number of turns that committed since the start.
    pub(crate) fn committed(&self) -> u64 {
        self.committed.load(Ordering::Relaxed)
    }

    /// Sizes of the mailboxes.
    pub(crate) fn mailbox_counts(&self) -> MailboxCounts {
        self.mailboxes.counts()
    }

    /// Runs a turn to its outcome.
    ///
    /// # Errors
    /// What [`Self::queue`] and [`Self::run`] fail with.
    pub(crate) async fn execute(&self, request: &TurnRequest<'_>) -> Result<TurnOutcome, Problem> {
        let queued = self.queue(request).await?;
        self.run(request, queued).await
    }

    /// Waits in the object's mailbox until this turn may begin.
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader`; `overloaded`; `yield`.
    pub(crate) async fn queue(&self, request: &TurnRequest<'_>) -> Result<QueuedTurn, Problem> {
        let location = self.locator.locate(request.class, request.object)?;
        check_class(request.class_id(), location.class)?;
        location.partition.leader_term()?; // otherwise the call would wait for nothing
        let ticket = self
            .mailboxes
            .enter(location.class, request.object, request.queued_call())
            .await;
        let ticket =
            ticket.map_err(|problem| name_busy_object(problem, request.class, request.object))?;
        Ok(QueuedTurn { ticket, location })
    }

    /// Runs a turn that waited, and repeats it until it has an outcome.
    ///
    /// # Errors
    /// The failure of the method, or why the turn has no outcome.
    pub(crate) async fn run(
        &self,
        request: &TurnRequest<'_>,
        queued: QueuedTurn,
    ) -> Result<TurnOutcome, Problem> {
        let mut had_effects = false;
        let outcome = self.repeat(request, queued, &mut had_effects).await;
        outcome.map_err(|problem| {
            let problem = if had_effects {
                after_external_effects(problem)
            } else {
                problem
            };
            name_busy_object(problem, request.class, request.object)
        })
    }

    /// The attempts of a turn. Sets `had_effects` if one of them had effects outside its object.
    async fn repeat(
        &self,
        request: &TurnRequest<'_>,
        queued: QueuedTurn,
        had_effects: &mut bool,
    ) -> Result<TurnOutcome, Problem> {
        let QueuedTurn {
            mut ticket,
            location,
        } = queued;
        let mut attempts = 0;
        let mut yields = 0;
        while attempts < ATTEMPTS_MAX {
            ticket.take_turn().await?;
            let speculative = location.while_serving(ticket.pipeline().ready()).await?;
            if speculative.is_none() && self.wait_for_lock(request, &mut ticket, &location).await? {
                continue;
            }
            attempts += 1;
            let loaded = self.load(request).await;
            if (*had_effects || request.is_message()) && self.locator.is_purged(location.class) {
                return Err(purged()); // a new class of this name would repeat the effects, or get the message
            }
            let LoadedTurn { body, location: at } = loaded?;
            check_class(location.class, at.class)?;
            check_deadline(request.deadline())?;
            let snapshot = take_snapshot(request, at, speculative)?;
            match check_duplicate(&snapshot, &mut ticket, request.key.as_ref()).await? {
                DuplicateCheck::New if *had_effects => {} // it has begun, so it is finished
                DuplicateCheck::New => request.check_allowed(&snapshot.location.catalog())?,
                DuplicateCheck::Duplicate(stored) => return TurnOutcome::replay(*stored),
                DuplicateCheck::Again => continue,
            }
            Span::current().set(|| [partition(snapshot.location.partition.group())]);
            let calling_turn = &ticket.pipeline().calling_turn;
            let run = calling_turn
                .run(pin!(self.run_body(request, body, snapshot)))
                .await;
            let Some(run) = run else {
                *had_effects = true;
                ticket.never_yield();
                continue; // an operator has decided about the turn
            };
            let CompletedRun {
                snapshot,
                reply,
                write_set,
                hold,
                ..
            } = run;
            *had_effects |= run.has_effects;
            if hold.as_ref().is_some_and(|hold| hold.has_effects()) {
                ticket.never_yield(); // the caller cannot begin anew any longer
            }
            let finisher = self.finisher();
            let end = match run.scope {
                Some(scope) => {
                    // boxed, so that the future of other turns stays small
                    Box::pin(finisher.finish_atomic(
                        request,
                        &mut ticket,
                        &snapshot,
                        write_set,
                        reply,
                        &scope,
                    ))
                    .await?
                }
                None => {
                    finisher
                        .finish(request, &mut ticket, &snapshot, write_set, reply, hold)
                        .await?
                }
            };
            match end {
                AttemptEnd::Done(outcome) => return Ok(release_instance(run.lease, outcome)),
                AttemptEnd::Rejected(rejection) => {
                    Span::current().event("run again", || []);
                    self.wait_after(rejection, &snapshot, request.deadline())
                        .await?;
                }
                // The callers keep objects too. They begin anew as well.
                AttemptEnd::Yielded(problem) if ticket.yields().is_some() => return Err(*problem),
                AttemptEnd::Yielded(problem) => {
                    Span::current().event("give way", || []);
                    attempts -= 1;
                    yields += 1;
                    ticket.release_turn();
                    self.metrics.yields.increment();
                    let turn = YieldedTurn::new(request, yields);
                    let wait = turn.wait(&self.guests.objects, &problem);
                    // boxed, so that the future of other turns stays small
                    Box::pin(wait).await?;
                }
            }
        }
        Err(keeps_changing())
    }

    /// If another turn holds the object, has it finished and waits for that. Returns whether it did.
    pub(super) async fn wait_for_lock(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        location: &ObjectLocation,
    ) -> Result<bool, Problem> {
        let partition = &location.partition;
        let Some(invocation) = partition.held_invocation(location.class, request.object) else {
            return Ok(false);
        };
        let unfinished = self.durable.unfinished.finish(LockKey {
            group: partition.group(),
            class: location.class,
            name: request.class.clone(),
            object: request.object.clone(),
        });
        ticket.release_turn();
        // An earlier attempt of this very call may hold the object. Then the call has begun, and cannot be given back.
        let is_own = request.invocation() == Some(&invocation);
        let pipeline = ticket.pipeline().clone();
        let yields = ticket.yields().filter(|_| !is_own);
        let done = pipeline.calling_turn.wait_behind(yields, unfinished.done());
        let finished = async {
            done.await.flatten()?;
            // The recovery also ends without finishing the turn: if this host no longer leads, or stops.
            self.locator.partition(partition.group())?.leader_term()?;
            if partition.has_hold_on(location.class, request.object) {
                tokio::time::sleep(TERM_PAUSE).await;
            }
            Ok(())
        };
        let until = request.held_turn_deadline(is_own);
        let finished = timeout_at(until, location.while_serving(finished)).await;
        let finished = finished.unwrap_or_else(|_| Err(still_locked())).flatten();
        finished.map_err(|problem| {
            if is_own {
                problem.with_execution(Execution::Unknown)
            } else {
                problem
            }
        })?;
        // The held turn may have been run for the same message.
        if let Some(delivery) = request.source().and_then(TurnSource::delivery)
            && !partition.is_message_ready(delivery.ready)?
        {
            return Err(already_settled());
        }
        Ok(true)
    }

    /// Loads what an attempt runs, at the newest revision of the class.
    async fn load<'a>(&self, request: &TurnRequest<'a>) -> Result<LoadedTurn<'a>, Problem> {
        match request.body {
            TurnBody::Method(call) => {
                let class = self
                    .classes
                    .resolve(request.class, CallTarget::Object(request.object))
                    .await?;
                if class.is_readonly(call.method) {
                    return Err(readonly_changed());
                }
                let location =
                    self.locator
                        .locate_for(&class.class, request.class, request.object)?;
                let body = LoadedBody::Method { class, call };
                Ok(LoadedTurn { body, location })
            }
            TurnBody::Write { write, .. } => {
                let (class, location) = self.locator.find(request.class, request.object)?;
                let body = LoadedBody::Write(Arc::downgrade(&class), write);
                Ok(LoadedTurn { body, location })
            }
            TurnBody::FieldExpiry(expiry) => {
                let (class, location) = self.locator.find(request.class, request.object)?;
                let body = LoadedBody::FieldExpiry(class, expiry);
                Ok(LoadedTurn { body, location })
            }
        }
    }

    /// Runs a body once. Nothing of it is committed yet.
    async fn run_body(
        &self,
        request: &TurnRequest<'_>,
        body: LoadedBody<'_>,
        snapshot: TurnSnapshot,
    ) -> CompletedRun {
        match body {
            LoadedBody::Method { class, call } => {
                let client = self.guests.objects.clone();
                let transaction = if class.class.settings.is_atomic(call.method.as_str()) {
                    let scope = self.transactions.begin(&snapshot, request.age);
                    let changes = BufferedChanges::default();
                    TurnTransaction::in_transaction(client, snapshot, changes, scope, false)
                } else {
                    let durability = TurnDurability::new(self.origin(&class, &call, request.age));
                    TurnTransaction::new(client, snapshot, durability)
                };
                self.run_method(&class, &call, request.key.as_ref(), transaction)
                    .await
            }
            LoadedBody::Write(class, write) => {
                CompletedRun::of_write(&class, write, request, snapshot)
            }
            LoadedBody::FieldExpiry(class, due) => {
                CompletedRun::of_field_expiry(&class, due, snapshot)
            }
        }
    }

    /// Runs a method once.
    pub(super) async fn run_method(
        &self,
        class: &LoadedClass,
        call: &MethodCall<'_>,
        key: Option<&IdempotencyKey<'_>>,
        transaction: TurnTransaction,
    ) -> CompletedRun {
        let context = call_context(class, call).replay_if(transaction.is_replay());
        let guests = &self.guests;
        let run = guests.attempt(class, call, context, transaction, TurnTransaction::is_held);
        let (result, transaction) = run.await;
        let run = CompletedRun::of_method(class, call, key, transaction, result);
        if call.source.delivery().is_some() {
            failpoint("before-commit");
        }
        run
    }

    /// What the hold of a turn needs to know of its call.
    pub(super) fn origin(
        &self,
        class: &LoadedClass,
        call: &MethodCall<'_>,
        age: TurnAge,
    ) -> TurnOrigin {
        TurnOrigin {
            context: self.durable.clone(),
            class: class.clone(),
            source: call.source,
            age,
        }
    }

    /// Ends the attempts of turns.
    pub(super) fn finisher(&self) -> AttemptFinisher<'_> {
        AttemptFinisher {
            transactions: &self.transactions,
            committed: &self.committed,
            tasks: &self.tasks,
        }
    }

    /// Waits until this host knows why a commit was rejected, so that the next attempt can succeed.
    async fn wait_after(
        &self,
        rejection: Rejection,
        snapshot: &TurnSnapshot,
        deadline: Instant,
    ) -> Result<(), Problem> {
        self.metrics.record_retry(&rejection);
        match rejection {
            Rejection::Revision { current } => {
                self.classes.wait_for_revision(current, deadline).await
            }
            // The partition is in a later term than this host knew. It leads in that one, or not at all.
            Rejection::Term { .. } => {
                let pause = tokio::time::sleep_until(deadline.min(Instant::now() + TERM_PAUSE));
                if snapshot.location.partition.leader_term()? == snapshot.term {
                    pause.await;
                }
                Ok(())
            }
            // The next attempt waits for the turn that holds the object.
            Rejection::Base { .. } | Rejection::Held | Rejection::HoldEnded => Ok(()),
            // Of the commits that end a turn, only the decision of a transaction begins a hold.
            Rejection::TooManyHolds => Err(too_many_transactions()),
            Rejection::Settled => Err(already_settled()),
        }
    }
}

pub(super) fn take_snapshot(
    request: &TurnRequest<'_>,
    location: ObjectLocation,
    speculative: Option<SpeculativeState>,
) -> Result<TurnSnapshot, Problem> {
    // Before any state is read: then a commit carries the term in which its state was read, or an earlier one.
    let term = location.partition.leader_term()?;
    TurnSnapshot::for_turn(request.class, request.object, location, term, speculative)
}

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
    pub(super) transactions: &'a Transactions,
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
        hold: Option<Arc<DurableTurn>>,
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

/// Runs a method that the manifest lists as read-only.
///
/// # Errors
/// `suspended`, `not-leader`, `no-quorum`, `unavailable`, and what the method fails with.
pub(crate) async fn run_read_only(
    turns: &TurnExecutor,
    class: &LoadedClass,
    object: &ObjectId,
    call: &MethodCall<'_>,
) -> Result<Invoked, Problem> {
    let location = turns
        .locator
        .locate_for(&class.class, &class.name, object)?;
    call.check_allowed(&location.catalog(), &class.name, Some(object))?;
    let stored = StoredObject {
        partition: &location.partition,
        class: location.class,
        id: object,
    };
    let permission = confirm_object_read(stored, call.invoke.consistency(), call.deadline).await?;
    let snapshot = TurnSnapshot::committed(&class.name, object, location, permission.term)?;
    let version = Some(snapshot.base().version);
    let transaction = TurnTransaction::read_only(turns.guests.objects.clone(), snapshot);
    // also for a message: nested calls only read, so they need no ids that differ between attempts
    let context = call_context(
        class,
        &MethodCall {
            source: TurnSource::Caller,
            ..*call
        },
    );
    let (result, _) = turns
        .guests
        .attempt(class, call, context, transaction, TurnTransaction::is_held)
        .await;
    Ok(Invoked {
        version,
        stale_ms: permission.stale_ms,
        ..reply(class, result?)
    })
}

/// The longest pause before a turn begins anew if no host can tell when the object is free.
const PAUSE_MS_MAX: u64 = 64;

/// A turn that has given way, and holds nothing.
pub(in crate::turn) struct YieldedTurn {
    /// That of its outermost caller.
    age: TurnAge,
    /// How often it has given way.
    yields: u32,
    deadline: Instant,
    /// It runs a message, which keeps a delivery slot while it waits.
    is_message: bool,
}

impl YieldedTurn {
    pub(in crate::turn) fn new(request: &TurnRequest<'_>, yields: u32) -> Self {
        Self {
            age: request.age,
            yields,
            deadline: request.deadline(),
            is_message: request.is_message(),
        }
    }

    /// Waits until the turn may be retried. `problem` is the `yield` that ended its run.
    ///
    /// # Errors
    /// `overloaded` for a message if an unfinished turn holds the object: that can take half an hour.
    pub(in crate::turn) async fn wait(
        &self,
        objects: &ObjectClient,
        problem: &Problem,
    ) -> Result<(), Problem> {
        let is_free = match problem.busy.as_deref() {
            Some(busy) => match self.wait_for(objects, busy).await {
                Err(held) if self.is_message && held.kind() == Code::Conflict => {
                    let problem = Problem::new(Code::Overloaded, held.detail)
                        .with_execution(Execution::NotRun);
                    return Err(problem.retry_after_ms(held.retry_after_ms));
                }
                answer => answer.is_ok(),
            },
            None => false,
        };
        if !is_free {
            sleep(pause(self.yields, self.age.number)).await;
        }
        Ok(())
    }

    async fn wait_for(&self, objects: &ObjectClient, busy: &BusyObject) -> Result<Answer, Problem> {
        let class = ClassName::parse(&busy.class)?;
        let object = ObjectId::parse(&busy.object)?;
        let op = Op::AwaitObject(AwaitObject {
            class: busy.class.clone(),
            object: busy.object.clone(),
            age: self.age,
            yields: self.yields,
            can_postpone: self.is_message,
        });
        objects
            .send_to_leader(&class, &object, op, self.deadline)
            .await
    }
}

/// The pause of a turn that gave way for the `nth` time. `seed` makes two turns wait differently.
fn pause(nth: u32, seed: u64) -> Duration {
    let longest = 1u64
        .checked_shl(nth)
        .map_or(PAUSE_MS_MAX, |ms| ms.min(PAUSE_MS_MAX));
    Duration::from_millis(1 + seed.rotate_right(nth) % longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_grows_up_to_its_limit() {
        for (nth, longest) in [(1, 2), (5, 32), (6, 64), (7, 64), (u32::MAX, 64)] {
            assert_eq!(
                pause(nth, u64::MAX),
                Duration::from_millis(longest),
                "{nth}"
            );
            assert_eq!(pause(nth, 0), Duration::from_millis(1), "{nth}");
        }
    }
}

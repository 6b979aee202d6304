//! A body that has run: what its caller gets, and what is to be committed.

use std::sync::{Arc, Weak};

use oprc_odgm::{Change, SettleAction, StoredResult, field_timer};
use oprc_types::canary::CallTarget;
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{FieldWrite, WriteObject, Written};
use oprc_wasm::{CallOutput, InstanceLease};

use super::atomic::transaction_scope::TransactionScope;
use super::durable::state_machine::DurableTurn;
use super::idempotency::{IdempotencyKey, TurnOutcome, TurnReply};
use super::request::{FieldExpiry, MethodCall, TurnRequest};
use super::retry_policy::{RetryPolicy, settle};
use super::snapshot::TurnSnapshot;
use super::transaction::buffered_changes::FieldExpirations;
use super::transaction::turn_transaction::{EndedTransaction, TurnTransaction};
use super::transaction::write_buffer::ObjectChange;
use super::write_set::{WriteSet, add_dead_letter};
use super::{external_write, guest_run, run_outcome};
use crate::components::class_registry::{LoadedClass, replaced};

/// A body that has run.
pub(super) struct CompletedRun {
    /// The object as the run found it.
    pub(super) snapshot: TurnSnapshot,
    /// What the caller gets once the turn is committed, or its snapshot is known to be current.
    pub(super) reply: Result<TurnReply, Problem>,
    /// `None` if there is nothing to commit.
    pub(super) write_set: Option<WriteSet>,
    /// Whether the run took too long. `reply` may say that it had called others.
    pub(super) is_slow: bool,
    /// Whether something that the run did outside its object may stand.
    pub(super) has_effects: bool,
    /// How the turn holds its object. `None` if it did nothing outside it.
    pub(super) hold: Option<Arc<DurableTurn>>,
    /// The transaction of an atomic method.
    pub(super) scope: Option<Arc<TransactionScope>>,
    /// The lease of the instance, to be released if the turn takes effect.
    pub(super) lease: Option<InstanceLease>,
}

impl CompletedRun {
    /// A method that ended with `result`.
    pub(super) fn of_method(
        class: &LoadedClass,
        call: &MethodCall<'_>,
        key: Option<&IdempotencyKey<'_>>,
        transaction: TurnTransaction,
        result: Result<CallOutput, Problem>,
    ) -> Self {
        let EndedTransaction {
            snapshot,
            changes,
            lease,
            effects,
            hold,
            scope,
        } = transaction.end();
        let hold_id = hold.as_ref().and_then(|hold| hold.id());
        let has_effects = hold.as_ref().is_some_and(|hold| hold.has_effects());
        let result = match &hold {
            Some(hold) => hold.check_repeated(result),
            None => result,
        };
        let is_final = hold.as_ref().is_some_and(|hold| hold.is_last_run(&result));
        let needs_operator = RetryPolicy::of_replays(&class.class.settings).pauses
            && hold.as_ref().is_some_and(|hold| hold.is_stuck(&result));
        let is_slow = result.as_ref().is_err_and(run_outcome::took_too_long);
        let mut result = if is_final {
            result
        } else {
            run_outcome::checked(call.invoke, effects, result)
        };
        if let (Some(_), Err(problem)) = (hold_id, &result)
            && (needs_operator || run_outcome::is_unfinished(problem) || (is_slow && !is_final))
        {
            return Self {
                // The host finishes a held turn even if its first effect has not begun. So its caller must not be told that it has not run.
                has_effects: has_effects || problem.kind() != Code::Yield,
                snapshot,
                reply: reply_of(class, result),
                write_set: None,
                is_slow,
                hold,
                scope,
                lease,
            };
        }
        let write_set = WriteSet::of_method(&class.class, &snapshot, call, changes, &result);
        let mut write_set = write_set.unwrap_or_else(|problem| {
            // The end of a hold must settle the message. Otherwise it runs again as a new turn, and repeats its effects.
            let failed =
                hold_id.map(|_| WriteSet::without_changes(&class.class, &snapshot, call, &problem));
            result = Err(problem);
            failed
        });
        let reply = reply_of(class, result);
        if let (Some(hold), Some(id)) = (&hold, hold_id) {
            let failure = reply.as_ref().err().filter(|_| has_effects);
            let write_set = write_set.get_or_insert_with(WriteSet::unchanged);
            write_set.end_hold(id, failure);
            if let Some(problem) = failure.filter(|_| hold.is_given_up(&reply)) {
                let effects = hold.journal().effects().read();
                add_dead_letter(&mut write_set.messages, &snapshot, call, problem, effects);
            }
        }
        if let Some(key) = key {
            let has_called =
                effects.any() || scope.as_ref().is_some_and(|scope| scope.has_branches());
            if write_set.is_none() && stores_outcome_alone(key, has_called, &reply) {
                write_set = Some(WriteSet::unchanged());
            }
            // The commit that consumes an asynchronous call must store its outcome, whatever that is.
            let is_undecided = call.source.delivery().is_none()
                && reply.as_ref().is_err_and(run_outcome::is_undecided);
            if let Some(write_set) = write_set
                .as_mut()
                .filter(|set| !is_undecided && set.decides(call.source))
            {
                write_set.outcome = Some(key.outcome(stored(&reply), &snapshot.location.limits));
            }
        }
        Self {
            snapshot,
            reply,
            write_set,
            is_slow,
            has_effects,
            hold,
            scope,
            lease,
        }
    }

    /// A write from outside. It fails with `stale-class` if its class was replaced while it waited.
    pub(super) fn of_write(
        class: &Weak<Class>,
        write: &WriteObject,
        request: &TurnRequest<'_>,
        snapshot: TurnSnapshot,
    ) -> Self {
        let class = class.upgrade().ok_or_else(replaced);
        let write_set = class.and_then(|class| write_set_of(&class, write, &snapshot));
        let created = snapshot.head.is_none()
            && matches!(&write_set, Ok(Some(write_set)) if write_set.change.change != Change::Delete);
        let reply = TurnReply::Written(Written {
            created,
            ..Written::default()
        });
        let (reply, write_set) = match write_set {
            Ok(mut write_set) => {
                if let (Some(write_set), Some(key)) = (&mut write_set, &request.key) {
                    write_set.outcome =
                        Some(key.outcome(reply.to_stored(), &snapshot.location.limits));
                }
                (Ok(reply), write_set)
            }
            Err(problem) => (Err(problem), None),
        };
        Self::without_guest(snapshot, reply, write_set)
    }

    /// The deletion of a field whose time is over.
    pub(super) fn of_field_expiry(
        class: &Class,
        expiry: FieldExpiry<'_>,
        snapshot: TurnSnapshot,
    ) -> Self {
        let (reply, write_set) = match write_set_of_expiry(class, expiry, &snapshot) {
            Ok(write_set) => (Ok(TurnReply::Written(Written::default())), Some(write_set)),
            Err(problem) => (Err(problem), None),
        };
        Self::without_guest(snapshot, reply, write_set)
    }

    fn without_guest(
        snapshot: TurnSnapshot,
        reply: Result<TurnReply, Problem>,
        write_set: Option<WriteSet>,
    ) -> Self {
        Self {
            snapshot,
            reply,
            write_set,
            is_slow: false,
            has_effects: false,
            hold: None,
            scope: None,
            lease: None,
        }
    }
}

/// Lets other turns use the instance of a run, unless the outcome is that of an earlier run.
pub(super) fn release_instance(lease: Option<InstanceLease>, outcome: TurnOutcome) -> TurnOutcome {
    if let Some(lease) = lease.filter(|_| !outcome.replayed) {
        lease.release();
    }
    outcome
}

fn reply_of(
    class: &LoadedClass,
    result: Result<CallOutput, Problem>,
) -> Result<TurnReply, Problem> {
    Ok(TurnReply::Invoked(guest_run::reply(class, result?)))
}

fn write_set_of(
    class: &Class,
    write: &WriteObject,
    snapshot: &TurnSnapshot,
) -> Result<Option<WriteSet>, Problem> {
    let Some(mut change) = external_write::plan(write, snapshot)? else {
        return Ok(None);
    };
    let class = class.serving(CallTarget::Object(&snapshot.object));
    external_write::check_state_version(class, snapshot, &change)?;
    let expirations = external_write::expirations(write, snapshot, &mut change)?;
    WriteSet::of_write(class, snapshot, change, expirations).map(Some)
}

/// Settles the message of the field's timer. Deletes the field, unless it has another time or none by now.
fn write_set_of_expiry(
    class: &Class,
    expiry: FieldExpiry<'_>,
    snapshot: &TurnSnapshot,
) -> Result<WriteSet, Problem> {
    let FieldExpiry { key, source, .. } = expiry;
    // The message shows that a time is over, whatever the clock of this host says. A newer time would have a timer.
    let is_due = snapshot.field_time(key.as_str())?.is_some()
        && !snapshot.has_timer(&field_timer(key.as_str()))?;
    let mut change = ObjectChange::none();
    let mut expirations = FieldExpirations::default();
    if is_due {
        expirations.set(key.clone(), None, &snapshot.location.limits)?;
        change.change = Change::Merge;
        change.writes.push(FieldWrite {
            key: key.as_str().to_owned(),
            value: None,
        });
    }
    let class = class.serving(CallTarget::Object(&snapshot.object));
    let mut write_set = WriteSet::of_write(class, snapshot, change, expirations)?;
    write_set.messages.settle = source
        .delivery()
        .map(|delivery| settle(delivery.ready, SettleAction::Consumed));
    Ok(write_set)
}

/// Whether an outcome is stored although the method has nothing else to commit: a repetition of the call must get the same
/// answer, and one that made calls must not make others.
fn stores_outcome_alone(
    key: &IdempotencyKey<'_>,
    has_called: bool,
    reply: &Result<TurnReply, Problem>,
) -> bool {
    let is_outcome = reply.as_ref().err().is_none_or(run_outcome::is_outcome);
    (key.stores_every_outcome() || has_called) && is_outcome
}

fn stored(reply: &Result<TurnReply, Problem>) -> StoredResult {
    match reply {
        Ok(reply) => reply.to_stored(),
        Err(problem) => StoredResult::Failed(problem.clone()),
    }
}

//! One turn at a time per object, in order of arrival. A nested call has the place of its outermost caller: see
//! [`super::turn_queue`].
//!
//! A mailbox exists while a turn of its object runs or waits, or one of its commits is in flight. So the
//! [`CommitPipeline`], which the next turn starts from, lives exactly as long as it is needed.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{MethodName, ObjectId};
use oprc_types::limits::MAILBOX_CALLS_MAX;
use oprc_types::wire::{InvocationState, Invoke, ListedCall, TurnAge, WaitingCaller};
use parking_lot::Mutex;

use super::commit_pipeline::CommitPipeline;
use super::turn_queue::{QueuePosition, TurnPermit, TurnQueue};

const SHARDS: usize = 64;
/// The `Retry-After` of a call that a full mailbox rejects.
const RETRY_AFTER_MS: u64 = 1_000;

type MailboxKey = (u64, ObjectId);

/// The mailboxes of all objects of this host that have one.
pub(crate) struct Mailboxes {
    hasher: RandomState,
    shards: [Mutex<HashMap<MailboxKey, Mailbox>>; SHARDS],
}

/// A call that queues up in a mailbox.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueuedCall {
    /// The age of the outermost turn that it belongs to.
    pub(crate) age: TurnAge,
    pub(crate) place: QueuePosition,
    /// It must not wait for a turn that may wait for it: see [`super::hold::deadlock_prevention`].
    pub(crate) may_yield: bool,
    /// What listings show. `None` for the host's own work, such as a reservation.
    pub(crate) description: Option<Arc<MailboxCall>>,
}

struct Mailbox {
    queue: Arc<TurnQueue>,
    /// Turns that run or wait.
    calls: usize,
    /// Tickets and guards. The mailbox is removed with the last one.
    references: usize,
    /// The descriptions of the calls that have a ticket, by the number of the ticket.
    described: BTreeMap<u64, Arc<MailboxCall>>,
    /// The number of the newest ticket.
    last_number: u64,
    pipeline: Arc<CommitPipeline>,
}

/// A turn's place in its object's mailbox. Dropping it lets the next turn begin.
pub(crate) struct MailboxTicket {
    guard: MailboxGuard,
    /// Counts from 1 in each mailbox.
    number: u64,
    queue: Arc<TurnQueue>,
    permit: Option<TurnPermit>,
    /// It counts among the mailbox's `calls`.
    counted: bool,
    call: QueuedCall,
    /// An earlier attempt of the call, an atomic method, was too large for one log entry.
    pub(super) needs_two_phases: bool,
}

/// Keeps a mailbox, and its pipeline, alive.
pub(crate) struct MailboxGuard {
    mailboxes: Arc<Mailboxes>,
    key: MailboxKey,
    pipeline: Arc<CommitPipeline>,
}

/// Sizes for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct MailboxCounts {
    /// Objects that have a mailbox.
    pub(crate) mailboxes: usize,
    /// Turns that wait for another one of their object.
    pub(crate) waiting: usize,
}

impl Mailboxes {
    pub(crate) fn new() -> Arc<Self> {
        let shards = std::array::from_fn(|_| Mutex::default());
        Arc::new(Self {
            hasher: RandomState::new(),
            shards,
        })
    }

    /// Queues up for `object` and waits until it is this call's turn.
    ///
    /// # Errors
    /// `overloaded` if 1,024 calls wait already; `yield` if the call must not wait.
    pub(crate) async fn enter(
        self: &Arc<Self>,
        class: u64,
        object: &ObjectId,
        call: QueuedCall,
    ) -> Result<MailboxTicket, Problem> {
        // A nested call keeps other objects busy while it waits. It must wait here, where it gives way to older turns.
        let waiting_max = if call.may_yield {
            usize::MAX
        } else {
            MAILBOX_CALLS_MAX
        };
        let mut ticket = self.add_call((class, object.clone()), call, waiting_max)?;
        ticket.take_turn().await?;
        Ok(ticket)
    }

    /// Queues up to finish a held turn, ahead of all calls: they need the object free.
    ///
    /// # Errors
    /// None in practice.
    pub(super) async fn enter_to_finish(
        self: &Arc<Self>,
        class: u64,
        object: &ObjectId,
    ) -> Result<MailboxTicket, Problem> {
        let age = TurnAge {
            begun_ms: 0,
            number: 1,
        };
        self.enter_by_age(class, object, age).await
    }

    /// Queues up for an operator, also ahead of [`Self::enter_to_finish`]. Otherwise a run that waits already could repeat the
    /// requests of a turn that the operator has just interrupted.
    ///
    /// # Errors
    /// None in practice.
    pub(super) async fn enter_to_take_over(
        self: &Arc<Self>,
        class: u64,
        object: &ObjectId,
    ) -> Result<MailboxTicket, Problem> {
        self.enter_by_age(class, object, TurnAge::default()).await
    }

    /// Queues up ahead of calls that are younger than `age`. There is always a slot.
    ///
    /// # Errors
    /// None in practice.
    pub(super) async fn enter_by_age(
        self: &Arc<Self>,
        class: u64,
        object: &ObjectId,
        age: TurnAge,
    ) -> Result<MailboxTicket, Problem> {
        let call = QueuedCall {
            age,
            place: QueuePosition::ByAge,
            ..QueuedCall::default()
        };
        let mut ticket = self.add_call((class, object.clone()), call, usize::MAX)?;
        ticket.take_turn().await?;
        Ok(ticket)
    }

    /// Whether a nested call that can be given back would have to give way here, as far as this host knows.
    pub(super) fn must_yield(&self, class: u64, object: &ObjectId, age: TurnAge) -> bool {
        let key = (class, object.clone());
        let shard = self.shard(&key).lock();
        let Some(Mailbox {
            queue, pipeline, ..
        }) = shard.get(&key)
        else {
            return false;
        };
        let calling_turn = &pipeline.calling_turn;
        calling_turn.precedes(age) || (calling_turn.has_called() && queue.has_older(age))
    }

    /// Keeps an object's mailbox alive, or creates it.
    pub(super) fn guard(self: &Arc<Self>, class: u64, object: &ObjectId) -> MailboxGuard {
        let key = (class, object.clone());
        let mut shard = self.shard(&key).lock();
        let mailbox = shard.entry(key.clone()).or_insert_with(Mailbox::new);
        mailbox.references += 1;
        let pipeline = mailbox.pipeline.clone();
        drop(shard);
        MailboxGuard {
            mailboxes: self.clone(),
            key,
            pipeline,
        }
    }

    fn add_call(
        self: &Arc<Self>,
        key: MailboxKey,
        call: QueuedCall,
        waiting_max: usize,
    ) -> Result<MailboxTicket, Problem> {
        let mut shard = self.shard(&key).lock();
        let mailbox = shard.entry(key.clone()).or_insert_with(Mailbox::new);
        if mailbox.calls > waiting_max {
            return Err(overloaded());
        }
        mailbox.calls += 1;
        mailbox.references += 1;
        mailbox.last_number += 1;
        let number = mailbox.last_number;
        if let Some(description) = &call.description {
            mailbox.described.insert(number, description.clone());
        }
        let queue = mailbox.queue.clone();
        let pipeline = mailbox.pipeline.clone();
        drop(shard);
        let guard = MailboxGuard {
            mailboxes: self.clone(),
            key,
            pipeline,
        };
        Ok(MailboxTicket {
            guard,
            number,
            queue,
            permit: None,
            counted: true,
            call,
            needs_two_phases: false,
        })
    }

    /// Up to `limit` calls of an object with their numbers, in order of arrival. Begins after the number `after`.
    pub(crate) fn calls(
        &self,
        class: u64,
        object: &ObjectId,
        after: u64,
        limit: usize,
    ) -> Vec<(u64, Arc<MailboxCall>)> {
        let key = (class, object.clone());
        let shard = self.shard(&key).lock();
        let Some(mailbox) = shard.get(&key) else {
            return Vec::new();
        };
        let calls = mailbox
            .described
            .range((Bound::Excluded(after), Bound::Unbounded));
        calls
            .take(limit)
            .map(|(number, call)| (*number, call.clone()))
            .collect()
    }

    pub(super) fn counts(&self) -> MailboxCounts {
        let mut counts = MailboxCounts::default();
        for shard in &self.shards {
            let shard = shard.lock();
            counts.mailboxes += shard.len();
            counts.waiting += shard
                .values()
                .map(|mailbox| mailbox.calls.saturating_sub(1))
                .sum::<usize>();
        }
        counts
    }

    fn shard(&self, key: &MailboxKey) -> &Mutex<HashMap<MailboxKey, Mailbox>> {
        &self.shards[self.hasher.hash_one(key) as usize % SHARDS]
    }
}

impl Mailbox {
    fn new() -> Self {
        Self {
            queue: Arc::default(),
            calls: 0,
            references: 0,
            described: BTreeMap::new(),
            last_number: 0,
            pipeline: Arc::default(),
        }
    }
}

impl MailboxTicket {
    /// Waits until it is this call's turn. Returns at once if it has the turn. A call that had its turn before goes ahead
    /// of younger ones.
    ///
    /// # Errors
    /// `yield` if the call must not wait.
    pub(super) async fn take_turn(&mut self) -> Result<(), Problem> {
        if !self.counted {
            self.guard.update(|mailbox| mailbox.calls += 1);
            self.counted = true;
        }
        if self.permit.is_none() {
            let place = std::mem::replace(&mut self.call.place, QueuePosition::ByAge);
            let turn = self.queue.clone().acquire(self.call.age, place);
            let calling_turn = &self.guard.pipeline.calling_turn;
            self.permit = calling_turn.wait_behind(self.yields(), turn).await?;
            self.describe_turn();
        }
        Ok(())
    }

    /// Lets listings show whether the call has the turn.
    fn describe_turn(&self) {
        if let Some(description) = &self.call.description {
            description.set_has_turn(self.permit.is_some());
        }
    }

    /// The turn waits for any other one from now on.
    pub(super) fn never_yield(&mut self) {
        self.call.may_yield = false;
    }

    /// The age of the call's outermost turn, if the call can be given back.
    pub(super) fn yields(&self) -> Option<TurnAge> {
        self.call.may_yield.then_some(self.call.age)
    }

    /// Keeps the turn until a call comes that is at least as old as this one.
    pub(super) async fn older_call(&self) {
        self.queue.older_call(self.call.age).await;
    }

    /// Lets the next turn begin although this one's result is not known yet.
    pub(super) fn release_turn(&mut self) {
        if self.permit.is_some() {
            self.guard.pipeline.calling_turn.clear(); // before the next turn begins
            self.permit = None;
            self.describe_turn();
        }
        if std::mem::take(&mut self.counted) {
            self.guard.update(|mailbox| mailbox.calls -= 1);
        }
    }

    /// The object's commits in flight.
    pub(super) fn pipeline(&self) -> &Arc<CommitPipeline> {
        &self.guard.pipeline
    }

    /// Keeps the mailbox alive also after this ticket is dropped.
    pub(super) fn guard(&self) -> MailboxGuard {
        self.guard.update(|mailbox| mailbox.references += 1);
        let MailboxGuard {
            mailboxes,
            key,
            pipeline,
        } = &self.guard;
        MailboxGuard {
            mailboxes: mailboxes.clone(),
            key: key.clone(),
            pipeline: pipeline.clone(),
        }
    }
}

impl Drop for MailboxTicket {
    fn drop(&mut self) {
        self.release_turn();
        if self.call.description.is_some() {
            self.guard
                .update(|mailbox| drop(mailbox.described.remove(&self.number)));
        }
    }
}

impl MailboxGuard {
    pub(super) fn pipeline(&self) -> &CommitPipeline {
        &self.pipeline
    }

    fn update(&self, change: impl FnOnce(&mut Mailbox)) {
        let mut shard = self.mailboxes.shard(&self.key).lock();
        if let Some(mailbox) = shard.get_mut(&self.key) {
            change(mailbox);
        }
    }
}

impl Drop for MailboxGuard {
    fn drop(&mut self) {
        let mut shard = self.mailboxes.shard(&self.key).lock();
        if let Some(mailbox) = shard.get_mut(&self.key) {
            mailbox.references -= 1;
            if mailbox.references == 0 {
                shard.remove(&self.key);
            }
        }
    }
}

fn overloaded() -> Problem {
    Problem::new(
        Code::Overloaded,
        format!("{MAILBOX_CALLS_MAX} calls wait for this object already"),
    )
    .with_execution(Execution::NotRun)
    .retry_after_ms(RETRY_AFTER_MS)
}

/// Describes a call while it has a slot in a mailbox.
#[derive(Debug, Default)]
pub(crate) struct MailboxCall {
    invocation: String,
    /// `None` for a write.
    method: Option<MethodName>,
    caller: String,
    sender: Option<WaitingCaller>,
    arrived_ms: u64,
    has_turn: AtomicBool,
}

impl MailboxCall {
    /// A call of a method that arrives now.
    pub(super) fn of_method(method: &MethodName, invoke: &Invoke) -> Self {
        let message_sender = || {
            let class = Some(&invoke.sending_class).filter(|class| !class.is_empty())?;
            Some(WaitingCaller {
                class: class.clone(),
                ..WaitingCaller::default()
            })
        };
        Self {
            method: Some(method.clone()),
            caller: invoke.caller.clone(),
            sender: invoke.chain.last().cloned().or_else(message_sender),
            ..Self::of_write(&invoke.invocation)
        }
    }

    /// A write of fields that arrives now.
    pub(super) fn of_write(invocation: &str) -> Self {
        Self {
            invocation: invocation.to_owned(),
            arrived_ms: now_ms(),
            ..Self::default()
        }
    }

    pub(super) fn set_has_turn(&self, has_turn: bool) {
        self.has_turn.store(has_turn, Ordering::Relaxed);
    }

    /// The call as it is now, without its position and its object.
    pub(crate) fn listed(&self) -> ListedCall {
        let has_turn = self.has_turn.load(Ordering::Relaxed);
        let state = if has_turn {
            InvocationState::Running
        } else {
            InvocationState::Pending
        };
        ListedCall {
            invocation: self.invocation.clone(),
            method: self.method.as_ref().map(ToString::to_string),
            caller: self.caller.clone(),
            sender: self.sender.clone(),
            state: state as i32,
            since_ms: Some(self.arrived_ms),
            ..ListedCall::default()
        }
    }
}

#[cfg(test)]
#[path = "mailbox_tests.rs"]
mod tests;

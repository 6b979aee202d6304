//! One turn at a time per object, in order of arrival. A nested call has the position of its
//! outermost caller: see [`super::turn_queue`].
//!
//! A mailbox exists while a turn of its object runs or waits, or one of its commits is in flight.
//! So the [`CommitPipeline`], which the next turn starts from, lives exactly as long as it is
//! needed.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::hash::BuildHasher as _;
use std::ops::Bound;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, MethodName, ObjectId};
use oprc_types::limits::MAILBOX_CALLS_MAX;
use oprc_types::text::SharedText;
use oprc_types::wire::{Invoke, TurnAge, WaitingCaller, Work, WorkKind, WorkState};
use oprc_wasm::ClientCall;
use parking_lot::Mutex;

use super::commit_pipeline::CommitPipeline;
use super::turn_queue::{QueuePosition, TransactionRole, TurnPermit, TurnQueue};

const SHARDS: usize = 64;
/// The `Retry-After` of a call that a full mailbox rejects.
const RETRY_AFTER_MS: u64 = 1_000;

type MailboxKey = (ClassId, ObjectId);
type Shard = Mutex<HashMap<MailboxKey, Weak<Mailbox>>>;

/// The mailboxes of all objects of this host that have one.
pub(crate) struct Mailboxes {
    hasher: RandomState,
    /// The drop of a mailbox locks its shard, so no strong reference may be dropped under that
    /// lock.
    shards: [Shard; SHARDS],
}

/// A call that queues up in a mailbox.
#[derive(Debug, Clone, Default)]
pub(crate) struct QueuedCall {
    /// The age of the outermost turn that it belongs to.
    pub(crate) age: TurnAge,
    pub(crate) position: QueuePosition,
    pub(crate) role: TransactionRole,
    /// It must not wait for a turn that may wait for it: see [`super::wait_die`].
    pub(crate) may_yield: bool,
    /// What listings show. `None` for the host's own work, such as a reservation.
    pub(crate) description: Option<Arc<MailboxCall>>,
}

/// The mailbox of one object. Its tickets and its commits in flight keep it alive.
pub(crate) struct Mailbox {
    mailboxes: Arc<Mailboxes>,
    key: MailboxKey,
    queue: Arc<TurnQueue>,
    pipeline: Arc<CommitPipeline>,
    calls: Mutex<Calls>,
}

#[derive(Default)]
struct Calls {
    /// Turns that run or wait.
    active: usize,
    /// The descriptions of the calls that have a ticket, by the number of the ticket.
    described: BTreeMap<u64, Arc<MailboxCall>>,
    /// The number of the newest ticket.
    last_number: u64,
}

/// A turn's position in its object's mailbox. Dropping it lets the next turn begin.
pub(crate) struct MailboxTicket {
    mailbox: Arc<Mailbox>,
    /// Counts from 1 in each mailbox. 0 for a turn that is lent.
    number: u64,
    permit: Option<TurnPermit>,
    /// It counts among the mailbox's [`Calls::active`].
    counted: bool,
    call: QueuedCall,
    /// An earlier attempt of the call, an atomic method, was too large for one log entry.
    pub(crate) needs_two_phases: bool,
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

    fn shard(&self, key: &MailboxKey) -> &Shard {
        &self.shards[self.hasher.hash_one(key) as usize % SHARDS]
    }

    /// Returns a ticket for `object`. [`MailboxTicket::take_turn`] then queues up.
    ///
    /// # Errors
    /// `overloaded` if 1,024 calls wait already.
    pub(crate) fn ticket(
        self: &Arc<Self>,
        class: ClassId,
        object: &ObjectId,
        call: QueuedCall,
    ) -> Result<MailboxTicket, Problem> {
        let mailbox = self.guard(class, object);
        let mut calls = mailbox.calls.lock();
        // The host's own work is never refused. Nor is a call that can abort: its callers keep
        // other objects busy, and only in the queue does wait-die apply to it.
        let is_own_work = call.position == QueuePosition::ByAge && call.description.is_none();
        if calls.active > MAILBOX_CALLS_MAX && !call.may_yield && !is_own_work {
            let detail = format!("{MAILBOX_CALLS_MAX} calls wait for this object already");
            return Err(Problem::not_run(Code::Overloaded, detail).retry_after_ms(RETRY_AFTER_MS));
        }

        calls.active += 1;
        calls.last_number += 1;
        let number = calls.last_number;
        if let Some(description) = &call.description {
            calls.described.insert(number, description.clone());
        }
        drop(calls);

        Ok(MailboxTicket {
            mailbox,
            number,
            permit: None,
            counted: true,
            call,
            needs_two_phases: false,
        })
    }

    /// Queues up for `object` and waits until it is this call's turn.
    ///
    /// # Errors
    /// Those of [`Self::ticket`] and [`MailboxTicket::take_turn`].
    pub(crate) async fn enter(
        self: &Arc<Self>,
        class: ClassId,
        object: &ObjectId,
        call: QueuedCall,
    ) -> Result<MailboxTicket, Problem> {
        let mut ticket = self.ticket(class, object, call)?;
        ticket.take_turn().await?;
        Ok(ticket)
    }

    /// Whether a nested call of this age would have to abort here, as far as this host knows.
    pub(crate) fn must_yield(&self, class: ClassId, object: &ObjectId, age: TurnAge) -> bool {
        self.get(class, object).is_some_and(|mailbox| {
            let turn = &mailbox.pipeline.calling_turn;
            turn.precedes(age) || (turn.has_called() && mailbox.queue.has_older(age))
        })
    }

    fn get(&self, class: ClassId, object: &ObjectId) -> Option<Arc<Mailbox>> {
        let key = (class, object.clone());
        self.shard(&key).lock().get(&key)?.upgrade()
    }

    /// Keeps an object's mailbox alive, or creates it.
    pub(crate) fn guard(self: &Arc<Self>, class: ClassId, object: &ObjectId) -> Arc<Mailbox> {
        let key = (class, object.clone());
        let mut shard = self.shard(&key).lock();
        let known = shard.entry(key.clone()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let mailbox = Arc::new(Mailbox {
                mailboxes: self.clone(),
                key,
                queue: Arc::default(),
                pipeline: Arc::default(),
                calls: Mutex::default(),
            });
            *known = Arc::downgrade(&mailbox);
            mailbox
        })
    }

    /// Up to `limit` calls of an object with their numbers, in order of arrival. Begins after the
    /// number `after`.
    pub(crate) fn calls(
        &self,
        class: ClassId,
        object: &ObjectId,
        after: u64,
        limit: usize,
    ) -> Vec<(u64, Arc<MailboxCall>)> {
        let Some(mailbox) = self.get(class, object) else {
            return Vec::new();
        };
        let calls = mailbox.calls.lock();
        let later = (Bound::Excluded(after), Bound::Unbounded);
        let page = calls.described.range(later).take(limit);
        page.map(|(number, call)| (*number, call.clone())).collect()
    }

    pub(crate) fn counts(&self) -> MailboxCounts {
        let mut counts = MailboxCounts::default();
        for shard in &self.shards {
            let mailboxes: Vec<_> = shard.lock().values().filter_map(Weak::upgrade).collect();
            for mailbox in mailboxes {
                counts.mailboxes += 1;
                counts.waiting += mailbox.calls.lock().active.saturating_sub(1);
            }
        }
        counts
    }
}

impl QueuedCall {
    /// Work of the host, ahead of the calls that are younger than `age`.
    pub(crate) fn by_age(age: TurnAge) -> Self {
        Self {
            age,
            position: QueuePosition::ByAge,
            ..Self::default()
        }
    }

    /// An operator's action, ahead of everything. Otherwise a replay that waits already could
    /// repeat the requests of a turn that the operator has just interrupted.
    pub(crate) fn of_operator() -> Self {
        Self::by_age(TurnAge::default())
    }

    /// A replay, ahead of all calls: they need the object unlocked.
    pub(crate) fn of_replay() -> Self {
        Self::by_age(TurnAge {
            begun_ms: 0,
            number: 1,
        })
    }
}

impl Mailbox {
    /// The object's commits in flight.
    pub(crate) fn pipeline(&self) -> &CommitPipeline {
        &self.pipeline
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        let mut shard = self.mailboxes.shard(&self.key).lock();
        // The object may have a new mailbox by now.
        if shard.get(&self.key).map(Weak::strong_count) == Some(0) {
            shard.remove(&self.key);
        }
    }
}

impl MailboxTicket {
    /// Waits until it is this call's turn. Returns at once if it has the turn. A call that had its
    /// turn before goes ahead of younger ones.
    ///
    /// # Errors
    /// `yield` if the call must not wait.
    pub(crate) async fn take_turn(&mut self) -> Result<(), Problem> {
        if !self.counted {
            self.mailbox.calls.lock().active += 1;
            self.counted = true;
        }
        if self.permit.is_none() {
            let position = std::mem::replace(&mut self.call.position, QueuePosition::ByAge);
            let queue = self.mailbox.queue.clone();
            let turn = queue.acquire(self.call.age, position, self.call.role);
            let calling_turn = &self.mailbox.pipeline.calling_turn;
            self.permit = Some(calling_turn.wait_behind(self.yields(), turn).await?);
            self.describe_turn();
        }
        Ok(())
    }

    /// Whether it is this call's turn. That is true for at most one ticket of an object.
    pub(crate) fn has_turn(&self) -> bool {
        self.permit.is_some()
    }

    /// Moves the turn to a new ticket, for work that must not end with this call. If that ticket is
    /// dropped instead of [taken back](Self::take_back), the next turn begins.
    pub(crate) fn lend_turn(&mut self) -> Self {
        Self {
            mailbox: self.mailbox.clone(),
            number: 0,
            permit: self.permit.take(),
            counted: false,
            call: QueuedCall::default(),
            needs_two_phases: false,
        }
    }

    /// Takes the turn back from the ticket that [`Self::lend_turn`] has returned.
    pub(crate) fn take_back(&mut self, mut lent: Self) {
        self.permit = lent.permit.take();
    }

    /// Lets listings show whether the call has the turn.
    fn describe_turn(&self) {
        if let Some(description) = &self.call.description {
            let has_turn = self.permit.is_some();
            description.has_turn.store(has_turn, Ordering::Relaxed);
        }
    }

    /// The turn waits for any other one from now on.
    pub(crate) fn never_yield(&mut self) {
        self.call.may_yield = false;
    }

    /// The age of the call's outermost turn, if the call can abort.
    pub(crate) fn yields(&self) -> Option<TurnAge> {
        self.call.may_yield.then_some(self.call.age)
    }

    /// Keeps the turn until a call comes that is at least as old as this one.
    pub(crate) async fn older_call(&self) {
        self.mailbox.queue.older_call(self.call.age).await;
    }

    /// Drives a `run` of this turn. While that waits for its permit, a guest that has a permit may
    /// call the object, and the two would wait for each other. So `client` becomes urgent then.
    pub(crate) async fn run_for<F: Future>(
        &self,
        client: Option<&Arc<ClientCall>>,
        mut run: Pin<&mut F>,
    ) -> F::Output {
        if let Some(client) = client {
            tokio::select! {
                biased;
                output = &mut run => return output,
                () = self.mailbox.queue.call_of_guest() => client.make_urgent(),
            }
        }
        run.await
    }

    /// Lets the next turn begin although this one's result is not known yet.
    pub(crate) fn release_turn(&mut self) {
        if self.permit.is_some() {
            self.mailbox.pipeline.calling_turn.clear(); // before the next turn begins
            self.permit = None;
            self.describe_turn();
        }
        if std::mem::take(&mut self.counted) {
            self.mailbox.calls.lock().active -= 1;
        }
    }

    /// The object's commits in flight.
    pub(crate) fn pipeline(&self) -> &Arc<CommitPipeline> {
        &self.mailbox.pipeline
    }

    /// Keeps the mailbox alive also after this ticket is dropped.
    pub(crate) fn guard(&self) -> Arc<Mailbox> {
        self.mailbox.clone()
    }
}

impl Drop for MailboxTicket {
    fn drop(&mut self) {
        self.release_turn();
        self.mailbox.calls.lock().described.remove(&self.number);
    }
}

/// Describes a call while it has a slot in a mailbox.
#[derive(Debug, Default)]
pub(crate) struct MailboxCall {
    invocation: SharedText,
    /// `None` for a write.
    method: Option<MethodName>,
    caller: String,
    sender: Option<WaitingCaller>,
    arrived_ms: u64,
    has_turn: AtomicBool,
}

impl MailboxCall {
    /// A call of a method that arrives now.
    pub(crate) fn of_method(method: &MethodName, invoke: &Invoke) -> Self {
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
            invocation: invoke.invocation.clone(),
            arrived_ms: now_ms(),
            has_turn: AtomicBool::new(false),
        }
    }

    /// A write of fields that arrives now.
    pub(crate) fn of_write(invocation: &str) -> Self {
        Self {
            invocation: invocation.into(),
            arrived_ms: now_ms(),
            ..Self::default()
        }
    }

    /// The call as it is now, without its position and its object.
    pub(crate) fn listed(&self) -> Work {
        let has_turn = self.has_turn.load(Ordering::Relaxed);
        let state = if has_turn {
            WorkState::Running
        } else {
            WorkState::Pending
        };
        Work {
            id: self.invocation.to_string(),
            kind: WorkKind::Turn as i32,
            invocation: self.invocation.to_string(),
            method: self.method.as_ref().map(ToString::to_string),
            caller: self.caller.clone(),
            sender: self.sender.clone(),
            state: state as i32,
            since_ms: Some(self.arrived_ms),
            ..Work::default()
        }
    }
}

#[cfg(test)]
#[path = "mailboxes_tests.rs"]
mod tests;

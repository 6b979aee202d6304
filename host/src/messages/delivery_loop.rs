//! Delivers the ready messages of the partitions that this host leads, and settles them.
//!
//! | A message is | until | and then |
//! | --- | --- | --- |
//! | ready | [`DeliveryWindow`] gives it a slot, or lets it follow another message of its object | running, or blocked if an unfinished turn has locked its object |
//! | blocked, without a slot | that turn ends | ready |
//! | a task, queued without a slot | its class runs fewer than `tasks_max`, and this host is not handing over the partition | running |
//! | external, queued without a slot | a worker is free for it | running |
//! | running | its run ends | settled; or ready after a pause, if the failure was not its own |
//!
//! A log entry settles a message: it is consumed, forwarded, made a dead letter, or gets a new key
//! for a later attempt.

use std::collections::{BTreeSet, HashMap};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use oprc_odgm::{
    CommitReply, MessageKind, Odgm, OdgmError, Partition, READY_HORIZON, ReadyEntry, ReadyKey,
    ReadyMessage, SettleAction, SettleMessage, Sleeper,
};
use oprc_pool::{KeyedSemaphores, Pool, Reservation};
use oprc_telemetry::failpoint::failpoint;
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, MethodName};
use oprc_wasm::fair_queue::Work;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::yield_now;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::delivery::{
    BlockingTurn, DeliveryOutcome, blocking_turn, deliver, partition_in_other_grid,
    receiver_settings, resolve_receiver, retry_decision,
};
use super::delivery_tasks::DeliveryTasks;
use super::delivery_window::{DeliveryEnd, DeliveryWindow};
use super::external_work::ExternalWork;
use super::lost_runs::{self, ISOLATED_FROM, Isolation, LOST_RUNS_MAX};
use super::purged_receivers::is_for_purged_class;
use crate::durable::registry::UnfinishedTurn;
use crate::executor::TurnExecutor;
use crate::invocations::{InvocationKey, RunningInvocations};
use crate::metrics::AttemptResult;
use crate::problems::{is_transient, still_locked};
use crate::turn::retry_policy::{backoff, settle};

/// Messages of one partition that run at the same time. Half of them can be of one class.
const PARTITION_RUNNING_MAX: usize = 128;
/// Messages of all partitions of this host that run at the same time. Half of them can be of one
/// class.
const HOST_RUNNING_MAX: usize = 512;
/// Messages of this host that follow another message of their object, without a slot. Half of them
/// can be of one class.
const HOST_FOLLOWERS_MAX: usize = 512;
/// Messages of one partition that wait in memory for unfinished turns. Half of them can be of one
/// class. Further ones are postponed, and so wait on the disk.
const PARTITION_BLOCKED_MAX: usize = 1_024;
/// Ready messages that one step of a search reads.
const PAGE_MESSAGES: usize = 128;
/// The longest pause of a message that stays ready. It keeps its delivery slot meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// Delivers messages until `stop` is cancelled, and returns when all deliveries have ended.
pub(crate) async fn run(
    odgm: Arc<Odgm>,
    turns: Arc<TurnExecutor>,
    invocations: Arc<RunningInvocations>,
    stop: CancellationToken,
) {
    let slots = Pool::new(HOST_RUNNING_MAX);
    let followers = Pool::new(HOST_FOLLOWERS_MAX);
    let views = odgm.catalog().watch();
    let tracker = TaskTracker::new();
    let isolation = Arc::new(Isolation::new());
    let tasks = Arc::new(KeyedSemaphores::new(0));
    let work = |partition: Arc<Partition>, term| {
        let (starts, started) = mpsc::unbounded_channel();
        let delivery = DeliveryLoop {
            turns: turns.clone(),
            invocations: invocations.clone(),
            leading_since_ms: partition.now_ms(),
            partition,
            term,
            slots: slots.clone(),
            followers: followers.clone(),
            blocked: Pool::new(PARTITION_BLOCKED_MAX),
            starts,
            views: views.clone(),
            isolation: isolation.clone(),
            tasks: tasks.clone(),
            failures: Mutex::default(),
        };
        Arc::new(delivery).run(DeliveryTasks::new(tracker.clone()), started)
    };
    odgm.while_leading(work, stop).await;
    tracker.close();
    tracker.wait().await;
}

/// Delivers the messages of one partition in one term.
struct DeliveryLoop {
    turns: Arc<TurnExecutor>,
    invocations: Arc<RunningInvocations>,
    partition: Arc<Partition>,
    term: u64,
    slots: Pool,
    followers: Pool,
    /// For the messages that wait for an unfinished turn.
    blocked: Pool,
    /// Tells the loop that a queued delivery no longer waits. Each does so at most once.
    starts: mpsc::UnboundedSender<ReadyKey>,
    /// Says which classes are read-only.
    views: watch::Receiver<Arc<CatalogView>>,
    /// The partition's time at the start of the term.
    leading_since_ms: u64,
    isolation: Arc<Isolation>,
    /// Enforces `tasks_max` on this host.
    tasks: Arc<KeyedSemaphores<TaskLimitKey>>,
    /// How often each message has stayed ready after its delivery. The delivery window limits their
    /// number.
    failures: Mutex<HashMap<ReadyKey, u32>>,
}

/// What shares one `tasks_max`. Each external function has its own, so that one without a worker
/// starves no other. The limit is part of the key, so a deployment that changes it starts a new
/// count.
type TaskLimitKey = (ClassName, Option<MethodName>, usize);

/// How far a delivery has come when it returns to the loop.
enum Progress {
    Delivery(DeliveryEnd),
    Long(ReadyEntry, LongDelivery),
}

/// A delivery that can take long, and so gives up its slot.
enum LongDelivery {
    Blocked(BlockedMessage),
    /// A task, with the limit of its class.
    Task(Arc<Semaphore>),
    /// The same for work that needs a worker.
    External(Box<ExternalWork>, Arc<Semaphore>),
}

/// A message that can only run after an unfinished turn.
struct BlockedMessage {
    turn: Arc<UnfinishedTurn>,
    /// `None` for the turn's own message, which cannot be postponed. The backlog of durable turns
    /// limits their number.
    slot: Option<Reservation>,
}

impl DeliveryLoop {
    async fn run(
        self: Arc<Self>,
        mut deliveries: DeliveryTasks<Progress>,
        mut started: mpsc::UnboundedReceiver<ReadyKey>,
    ) {
        let mut window = DeliveryWindow::new(PARTITION_RUNNING_MAX, self.followers.clone());
        let mut sleeper = Sleeper::default();
        let mut views = self.views.clone();
        loop {
            window.hold_back(read_only_classes(&views.borrow_and_update()));
            let next_ms = self.search(&mut window, &mut deliveries).await.unwrap_or_else(|error| {
                tracing::warn!(partition = self.partition.id().0, %error, "messages cannot be read");
                Some(self.partition.now_ms() + 1_000)
            });
            tokio::select! {
                Some(key) = started.recv() => window.free_place(key),
                Some(progress) = deliveries.join_next() => self.advance(progress, &mut window, &mut deliveries),
                () = self.partition.wait_for_messages() => {}
                Ok(()) = views.changed() => {}
                () = self.wait_until(next_ms, &mut sleeper) => {}
            }
        }
    }

    /// Notes how far a delivery has come, and all others that have returned: the deliveries of one
    /// log entry end together, and share the next search.
    fn advance(
        self: &Arc<Self>,
        first: Progress,
        window: &mut DeliveryWindow,
        deliveries: &mut DeliveryTasks<Progress>,
    ) {
        let mut next = Some(first);
        while let Some(progress) = next {
            match progress {
                Progress::Delivery(end) => window.done(end),
                Progress::Long(entry, delivery) => {
                    match delivery {
                        LongDelivery::Blocked(_) => window.free_place(entry.key),
                        _ => window.queue(&entry),
                    }
                    deliveries.spawn(self.clone().deliver_long(entry, delivery));
                }
            }
            next = deliveries.join_next().now_or_never().flatten();
        }
    }

    /// Starts the deliveries of the messages that may run now. Returns when the next one is due.
    async fn search(
        self: &Arc<Self>,
        window: &mut DeliveryWindow,
        deliveries: &mut DeliveryTasks<Progress>,
    ) -> Result<Option<u64>, OdgmError> {
        for entry in window.take_retries() {
            let follows = window.is_following(entry.key);
            deliveries.spawn(self.clone().deliver_ready(entry, follows));
        }
        // the clock first: what becomes ready after this has no earlier time
        let mut search = window.search(self.partition.messages().clock_ms()?);
        loop {
            let page = self.partition.ready_entries(search.from, PAGE_MESSAGES)?;
            let is_last = page.len() < PAGE_MESSAGES;
            let fill = window.fill(search, page, is_last, self.partition.now_ms());
            for entry in fill.ready {
                let follows = window.is_following(entry.key);
                deliveries.spawn(self.clone().deliver_ready(entry, follows));
            }
            let Some(rest) = fill.search else {
                return Ok(fill.next_ms);
            };
            search = rest;
            yield_now().await; // the messages of a class that has its quota may fill many pages
        }
    }

    /// Waits until the next message is due, but no longer than a search looks ahead.
    async fn wait_until(&self, next_ms: Option<u64>, sleeper: &mut Sleeper) {
        let at_ms = next_ms.unwrap_or(u64::MAX);
        let left = Duration::from_millis(at_ms.saturating_sub(self.partition.now_ms()));
        sleeper.sleep(left.min(READY_HORIZON)).await;
    }

    async fn deliver_ready(self: Arc<Self>, entry: ReadyEntry, follows: bool) -> Progress {
        let queue = self.turns.classes.runtime.fair_queue();
        let flow = queue.flow(&entry.class, Work::Messages);
        let delivered = flow.run(pin!(self.deliver(&entry, follows))).await;
        drop(flow);
        match delivered {
            Ok(Some(delivery)) => Progress::Long(entry, delivery),
            result => self.after_delivery(entry, result.map(drop)).await,
        }
    }

    async fn deliver_long(self: Arc<Self>, entry: ReadyEntry, delivery: LongDelivery) -> Progress {
        // The runs are boxed, so that a delivery needs little memory while it waits.
        let result = match delivery {
            LongDelivery::Blocked(blocked) => return self.wait_for_turn(entry, blocked).await,
            LongDelivery::Task(limit) => {
                let _permit = limit.acquire().await;
                let _running = self.partition.admit_task().await;
                self.starts.send(entry.key).ok();
                Box::pin(self.run_task(entry.key)).await
            }
            LongDelivery::External(work, limit) => {
                let Some(_worker) = work.wait(&self.turns, &self.partition, &limit).await else {
                    return self.end(entry);
                };
                self.starts.send(entry.key).ok();
                if work.is_task() {
                    Box::pin(self.run_task(entry.key)).await
                } else {
                    Box::pin(self.run_external_function(entry.key)).await
                }
            }
        };
        self.after_delivery(entry, result).await
    }

    async fn after_delivery(&self, entry: ReadyEntry, result: Result<(), Problem>) -> Progress {
        if let Err(problem) = result {
            tracing::debug!(partition = self.partition.id().0, %problem, "a message is delivered again later");
        }
        // also without an error: the log rejects the settlement of a message whose own turn has
        // locked its object
        if !self.is_unsettled(entry.key) {
            return self.settled(entry.key);
        }
        self.pause(entry.key).await;
        self.end(entry)
    }

    async fn wait_for_turn(
        self: Arc<Self>,
        entry: ReadyEntry,
        blocked: BlockedMessage,
    ) -> Progress {
        blocked.turn.ended().await;
        // A turn settles its own message, unless the recovery has stopped. The next delivery would
        // then end at once too.
        if blocked.slot.is_none() && self.is_unsettled(entry.key) {
            self.pause(entry.key).await;
        }
        self.end(entry)
    }

    async fn pause(&self, key: ReadyKey) {
        let earlier = *self
            .failures
            .lock()
            .entry(key)
            .and_modify(|failures| *failures += 1)
            .or_default();
        sleep(backoff(earlier).min(PAUSE_MAX)).await;
    }

    /// No search finds the message again, so it counts as settled only if that is certain.
    fn is_unsettled(&self, key: ReadyKey) -> bool {
        self.partition.messages().is_ready(key).unwrap_or(true)
    }

    fn end(&self, entry: ReadyEntry) -> Progress {
        if self.is_unsettled(entry.key) {
            return Progress::Delivery(DeliveryEnd::Unsettled(entry));
        }
        self.settled(entry.key)
    }

    fn settled(&self, key: ReadyKey) -> Progress {
        self.failures.lock().remove(&key);
        Progress::Delivery(DeliveryEnd::Settled(key))
    }

    /// Runs a message and settles it, unless it is a [`LongDelivery`].
    ///
    /// # Errors
    /// A failure that has nothing to do with the message. It stays ready.
    async fn deliver(
        &self,
        entry: &ReadyEntry,
        follows: bool,
    ) -> Result<Option<LongDelivery>, Problem> {
        let _slot = if follows {
            None
        } else {
            Some(self.slots.wait(&entry.class).await)
        };
        // While a group is split, this host still leads it, but must not run the messages of
        // partitions that leave it.
        self.partition.leader_term()?;
        let Some(ready) = self.partition.messages().ready_message(entry.key)? else {
            return Ok(None);
        };
        if let Some(turn) = blocking_turn(&self.turns, &ready.message) {
            let blocked = self.block_or_postpone(&ready, &entry.class, turn).await?;
            return Ok(blocked.map(LongDelivery::Blocked));
        }

        // A message that is only forwarded needs neither a worker nor the code of another grid.
        let runs_here = !partition_in_other_grid(&self.turns, self.partition.id(), &ready.message)
            .is_ok_and(|other| other.is_some());
        let external = ExternalWork::of(&self.turns, &self.partition, &ready)
            .filter(|_| runs_here)
            .map(Box::new);
        if external.is_some() || ready.message.kind() == MessageKind::Task {
            return Ok(Some(self.queued(&ready, &entry.class, external)));
        }
        failpoint("before-turn");
        // The code is loaded first, so that a crash during a long compilation does not count for
        // the message.
        let settled = if runs_here
            && lost_runs::is_suspect(&ready, self.leading_since_ms)
            && resolve_receiver(&self.turns, &ready.message).await.is_ok()
        {
            Box::pin(self.run_suspect(&ready, &entry.class)).await
        } else {
            self.run_and_settle(&ready).await
        };
        self.notify_waiting(&ready);
        settled.map(|()| None)
    }

    /// Runs a message on the worker that is reserved for it. It cannot kill this host, so it is
    /// never a suspect.
    async fn run_external_function(&self, key: ReadyKey) -> Result<(), Problem> {
        let Some(ready) = self.partition.messages().ready_message(key)? else {
            return Ok(());
        };
        let settled = self.run_and_settle(&ready).await;
        self.notify_waiting(&ready);
        settled
    }

    /// Wakes the requests that wait for the outcome of an asynchronous call.
    fn notify_waiting(&self, ready: &ReadyMessage) {
        if let Some(invocation) = &ready.message.async_invocation {
            let key = InvocationKey::of(&ready.message, invocation);
            self.invocations.notify(&key);
        }
    }

    async fn run_turn(&self, ready: &ReadyMessage) -> Result<DeliveryOutcome, Problem> {
        let partition = self.partition.id();
        let outcome = deliver(&self.turns, &self.invocations, partition, ready).await;
        failpoint("after-turn");
        outcome
    }

    async fn run_and_settle(&self, ready: &ReadyMessage) -> Result<(), Problem> {
        let outcome = self.run_turn(ready).await;
        self.settle(ready, outcome).await
    }

    /// Delivers a message that may have killed an earlier leader: see [`lost_runs`].
    async fn run_suspect(&self, ready: &ReadyMessage, class: &ClassName) -> Result<(), Problem> {
        if ready.lost_runs >= LOST_RUNS_MAX {
            // With effects, a retry of all dead letters leaves it out.
            let effects = Some(Box::default());
            let outcome = DeliveryOutcome::Rejected(lost_runs::too_many(), effects);
            return self.settle(ready, Ok(outcome)).await;
        }
        let _isolation = if ready.lost_runs >= ISOLATED_FROM {
            Some(self.isolation.enter(class).await)
        } else {
            None
        };
        let set_count = |count| {
            self.partition
                .settle(self.term, lost_runs::set_count(ready.key, count))
        };
        match set_count(ready.lost_runs + 1).await {
            Ok(CommitReply::Rejected(_)) => return Ok(()),
            // Without space the message runs uncounted, because its delivery may free some.
            Err(problem) if problem.kind() != Code::DiskFull => return Err(problem),
            _ => {}
        }
        let settled = self.run_and_settle(ready).await;
        if self.is_unsettled(ready.key) {
            set_count(0).await?;
        }
        settled
    }

    /// Lets a task wait until its class may run another one, and `external` work until a worker is
    /// free.
    fn queued(
        &self,
        ready: &ReadyMessage,
        class: &ClassName,
        external: Option<Box<ExternalWork>>,
    ) -> LongDelivery {
        let catalog = self.turns.locator.catalog();
        let settings = receiver_settings(&catalog, &ready.message);
        let max = settings.map_or(1, |settings| settings.limits.tasks_max as usize);
        let name = external.as_ref().map(|work| work.function.1.clone());
        let limit = self.tasks.with_permits(&(class.clone(), name, max), max);
        match external {
            Some(work) => LongDelivery::External(work, limit),
            None => LongDelivery::Task(limit),
        }
    }

    /// Runs a task and settles it. Each run is counted first, which numbers the attempt and ends a
    /// crash loop. Unlike other suspects, tasks take too long to be run one at a time.
    async fn run_task(&self, key: ReadyKey) -> Result<(), Problem> {
        let Some(ready) = self.partition.messages().ready_message(key)? else {
            return Ok(());
        };
        if ready.lost_runs >= LOST_RUNS_MAX {
            let outcome = DeliveryOutcome::Rejected(lost_runs::too_many(), None);
            return self.settle(&ready, Ok(outcome)).await;
        }
        // Code that cannot be loaded uses no run.
        if !is_for_purged_class(&self.turns, &ready.message)
            && let Err(problem) = resolve_receiver(&self.turns, &ready.message).await
        {
            return self.settle(&ready, Err(problem)).await;
        }
        let count = lost_runs::set_count(key, ready.lost_runs + 1);
        let CommitReply::Committed(_) = self.partition.settle(self.term, count).await? else {
            return Ok(());
        };

        // A run that fails because of the cluster stays counted. The last one gives its own reason,
        // such as a missing key for secrets, and is not taken for a crash.
        let is_last = ready.lost_runs + 1 == LOST_RUNS_MAX;
        let outcome = match self.run_turn(&ready).await {
            Err(problem) if is_last && is_transient(&problem) => {
                Ok(DeliveryOutcome::Rejected(problem, None))
            }
            outcome => outcome,
        };
        self.settle(&ready, outcome).await
    }

    /// Lets a message wait for the turn that has locked its object. Returns `None` if it was
    /// postponed.
    async fn block_or_postpone(
        &self,
        ready: &ReadyMessage,
        class: &ClassName,
        turn: BlockingTurn,
    ) -> Result<Option<BlockedMessage>, Problem> {
        let turn = match turn {
            BlockingTurn::Own(turn) => return Ok(Some(BlockedMessage { turn, slot: None })),
            BlockingTurn::Other(turn) => turn,
        };
        if let slot @ Some(_) = self.blocked.take(class).ok() {
            return Ok(Some(BlockedMessage { turn, slot }));
        }
        let postponement = SettleMessage {
            retry_at_ms: self.partition.now_ms() + turn.postponement_ms(),
            // Only with a problem does the record of an asynchronous call get the new key, which
            // its cancellation needs.
            problem: ready.message.async_invocation.is_some().then(still_locked),
            ..settle(ready.key, SettleAction::Postpone)
        };
        self.turns.metrics.record_attempt(AttemptResult::Postponed);
        self.partition.settle(self.term, postponement).await?;
        Ok(None)
    }

    /// Settles a message, unless its turn's commit has, or the failure has nothing to do with the
    /// message.
    async fn settle(
        &self,
        ready: &ReadyMessage,
        outcome: Result<DeliveryOutcome, Problem>,
    ) -> Result<(), Problem> {
        let key = ready.key;
        let metrics = &self.turns.metrics;
        let mut to_store = None;
        let settlement = match outcome {
            Ok(DeliveryOutcome::Settled) => {
                metrics.record_attempt(AttemptResult::Done);
                return Ok(());
            }
            Ok(DeliveryOutcome::Ran) => settle(key, SettleAction::Consumed),
            Ok(DeliveryOutcome::Returned(outcome)) => SettleMessage {
                outcome: Some(outcome),
                ..settle(key, SettleAction::Consumed)
            },
            Ok(DeliveryOutcome::Moved(to_partition)) => SettleMessage {
                to_partition,
                ..settle(key, SettleAction::Forward)
            },
            Ok(DeliveryOutcome::Rejected(problem, effects)) => SettleMessage {
                problem: Some(problem),
                effects: effects.map(|effects| *effects),
                ..settle(key, SettleAction::Dead)
            },
            Ok(DeliveryOutcome::Decided(outcome)) => {
                to_store = Some(*outcome);
                settle(key, SettleAction::Consumed)
            }
            Err(problem) => {
                let catalog = self.turns.locator.catalog();
                let decision = retry_decision(&catalog, ready, &problem, self.partition.now_ms());
                // usually the turn has settled it, together with what else it committed for its
                // failure
                if !self.partition.messages().is_ready(key)? {
                    let result = decision.map_or(AttemptResult::Done, |settle| {
                        AttemptResult::from_action(settle.action())
                    });
                    metrics.record_attempt(result);
                    return Ok(());
                }
                let Some(settlement) = decision else {
                    metrics.record_attempt(AttemptResult::Interrupted);
                    return Err(problem);
                };
                settlement
            }
        };
        metrics.record_attempt(AttemptResult::from_action(settlement.action()));
        failpoint("before-settle");
        let settled = match (to_store, &ready.message.async_invocation) {
            (Some(outcome), Some(call)) => {
                let object = &ready.message.object;
                let id = &call.invocation;
                self.partition
                    .settle_invocation(self.term, settlement, call.class, object, id, outcome)
                    .await
            }
            _ => self.partition.settle(self.term, settlement).await.map(drop),
        };
        failpoint("after-settle");
        settled
    }
}

/// The classes whose messages wait, because their objects must not change.
fn read_only_classes(view: &CatalogView) -> BTreeSet<ClassName> {
    let read_only = view
        .suspensions
        .iter()
        .filter(|suspension| suspension.read_only);
    read_only
        .filter_map(|suspension| ClassName::parse(&suspension.class).ok())
        .collect()
}

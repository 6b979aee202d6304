//! What a host knows of its durable turns, in memory: which of them are to be finished, how their
//! replays went, and their effects.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use oprc_odgm::{ObjectLock, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_wasm::journal::{EffectList, stored_effects};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::recovery_queue::RecoveryQueue;
use crate::mailbox::Mailboxes;
use crate::metrics::Metrics;
use crate::turn::object_location::ObjectLocation;

/// What all durable turns of a host have in common.
pub(crate) struct DurableTurns {
    pub(crate) mailboxes: Arc<Mailboxes>,
    /// Follows commits whose callers may be gone.
    pub(crate) tasks: TaskTracker,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) unfinished: UnfinishedTurns,
    pub(crate) queue: RecoveryQueue,
    pub(crate) effects: EffectLists,
    /// A random number that tells the locks of this process from inherited ones.
    pub(crate) process: u64,
}

impl DurableTurns {
    pub(crate) fn new(
        mailboxes: Arc<Mailboxes>,
        tasks: TaskTracker,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            mailboxes,
            tasks,
            metrics,
            unfinished: UnfinishedTurns::default(),
            queue: RecoveryQueue::default(),
            effects: EffectLists::default(),
            process: new_lock_id(),
        }
    }
}

/// A random id. Never 0.
pub(crate) fn new_lock_id() -> u64 {
    (Uuid::new_v4().as_u128() as u64).max(1)
}

/// The problem of a turn whose class cannot lock another object of the partition.
pub(crate) fn too_many_locks(class: &str) -> Problem {
    let detail = format!(
        "too many turns of class {class} or its team wait for others: all classes of a partition share its room for such \
         turns, and one class or team can use up to half of it"
    );
    Problem::not_run(Code::Overloaded, detail).retry_after_ms(1_000)
}

/// An object that a turn has locked, or may have.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LockKey {
    /// Its partition.
    pub(crate) partition: PartitionId,
    /// The number of its class.
    pub(crate) class: ClassId,
    pub(crate) name: ClassName,
    pub(crate) object: ObjectId,
}

impl LockKey {
    pub(crate) fn at(location: &ObjectLocation, name: &ClassName, object: &ObjectId) -> Self {
        Self {
            partition: location.partition.id(),
            class: location.class,
            name: name.clone(),
            object: object.clone(),
        }
    }

    fn id(&self) -> LockedObjectId {
        (self.partition, self.class, self.object.clone())
    }
}

/// The partition, class and object of a [`LockKey`]. They are known without reading the lock's
/// record.
type LockedObjectId = (PartitionId, ClassId, ObjectId);

/// Why a run has not finished its durable turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayCause {
    /// The failure has nothing to do with the turn, and uses no attempt.
    Interrupted,
    /// The run has exceeded `wall_ms`, and uses an attempt.
    Slow,
    /// Each further run would fail alike.
    Stuck,
}

/// What the recovery does with a turn. [`crate::recovery::replays`] shows the transitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RecoveryState {
    #[default]
    Waiting,
    Running,
    /// The turn is stuck, and its class wants an operator to decide.
    Paused,
}

/// A durable turn that is to be finished.
pub(crate) struct UnfinishedTurn {
    pub(crate) key: LockKey,
    pub(crate) reported: Instant,
    /// Notified when another turn waits for it.
    pub(crate) wanted: Notify,
    runs: watch::Sender<Replays>,
    /// Cancelled when the turn is finished, or this host can no longer do so.
    done: CancellationToken,
    effects: Mutex<Option<Arc<EffectList>>>,
}

/// The runs of a durable turn on this host since it was to be finished.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Replays {
    /// The id of the turn's lock. 0 before the first run.
    lock: u64,
    pub(crate) state: RecoveryState,
    /// Runs that did not finish the turn.
    pub(crate) failed: u32,
    /// Runs that exceeded `wall_ms`, since an operator has last retried the turn.
    pub(crate) slow: u32,
    /// Why the last of them did not.
    pub(crate) problem: Option<Problem>,
    /// An operator has asked for another run, so the replays that earlier leaders have lost do not
    /// count.
    pub(crate) is_retried: bool,
    /// An operator has permitted calls whose outcomes the callees no longer store.
    pub(crate) repeats_calls: bool,
}

impl UnfinishedTurn {
    fn new(key: LockKey) -> Self {
        let runs = watch::Sender::new(Replays::default());
        Self {
            key,
            reported: Instant::now(),
            wanted: Notify::new(),
            runs,
            done: CancellationToken::new(),
            effects: Mutex::default(),
        }
    }

    /// The pause of a message that waits for this turn on the disk. It grows with the age of the
    /// turn, from a second to a minute.
    pub(crate) fn postponement_ms(&self) -> u64 {
        self.reported.elapsed().as_secs().clamp(1, 60) * 1_000
    }

    /// Keeps the list of the turn's effects in memory between its runs.
    pub(crate) fn keep_effects(&self, effects: Arc<EffectList>) {
        *self.effects.lock() = Some(effects);
    }

    /// Waits until the turn is finished, or this host no longer leads its partition.
    ///
    /// # Errors
    /// `unavailable` if only an operator can end the turn.
    pub(crate) async fn done(&self) -> Result<(), Problem> {
        let mut runs = self.runs.subscribe();
        let stuck = async {
            let paused = runs.wait_for(|runs| runs.state == RecoveryState::Paused);
            paused.await.ok()?.problem.clone()
        };
        tokio::select! {
            biased;
            () = self.done.cancelled() => Ok(()),
            problem = stuck => Err(self.needs_operator(problem)),
        }
    }

    /// Like [`Self::done`], but also waits for an operator.
    pub(crate) async fn ended(&self) {
        self.done.cancelled().await;
    }

    /// What is known of the turn's runs.
    pub(crate) fn runs(&self) -> Replays {
        self.runs.borrow().clone()
    }

    /// The runs of the turn with this lock. An operator may have released an earlier turn, whose
    /// runs do not count.
    pub(crate) fn runs_of(&self, lock: u64) -> Replays {
        self.runs.send_modify(|runs| {
            if runs.lock != 0 && runs.lock != lock {
                *runs = Replays::default();
            }
            runs.lock = lock;
        });
        self.runs()
    }

    pub(crate) fn begin_run(&self) {
        self.runs
            .send_modify(|runs| runs.state = RecoveryState::Running);
    }

    pub(crate) fn end_run(&self, problem: Problem, cause: ReplayCause) {
        self.runs.send_modify(|runs| {
            runs.state = match cause {
                ReplayCause::Stuck => RecoveryState::Paused,
                ReplayCause::Interrupted | ReplayCause::Slow => RecoveryState::Waiting,
            };
            runs.failed += 1;
            runs.slow += u32::from(cause == ReplayCause::Slow);
            runs.problem = Some(problem);
        });
    }

    /// An operator wants another run.
    fn retry(&self, repeats_calls: bool) {
        self.runs.send_modify(|runs| {
            if runs.state == RecoveryState::Paused {
                runs.state = RecoveryState::Waiting;
            }
            runs.is_retried = true;
            runs.slow = 0;
            runs.repeats_calls |= repeats_calls;
        });
        self.wanted.notify_one();
    }

    fn needs_operator(&self, problem: Option<Problem>) -> Problem {
        let LockKey { name, object, .. } = &self.key;
        let problem = problem.map_or_else(String::new, |problem| format!(" ({problem})"));
        // The command must not contain the id: clients choose it, and operators paste the command
        // into a shell.
        let detail = format!(
            "{name}/{object} is held by an earlier call that cannot be finished{problem}; an operator must retry or \
             release it: see `oprc work ls {name}`"
        );
        // Callers must not try again by themselves.
        Problem::not_run(Code::Unavailable, detail).retry_after_ms(DEADLINE_MS_MAX)
    }
}

/// The durable turns that are to be finished. [`crate::recovery`] works on them.
pub(crate) struct UnfinishedTurns {
    by_object: Mutex<HashMap<LockedObjectId, Arc<UnfinishedTurn>>>,
    queue: mpsc::UnboundedSender<Arc<UnfinishedTurn>>,
    /// Taken by the recovery.
    received: Mutex<Option<mpsc::UnboundedReceiver<Arc<UnfinishedTurn>>>>,
}

impl Default for UnfinishedTurns {
    fn default() -> Self {
        let (queue, received) = mpsc::unbounded_channel();
        Self {
            by_object: Mutex::default(),
            queue,
            received: Mutex::new(Some(received)),
        }
    }
}

impl UnfinishedTurns {
    /// Requests that the turn that has locked an object be finished soon. The queue is as long as
    /// there are locked objects.
    pub(crate) fn finish(&self, key: LockKey) -> Arc<UnfinishedTurn> {
        let id = key.id();
        let mut by_object = self.by_object.lock();
        if let Some(unfinished) = by_object.get(&id) {
            unfinished.wanted.notify_one();
            return unfinished.clone();
        }
        let unfinished = Arc::new(UnfinishedTurn::new(key));
        by_object.insert(id, unfinished.clone());
        drop(by_object);
        if self.queue.send(unfinished.clone()).is_err() {
            self.end(&unfinished); // the host is stopping
        }
        unfinished
    }

    /// Like [`Self::finish`] for a turn that is known. Returns `false`, and does nothing, for
    /// another one.
    pub(crate) fn finish_known(&self, id: &LockedObjectId) -> bool {
        let by_object = self.by_object.lock();
        let known = by_object.get(id);
        known.inspect(|known| known.wanted.notify_one()).is_some()
    }

    /// Runs a turn again now, also if only an operator can end it. See [`Replays::repeats_calls`].
    pub(crate) fn retry(&self, key: LockKey, repeats_calls: bool) {
        self.finish(key).retry(repeats_calls);
    }

    /// The work on a turn. `None` if there was no need for it yet.
    pub(crate) fn get(&self, key: &LockKey) -> Option<Arc<UnfinishedTurn>> {
        self.by_object.lock().get(&key.id()).cloned()
    }

    /// Ends the work on a turn, and lets those continue that wait for it.
    pub(crate) fn end(&self, unfinished: &UnfinishedTurn) {
        self.by_object.lock().remove(&unfinished.key.id());
        unfinished.done.cancel();
    }

    /// The queue of turns to finish. `None` if it was taken before.
    pub(crate) fn take_queue(&self) -> Option<mpsc::UnboundedReceiver<Arc<UnfinishedTurn>>> {
        self.received.lock().take()
    }

    /// Number of turns that are to be finished.
    pub(crate) fn len(&self) -> usize {
        self.by_object.lock().len()
    }
}

/// The lists of effects on this host.
#[derive(Default)]
pub(crate) struct EffectLists(Mutex<HashMap<LockInTerm, Weak<EffectList>>>);

/// The id of a lock, and a term. A list belongs to one term: in another one, another host may have
/// run the turn.
type LockInTerm = (u64, u64);

impl EffectLists {
    /// Adds the list of a lock, unless it has one. Returns the lock's list.
    pub(super) fn add(&self, lock: LockInTerm, list: Arc<EffectList>) -> Arc<EffectList> {
        let mut lists = self.0.lock();
        if let Some(known) = lists.get(&lock).and_then(Weak::upgrade) {
            return known;
        }
        // The map grows only with lists that are in use. The spare capacity keeps these searches
        // rare.
        if lists.len() == lists.capacity() {
            lists.retain(|_, list| list.strong_count() > 0);
            let in_use = lists.len();
            lists.reserve(in_use);
        }
        lists.insert(lock, Arc::downgrade(&list));
        list
    }

    /// The list of a durable turn: that of its runs in this term, otherwise the stored one.
    pub(crate) fn find(
        &self,
        partition: &Partition,
        key: &LockKey,
        lock: &ObjectLock,
    ) -> Arc<EffectList> {
        let list_key = (lock.id, partition.leader_term().unwrap_or_default());
        let known = self.0.lock().get(&list_key).and_then(Weak::upgrade);
        known.unwrap_or_else(|| {
            // A stored list says that it is incomplete, so it may also be empty.
            let inputs = partition
                .turn_inputs(key.class, &key.object, lock)
                .unwrap_or_default();
            self.add(list_key, Arc::new(stored_effects(&inputs)))
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod unfinished_turns_tests {
    use futures::FutureExt as _;

    use oprc_types::error::Execution;

    use super::*;

    fn key() -> LockKey {
        let name = ClassName::parse("C").unwrap();
        LockKey {
            partition: PartitionId(1),
            class: ClassId(2),
            name,
            object: ObjectId::parse("o").unwrap(),
        }
    }

    #[tokio::test]
    async fn turn_is_queued_once_and_ends_for_all_that_wait() {
        let turns = UnfinishedTurns::default();
        let key = key();
        let mut queue = turns.take_queue().unwrap();
        let first = turns.finish(key.clone());
        let second = turns.finish(key);
        assert!(Arc::ptr_eq(&first, &second) && turns.len() == 1);
        assert!(Arc::ptr_eq(&queue.recv().await.unwrap(), &first) && queue.try_recv().is_err());
        assert!(first.done().now_or_never().is_none());
        turns.end(&first);
        second.done().await.unwrap();
        assert_eq!(turns.len(), 0);
    }

    #[tokio::test]
    async fn stuck_turn_rejects_those_that_wait_until_an_operator_retries_it() {
        let turns = UnfinishedTurns::default();
        let unfinished = turns.finish(key());
        unfinished.begin_run();
        unfinished.end_run(
            Problem::new(Code::Unavailable, "x"),
            ReplayCause::Interrupted,
        );
        assert!(
            unfinished.done().now_or_never().is_none(),
            "it runs again by itself"
        );
        unfinished.begin_run();
        let waiting = unfinished.done();
        unfinished.end_run(
            Problem::new(Code::WallLimit, "too slow"),
            ReplayCause::Stuck,
        );
        let problem = waiting.await.unwrap_err();
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::NotRun)
        );
        assert!(
            problem.detail.contains("too slow") && problem.detail.ends_with("see `oprc work ls C`")
        );
        turns.retry(key(), true);
        assert!(unfinished.done().now_or_never().is_none());
        let runs = unfinished.runs();
        assert!(runs.repeats_calls && runs.state == RecoveryState::Waiting && runs.failed == 2);
    }

    #[test]
    fn known_turn_is_woken_without_the_name_of_its_class() {
        let turns = UnfinishedTurns::default();
        assert!(!turns.finish_known(&key().id()));
        let unfinished = turns.finish(key());
        assert!(turns.finish_known(&key().id()));
        assert!(unfinished.wanted.notified().now_or_never().is_some());
        turns.end(&unfinished);
        assert!(!turns.finish_known(&key().id()));
    }

    #[test]
    fn runs_of_an_earlier_turn_do_not_count() {
        let unfinished = UnfinishedTurn::new(key());
        unfinished.retry(true);
        assert!(unfinished.runs_of(1).repeats_calls, "before the first run");
        unfinished.begin_run();
        unfinished.end_run(Problem::new(Code::Unavailable, "x"), ReplayCause::Slow);
        let runs = unfinished.runs_of(1);
        assert_eq!((runs.failed, runs.slow, runs.repeats_calls), (1, 1, true));
        let runs = unfinished.runs_of(2);
        assert_eq!((runs.failed, runs.slow, runs.repeats_calls), (0, 0, false));
    }
}

#[cfg(test)]
mod effect_list_tests {
    use super::*;

    #[test]
    fn lists_are_kept_only_while_they_are_in_use() {
        let effects = EffectLists::default();
        let add = |lock, term| effects.add((lock, term), Arc::default());
        let kept = add(0, 1);
        for lock in 1..1_000 {
            add(lock, 1);
        }
        assert!(effects.0.lock().len() < 10);
        assert!(Arc::ptr_eq(&add(0, 1), &kept) && !Arc::ptr_eq(&add(0, 2), &kept));
    }
}

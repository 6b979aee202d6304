//! What all holds of a host share: their context, their ids, and their errors.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use oprc_odgm::{HeldTurn, Partition};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::DEADLINE_MS_MAX;
use oprc_wasm::journal::{EffectList, stored_effects};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use super::recovery_queue::RecoveryQueue;
use crate::metrics::Metrics;
use crate::turn::commit::PipelinedCommit;
use crate::turn::mailbox::{MailboxGuard, Mailboxes};

/// What all holds of a host have in common.
pub(crate) struct DurableTurns {
    pub(in crate::turn) mailboxes: Arc<Mailboxes>,
    /// Follows commits whose callers may be gone.
    pub(in crate::turn) tasks: TaskTracker,
    pub(in crate::turn) metrics: Arc<Metrics>,
    pub(crate) unfinished: UnfinishedTurns,
    pub(super) queue: RecoveryQueue,
    pub(in crate::turn) effects: HeldEffects,
}

impl DurableTurns {
    pub(in crate::turn) fn new(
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
            effects: HeldEffects::default(),
        }
    }

    /// Adds a change of a hold to the pipeline of its object. No turn may build on it.
    pub(in crate::turn) fn add_to_pipeline(&self, key: &LockKey, term: u64) -> PipelinedCommit {
        let guard = self.mailbox(key);
        let commit = guard.pipeline().push(term, None, Vec::new(), "");
        PipelinedCommit { guard, commit }
    }

    /// The mailbox of a held object.
    pub(in crate::turn) fn mailbox(&self, key: &LockKey) -> MailboxGuard {
        self.mailboxes.guard(key.class, &key.object)
    }
}

/// A random id. Never 0.
pub(in crate::turn) fn new_lock_id() -> u64 {
    (Uuid::new_v4().as_u128() as u64).max(1)
}

/// The problem of a turn whose class cannot hold another object of the partition.
pub(in crate::turn) fn too_many_locks(class: &str) -> Problem {
    let detail = format!(
        "too many turns of class {class} or its team wait for others: all classes of a partition share its room for such \
         turns, and one class or team can use up to half of it"
    );
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(1_000)
}

/// The problem of a hold whose commit takes too long.
pub(super) fn late() -> Problem {
    Problem::new(Code::CallTimeout, "the object could not be held in time")
}

/// The problem of an effect after a change of its hold has failed.
pub(super) fn lost_inputs() -> Problem {
    Problem::new(Code::Unavailable, "the inputs of the turn were not stored")
}

/// An object that a turn holds, or may hold.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LockKey {
    /// The Raft group of its partition.
    pub(crate) group: u64,
    /// The number of its class.
    pub(crate) class: u64,
    pub(crate) name: ClassName,
    pub(crate) object: ObjectId,
}

impl LockKey {
    fn id(&self) -> LockedObjectId {
        LockedObjectId {
            group: self.group,
            class: self.class,
            object: self.object.clone(),
        }
    }
}

/// The part of a [`LockKey`] that is known without reading the turn.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct LockedObjectId {
    pub(super) group: u64,
    pub(super) class: u64,
    pub(super) object: ObjectId,
}

/// A held turn that is to be finished.
pub(crate) struct UnfinishedTurn {
    pub(crate) key: LockKey,
    reported: Instant,
    /// Notified when another turn waits for it.
    pub(super) wanted: Notify,
    runs: watch::Sender<FinishingRuns>,
    /// Cancelled when the turn is finished, or this host can no longer do so.
    done: CancellationToken,
    effects: Mutex<Option<Arc<EffectList>>>,
}

/// The runs of a held turn on this host since it was to be finished.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct FinishingRuns {
    /// The id of the turn's hold. 0 before the first run.
    hold: u64,
    pub(crate) is_running: bool,
    /// Runs that did not finish the turn.
    pub(crate) failed: u32,
    /// Runs that exceeded `wall_ms`, since an operator has last retried the turn.
    pub(super) slow: u32,
    /// Why the last of them did not.
    pub(crate) problem: Option<Problem>,
    /// Each further run would fail alike, and the class wants an operator to decide.
    pub(crate) is_stuck: bool,
    /// An operator has permitted calls whose outcomes the callees no longer store.
    pub(crate) repeats_calls: bool,
}

impl UnfinishedTurn {
    fn new(key: LockKey) -> Self {
        let runs = watch::Sender::new(FinishingRuns::default());
        Self {
            key,
            reported: Instant::now(),
            wanted: Notify::new(),
            runs,
            done: CancellationToken::new(),
            effects: Mutex::default(),
        }
    }

    /// The pause of a message that waits for this turn on the disk. It grows with the age of the turn, from a second to a minute.
    pub(crate) fn postponement_ms(&self) -> u64 {
        self.reported.elapsed().as_secs().clamp(1, 60) * 1_000
    }

    /// Keeps the list of the turn's effects in memory between its runs.
    pub(super) fn keep_effects(&self, effects: Arc<EffectList>) {
        *self.effects.lock() = Some(effects);
    }

    /// Waits until the turn is finished, or this host no longer leads its partition.
    ///
    /// # Errors
    /// `unavailable` if only an operator can end the turn.
    pub(crate) async fn done(&self) -> Result<(), Problem> {
        let mut runs = self.runs.subscribe();
        let stuck = async {
            runs.wait_for(|runs| runs.is_stuck)
                .await
                .ok()
                .and_then(|runs| runs.problem.clone())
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
    pub(crate) fn runs(&self) -> FinishingRuns {
        self.runs.borrow().clone()
    }

    /// The runs of the turn with this hold. An operator may have released an earlier turn, whose runs do not count.
    pub(super) fn runs_of(&self, hold: u64) -> FinishingRuns {
        self.runs.send_modify(|runs| {
            if runs.hold != 0 && runs.hold != hold {
                *runs = FinishingRuns::default();
            }
            runs.hold = hold;
        });
        self.runs()
    }

    pub(super) fn begin_run(&self) {
        self.runs.send_modify(|runs| runs.is_running = true);
    }

    pub(super) fn end_run(&self, problem: Problem, is_stuck: bool) {
        self.runs.send_modify(|runs| {
            runs.is_running = false;
            runs.failed += 1;
            runs.problem = Some(problem);
            runs.is_stuck = is_stuck;
        });
    }

    /// The last run has exceeded `wall_ms`.
    pub(super) fn add_slow_run(&self) {
        self.runs.send_modify(|runs| runs.slow += 1);
    }

    /// An operator wants another run.
    fn retry(&self, repeats_calls: bool) {
        self.runs.send_modify(|runs| {
            runs.is_stuck = false;
            runs.slow = 0;
            runs.repeats_calls |= repeats_calls;
        });
        self.wanted.notify_one();
    }

    fn needs_operator(&self, problem: Option<Problem>) -> Problem {
        let LockKey { name, object, .. } = &self.key;
        let problem = problem.map_or_else(String::new, |problem| format!(" ({problem})"));
        // The command must not contain the id: clients choose it, and operators paste the command into a shell.
        let detail = format!(
            "{name}/{object} is held by an earlier call that cannot be finished{problem}; an operator must retry or \
             release it: see `oprc held ls {name}`"
        );
        // Callers must not try again by themselves.
        let problem = Problem::new(Code::Unavailable, detail).retry_after_ms(DEADLINE_MS_MAX);
        problem.with_execution(Execution::NotRun)
    }
}

/// The held turns that are to be finished. [`super::recovery`] works on them.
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
    /// Requests that the turn that holds an object be finished soon. The queue is as long as there are held objects.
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

    /// Like [`Self::finish`] for a turn that is known. Returns `false`, and does nothing, for another one.
    pub(super) fn finish_known(&self, id: &LockedObjectId) -> bool {
        let by_object = self.by_object.lock();
        let known = by_object.get(id);
        known.inspect(|known| known.wanted.notify_one()).is_some()
    }

    /// Runs a turn again now, also if only an operator can end it. See [`FinishingRuns::repeats_calls`].
    pub(super) fn retry(&self, key: LockKey, repeats_calls: bool) {
        self.finish(key).retry(repeats_calls);
    }

    /// The work on a turn. `None` if there was no need for it yet.
    pub(crate) fn get(&self, key: &LockKey) -> Option<Arc<UnfinishedTurn>> {
        self.by_object.lock().get(&key.id()).cloned()
    }

    /// Ends the work on a turn, and lets those continue that wait for it.
    pub(super) fn end(&self, unfinished: &UnfinishedTurn) {
        self.by_object.lock().remove(&unfinished.key.id());
        unfinished.done.cancel();
    }

    /// The queue of turns to finish. `None` if it was taken before.
    pub(super) fn take_queue(&self) -> Option<mpsc::UnboundedReceiver<Arc<UnfinishedTurn>>> {
        self.received.lock().take()
    }

    /// Number of turns that are to be finished.
    pub(crate) fn len(&self) -> usize {
        self.by_object.lock().len()
    }
}

/// The lists of effects on this host.
#[derive(Default)]
pub(crate) struct HeldEffects(Mutex<HashMap<HoldInTerm, Weak<EffectList>>>);

/// A list belongs to one term: in another one, another host may have run the turn.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct HoldInTerm {
    pub(super) hold: u64,
    pub(super) term: u64,
}

impl HeldEffects {
    /// Adds the list of a hold, unless it has one. Returns the hold's list.
    pub(super) fn add(&self, hold: HoldInTerm, list: Arc<EffectList>) -> Arc<EffectList> {
        let mut lists = self.0.lock();
        if let Some(known) = lists.get(&hold).and_then(Weak::upgrade) {
            return known;
        }
        // The map grows only with lists that are in use. The spare room keeps these searches rare.
        if lists.len() == lists.capacity() {
            lists.retain(|_, list| list.strong_count() > 0);
            let in_use = lists.len();
            lists.reserve(in_use);
        }
        lists.insert(hold, Arc::downgrade(&list));
        list
    }

    /// The list of a held turn: that of its runs in this term, otherwise the stored one.
    pub(super) fn find(
        &self,
        partition: &Partition,
        key: &LockKey,
        held: &HeldTurn,
    ) -> Arc<EffectList> {
        let list_key = HoldInTerm {
            hold: held.id,
            term: partition.leader_term().unwrap_or_default(),
        };
        let known = self.0.lock().get(&list_key).and_then(Weak::upgrade);
        known.unwrap_or_else(|| {
            // A stored list says that it is incomplete, so it may also be empty.
            let inputs = partition
                .turn_inputs(key.class, &key.object, held)
                .unwrap_or_default();
            self.add(list_key, Arc::new(stored_effects(&inputs)))
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod unfinished_turns_tests {
    use futures::FutureExt as _;

    use super::*;

    fn key() -> LockKey {
        let name = ClassName::parse("C").unwrap();
        LockKey {
            group: 1,
            class: 2,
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
        unfinished.end_run(Problem::new(Code::Unavailable, "x"), false);
        assert!(
            unfinished.done().now_or_never().is_none(),
            "it runs again by itself"
        );
        unfinished.begin_run();
        let waiting = unfinished.done();
        unfinished.end_run(Problem::new(Code::WallLimit, "too slow"), true);
        let problem = waiting.await.unwrap_err();
        assert_eq!(
            (problem.kind(), problem.execution()),
            (Code::Unavailable, Execution::NotRun)
        );
        assert!(
            problem.detail.contains("too slow") && problem.detail.ends_with("see `oprc held ls C`")
        );
        turns.retry(key(), true);
        assert!(unfinished.done().now_or_never().is_none());
        let runs = unfinished.runs();
        assert!(runs.repeats_calls && !runs.is_stuck && runs.failed == 2);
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
        unfinished.end_run(Problem::new(Code::Unavailable, "x"), false);
        unfinished.add_slow_run();
        let runs = unfinished.runs_of(1);
        assert_eq!((runs.failed, runs.slow, runs.repeats_calls), (1, 1, true));
        let runs = unfinished.runs_of(2);
        assert_eq!((runs.failed, runs.slow, runs.repeats_calls), (0, 0, false));
    }
}

#[cfg(test)]
mod held_effects_tests {
    use super::*;

    #[test]
    fn lists_are_kept_only_while_they_are_in_use() {
        let effects = HeldEffects::default();
        let add = |hold, term| effects.add(HoldInTerm { hold, term }, Arc::default());
        let kept = add(0, 1);
        for hold in 1..1_000 {
            add(hold, 1);
        }
        assert!(effects.0.lock().len() < 10);
        assert!(Arc::ptr_eq(&add(0, 1), &kept) && !Arc::ptr_eq(&add(0, 2), &kept));
    }
}

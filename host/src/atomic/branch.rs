//! The branches on this host: the objects that transactions have locked in the partitions that it
//! leads, with their buffered changes, and the limits on these. [`super`] describes the states of a
//! branch.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use oprc_odgm::{Commit, MessageClient, Partition, TimerTotals};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, NodeId, ObjectId, PartitionId};
use oprc_types::limits::{
    ATOMIC_ITEMS_MAX, ATOMIC_OBJECTS_MAX, ATOMIC_WRITE_BYTES_MAX, OBJECT_TIMERS_BYTES_MAX,
    OBJECT_TIMERS_MAX,
};
use oprc_types::wire::{Branch, Invoke, Transaction};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use crate::changes::buffered_changes::BufferedChanges;
use crate::commit::proposal::ParticipantTurn;
use crate::commit::triggers::{ReadBudget, TriggeringEvent};
use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::LoadedClass;
use crate::durable::registry::LockKey;
use crate::grid::running_writes::OwnWrite;
use crate::mailbox::MailboxTicket;
use crate::turn::message_clients::add_client;
use crate::turn::request::TurnSource;
use crate::turn::snapshot::TurnSnapshot;

/// A branch ends this much later than its transaction can.
const MARGIN: Duration = Duration::from_secs(1);
/// How long a prepared branch waits for the decision before it asks for it.
const DECISION_WAIT: Duration = Duration::from_secs(1);

/// The branches on this host.
#[derive(Default)]
pub(crate) struct LocalBranches {
    by_key: Mutex<HashMap<BranchKey, Arc<LocalBranch>>>,
    /// Notified when there is a branch to watch.
    pub(super) added: Notify,
}

/// The id of the transaction, and the partition.
type BranchKey = (String, PartitionId);

/// A branch that runs calls.
pub(crate) struct LocalBranch {
    pub(crate) id: u64,
    partition: PartitionId,
    transaction: Transaction,
    state: Mutex<BranchState>,
}

/// The class's number, and the id.
type ObjectKey = (ClassId, ObjectId);

enum BranchState {
    /// `None` for an object on which a call runs.
    Open {
        objects: BTreeMap<ObjectKey, Option<Box<LockedObject>>>,
        until: Instant,
        /// When the coordinator was last known to run the transaction.
        known_open: Instant,
    },
    Prepared {
        objects: Vec<PreparedObject>,
        until: Instant,
    },
    Ended,
}

/// An object whose change is stored, and waits for the decision.
pub(crate) struct PreparedObject {
    /// No other turn begins before the decision.
    pub(crate) ticket: MailboxTicket,
    pub(crate) key: LockKey,
    /// The id of the object lock.
    pub(crate) lock: u64,
    pub(super) change: Commit,
}

impl LocalBranches {
    /// The branch of a transaction in `partition`. Begins it if there is none.
    pub(crate) fn open(
        &self,
        transaction: &Transaction,
        partition: PartitionId,
    ) -> Arc<LocalBranch> {
        let key = (transaction.id.clone(), partition);
        let mut by_key = self.by_key.lock();
        let branch = by_key.entry(key).or_insert_with(|| {
            self.added.notify_one();
            let now = Instant::now();
            let until = now + Duration::from_millis(transaction.left_ms) + MARGIN;
            let state = BranchState::Open {
                objects: BTreeMap::new(),
                until,
                known_open: now,
            };
            LocalBranch::new(transaction.clone(), partition, state)
        });
        branch.clone()
    }

    /// Lets wait-die abort the callers that wait for the objects of these branches, as far as they
    /// are on this host. An object on which a call runs is left to that call.
    pub(crate) fn mark_waiting(&self, transaction: &str, branches: &[Branch]) {
        for branch in branches {
            let key = (transaction.to_owned(), branch.partition);
            let local = self.by_key.lock().get(&key).cloned();
            if let Some(local) = local
                && let BranchState::Open { objects, .. } = &*local.state.lock()
            {
                for locked in objects.values().flatten() {
                    let turn = &locked.ticket.pipeline().calling_turn;
                    turn.set_for_transaction(local.transaction.age);
                }
            }
        }
    }

    /// What a transaction has written to the objects of a class on which no call runs.
    pub(super) fn writes_of(&self, transaction: &str, class: ClassId) -> Vec<OwnWrite> {
        let by_key = self.by_key.lock();
        let branches = by_key.iter().filter(|((id, _), _)| id == transaction);
        let branches: Vec<_> = branches.map(|(_, branch)| branch.clone()).collect();
        drop(by_key);

        let mut writes = Vec::new();
        for branch in branches {
            if let BranchState::Open { objects, .. } = &*branch.state.lock() {
                let all = objects.values().flatten();
                let of_class = all.filter(|locked| locked.snapshot.location.class == class);
                writes.extend(
                    of_class.filter_map(|it| OwnWrite::new(&it.snapshot, &it.changes.fields)),
                );
            }
        }
        writes
    }

    /// Adds the objects of a branch that wait for the decision.
    pub(super) fn add_prepared(
        &self,
        transaction: Transaction,
        partition: PartitionId,
        objects: Vec<PreparedObject>,
    ) {
        let key = (transaction.id.clone(), partition);
        let state = BranchState::Prepared {
            objects,
            until: Instant::now() + DECISION_WAIT,
        };
        let branch = LocalBranch::new(transaction, partition, state);
        self.by_key.lock().insert(key, branch);
        self.added.notify_one();
    }

    /// Removes a branch. Its objects are unlocked unless the caller takes them.
    pub(super) fn remove(
        &self,
        transaction: &str,
        partition: PartitionId,
    ) -> Option<Arc<LocalBranch>> {
        self.by_key
            .lock()
            .remove(&(transaction.to_owned(), partition))
    }

    /// Like [`Self::remove`], but only if the objects of the branch can commit in one entry with
    /// those of `partition`.
    pub(super) fn remove_if_in_group(
        &self,
        transaction: &str,
        partition_id: PartitionId,
        partition: &Partition,
    ) -> Option<Arc<LocalBranch>> {
        let key = (transaction.to_owned(), partition_id);
        match self.by_key.lock().entry(key) {
            Entry::Occupied(branch) if branch.get().can_commit_with(partition) => {
                Some(branch.remove())
            }
            _ => None,
        }
    }

    /// Removes a branch that is not prepared, and unlocks its objects. Returns whether there was
    /// one.
    pub(super) fn roll_back_open(&self, transaction: &str, partition: PartitionId) -> bool {
        let key = (transaction.to_owned(), partition);
        let mut by_key = self.by_key.lock();
        if !by_key.get(&key).is_some_and(|branch| branch.is_open()) {
            return false;
        }
        let branch = by_key.remove(&key);
        drop(by_key);
        // A call may still run and keep the branch, but not its objects.
        branch.is_some_and(|branch| branch.take_prepared().is_empty())
    }

    /// Removes a branch without objects: its first call could not begin.
    pub(crate) fn remove_if_unused(&self, branch: &LocalBranch) {
        if branch.is_unused() {
            self.remove(&branch.transaction.id, branch.partition);
        }
    }

    /// Removes the branches whose time is over, or whose coordinator is gone.
    pub(super) fn remove_overdue(
        &self,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Vec<Arc<LocalBranch>> {
        let now = Instant::now();
        let mut by_key = self.by_key.lock();
        let overdue = |branch: &LocalBranch| branch.is_overdue(now, &is_alive);
        by_key
            .extract_if(|_, branch| overdue(branch))
            .map(|(_, branch)| branch)
            .collect()
    }

    /// The open branches that have existed for a while since this was last called. Their
    /// transactions may have ended without them, if an answer was lost.
    pub(super) fn take_unconfirmed(&self) -> Vec<(Transaction, PartitionId)> {
        let now = Instant::now();
        let by_key = self.by_key.lock();
        let unconfirmed = by_key.values().filter(|branch| branch.is_unconfirmed(now));
        unconfirmed
            .map(|branch| (branch.transaction.clone(), branch.partition))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.lock().is_empty()
    }
}

/// An id of a transaction or a branch. The first is random, so that ids differ between hosts and
/// starts. Counting saves a system call for the others.
pub(super) fn unique_id() -> u128 {
    static FIRST: LazyLock<u128> = LazyLock::new(|| Uuid::new_v4().as_u128());
    static COUNT: AtomicU64 = AtomicU64::new(0);
    FIRST.wrapping_add(COUNT.fetch_add(1, Ordering::Relaxed).into())
}

impl LocalBranch {
    fn new(transaction: Transaction, partition: PartitionId, state: BranchState) -> Arc<Self> {
        Arc::new(Self {
            id: unique_id() as u64,
            partition,
            transaction,
            state: Mutex::new(state),
        })
    }

    /// The branch for other hosts. `node` is this one.
    pub(crate) fn describe(&self, node: NodeId) -> Branch {
        let objects = match &*self.state.lock() {
            BranchState::Open { objects, .. } => objects.len() as u32,
            BranchState::Prepared { objects, .. } => objects.len() as u32,
            BranchState::Ended => 0,
        };
        Branch {
            partition: self.partition,
            id: self.id,
            node: node.0,
            objects,
            items: self.sum(LockedObject::items) as u32,
        }
    }

    /// Size of the changes of all objects on which no call runs.
    pub(crate) fn bytes(&self) -> usize {
        self.sum(LockedObject::bytes)
    }

    fn sum(&self, count: impl Fn(&LockedObject) -> usize) -> usize {
        match &*self.state.lock() {
            BranchState::Open { objects, .. } => {
                objects.values().flatten().map(|locked| count(locked)).sum()
            }
            BranchState::Prepared { .. } | BranchState::Ended => 0,
        }
    }

    /// Begins a call of an object. Returns the object if an earlier call has locked it.
    ///
    /// # Errors
    /// `unavailable` if the branch has ended; `write-limit` if it has too many objects.
    pub(crate) fn begin_call(&self, key: &ObjectKey) -> Result<Option<Box<LockedObject>>, Problem> {
        let mut state = self.state.lock();
        let BranchState::Open { objects, .. } = &mut *state else {
            return Err(lost_branch());
        };
        if let Some(locked) = objects.get_mut(key) {
            return locked.take().map(Some).ok_or_else(lost_branch);
        }
        if objects.len() >= ATOMIC_OBJECTS_MAX {
            return Err(too_many_objects());
        }
        objects.insert(key.clone(), None);
        Ok(None)
    }

    /// Ends a call. `None` for an object that could not be locked.
    pub(crate) fn end_call(&self, key: &ObjectKey, locked: Option<Box<LockedObject>>) {
        let mut state = self.state.lock();
        let BranchState::Open { objects, .. } = &mut *state else {
            return;
        };
        if locked.is_some() {
            objects.insert(key.clone(), locked);
        } else {
            objects.remove(key);
        }
    }

    /// Moves the locked objects to `taken`. No call can begin any longer.
    ///
    /// # Errors
    /// `unavailable` if a call still runs, or the branch has ended.
    pub(super) fn take_objects(&self, taken: &mut Vec<LockedObject>) -> Result<(), Problem> {
        match self.end() {
            BranchState::Open { objects, .. } => {
                for locked in objects.into_values() {
                    taken.push(*locked.ok_or_else(lost_branch)?);
                }
                Ok(())
            }
            BranchState::Prepared { .. } | BranchState::Ended => Err(lost_branch()),
        }
    }

    /// Takes the objects that wait for the decision. Objects without one are unlocked, and their
    /// changes are lost.
    pub(crate) fn take_prepared(&self) -> Vec<PreparedObject> {
        match self.end() {
            BranchState::Prepared { objects, .. } => objects,
            BranchState::Open { .. } | BranchState::Ended => Vec::new(),
        }
    }

    fn end(&self) -> BranchState {
        std::mem::replace(&mut *self.state.lock(), BranchState::Ended)
    }

    /// Checks each object, because the branch's partition may have moved to another group between
    /// two calls.
    fn can_commit_with(&self, partition: &Partition) -> bool {
        let BranchState::Open { objects, .. } = &*self.state.lock() else {
            return false;
        };
        objects.values().all(|locked| {
            locked.as_ref().is_some_and(|locked| {
                partition.can_commit_with(&locked.snapshot.location.partition)
            })
        })
    }

    fn is_open(&self) -> bool {
        matches!(&*self.state.lock(), BranchState::Open { .. })
    }

    fn is_unused(&self) -> bool {
        matches!(&*self.state.lock(), BranchState::Open { objects, .. } if objects.is_empty())
    }

    /// Returns `true` once in each [`DECISION_WAIT`].
    fn is_unconfirmed(&self, now: Instant) -> bool {
        match &mut *self.state.lock() {
            BranchState::Open { known_open, .. } if now >= *known_open + DECISION_WAIT => {
                *known_open = now;
                true
            }
            _ => false,
        }
    }

    fn is_overdue(&self, now: Instant, is_alive: impl Fn(NodeId) -> bool) -> bool {
        match &*self.state.lock() {
            BranchState::Open { until, .. } | BranchState::Prepared { until, .. } => {
                now >= *until || !is_alive(NodeId(self.transaction.node))
            }
            BranchState::Ended => true,
        }
    }
}

/// An object that is locked for a transaction.
pub(crate) struct LockedObject {
    /// No other turn of the object runs while this exists.
    pub(crate) ticket: MailboxTicket,
    /// The code that all calls of the transaction run.
    pub(crate) class: LoadedClass,
    pub(crate) snapshot: Box<TurnSnapshot>,
    pub(crate) changes: BufferedChanges,
    /// Events of the methods that ran, for triggers.
    pub(crate) events: Vec<TriggeringEvent>,
    /// The call that locked the object, without its payload. Operators see it while the object is
    /// prepared.
    pub(crate) call: Box<Invoke>,
    /// The client that the messages of the calls are sent for.
    pub(crate) client: Option<MessageClient>,
}

impl LockedObject {
    /// Size of the changes and events.
    pub(crate) fn bytes(&self) -> usize {
        let events: usize = self.events.iter().map(TriggeringEvent::bytes).sum();
        self.changes.bytes() + events
    }

    /// Number of the changes and events.
    pub(super) fn items(&self) -> usize {
        self.changes.items() + self.events.len()
    }

    /// What the transaction changes of the object. If it `reads_only`, that is nothing. It counts
    /// for the `budget` of its entry.
    ///
    /// # Errors
    /// `write-limit` if triggers would read or send too much, or the entry is too large.
    pub(super) fn into_turn(
        self,
        reads_only: bool,
        budget: &mut EntryBudget,
    ) -> Result<ParticipantTurn, Problem> {
        let class = &self.class.class;
        let snapshot = self.snapshot;
        let write_set = if reads_only {
            WriteSet::unchanged()
        } else {
            let old_values = &mut budget.old_values;
            let builder = WriteSetBuilder::new(class, &snapshot, TurnSource::Caller);
            let mut write_set = builder.of_changes(self.changes, self.events, old_values)?;
            if let Some(client) = &self.client {
                add_client(&mut write_set.messages.sends, client, class, &snapshot);
            }
            budget.take(&snapshot, &write_set)?;
            write_set
        };
        Ok(ParticipantTurn {
            ticket: self.ticket,
            snapshot,
            write_set,
        })
    }
}

/// Limits what an atomic method commits with one log entry. Each object counts before the messages
/// of the next one are built: triggers can turn a small change into megabytes.
#[derive(Default)]
pub(super) struct EntryBudget {
    written: usize,
    /// What replicas read for the indexes of the objects.
    indexed: usize,
    /// Unlike the count after each call, this includes the method's own object and the messages of
    /// triggers.
    items: usize,
    old_values: ReadBudget,
}

impl EntryBudget {
    /// Counts the write set of an object.
    ///
    /// # Errors
    /// `write-limit`
    pub(super) fn take(
        &mut self,
        snapshot: &TurnSnapshot,
        write_set: &WriteSet,
    ) -> Result<(), Problem> {
        let partition = &snapshot.location.partition;
        let index_bytes = partition.index_bytes(write_set.object_write(snapshot))?;

        let bytes = write_set.bytes();
        self.written += bytes;
        self.indexed += index_bytes;
        check_indexed_bytes(self.written, self.indexed)?;
        self.items += write_set.items();
        check_items(self.items)
    }
}

fn check_indexed_bytes(written: usize, indexed: usize) -> Result<(), Problem> {
    check_bytes(written)?;
    if written + indexed <= ATOMIC_WRITE_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {written} bytes in one partition, and the indexes of its objects read {indexed} bytes; \
         {ATOMIC_WRITE_BYTES_MAX} are allowed together"
    );
    Err(Problem::new(Code::WriteLimit, detail)
        .hint("change fewer objects per call, or index smaller fields"))
}

/// Checks the number of bytes that an atomic method changes in one partition.
pub(crate) fn check_bytes(bytes: usize) -> Result<(), Problem> {
    if bytes <= ATOMIC_WRITE_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {bytes} bytes in one partition; {ATOMIC_WRITE_BYTES_MAX} are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("write less per call"))
}

/// Checks how many messages of these objects are not due yet. The log entry of an atomic method may
/// cancel or send all of them.
///
/// # Errors
/// `write-limit`
pub(super) fn check_timers<'a>(
    objects: impl Iterator<Item = &'a TurnSnapshot>,
) -> Result<(), Problem> {
    let mut all = TimerTotals::default();
    for object in objects {
        let TimerTotals { timers, bytes } = object.timer_totals()?;
        all.timers += timers;
        all.bytes += bytes;
    }
    check_totals(all)
}

fn check_totals(all: TimerTotals) -> Result<(), Problem> {
    let TimerTotals { timers, bytes } = all;
    if timers <= OBJECT_TIMERS_MAX && bytes <= OBJECT_TIMERS_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the objects that an atomic method uses in one partition have {timers} messages with {bytes} bytes that are not due yet; \
         {OBJECT_TIMERS_MAX} messages and {OBJECT_TIMERS_BYTES_MAX} bytes are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("use fewer objects per call"))
}

/// The error for changes that a host has lost. The method must run again.
pub(super) fn lost_branch() -> Problem {
    Problem::not_run(
        Code::Unavailable,
        "a host that took part in the transaction has lost its changes",
    )
}

/// The error for a transaction with too many objects.
pub(super) fn too_many_objects() -> Problem {
    let detail = format!("an atomic method called more than {ATOMIC_OBJECTS_MAX} objects");
    Problem::new(Code::WriteLimit, detail).hint("call fewer objects, or send them messages")
}

/// Checks the number of items that an atomic method changes. Replicas need time for each, however
/// small it is.
///
/// # Errors
/// `write-limit`
pub(super) fn check_items(items: usize) -> Result<(), Problem> {
    if items <= ATOMIC_ITEMS_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {items} fields, timers, messages and events; {ATOMIC_ITEMS_MAX} are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("write less per call"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_of_a_transaction_is_limited() {
        assert!(check_bytes(ATOMIC_WRITE_BYTES_MAX).is_ok());
        let problem = check_bytes(ATOMIC_WRITE_BYTES_MAX + 1).map_err(|problem| problem.kind());
        assert_eq!(problem, Err(Code::WriteLimit));
    }

    #[test]
    fn indexed_fields_count_towards_the_size_of_a_transaction() {
        assert!(check_indexed_bytes(1, ATOMIC_WRITE_BYTES_MAX - 1).is_ok());
        let problem =
            check_indexed_bytes(1, ATOMIC_WRITE_BYTES_MAX).map_err(|problem| problem.kind());
        assert_eq!(problem, Err(Code::WriteLimit));
    }

    #[test]
    fn timers_of_a_transaction_are_limited() {
        let check = |timers, bytes| {
            check_totals(TimerTotals { timers, bytes }).map_err(|problem| problem.kind())
        };
        assert_eq!(check(OBJECT_TIMERS_MAX, OBJECT_TIMERS_BYTES_MAX), Ok(()));
        assert_eq!(check(OBJECT_TIMERS_MAX + 1, 0), Err(Code::WriteLimit));
        assert_eq!(check(1, OBJECT_TIMERS_BYTES_MAX + 1), Err(Code::WriteLimit));
    }
}

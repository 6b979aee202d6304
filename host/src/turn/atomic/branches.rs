//! The branches of transactions that this host keeps: the objects that they have locked in partitions which it leads.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use oprc_odgm::{Commit, Partition};
use oprc_types::error::Problem;
use oprc_types::id::{NodeId, ObjectId};
use oprc_types::limits::ATOMIC_OBJECTS_MAX;
use oprc_types::wire::{Branch, Transaction};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::locked_object::LockedObject;
use super::problems::{lost_branch, too_many_objects};
use crate::turn::durable::registry::LockKey;
use crate::turn::mailbox::MailboxTicket;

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

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct BranchKey {
    transaction: String,
    group: u64,
}

/// A branch that runs calls.
pub(crate) struct LocalBranch {
    id: u64,
    group: u64,
    transaction: Transaction,
    state: Mutex<BranchState>,
}

/// The class's number, and the id.
type ObjectKey = (u64, ObjectId);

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
    pub(super) ticket: MailboxTicket,
    pub(super) key: LockKey,
    /// The id of the hold.
    pub(super) hold: u64,
    pub(super) change: Commit,
}

impl LocalBranches {
    /// The branch of a transaction in the partition of `group`. Begins it if there is none.
    pub(super) fn open(&self, transaction: &Transaction, group: u64) -> Arc<LocalBranch> {
        let key = BranchKey {
            transaction: transaction.id.clone(),
            group,
        };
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
            Arc::new(LocalBranch {
                id: new_id(),
                group,
                transaction: transaction.clone(),
                state: Mutex::new(state),
            })
        });
        branch.clone()
    }

    /// Adds the objects of a branch that wait for the decision.
    pub(super) fn add_prepared(
        &self,
        transaction: Transaction,
        group: u64,
        objects: Vec<PreparedObject>,
    ) {
        let key = BranchKey {
            transaction: transaction.id.clone(),
            group,
        };
        let state = BranchState::Prepared {
            objects,
            until: Instant::now() + DECISION_WAIT,
        };
        let branch = LocalBranch {
            id: new_id(),
            group,
            transaction,
            state: Mutex::new(state),
        };
        self.by_key.lock().insert(key, Arc::new(branch));
        self.added.notify_one();
    }

    /// Removes a branch. Its objects are unlocked unless the caller takes them.
    pub(super) fn remove(&self, transaction: &str, group: u64) -> Option<Arc<LocalBranch>> {
        self.by_key.lock().remove(&BranchKey {
            transaction: transaction.to_owned(),
            group,
        })
    }

    /// Like [`Self::remove`], but only if the objects of the branch can commit in one entry with those of `partition`.
    pub(super) fn remove_if_in_log(
        &self,
        transaction: &str,
        group: u64,
        partition: &Partition,
    ) -> Option<Arc<LocalBranch>> {
        let key = BranchKey {
            transaction: transaction.to_owned(),
            group,
        };
        match self.by_key.lock().entry(key) {
            Entry::Occupied(branch) if branch.get().can_commit_with(partition) => {
                Some(branch.remove())
            }
            _ => None,
        }
    }

    /// Removes a branch that is not prepared, and unlocks its objects. Returns whether there was one.
    pub(super) fn roll_back_open(&self, transaction: &str, group: u64) -> bool {
        let key = BranchKey {
            transaction: transaction.to_owned(),
            group,
        };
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
    pub(super) fn remove_if_unused(&self, branch: &LocalBranch) {
        if branch.is_unused() {
            self.remove(&branch.transaction.id, branch.group);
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

    /// The open branches that have existed for a while since this was last called. Their transactions may have ended
    /// without them, if an answer was lost.
    pub(super) fn take_unconfirmed(&self) -> Vec<(Transaction, u64)> {
        let now = Instant::now();
        let by_key = self.by_key.lock();
        let unconfirmed = by_key.values().filter(|branch| branch.is_unconfirmed(now));
        unconfirmed
            .map(|branch| (branch.transaction.clone(), branch.group))
            .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.lock().is_empty()
    }
}

impl LocalBranch {
    /// The branch for other hosts. `node` is this one.
    pub(super) fn describe(&self, node: NodeId) -> Branch {
        let objects = match &*self.state.lock() {
            BranchState::Open { objects, .. } => objects.len() as u32,
            BranchState::Prepared { objects, .. } => objects.len() as u32,
            BranchState::Ended => 0,
        };
        Branch {
            group: self.group,
            id: self.id,
            node: node.0,
            objects,
            items: self.sum(LockedObject::items) as u32,
        }
    }

    /// Size of the changes of all objects on which no call runs.
    pub(super) fn bytes(&self) -> usize {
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

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// Begins a call of an object. Returns the object if an earlier call has locked it.
    ///
    /// # Errors
    /// `unavailable` if the branch has ended; `write-limit` if it has too many objects.
    pub(super) fn begin_call(&self, key: &ObjectKey) -> Result<Option<Box<LockedObject>>, Problem> {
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
    pub(super) fn end_call(&self, key: &ObjectKey, locked: Option<Box<LockedObject>>) {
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

    /// Takes the locked objects. No call can begin any longer.
    ///
    /// # Errors
    /// `unavailable` if a call still runs, or the branch has ended.
    pub(super) fn take_objects(&self) -> Result<Vec<LockedObject>, Problem> {
        match self.end() {
            BranchState::Open { objects, .. } => {
                let objects = objects.into_values();
                objects
                    .map(|locked| locked.map(|locked| *locked).ok_or_else(lost_branch))
                    .collect()
            }
            BranchState::Prepared { .. } | BranchState::Ended => Err(lost_branch()),
        }
    }

    /// Takes the objects that wait for the decision. Objects without one are unlocked, and their changes are lost.
    pub(super) fn take_prepared(&self) -> Vec<PreparedObject> {
        match self.end() {
            BranchState::Prepared { objects, .. } => objects,
            BranchState::Open { .. } | BranchState::Ended => Vec::new(),
        }
    }

    fn end(&self) -> BranchState {
        std::mem::replace(&mut *self.state.lock(), BranchState::Ended)
    }

    /// Checks each object, because the branch's partition may have moved to another log between two calls.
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

/// The first id is random, so that ids differ between hosts and starts. Counting spares the others a system call.
fn new_id() -> u64 {
    static NEXT: LazyLock<AtomicU64> =
        LazyLock::new(|| AtomicU64::new(Uuid::new_v4().as_u64_pair().0));
    NEXT.fetch_add(1, Ordering::Relaxed)
}

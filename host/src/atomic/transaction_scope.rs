//! The state of transactions in memory: that of the host, and that of each run, with the branches
//! that its calls have used.

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, NodeId, ObjectId, PartitionId};
use oprc_types::limits::ATOMIC_OBJECTS_MAX;
use oprc_types::wire::{
    Branch, CalledInTransaction, FinishBranch, InTransaction, Invoke, ReadSession, Transaction,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::branch::{LocalBranches, check_items, lost_branch, too_many_objects};
use crate::durable::registry::DurableTurns;
use crate::grid::object_client::ObjectClient;
use crate::grid::sessions::{LazySession, RunSession, SessionKind};
use crate::mailbox::wait_die::CallingTurn;
use crate::turn::object_location::ObjectLocator;

/// The timeout of a rollback on another host. A branch that misses it asks for the decision itself.
const REQUEST_MAX: Duration = Duration::from_secs(2);

/// A run of the atomic method itself, or of a call that it made.
pub(crate) struct TransactionScope {
    pub(crate) transaction: Transaction,
    used: Mutex<UsedBranches>,
    pub(crate) host: Arc<Transactions>,
    /// `None` for a call.
    method: Option<AtomicMethod>,
    session: LazySession,
}

/// The branches that the calls of a run have used.
#[derive(Debug, Default)]
struct UsedBranches {
    by_partition: BTreeMap<PartitionId, Branch>,
    has_written: bool,
    must_roll_back: bool,
    /// A call has left, and its branches are not known. A run makes one call at a time.
    awaits_answer: bool,
}

impl UsedBranches {
    fn add(&mut self, branches: &[Branch]) -> Result<(), Problem> {
        for branch in branches {
            let known = self.by_partition.entry(branch.partition).or_insert(*branch);
            if known.id != branch.id {
                return Err(lost_branch());
            }
            known.objects = known.objects.max(branch.objects);
            known.items = known.items.max(branch.items);
        }
        let objects: usize = self
            .by_partition
            .values()
            .map(|branch| branch.objects as usize)
            .sum();
        if objects > ATOMIC_OBJECTS_MAX {
            return Err(too_many_objects());
        }
        let all = self.by_partition.values();
        check_items(all.map(|branch| branch.items as usize).sum())
    }
}

/// The atomic method's own run.
pub(super) struct AtomicMethod {
    pub(super) class: ClassId,
    pub(super) object: ObjectId,
    /// Set by its first call.
    pub(super) registration: OnceLock<Arc<RunningTransaction>>,
}

impl TransactionScope {
    /// To be called before each call of the run leaves.
    pub(crate) fn before_call(&self) {
        let Some(method) = &self.method else {
            return;
        };
        let Transaction {
            id, coordinator, ..
        } = &self.transaction;
        method
            .registration
            .get_or_init(|| self.host.running.begin(id, *coordinator));
    }

    /// Drives the `run` of this scope. `own` is the turn of its object, if it is a called method.
    ///
    /// A transaction that does not wait cannot be part of a deadlock, and most end within one poll.
    /// So only when the run waits, wait-die begins to abort the callers that wait for its objects.
    /// The runs that have called it wait then too, and do the same.
    pub(crate) async fn run<F: Future>(
        &self,
        own: Option<&CallingTurn>,
        mut run: Pin<&mut F>,
    ) -> F::Output {
        poll_fn(|cx| {
            let polled = run.as_mut().poll(cx);
            if polled.is_pending() {
                self.mark_waiting(own);
            }
            polled
        })
        .await
    }

    fn mark_waiting(&self, own: Option<&CallingTurn>) {
        let age = self.transaction.age;
        if let Some(turn) = own {
            turn.set_for_transaction(age);
        }
        // Until its first call, an atomic method is like any other turn.
        if let Some(method) = &self.method
            && method.registration.get().is_some()
        {
            let mailboxes = &self.host.durable.mailboxes;
            let mailbox = mailboxes.guard(method.class, &method.object);
            mailbox.pipeline().calling_turn.set_for_transaction(age);
        }
        self.host
            .branches
            .mark_waiting(&self.transaction.id, &self.branches());
    }

    /// Keeps the transaction running until the result of its commit is certain.
    pub(super) fn registration(&self) -> Option<Arc<RunningTransaction>> {
        self.method.as_ref()?.registration.get().cloned()
    }

    /// Notes that a call leaves. The transaction cannot commit until [`Self::add_call`] or
    /// [`Self::add_refused_call`].
    ///
    /// A call without an answer may have changed objects in branches that the transaction commits.
    /// This is recorded here, and not derived from the run's error, because the guest may end with
    /// another error.
    pub(crate) fn await_answer(&self) {
        let mut used = self.used.lock();
        used.must_roll_back |= used.awaits_answer;
        used.awaits_answer = true;
    }

    /// Notes that the call has not run.
    pub(crate) fn add_refused_call(&self) {
        self.used.lock().awaits_answer = false;
    }

    /// Adds the branches of a call that has ended.
    ///
    /// # Errors
    /// What ends the run: a host has lost the changes of earlier calls, or the transaction has too
    /// many objects or changes.
    pub(crate) fn add_call(&self, called: &CalledInTransaction) -> Result<(), Problem> {
        if !called.reads.is_empty()
            && let Some(opened) = self
                .session
                .open_known(&self.host.objects, &self.transaction.id)
        {
            opened.session.add(&called.reads);
        }
        let mut used = self.used.lock();
        used.awaits_answer = false;
        used.has_written |= called.has_written;
        used.must_roll_back |= called.must_roll_back;
        let added = used.add(&called.branches);
        used.must_roll_back |= added.is_err();
        added
    }

    /// Returns the session of the transaction's reads, and begins it if necessary.
    pub(crate) fn open_session(&self) -> Option<&Arc<RunSession>> {
        self.session.open(&self.host.objects, &self.transaction.id)
    }

    /// The session of the transaction's reads, if this run or its calls have made any.
    pub(crate) fn session(&self) -> Option<&Arc<RunSession>> {
        self.session.opened()
    }

    /// Whether a call has changed something.
    pub(crate) fn has_written(&self) -> bool {
        self.used.lock().has_written
    }

    /// Whether the transaction cannot commit any longer.
    pub(crate) fn must_roll_back(&self) -> bool {
        let used = self.used.lock();
        used.must_roll_back || used.awaits_answer
    }

    /// Whether calls have locked objects.
    pub(crate) fn has_branches(&self) -> bool {
        !self.used.lock().by_partition.is_empty()
    }

    pub(super) fn branches(&self) -> Vec<Branch> {
        self.used.lock().by_partition.values().copied().collect()
    }

    /// Hands the branches over to the caller, who must end them.
    pub(crate) fn take_branches(&self) -> Vec<Branch> {
        std::mem::take(&mut self.used.lock().by_partition)
            .into_values()
            .collect()
    }

    /// Unlocks everything that the transaction has called, and drops its changes.
    pub(crate) fn roll_back(&self) {
        let branches = self.take_branches();
        self.host.roll_back(&self.transaction, branches);
    }
}

impl Drop for TransactionScope {
    /// Rolls back the branches of a run that was dropped: no other part of the host knows them.
    fn drop(&mut self) {
        self.roll_back();
    }
}

/// Runs the calls of transactions on this host, without a request.
///
/// Such calls are recursive: the executor runs a guest, whose call enters the executor again. All
/// other nested calls take that way through the mesh.
pub(crate) trait Participant: Send + Sync {
    /// See [`crate::executor::participant::call`].
    fn call<'a>(
        &'a self,
        transaction: Transaction,
        invoke: &'a Invoke,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<CalledInTransaction, Problem>>;
}

/// The transactions that this host coordinates or takes part in.
pub(crate) struct Transactions {
    /// This host.
    pub(crate) node: NodeId,
    /// Set when the host starts. It is weak because it owns this value.
    pub(crate) participant: OnceLock<Weak<dyn Participant>>,
    pub(crate) branches: LocalBranches,
    pub(super) running: Arc<RunningTransactions>,
    pub(super) locator: ObjectLocator,
    pub(super) objects: Arc<ObjectClient>,
    pub(super) durable: Arc<DurableTurns>,
}

impl Transactions {
    pub(crate) fn new(
        node: NodeId,
        locator: ObjectLocator,
        objects: Arc<ObjectClient>,
        durable: Arc<DurableTurns>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            participant: OnceLock::new(),
            branches: LocalBranches::default(),
            running: Arc::default(),
            locator,
            objects,
            durable,
        })
    }

    /// The scope of a call within the transaction of an atomic method.
    pub(crate) fn join(self: &Arc<Self>, transaction: Transaction) -> Arc<TransactionScope> {
        self.scope(transaction, None)
    }

    /// The scope of a run of the atomic `method`, or with `None` of a call within its transaction.
    pub(super) fn scope(
        self: &Arc<Self>,
        transaction: Transaction,
        method: Option<AtomicMethod>,
    ) -> Arc<TransactionScope> {
        let request = ReadSession {
            age: transaction.age,
            left_ms: transaction.left_ms,
            reserve_ms: transaction.reserve_ms,
            ..ReadSession::default()
        };
        Arc::new(TransactionScope {
            session: LazySession::planned(SessionKind::Transaction, request, method.is_none()),
            transaction,
            used: Mutex::default(),
            host: self.clone(),
            method,
        })
    }

    /// Rolls back the branches of a transaction. Returns before other hosts have done so.
    pub(super) fn roll_back(&self, transaction: &Transaction, branches: Vec<Branch>) {
        for Branch {
            partition, node, ..
        } in branches
        {
            if node == self.node.0 && self.branches.roll_back_open(&transaction.id, partition) {
                continue;
            }
            let finish = FinishBranch {
                partition,
                is_committed: false,
            };
            let op = step_op(transaction, finish);
            let objects = self.objects.clone();
            self.durable.tasks.spawn(async move {
                let until = Instant::now() + REQUEST_MAX;
                let _ = objects.mesh.request(NodeId(node), op, until).await; // see `REQUEST_MAX`
            });
        }
    }
}

/// The operation that asks a host for a step of a transaction.
pub(crate) fn step_op<S>(transaction: &Transaction, step: S) -> InTransaction<S> {
    InTransaction {
        transaction: transaction.clone(),
        step,
    }
}

/// The ids of the transactions whose atomic methods run on this host, each with its coordinator.
/// While one is listed, it may still commit.
#[derive(Default)]
pub(crate) struct RunningTransactions(Mutex<HashMap<String, PartitionId>>);

/// Keeps a transaction in the list until it is dropped.
pub(crate) struct RunningTransaction {
    all: Arc<RunningTransactions>,
    id: String,
}

impl RunningTransactions {
    /// Adds a transaction. To be called before anything of it leaves the host.
    pub(super) fn begin(
        self: &Arc<Self>,
        id: &str,
        coordinator: PartitionId,
    ) -> Arc<RunningTransaction> {
        self.0.lock().insert(id.to_owned(), coordinator);
        Arc::new(RunningTransaction {
            all: self.clone(),
            id: id.to_owned(),
        })
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.lock().contains_key(id)
    }

    pub(super) fn has_coordinator(&self, partition: PartitionId) -> bool {
        self.0.lock().values().any(|other| *other == partition)
    }
}

impl Drop for RunningTransaction {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::error::Code;
    use oprc_types::limits::ATOMIC_ITEMS_MAX;

    use super::*;

    fn branch(partition: PartitionId, id: u64, objects: u32) -> [Branch; 1] {
        [Branch {
            partition,
            id,
            objects,
            ..Branch::default()
        }]
    }

    #[test]
    fn lost_branch_ends_the_transaction() {
        let mut used = UsedBranches::default();
        used.add(&branch(PartitionId(1), 7, 1)).unwrap();
        used.add(&branch(PartitionId(2), 8, 1)).unwrap();
        used.add(&branch(PartitionId(1), 7, 2)).unwrap();
        assert_eq!(
            used.by_partition
                .values()
                .map(|branch| branch.objects)
                .collect::<Vec<_>>(),
            [2, 1]
        );
        assert_eq!(
            used.add(&branch(PartitionId(1), 9, 1)).unwrap_err().kind(),
            Code::Unavailable
        );
    }

    #[test]
    fn items_are_limited_over_all_partitions() {
        let mut used = UsedBranches::default();
        let mut add = |partition, items| {
            let added = used.add(&[Branch {
                partition,
                items,
                ..Branch::default()
            }]);
            added.map_err(|problem| problem.kind())
        };
        assert_eq!(add(PartitionId(1), ATOMIC_ITEMS_MAX as u32 - 1), Ok(()));
        assert_eq!(add(PartitionId(2), 1), Ok(()));
        assert_eq!(add(PartitionId(2), 2), Err(Code::WriteLimit));
    }

    #[test]
    fn number_of_objects_is_limited_over_all_partitions() {
        let mut used = UsedBranches::default();
        used.add(&branch(PartitionId(1), 7, ATOMIC_OBJECTS_MAX as u32 - 1))
            .unwrap();
        used.add(&branch(PartitionId(2), 8, 1)).unwrap();
        assert_eq!(
            used.add(&branch(PartitionId(2), 8, 2)).unwrap_err().kind(),
            Code::WriteLimit
        );
    }

    #[test]
    fn transaction_runs_until_its_last_guard_is_dropped() {
        let all = Arc::<RunningTransactions>::default();
        let method = all.begin("t", PartitionId(1));
        let commit = method.clone();
        drop(method);
        assert!(all.contains("t"));
        assert!(all.has_coordinator(PartitionId(1)) && !all.has_coordinator(PartitionId(2)));
        drop(commit);
        assert!(!all.contains("t"));
    }
}

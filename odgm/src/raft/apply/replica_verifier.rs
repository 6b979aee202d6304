//! This replica's part in the verification of its group (see
//! [`crate::recovery::replica_verification`]).
//!
//! When an entry begins a verification, the replica computes the checksum of its state after this
//! entry. When another entry records the result, the replica compares its checksum with the right
//! one. If they differ, it is quarantined.
//!
//! **Why a quarantined replica loses no acknowledged write.** Only its state is wrong. Its log and
//! its vote are what the others rely on, and it keeps both: it appends entries, acknowledges them
//! and votes as before. But it serves no requests, and learns of no further commit
//! (`request_handler.rs`), so it applies nothing to the wrong state. A snapshot of the leader then
//! replaces the state by Raft's own rules, and the entries after it are applied from the replica's
//! log. The log before the snapshot is deleted, because a damaged entry may be the cause.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::wire::{ChecksumRead, Verification};
use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::state_checksum;
use super::verification_state::{begin_quarantine, is_independent};
use crate::storage::ReplicaState;
use crate::storage::key_layout::KeySpace;

/// Computes and compares the checksums of one replica.
pub(crate) struct ReplicaVerifier {
    state: Arc<ReplicaState>,
    latest: Mutex<Option<OwnChecksum>>,
    /// See [`Self::demand`]; 0 if there was no demand.
    demanded: AtomicU64,
    tasks: TaskTracker,
    stop: CancellationToken,
}

/// A verification that an entry has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BegunVerification {
    /// The index of the entry.
    pub(crate) index: u64,
    /// See [`Verification::trusted`].
    pub(crate) trusted: Option<u64>,
}

/// The checksum of this replica's state after one entry.
struct OwnChecksum {
    begun: BegunVerification,
    /// The generation that the state belongs to.
    space: KeySpace,
    checksum: ChecksumRead,
    /// The checksum of the right state, when it is known.
    right: Option<u64>,
    /// The result of the verification is recorded.
    is_ended: bool,
    /// Cancels the computation if another verification begins.
    _computation: DropGuard,
}

impl ReplicaVerifier {
    pub(crate) fn new(state: &Arc<ReplicaState>) -> Arc<Self> {
        Arc::new(Self {
            state: state.clone(),
            latest: Mutex::default(),
            demanded: AtomicU64::new(0),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
        })
    }

    /// Begins to compute the checksum of the state as it is now, after the entry that began a
    /// verification.
    pub(crate) fn begin(self: &Arc<Self>, begun: BegunVerification) {
        let view = self.state.view();
        let computation = self.stop.child_token();
        *self.latest.lock() = Some(OwnChecksum {
            begun,
            space: view.space,
            checksum: pending(None),
            right: None,
            is_ended: false,
            _computation: computation.clone().drop_guard(),
        });

        let verifier = self.clone();
        self.tasks.spawn(async move {
            // If the database cannot be read, there will be no checksum either.
            let is_independent = is_independent(&view).unwrap_or(false);
            let checksum = state_checksum::compute(view, computation).await;
            if let Err(error) = &checksum {
                tracing::error!(%error, "cannot compute the checksum of a replica");
            }
            verifier.update(begun.index, |own| {
                own.checksum.checksum = checksum.ok().flatten();
                own.checksum.is_independent = is_independent;
                own.checksum.is_pending = false;
            });
        });
    }

    /// Records the result of a verification.
    pub(crate) fn end(&self, result: &Verification) {
        self.update(result.index, |own| {
            own.right = result.right_checksum();
            own.is_ended = true;
        });
    }

    /// Adds to what is known of the verification after the entry `index`, unless another one has
    /// begun. Quarantines the replica as soon as its own checksum and the right one are known and
    /// differ. Either can be known first.
    fn update(&self, index: u64, change: impl FnOnce(&mut OwnChecksum)) {
        let mut latest = self.latest.lock();
        let Some(own) = latest.as_mut().filter(|own| own.begun.index == index) else {
            return;
        };
        change(own);

        let both = own.checksum.checksum.zip(own.right);
        let differs = both.is_some_and(|(own, right)| own != right);
        // A failed write has poisoned the host.
        if differs && begin_quarantine(&self.state, own.space, index).unwrap_or(false) {
            tracing::error!(
                group = own.space.group().0,
                index,
                "the state of this replica differs from that of most others: it serves no requests until it is rebuilt"
            );
            let db = self.state.db().clone();
            let flush = move || db.flush_through(db.sequence());
            self.tasks.spawn(oprc_system::spawn_blocking(flush));
        }
    }

    /// The checksum of this replica's state after the entry `index`. `applied` is the last applied
    /// entry.
    pub(crate) fn checksum_after(&self, index: u64, applied: u64) -> ChecksumRead {
        match &*self.latest.lock() {
            Some(own) if own.begun.index == index => own.checksum,
            // A quarantined replica applies no further entry.
            _ if applied < index && self.state.quarantined_at().is_none() => pending(Some(applied)),
            _ => ChecksumRead::default(),
        }
    }

    /// The latest verification, if its result is not recorded yet.
    pub(crate) fn unfinished(&self) -> Option<BegunVerification> {
        self.latest
            .lock()
            .as_ref()
            .filter(|own| !own.is_ended)
            .map(|own| own.begun)
    }

    /// The index of the entry that began the latest verification.
    pub(crate) fn latest(&self) -> Option<u64> {
        self.latest.lock().as_ref().map(|own| own.begun.index)
    }

    /// Demands a verification that begins after the entry `last`, which is the last one in the log.
    /// Returns the least index of the entry that begins it. A demand that still waits is not
    /// replaced: repeated ones delay nothing.
    pub(crate) fn demand(&self, last: u64) -> u64 {
        if !self.is_demanded() {
            self.demanded
                .store(last.max(self.latest().unwrap_or(0)) + 1, Ordering::Release);
        }
        self.demanded.load(Ordering::Acquire)
    }

    /// Whether no verification has begun since it was demanded.
    pub(crate) fn is_demanded(&self) -> bool {
        self.demanded.load(Ordering::Acquire) > self.latest().unwrap_or(0)
    }

    /// Runs a task until the group stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks
            .spawn(self.stop.clone().run_until_cancelled_owned(task));
    }

    /// Cancels all computations and tasks, and waits for their end.
    pub(crate) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// A checksum that is yet to come: it is being computed, or the replica has only applied the
/// entries up to `applied_index`.
pub(crate) fn pending(applied_index: Option<u64>) -> ChecksumRead {
    ChecksumRead {
        is_pending: true,
        applied_index,
        ..ChecksumRead::default()
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::id::PartitionId;

    use super::*;
    use crate::testing::TestDataDir;

    #[tokio::test]
    async fn demand_waits_for_the_next_verification_and_repeated_demands_change_nothing() {
        let dir = TestDataDir::new();
        let verifier = ReplicaVerifier::new(&dir.state(PartitionId(1)));
        let begin = |index| {
            verifier.begin(BegunVerification {
                index,
                trusted: None,
            });
        };
        assert!(!verifier.is_demanded());
        begin(5);
        assert_eq!(
            verifier.demand(7),
            8,
            "the unfinished one is too old, and continues"
        );
        assert_eq!(verifier.demand(9), 8);
        assert!(verifier.is_demanded());
        begin(10);
        assert!(!verifier.is_demanded());
        assert_eq!(
            verifier.demand(9),
            11,
            "the last index may be read before the log grows"
        );
        verifier.stop().await;
    }
}

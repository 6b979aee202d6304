//! A consistent view of the state database that keeps the database open.

use std::sync::Arc;

use self_cell::self_cell;

use super::object_cache::Moment;
use super::scan::ScanSource;
use super::state_db::StateDb;

pub(crate) struct Borrowed<'db> {
    /// A moment before the snapshot was taken.
    moment: Moment,
    snapshot: rocksdb::Snapshot<'db>,
}

self_cell!(
    /// The database cannot delete old versions that the snapshot sees, so it should be short-lived.
    pub(crate) struct DatabaseSnapshot {
        owner: Arc<StateDb>,
        #[covariant]
        dependent: Borrowed,
    }
);

impl DatabaseSnapshot {
    /// The state database as it is now.
    pub(crate) fn take(state: &Arc<StateDb>) -> Self {
        let moment = Moment::now();
        Self::new(state.clone(), |state| Borrowed {
            moment,
            snapshot: state.db.snapshot(),
        })
    }

    /// The snapshot has all that was written before this moment.
    pub(crate) fn moment(&self) -> Moment {
        self.borrow_dependent().moment
    }

    /// The state database, for reads of its newest state.
    pub(crate) fn db(&self) -> &Arc<StateDb> {
        self.borrow_owner()
    }

    /// Whether a crash would keep all that the snapshot sees. `None` while a flush runs.
    pub(crate) fn is_durable(&self) -> Option<bool> {
        let flushed = self.db().flushed.try_lock()?;
        Some(*flushed >= self.borrow_dependent().snapshot.sequence_number())
    }

    /// For reads of the snapshot.
    pub(crate) fn source(&self) -> ScanSource<'_> {
        ScanSource {
            db: self.db(),
            snapshot: Some(&self.borrow_dependent().snapshot),
        }
    }
}

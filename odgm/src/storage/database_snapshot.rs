//! A consistent view of the state database that keeps the database open.

use std::sync::Arc;

use rocksdb::ReadOptions;
use self_cell::self_cell;

use super::scan::ScanSource;
use super::state_db::{StateDb, StateIterator};

type Borrowed<'db> = rocksdb::Snapshot<'db>;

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
        Self::new(state.clone(), |state| state.db.snapshot())
    }

    /// The state database, for reads of its newest state.
    pub(crate) fn db(&self) -> &Arc<StateDb> {
        self.borrow_owner()
    }

    /// For reads of the snapshot.
    pub(crate) fn source(&self) -> ScanSource<'_> {
        ScanSource {
            db: self.db(),
            snapshot: Some(self.view()),
        }
    }

    /// An iterator over the records of the snapshot.
    pub(crate) fn records(&self, options: ReadOptions) -> StateIterator<'_> {
        self.view().raw_iterator_opt(options)
    }

    /// The database's own snapshot, for reads.
    pub(crate) fn view(&self) -> &rocksdb::Snapshot<'_> {
        self.borrow_dependent()
    }
}

//! A host's copy of the catalog in memory. Applied log entries change it, and all other components read it.

use std::sync::Arc;

use oprc_types::access::Team;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::Problem;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::apply_command::apply_change;
use super::audit::record_of;
use super::change_set::CatalogReply;
use super::class_teams::ClassTeams;
use super::record_keys::CatalogWrite;
use super::rollback;
use super::state::CatalogState;
use crate::error::OdgmError;
use crate::storage::records::{CatalogChange, CatalogRecord, StoredAuditRecord};

/// The catalog's state, and a view of it that readers can follow.
pub(crate) struct SharedCatalog {
    state: RwLock<CatalogState>,
    view: watch::Sender<Arc<CatalogView>>,
    teams: RwLock<Arc<ClassTeams>>,
}

/// What a log entry does to the catalog.
pub(crate) struct CatalogOutcome {
    /// The writes to store, and then to [apply](SharedCatalog::apply). Empty if the command is rejected.
    pub(crate) writes: Vec<CatalogWrite>,
    /// The record for the audit log, to store with the writes.
    pub(crate) audit_record: Option<StoredAuditRecord>,
    /// The reply, or why the command is rejected. Every replica reaches the same result.
    pub(crate) reply: Result<CatalogReply, Problem>,
}

impl SharedCatalog {
    /// An empty catalog, until [`Self::load`] is called.
    pub(crate) fn new() -> Self {
        Self {
            state: RwLock::default(),
            view: watch::Sender::new(Arc::default()),
            teams: RwLock::default(),
        }
    }

    /// Replaces the whole content by stored records.
    pub(crate) fn load(&self, records: Vec<CatalogRecord>) -> Result<(), OdgmError> {
        let mut state = CatalogState::default();
        for record in records {
            let unknown =
                || OdgmError::corrupt("a catalog record", "this build does not know its kind");
            state.apply(CatalogWrite::Put(record.item.ok_or_else(unknown)?));
        }
        *self.state.write() = state;
        self.publish();
        Ok(())
    }

    /// Decides what the log entry at position `index` does, without changing anything yet. Each recovery skips positions.
    ///
    /// # Errors
    /// This build does not know the command. The entry must not be skipped then: other replicas apply it.
    pub(crate) fn decide(
        &self,
        change: &CatalogChange,
        index: u64,
    ) -> Result<CatalogOutcome, OdgmError> {
        let unknown =
            || OdgmError::corrupt("a catalog command", "this build does not know its kind");
        let command = change.command.as_ref().ok_or_else(unknown)?;
        let state = self.state.read();
        Ok(match apply_change(&state, change, command, index) {
            Ok(accepted) => CatalogOutcome {
                audit_record: record_of(change, &accepted),
                writes: accepted.writes,
                reply: Ok(accepted.reply),
            },
            Err(problem) => CatalogOutcome {
                writes: Vec::new(),
                audit_record: None,
                reply: Err(problem),
            },
        })
    }

    /// Applies the writes of a log entry, and publishes the new content. They must be stored before.
    pub(crate) fn apply(&self, writes: Vec<CatalogWrite>) {
        if writes.is_empty() {
            return;
        }
        {
            let mut state = self.state.write();
            for write in writes {
                state.apply(write);
            }
        }
        self.publish();
    }

    fn publish(&self) {
        let state = self.state.read();
        let view = Arc::new(state.view());
        let newest = state
            .classes
            .values()
            .filter_map(|entry| entry.versions.last());
        let teams = Arc::new(ClassTeams::new(newest));
        drop(state);
        // first, so that a turn that sees a class also sees its team
        *self.teams.write() = teams;
        self.view.send_replace(view);
    }

    /// The current teams of all classes.
    pub(crate) fn teams(&self) -> Arc<ClassTeams> {
        self.teams.read().clone()
    }

    /// The team of the class with this number, if it has one.
    pub(crate) fn team_of(&self, class: u64) -> Option<Team> {
        self.teams.read().of(class)
    }

    /// The version that a rollback of a class restores; see [`rollback::target`].
    pub(super) fn rollback_target(&self, class: &str, to: u64) -> Result<Class, Problem> {
        rollback::target(&self.state.read(), class, to).cloned()
    }

    /// Reads the state. The catalog is locked meanwhile.
    pub(crate) fn with<R>(&self, read: impl FnOnce(&CatalogState) -> R) -> R {
        read(&self.state.read())
    }

    /// Those of the numbers whose classes are purged.
    pub(crate) fn purged(&self, classes: Vec<u64>) -> Vec<u64> {
        self.state.read().purged(classes)
    }

    /// The current content.
    pub(crate) fn view(&self) -> Arc<CatalogView> {
        self.view.borrow().clone()
    }

    /// Follows the content.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<CatalogView>> {
        self.view.subscribe()
    }
}

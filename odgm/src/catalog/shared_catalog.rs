//! A host's copy of the catalog in memory. Applied log entries change it, and all other components
//! read it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::catalog::{CatalogView, Class, ClassLimits};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::apply_command::apply_change;
use super::audit::records_of;
use super::change_set::CatalogReply;
use super::record_keys::CatalogWrite;
use super::state::CatalogState;
use crate::catalog::records::{CatalogChange, CatalogEntry, CatalogRecord};
use crate::error::OdgmError;

/// The catalog's state, and a view of it that readers can follow.
pub(crate) struct SharedCatalog {
    state: RwLock<CatalogState>,
    view: watch::Sender<Arc<CatalogView>>,
    /// The position in the log of an entry that the state includes. It may include later ones.
    applied: AtomicU64,
}

/// The catalog at one revision.
pub(crate) struct CatalogContent {
    pub(crate) view: Arc<CatalogView>,
    /// Also the earlier ones, and those of removed classes.
    pub(crate) versions: Vec<Arc<Class>>,
}

/// What an accepted command does to the catalog.
pub(crate) struct Decision {
    /// `None` if it changes nothing.
    pub(crate) entry: Option<CatalogEntry>,
    /// It holds once the entry is applied at its position.
    pub(crate) reply: CatalogReply,
}

impl CatalogEntry {
    /// Its writes if it is at `position` in the log. `None` if it was decided for another one.
    ///
    /// # Errors
    /// This build does not know a record. The entry must not be skipped then: other replicas apply
    /// it.
    pub(crate) fn writes_at(&self, position: u64) -> Result<Option<Vec<CatalogWrite>>, OdgmError> {
        if position != self.position {
            return Ok(None);
        }
        let writes = self.writes.iter().cloned().map(CatalogWrite::from_record);
        let writes = writes.collect::<Option<_>>().ok_or_else(unknown_record)?;
        Ok(Some(writes))
    }
}

fn unknown_record() -> OdgmError {
    OdgmError::corrupt("a catalog record", "this build does not know its kind")
}

impl SharedCatalog {
    /// An empty catalog, until [`Self::load`] is called.
    pub(crate) fn new() -> Self {
        Self {
            state: RwLock::default(),
            view: watch::Sender::new(Arc::default()),
            applied: AtomicU64::new(0),
        }
    }

    /// Replaces the whole content by stored records.
    pub(crate) fn load(&self, records: Vec<CatalogRecord>) -> Result<(), OdgmError> {
        let mut state = CatalogState::default();
        for record in records {
            state.apply(CatalogWrite::Put(record.item.ok_or_else(unknown_record)?));
        }
        let view = Arc::new(state.view());
        *self.state.write() = state;
        self.view.send_replace(view);
        Ok(())
    }

    /// Notes that the state includes the entry at this position of the log, of whatever kind.
    pub(crate) fn set_applied(&self, position: u64) {
        self.applied.store(position, Ordering::Release);
    }

    /// Decides what a command does as the next entry of the log, without changing anything yet.
    ///
    /// # Errors
    /// Why the command is rejected.
    pub(crate) fn decide(&self, change: &CatalogChange) -> Result<Decision, Problem> {
        self.decide_at(change, self.applied.load(Ordering::Acquire) + 1)
    }

    /// Like [`Self::decide`], for the entry at `position`. Each recovery skips positions.
    pub(crate) fn decide_at(
        &self,
        change: &CatalogChange,
        position: u64,
    ) -> Result<Decision, Problem> {
        let unknown = || Problem::not_run(Code::Invalid, "this is no known catalog command");
        let command = change.command.as_ref().ok_or_else(unknown)?;
        let accepted = apply_change(&self.state.read(), change, command, position)?;

        let audit_records = records_of(change, &accepted);
        let has_effect = !(accepted.writes.is_empty() && audit_records.is_empty());
        let writes = accepted.writes.into_iter();
        let entry = CatalogEntry {
            position,
            writes: writes.filter_map(CatalogWrite::into_record).collect(),
            audit_records,
        };
        Ok(Decision {
            entry: has_effect.then_some(entry),
            reply: accepted.reply,
        })
    }

    /// Applies the writes of a log entry, and publishes the new content. They must be stored
    /// before.
    pub(crate) fn apply(&self, writes: Vec<CatalogWrite>) {
        if writes.is_empty() {
            return;
        }
        // Only these are copied. Otherwise the replay of the log at a start would take quadratic
        // time.
        let changed: BTreeSet<String> = writes
            .iter()
            .filter_map(CatalogWrite::class)
            .cloned()
            .collect();
        let before = self.view();
        let mut state = self.state.write();
        for write in writes {
            state.apply(write);
        }
        let view = Arc::new(state.view_after(&before, &changed));
        drop(state);
        self.view.send_replace(view);
    }

    /// The name of the class with this number, unless it is purged.
    pub(crate) fn name_of(&self, class: ClassId) -> Option<String> {
        Some(self.state.read().newest_version(class)?.name.clone())
    }

    /// The limits of the class with this number. None is set if the class is unknown.
    pub(crate) fn limits_of(&self, class: ClassId) -> ClassLimits {
        let state = self.state.read();
        state
            .newest_version(class)
            .map(|class| class.settings.limits)
            .unwrap_or_default()
    }

    /// Reads the state. The catalog is locked meanwhile.
    pub(crate) fn with<R>(&self, read: impl FnOnce(&CatalogState) -> R) -> R {
        read(&self.state.read())
    }

    /// The content and all versions of classes, if the catalog has this revision. It copies only
    /// pointers.
    pub(crate) fn at_revision(&self, revision: u64) -> Option<CatalogContent> {
        let state = self.state.read();
        let view = self.view();
        let versions = state.classes.values().flat_map(|entry| &entry.versions);
        (view.revision == revision && state.counters.revision == revision).then(|| CatalogContent {
            view,
            versions: versions.cloned().collect(),
        })
    }

    /// Those of the numbers whose classes are purged.
    pub(crate) fn purged(&self, classes: Vec<ClassId>) -> Vec<ClassId> {
        self.state.read().purged(classes)
    }

    /// A number that each purge of a class increases.
    pub(crate) fn purged_count(&self) -> u64 {
        self.state.read().purged_count()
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

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;
    use crate::catalog::records::{CatalogCommand, DeployRecord, RemoveRecord};

    /// Applies a command, and compares the view with the one that a start would build.
    fn run(catalog: &SharedCatalog, command: CatalogCommand) {
        let index = catalog.view().revision + 1;
        let entry = catalog
            .decide_at(&command.into(), index)
            .unwrap()
            .entry
            .unwrap();
        assert_eq!(entry.writes_at(index + 1).unwrap(), None);
        catalog.apply(entry.writes_at(index).unwrap().unwrap());
        let state = catalog.with(CatalogState::clone);
        assert_eq!(*catalog.view(), state.view());
        let revision = state.counters.revision;
        assert!(
            catalog.at_revision(revision).is_some() && catalog.at_revision(revision - 1).is_none()
        );
    }

    fn deploy(class: &str, team: &str) -> CatalogCommand {
        CatalogCommand::Deploy(DeployRecord {
            class: class.into(),
            settings: ClassSettings::of_team(team),
            ..DeployRecord::default()
        })
    }

    fn remove(class: &str, purge: bool) -> CatalogCommand {
        CatalogCommand::Remove(RemoveRecord {
            class: class.into(),
            purge,
            keeps_suspended: false,
            drained_at: None,
        })
    }

    #[test]
    fn change_copies_only_its_class() {
        let catalog = SharedCatalog::new();
        run(&catalog, deploy("Red1", "Red*"));
        let first = catalog.view().classes.get("Red1").unwrap().clone();
        for (command, is_purge) in [
            (deploy("Red2", "Red*"), false),
            (deploy("Blue", "Blue*"), false),
            (deploy("Blue", "B*"), false),
            (remove("Blue", false), false),
            (remove("Blue", true), true),
            (remove("Red2", true), true),
        ] {
            let purges_before = catalog.purged_count();
            run(&catalog, command);
            assert!(Arc::ptr_eq(
                &first,
                catalog.view().classes.get("Red1").unwrap()
            ));
            assert_eq!(catalog.purged_count(), purges_before + u64::from(is_purge));
        }
    }
}

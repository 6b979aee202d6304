//! A host's copy of the catalog in memory. Applied log entries change it, and all other components read it.

use std::collections::BTreeSet;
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
use super::purged_classes::PurgedClasses;
use super::record_keys::CatalogWrite;
use super::rollback;
use super::state::{CatalogState, ClassEntry};
use crate::error::OdgmError;
use crate::storage::records::{CatalogChange, CatalogRecord, StoredAuditRecord};

/// The catalog's state, and a view of it that readers can follow.
pub(crate) struct SharedCatalog {
    state: RwLock<CatalogState>,
    view: watch::Sender<Arc<CatalogView>>,
    teams: RwLock<Arc<ClassTeams>>,
    /// Grows while `state` is locked, so that no reader misses a class.
    pub(super) purged_classes: PurgedClasses,
}

/// The catalog at one revision.
pub(crate) struct CatalogContent {
    pub(crate) view: Arc<CatalogView>,
    /// Also the earlier ones, and those of removed classes.
    pub(crate) versions: Vec<Arc<Class>>,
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
            purged_classes: PurgedClasses::default(),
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
        let view = Arc::new(state.view());
        let classes = state.classes.values();
        let teams = ClassTeams::new(classes.filter_map(ClassEntry::newest));
        let mut current = self.state.write();
        let known = newest_versions(current.classes.values());
        self.purged_classes.add(&known, &state);
        *current = state;
        drop(current);
        *self.teams.write() = Arc::new(teams);
        self.view.send_replace(view);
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
        // Only these are copied. Otherwise the replay of the log at a start would take quadratic time.
        let changed: BTreeSet<String> = writes
            .iter()
            .filter_map(CatalogWrite::class)
            .cloned()
            .collect();
        let before = self.view();
        let mut state = self.state.write();
        let known = changed.iter().filter_map(|name| state.classes.get(name));
        let newest = newest_versions(known.clone());
        let mut purged: Vec<_> = known
            .map(|entry| (entry.record.id, entry.record.name.clone()))
            .collect();
        for write in writes {
            state.apply(write);
        }
        let view = Arc::new(state.view_after(&before, &changed));
        purged.retain(|(class, _)| state.is_purged(*class));
        self.purged_classes.add(&newest, &state);
        // first, so that a turn that sees a class also sees its team
        self.update_teams(&state, &changed, &purged);
        drop(state);
        self.view.send_replace(view);
    }

    fn update_teams(
        &self,
        state: &CatalogState,
        changed: &BTreeSet<String>,
        purged: &[(u64, String)],
    ) {
        let mut teams = self.teams.write();
        for (class, name) in purged {
            Arc::make_mut(&mut teams).purge(*class, name);
        }
        let newest = |name| state.classes.get::<String>(name)?.newest();
        for class in changed.iter().filter_map(newest) {
            Arc::make_mut(&mut teams).put(class);
        }
    }

    /// The current teams of all classes.
    pub(crate) fn teams(&self) -> Arc<ClassTeams> {
        self.teams.read().clone()
    }

    /// The team of the class with this number, if it has one.
    pub(crate) fn team_of(&self, class: u64) -> Option<Team> {
        self.teams.read().of(class)
    }

    /// Like [`ClassTeams::sender_of`], but a class that the catalog does not know yet has no team.
    pub(crate) fn sender_of(&self, class: u64) -> Option<Team> {
        let teams = self.teams();
        let sender = teams.sender_of(class)?;
        (teams.of(class).is_some() || self.with(|state| state.is_purged(class))).then_some(sender)
    }

    /// The version that a rollback of a class restores; see [`rollback::target`].
    pub(super) fn rollback_target(&self, class: &str, to: u64) -> Result<Class, Problem> {
        rollback::target(&self.state.read(), class, to).cloned()
    }

    /// Reads the state. The catalog is locked meanwhile.
    pub(crate) fn with<R>(&self, read: impl FnOnce(&CatalogState) -> R) -> R {
        read(&self.state.read())
    }

    /// The content and all versions of classes, if the catalog has this revision. It copies only pointers.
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
    pub(crate) fn purged(&self, classes: Vec<u64>) -> Vec<u64> {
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

fn newest_versions<'c>(classes: impl Iterator<Item = &'c ClassEntry>) -> Vec<Arc<Class>> {
    let newest = classes.filter_map(|entry| entry.versions.last());
    newest.cloned().collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;
    use crate::storage::records::{CatalogCommand, DeployRecord, RemoveRecord};

    /// Applies a command, and compares view and teams with those that a start would build.
    fn run(catalog: &SharedCatalog, command: CatalogCommand) {
        let index = catalog.view().revision + 1;
        let outcome = catalog.decide(&command.into(), index).unwrap();
        outcome.reply.unwrap();
        catalog.apply(outcome.writes);
        let state = catalog.with(CatalogState::clone);
        assert_eq!(*catalog.view(), state.view());
        let classes = state.classes.values();
        let teams = ClassTeams::new(classes.filter_map(ClassEntry::newest));
        assert_eq!(*catalog.teams(), teams);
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
    fn team_of_a_purged_class_is_remembered_until_nothing_counts_for_it() {
        let catalog = SharedCatalog::new();
        run(&catalog, deploy("Red1", "Red*"));
        run(&catalog, remove("Red1", false));
        let purged = &catalog.purged_classes;
        assert!(purged.by_team().is_empty());
        run(&catalog, remove("Red1", true));
        let left_after = |deleted: &[u64], is_needed: bool| {
            purged.forget(&deleted.iter().copied().collect(), |_| is_needed);
            (purged.numbers().len(), purged.by_team().len())
        };
        assert_eq!(left_after(&[], false), (1, 1));
        assert_eq!(left_after(&[1], false), (0, 1));
        assert_eq!(left_after(&[], true), (0, 1));
        assert_eq!(left_after(&[], false), (0, 0));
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

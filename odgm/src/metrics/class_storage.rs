//! What the classes store on this host, for the status, statistics and metrics.

use std::collections::BTreeMap;

use oprc_types::version::Feature;
use oprc_types::wire::{ClassStorage, OldBacklog, StorageStatus};

use crate::messaging::next_message_ages;
use crate::node::Odgm;
use crate::partition::admission::class_storage;

/// The status warns of a message that has waited this long.
const OLD_BACKLOG_MS: u64 = 60_000;

impl Odgm {
    /// The reclaimable disk space and the old message backlogs of this host. `None` while the
    /// cluster version lacks [`Feature::StorageStatus`].
    pub fn storage_status(&self) -> Option<StorageStatus> {
        let version = self.catalog().view().version();
        version.has(Feature::StorageStatus).then(|| StorageStatus {
            reclaimable_bytes: self.context.store.state.garbage.reclaimable_bytes(),
            old_backlogs: self.old_backlogs(),
        })
    }

    /// Checks the next messages of each partition that this host leads.
    fn old_backlogs(&self) -> Vec<OldBacklog> {
        let mut partitions = self.partitions();
        partitions.retain(|it| it.leader_term().is_ok() && it.state().usage().total().backlog > 0);
        partitions
            .iter()
            // If the database cannot be read, the health of the host shows it.
            .flat_map(|it| next_message_ages(it.messages(), it.now_ms()).unwrap_or_default())
            .filter(|(_, age_ms)| *age_ms >= OLD_BACKLOG_MS)
            .map(|(class, age_ms)| OldBacklog { class, age_ms })
            .collect()
    }

    /// What a class stores on this host, with its limits. `None` if there is no such class.
    pub fn class_storage(&self, name: &str) -> Option<ClassStorage> {
        let catalog = &self.catalog.shared;
        let class = catalog.with(|state| state.class_number(name))?;
        Some(class_storage(&self.context.store.state, catalog, class))
    }

    /// A sentence for each limit that a class has reached on this host, and for a field of each
    /// class that nears its limit. Each has the remedy.
    pub fn reached_limits(&self) -> Vec<String> {
        let mut reached = Vec::new();
        for (name, storage) in self.stored_classes() {
            reached.extend(storage.reached().map(|limit| {
                format!(
                    "class {name} {}: {}",
                    storage.describe(limit),
                    limit.remedy()
                )
            }));
        }

        let partitions = self.partitions();
        let large_fields = partitions.iter().flat_map(|it| it.large_field_warnings());
        reached.extend(large_fields.collect::<BTreeMap<_, _>>().into_values());
        reached
    }

    /// The deployed classes that store something on this host, by name.
    pub(super) fn stored_classes(&self) -> Vec<(String, ClassStorage)> {
        let db = &self.context.store.state;
        let catalog = &self.catalog.shared;
        let named = |class| Some((catalog.name_of(class)?, class_storage(db, catalog, class)));
        let deployed = catalog.view();
        let stored = db.usage.all().into_keys().filter_map(named);
        stored
            .filter(|(name, _)| deployed.class(name).is_some())
            .collect()
    }
}

//! The catalog's state in memory. It is built from records: the stored ones at the start, then the
//! writes of commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use oprc_types::access::ApiKey;
use oprc_types::catalog::{
    CatalogView, Class, ConfigEntry, Founding, Grid, Node, NodeState, PartitionInfo, Suspension,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, GroupId, PartitionId};
use oprc_types::version::ClusterVersion;
use prost::Message as _;

use super::record_keys::{CatalogKey, CatalogWrite};
use crate::catalog::records::{CatalogItem, ClassRecord, Counters};

/// The hosts, grids, classes and API keys of the cluster.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CatalogState {
    pub(super) counters: Counters,
    pub(crate) founding: Option<Founding>,
    pub(crate) nodes: BTreeMap<u64, Node>,
    pub(super) grids: BTreeMap<String, Grid>,
    pub(super) classes: BTreeMap<String, ClassEntry>,
    /// The keys of `classes`, by the numbers of the classes.
    class_names: BTreeMap<ClassId, String>,
    /// The sum of their [`ClassEntry::total_bytes`].
    pub(super) class_bytes: u64,
    pub(super) api_keys: BTreeMap<String, ApiKey>,
    /// The names that purged classes have had.
    purged_names: BTreeSet<String>,
}

/// A class and its versions.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ClassEntry {
    pub(super) record: ClassRecord,
    /// Oldest first. The last one is current. Views and readers share them, because a copy of all
    /// could take 100 MB.
    pub(crate) versions: Vec<Arc<Class>>,
    /// Size of the encoded versions.
    pub(crate) bytes: u64,
    /// Size of the encoded configuration in `record`.
    pub(super) config_bytes: u64,
}

impl ClassEntry {
    /// The last version, also if the class was removed.
    pub(super) fn newest(&self) -> Option<&Class> {
        self.versions.last().map(Arc::as_ref)
    }

    /// The current version; `None` if the class was removed.
    pub(super) fn current(&self) -> Option<&Class> {
        self.newest().filter(|_| !self.record.removed)
    }

    /// What is suspended of the class; `None` if nothing is, or if the class was removed.
    fn suspension(&self) -> Option<Suspension> {
        let class = &self.record;
        let is_suspended = !class.removed && (class.read_only || !class.quarantined.is_empty());
        is_suspended.then(|| Suspension {
            class: class.name.clone(),
            read_only: class.read_only,
            quarantined: class.quarantined.clone(),
        })
    }

    /// Size of what the catalog stores of the class: its versions and its configuration.
    pub(super) fn total_bytes(&self) -> u64 {
        self.bytes + self.config_bytes
    }

    pub(super) fn put_record(&mut self, record: ClassRecord) {
        let sizes = record.config.iter().map(|entry| entry.encoded_len() as u64);
        self.config_bytes = sizes.sum();
        self.record = record;
    }

    /// Adds a version. The current one is written again when its canary changes.
    pub(super) fn put_version(&mut self, class: Class) {
        self.delete_version(class.version);
        self.bytes += class.encoded_len() as u64;
        self.versions.push(Arc::new(class));
    }

    pub(super) fn delete_version(&mut self, version: u64) {
        if let Some(at) = self
            .versions
            .iter()
            .position(|class| class.version == version)
        {
            self.bytes -= self.versions.remove(at).encoded_len() as u64;
        }
    }
}

impl Default for CatalogState {
    fn default() -> Self {
        Self {
            // Class 0 stands for the records of a partition or group itself, and group 0 is the
            // catalog.
            counters: Counters {
                revision: 0,
                next_class: 1,
                next_number: 1,
            },
            founding: None,
            nodes: BTreeMap::new(),
            grids: BTreeMap::new(),
            classes: BTreeMap::new(),
            class_names: BTreeMap::new(),
            class_bytes: 0,
            api_keys: BTreeMap::new(),
            purged_names: BTreeSet::new(),
        }
    }
}

impl CatalogState {
    /// The cluster version, whose rules hold for the next entry.
    pub(super) fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.founding.map_or(0, |it| it.cluster_version))
    }

    /// The last version of the class with this number, also if the class was removed.
    pub(crate) fn newest_version(&self, class: ClassId) -> Option<&Class> {
        self.classes.get(self.class_names.get(&class)?)?.newest()
    }

    /// Applies one write.
    pub(super) fn apply(&mut self, write: CatalogWrite) {
        match write {
            CatalogWrite::Put(item) => self.put(item),
            CatalogWrite::Delete(key) => self.delete(&key),
        }
    }

    fn put(&mut self, item: CatalogItem) {
        match item {
            CatalogItem::Counters(counters) => self.counters = counters,
            CatalogItem::Founding(founding) => self.founding = Some(founding),
            CatalogItem::Node(node) => {
                self.nodes.insert(node.id, node);
            }
            CatalogItem::Grid(grid) => {
                self.grids.insert(grid.name.clone(), grid);
            }
            CatalogItem::Key(key) => {
                self.api_keys.insert(key.name.clone(), key);
            }
            CatalogItem::PurgedName(purged) => {
                self.purged_names.insert(purged.name);
            }
            CatalogItem::Class(record) => {
                let name = record.name.clone();
                self.class_names.insert(record.id, name.clone());
                self.classes.entry(name.clone()).or_default();
                self.change_class(&name, |entry| entry.put_record(record));
            }
            CatalogItem::Version(class) => {
                self.change_class(&class.name.clone(), |entry| entry.put_version(class));
            }
        }
    }

    fn delete(&mut self, key: &CatalogKey) {
        match key {
            CatalogKey::Counters | CatalogKey::Founding | CatalogKey::PurgedName(_) => {}
            CatalogKey::Node(id) => {
                self.nodes.remove(id);
            }
            CatalogKey::Grid(name) => {
                self.grids.remove(name);
            }
            CatalogKey::ApiKey(name) => {
                self.api_keys.remove(name);
            }
            CatalogKey::Class(name) => {
                if let Some(entry) = self.classes.remove(name) {
                    self.class_names.remove(&entry.record.id);
                    self.class_bytes -= entry.total_bytes();
                }
            }
            CatalogKey::Version { class, version } => {
                if let Some(name) = self.class_names.get(class).cloned() {
                    self.change_class(&name, |entry| entry.delete_version(*version));
                }
            }
        }
    }

    fn change_class(&mut self, name: &str, change: impl FnOnce(&mut ClassEntry)) {
        if let Some(entry) = self.classes.get_mut(name) {
            self.class_bytes -= entry.total_bytes();
            change(entry);
            self.class_bytes += entry.total_bytes();
        }
    }

    /// Whether a version or canary of any class uses the component with this digest.
    pub(crate) fn refers_to(&self, digest: &[u8]) -> bool {
        self.deployments().any(|class| class.digest == digest)
    }

    /// The digests of the components that all versions and canaries use.
    pub(crate) fn components(&self) -> BTreeSet<Bytes> {
        self.deployments()
            .map(|class| class.digest.clone())
            .collect()
    }

    /// Those of [`Self::components`] that no class has in its last two versions.
    pub(crate) fn old_components(&self) -> BTreeSet<Bytes> {
        let mut old = self.components();
        for entry in self.classes.values() {
            let recent = entry.versions.iter().rev().take(2);
            for class in recent.flat_map(|class| class.variants()) {
                old.remove(&class.digest);
            }
        }
        old
    }

    fn deployments(&self) -> impl Iterator<Item = &Class> {
        self.classes
            .values()
            .flat_map(|entry| &entry.versions)
            .flat_map(|class| class.variants())
    }

    /// The content that other components see: sorted by name and id, without removed classes.
    pub(crate) fn view(&self) -> CatalogView {
        self.view_after(&CatalogView::default(), self.classes.keys())
    }

    /// The same as [`Self::view`], if only the classes `changed` differ from `before`. It shares
    /// all others with `before`.
    pub(super) fn view_after<'n>(
        &self,
        before: &CatalogView,
        changed: impl IntoIterator<Item = &'n String>,
    ) -> CatalogView {
        let mut classes = before.classes.clone();
        let mut suspensions = before.suspensions.clone();
        for name in changed {
            let entry = self.classes.get(name);
            let deployed = entry.filter(|entry| !entry.record.removed);
            match deployed.and_then(|entry| entry.versions.last()) {
                Some(class) => classes.put(Arc::clone(class)),
                None => drop(classes.remove(name)),
            }
            let first = suspensions.partition_point(|other| other.class < *name);
            let end = suspensions.partition_point(|other| other.class <= *name);
            suspensions.splice(first..end, entry.and_then(ClassEntry::suspension));
        }
        CatalogView {
            revision: self.counters.revision,
            nodes: self.nodes.values().cloned().collect(),
            grids: self.grids.values().cloned().collect(),
            classes,
            founding: self.founding,
            keys: self.api_keys.values().cloned().collect(),
            suspensions,
        }
    }

    /// The current version of a class, if it is deployed.
    pub(super) fn current(&self, class: &str) -> Option<&Class> {
        self.classes.get(class)?.current()
    }

    /// Whether this host has joined the cluster, and was not removed.
    pub(super) fn is_member(&self, node: u64) -> bool {
        let node = self.nodes.get(&node);
        node.is_some_and(|node| node.state() != NodeState::Removed)
    }

    /// A deployed class with its current version.
    ///
    /// # Errors
    /// `not-found`
    pub(crate) fn deployed(&self, class: &str) -> Result<(&ClassEntry, &Class), Problem> {
        let deployed = self.classes.get(class).zip(self.current(class));
        deployed.ok_or_else(|| no_class(class))
    }

    /// The versions of a class, oldest first; `None` if it is not deployed.
    #[cfg(test)]
    pub(crate) fn versions(&self, class: &str) -> Option<Vec<Class>> {
        let versions = self.deployed(class).ok()?.0.versions.iter();
        Some(versions.map(|class| Class::clone(class)).collect())
    }

    /// The same, also if the class was removed. Empty if it was purged. It copies only pointers.
    pub(crate) fn stored_versions(&self, class: &str) -> Vec<Arc<Class>> {
        self.classes
            .get(class)
            .map(|entry| entry.versions.clone())
            .unwrap_or_default()
    }

    /// The values and secrets of a class that were set without a deployment, ordered by name.
    pub(crate) fn class_config(&self, class: &str) -> Vec<ConfigEntry> {
        self.classes
            .get(class)
            .map(|entry| entry.record.config.clone())
            .unwrap_or_default()
    }

    /// See [`ClassRecord::untried_config_revision`].
    pub(crate) fn has_untried_config(&self, class: &str) -> bool {
        let entry = self.classes.get(class);
        entry.is_some_and(|entry| entry.record.untried_config_revision > 0)
    }

    /// Like [`Self::class_config`] if the component of `code` is deployed with its settings, also
    /// as a canary. Otherwise `None`.
    pub(crate) fn config_for(&self, code: &Class) -> Option<Vec<ConfigEntry>> {
        let entry = self.classes.get(&code.name)?;
        let is_same = |other: &Class| {
            other.id == code.id && other.digest == code.digest && other.settings == code.settings
        };
        let is_deployed = entry.current()?.variants().any(is_same);
        is_deployed.then(|| entry.record.config.clone())
    }

    /// The number of the class with this name, also if it was removed. `None` if it was purged or
    /// never deployed.
    pub(crate) fn class_number(&self, class: &str) -> Option<ClassId> {
        self.classes.get(class).map(|entry| entry.record.id)
    }

    /// Whether the class with this number was purged, so that its data can be deleted.
    ///
    /// Returns `false` for a number that this copy of the catalog does not know yet.
    pub(crate) fn is_purged(&self, class: ClassId) -> bool {
        class.0 < self.counters.next_class && !self.class_names.contains_key(&class)
    }

    /// Whether a class with this name was purged. Another class may have the name by now.
    pub(crate) fn is_purged_name(&self, class: &str) -> bool {
        self.purged_names.contains(class)
    }

    /// Those of the numbers for which [`Self::is_purged`] holds.
    pub(super) fn purged(&self, mut classes: Vec<ClassId>) -> Vec<ClassId> {
        classes.retain(|class| self.is_purged(*class));
        classes
    }

    /// How many numbers from 1 on [`Self::is_purged`] holds for. Each purge increases it.
    pub(super) fn purged_count(&self) -> u64 {
        self.counters.next_class - 1 - self.class_names.len() as u64
    }

    /// Whether the Raft group was deleted with its grid, so that its data can be deleted.
    ///
    /// Numbers are not reused, so the answer stays true however old this copy of the catalog is.
    /// Returns `false` for a number that this copy does not know yet.
    pub(crate) fn is_group_deleted(&self, group: GroupId) -> bool {
        self.is_retired(group.0)
    }

    /// Like [`Self::is_group_deleted`], for a partition.
    pub(crate) fn is_partition_deleted(&self, partition: PartitionId) -> bool {
        self.is_retired(partition.0)
    }

    /// Whether a partition or group has had this number, and neither has it now. Both are checked
    /// for either kind of id, because stored data does not always tell which kind its owner is.
    fn is_retired(&self, number: u64) -> bool {
        let has_number = |info: &PartitionInfo| {
            info.id == PartitionId(number) || info.uses_group(GroupId(number))
        };
        (1..self.counters.next_number).contains(&number) && !self.partitions().any(has_number)
    }

    /// All partitions of all grids.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &PartitionInfo> {
        self.grids.values().flat_map(|grid| &grid.partitions)
    }

    /// The first partition that uses a group or moves to it, and its grid.
    pub(super) fn group(&self, group: GroupId) -> Option<(&Grid, &PartitionInfo)> {
        self.grids.values().find_map(|grid| {
            let partition = grid
                .partitions
                .iter()
                .find(|partition| partition.uses_group(group))?;
            Some((grid, partition))
        })
    }

    /// The live hosts, in order of their ids.
    pub(super) fn live_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes
            .values()
            .filter(|node| node.state() == NodeState::Live)
    }
}

/// The error for a class that is not deployed.
pub(super) fn no_class(class: &str) -> Problem {
    Problem::new(Code::NotFound, format!("there is no class {class}"))
}

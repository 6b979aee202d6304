//! The classes and methods that may have series, for one revision of the catalog.
//!
//! A new revision keeps the metrics of classes and methods that still exist, and drops the others.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock};

use super::cardinality_limit::{OVERFLOW, SeriesBudget};
use super::histogram::Histogram;
use super::method_metrics::{MethodMetrics, SizeMetrics};
use oprc_types::catalog::{CatalogView, Class, ClassList};
use oprc_types::id::ClassId;

/// The classes of one revision, by name.
#[derive(Debug, Default)]
pub(super) struct MethodRegistry {
    pub(super) revision: u64,
    /// The classes of that revision, to find those that the next one changes.
    deployed: ClassList,
    classes: HashMap<Arc<str>, Arc<ClassEntry>>,
}

/// The metrics of one class.
#[derive(Debug)]
pub(super) struct ClassEntry {
    id: ClassId,
    revision: u64,
    /// Sorted by name.
    methods: Box<[Arc<MethodEntry>]>,
    /// Counts calls of methods that the class does not list.
    unlisted: Arc<MethodEntry>,
    sizes: Arc<OnceLock<SizeMetrics>>,
    /// For new series.
    budget: Arc<SeriesBudget>,
}

/// The metrics of one method, created at its first call.
#[derive(Debug)]
pub(super) struct MethodEntry {
    name: Box<str>,
    metrics: OnceLock<Box<MethodMetrics>>,
}

impl MethodRegistry {
    /// Creates the registry of `view`, with the metrics of the registry before.
    pub(super) fn from_catalog(
        view: &CatalogView,
        previous: &Self,
        budget: &Arc<SeriesBudget>,
    ) -> Self {
        let changes = view.classes.changes_since(&previous.deployed);
        let mut classes = previous.classes.clone();
        for class in changes.old {
            classes.remove(class.name.as_str());
        }
        for class in changes.new {
            let name = class.name.as_str();
            let previous = previous
                .classes
                .get(name)
                .filter(|entry| entry.id == class.id);
            classes.insert(
                name.into(),
                ClassEntry::from_class(class, previous, budget.clone()),
            );
        }
        Self {
            revision: view.revision,
            deployed: view.classes.clone(),
            classes,
        }
    }

    pub(super) fn class(&self, name: &str) -> Option<&ClassEntry> {
        self.classes.get(name).map(|class| &**class)
    }

    /// The metrics of all methods that were called, sorted by class and method.
    pub(super) fn methods(&self) -> Vec<(&str, &str, &MethodMetrics)> {
        let mut methods: Vec<_> = self
            .classes
            .iter()
            .flat_map(|(name, class)| {
                class
                    .called_methods()
                    .map(move |(method, metrics)| (&**name, method, metrics))
            })
            .collect();
        methods.sort_unstable_by_key(|(class, method, _)| (*class, *method));
        methods
    }

    /// The sizes of all classes that have some, sorted by class.
    pub(super) fn sizes(&self) -> Vec<(&str, &Histogram)> {
        let sizes = self.classes.iter();
        let mut sizes: Vec<_> = sizes
            .filter_map(|(name, class)| Some((&**name, &class.sizes.get()?.histogram)))
            .collect();
        sizes.sort_unstable_by_key(|(class, _)| *class);
        sizes
    }
}

impl ClassEntry {
    /// Creates the entry of a class, with the metrics of its previous revision.
    fn from_class(
        class: &Class,
        previous: Option<&Arc<Self>>,
        budget: Arc<SeriesBudget>,
    ) -> Arc<Self> {
        if let Some(previous) = previous
            && previous.revision == class.revision
        {
            return previous.clone();
        }
        // a generic component accepts any method name; only those in its manifest are known
        let readonly = class.settings.readonly.iter().filter(|_| class.generic);
        let names: BTreeSet<&str> = class
            .methods
            .iter()
            .map(|method| &*method.name)
            .chain(readonly.map(|name| &**name))
            .collect();
        let entry = |name: &str| {
            let previous = previous.and_then(|previous| previous.find(name));
            previous.cloned().unwrap_or_else(|| MethodEntry::new(name))
        };
        Arc::new(Self {
            id: class.id,
            revision: class.revision,
            methods: names.into_iter().map(entry).collect(),
            unlisted: previous.map_or_else(
                || MethodEntry::new(OVERFLOW),
                |class| class.unlisted.clone(),
            ),
            sizes: previous
                .map(|class| class.sizes.clone())
                .unwrap_or_default(),
            budget,
        })
    }

    /// The methods that were called.
    pub(super) fn called_methods(&self) -> impl Iterator<Item = (&str, &MethodMetrics)> {
        let entries = self.methods.iter().chain([&self.unlisted]);
        entries.filter_map(|entry| Some((&*entry.name, &**entry.metrics.get()?)))
    }

    fn find(&self, method: &str) -> Option<&Arc<MethodEntry>> {
        let at = self
            .methods
            .binary_search_by(|entry| (*entry.name).cmp(method))
            .ok()?;
        Some(&self.methods[at])
    }

    /// The metrics of a method, or those of the class's unlisted methods. `None` if the limit is
    /// reached.
    pub(super) fn method_metrics(&self, method: &str) -> Option<&MethodMetrics> {
        let entry = self.find(method).unwrap_or(&self.unlisted);
        if entry.metrics.get().is_none() {
            let _ = entry
                .metrics
                .set(Box::new(MethodMetrics::new(&self.budget)?)); // a concurrent call may have set it
        }
        entry.metrics.get().map(|metrics| &**metrics)
    }

    /// The sizes of the class. `None` if the limit is reached.
    pub(super) fn size_histogram(&self) -> Option<&Histogram> {
        if self.sizes.get().is_none() {
            let _ = self.sizes.set(SizeMetrics::new(&self.budget)?); // a concurrent call may have set it
        }
        self.sizes.get().map(|sizes| &sizes.histogram)
    }
}

impl MethodEntry {
    fn new(name: &str) -> Arc<Self> {
        Arc::new(Self {
            name: name.into(),
            metrics: OnceLock::new(),
        })
    }
}

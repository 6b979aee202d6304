//! The instances that wait for another turn: of a class with `instances = "reused"`, or of their
//! workflow.
//!
//! An idle instance keeps the permit of its last turn. Idle instances are evicted while
//! [`CallPermits::are_crowded`], so that running calls have at least half of the slots and bytes,
//! and for a call that waits for memory. Instances are always dropped outside the lock, because
//! that takes time and locks the pools.

use std::any::Any;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_types::id::{ClassName, MethodName};
use parking_lot::Mutex;
use wasmtime::Store;
use wasmtime::component::Instance;

use super::store_data::StoreData;
use crate::call::{ClassRevision, InstanceLease};
use crate::limits::CallPermits;

/// Idle instances of one revision of a class, with those whose turn waits for its commit.
pub(crate) const IDLE_INSTANCES_MAX: usize = 64;
/// An instance expires after this time without a turn.
pub(crate) const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// Methods of one revision that are known to need a fresh instance. A generic handler has any
/// number of methods.
const FRESH_METHODS_MAX: usize = 1_024;

/// An instance between two turns.
pub struct IdleInstance {
    state: IdleState,
    lease: InstanceLease,
    since: Instant,
}

enum IdleState {
    /// Its call has returned, and it can take any other.
    Returned(Store<StoreData>, Instance),
    /// It waits inside the workflow with this id. The value owns it.
    InWorkflow(String, Box<dyn Any + Send>),
}

impl IdleInstance {
    pub(crate) fn new(store: Store<StoreData>, instance: Instance) -> Self {
        Self::of(IdleState::Returned(store, instance))
    }

    /// The instance of a workflow, which `owner` has.
    pub(crate) fn in_workflow(id: String, owner: Box<dyn Any + Send>) -> Self {
        Self::of(IdleState::InWorkflow(id, owner))
    }

    fn of(state: IdleState) -> Self {
        Self {
            state,
            lease: InstanceLease::default(),
            since: Instant::now(),
        }
    }
}

/// Identifies the turns that may share instances.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct InstanceKey {
    /// Identifies the loaded component. An instance does not fit the same code after it was loaded
    /// again.
    pub(crate) component: usize,
    pub(crate) class: Arc<ClassRevision>,
}

#[derive(Default)]
struct ClassInstances {
    /// The oldest first.
    idle: Vec<IdleInstance>,
    fresh_methods: HashSet<MethodName>,
}

/// The idle instances of all classes.
pub(crate) struct IdleInstances {
    classes: Mutex<HashMap<InstanceKey, ClassInstances>>,
    permits: CallPermits,
}

impl IdleInstances {
    /// Creates an empty cache.
    pub(crate) fn new(permits: CallPermits) -> Self {
        Self {
            classes: Mutex::default(),
            permits,
        }
    }

    /// Takes the instance that was used last. So those that only a burst has needed expire.
    pub(crate) fn take(&self, key: &InstanceKey) -> Option<(Store<StoreData>, Instance)> {
        let is_free = |idle: &IdleInstance| {
            matches!(idle.state, IdleState::Returned(..)) && idle.lease.is_released()
        };
        match self.take_last(key, is_free)? {
            IdleState::Returned(store, instance) => Some((store, instance)),
            IdleState::InWorkflow(..) => None,
        }
    }

    /// Takes the owner of the instance of a workflow.
    pub(crate) fn take_workflow(&self, key: &InstanceKey, id: &str) -> Option<Box<dyn Any + Send>> {
        let is_own =
            |idle: &IdleInstance| matches!(&idle.state, IdleState::InWorkflow(own, _) if own == id);
        match self.take_last(key, is_own)? {
            IdleState::InWorkflow(_, owner) => Some(owner),
            IdleState::Returned(..) => None,
        }
    }

    fn take_last(
        &self,
        key: &InstanceKey,
        is_wanted: impl Fn(&IdleInstance) -> bool,
    ) -> Option<IdleState> {
        let mut classes = self.classes.lock();
        let idle = &mut classes.get_mut(key)?.idle;
        let index = idle.iter().rposition(is_wanted)?;
        Some(idle.remove(index).state)
    }

    /// Adds an instance if there is capacity. No turn gets it until the returned lease is released.
    pub(crate) fn put(&self, key: InstanceKey, instance: IdleInstance) -> InstanceLease {
        let lease = instance.lease.clone();
        let mut classes = self.classes.lock();
        let idle = &mut classes.entry(key).or_default().idle;
        let mut dropped: Vec<_> = idle
            .extract_if(.., |idle| idle.lease.is_abandoned())
            .collect();
        if idle.len() < IDLE_INSTANCES_MAX {
            idle.push(instance);
        } else {
            dropped.push(instance);
        }
        drop(classes);
        drop(dropped);
        while self.permits.are_crowded() && self.evict(None) {}
        self.permits.wake_waiting();
        lease
    }

    /// Returns whether a run of the method had to begin again in a fresh instance.
    pub(crate) fn needs_fresh(&self, key: &InstanceKey, method: &MethodName) -> bool {
        let classes = self.classes.lock();
        classes
            .get(key)
            .is_some_and(|class| class.fresh_methods.contains(method))
    }

    /// Records that a run of the method has to begin again in a fresh instance.
    pub(crate) fn add_fresh_method(&self, key: InstanceKey, method: &MethodName) {
        let mut classes = self.classes.lock();
        let methods = &mut classes.entry(key).or_default().fresh_methods;
        if methods.len() < FRESH_METHODS_MAX {
            methods.insert(method.clone());
        }
    }

    /// Drops all instances with the keys for which `is_obsolete` is true.
    pub(crate) fn remove(&self, is_obsolete: impl Fn(&InstanceKey) -> bool) {
        let mut classes = self.classes.lock();
        let dropped: Vec<_> = classes.extract_if(|key, _| is_obsolete(key)).collect();
        drop(classes);
        drop(dropped);
    }

    /// Takes the instances that have expired at `now`, whose last turn has not taken effect, or
    /// whose key is obsolete.
    pub(crate) fn take_expired(
        &self,
        now: Instant,
        is_obsolete: impl Fn(&InstanceKey) -> bool,
    ) -> Vec<IdleInstance> {
        let has_ended = |idle: &mut IdleInstance| {
            now >= idle.since + IDLE_TIME_MAX || idle.lease.is_abandoned()
        };
        let mut classes = self.classes.lock();
        let obsolete = classes.extract_if(|key, _| is_obsolete(key));
        let mut expired: Vec<_> = obsolete.flat_map(|(_, class)| class.idle).collect();
        for class in classes.values_mut() {
            expired.extend(class.idle.extract_if(.., has_ended));
        }
        expired
    }

    /// Drops the instance that has been idle for the longest time, of one `class` or of any.
    /// Returns `false` without one.
    pub(crate) fn evict(&self, class: Option<&ClassName>) -> bool {
        let mut classes = self.classes.lock();
        let lists = classes
            .iter_mut()
            .filter(|(key, _)| class.is_none_or(|class| key.class.class == *class))
            .map(|(_, instances)| &mut instances.idle);
        let oldest = lists
            .filter(|idle| !idle.is_empty())
            .min_by_key(|idle| idle[0].since);
        let evicted = oldest.map(|idle| idle.remove(0));
        drop(classes);
        evicted.is_some()
    }
}

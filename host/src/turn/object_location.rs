//! Where objects live: the partition that owns an object, if this host has a replica of it.

use std::sync::Arc;
use std::time::Duration;

use oprc_mesh::Mesh;
use oprc_odgm::{Odgm, Partition};
use oprc_types::catalog::{CallTarget, CatalogView, Class, ClassLimits};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, NodeId, ObjectId, PartitionId};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::components::class_registry::not_found;
use oprc_types::version::Feature;
use oprc_types::wire::Invoke;

use super::dry_run::DryRun;
use super::outcome_shares::OutcomeShares;

/// While something waits for a commit, this often the host checks that it can still decide one.
const SERVING_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// An object's partition, and the revision of its class that a commit is fenced by.
#[derive(Clone)]
pub(crate) struct ObjectLocation {
    /// The class's number.
    pub(crate) class: ClassId,
    pub(crate) revision: u64,
    pub(crate) limits: ClassLimits,
    /// That of the class that was deployed at the lookup; 0 if it was removed.
    pub(crate) expire_after_hours: u32,
    /// See [`Class::lifetime_since_ms`].
    pub(crate) lifetime_since_ms: u64,
    /// Whether the active cluster version has [`Feature::ValueExpiry`].
    pub(crate) has_value_expiry: bool,
    /// Set while a deployment tries its upgrade hook on the object.
    pub(crate) dry_run: Option<Box<DryRun>>,
    pub(crate) partition: Arc<Partition>,
    pub(crate) shares: Arc<OutcomeShares>,
    views: watch::Receiver<Arc<CatalogView>>,
}

/// Finds partitions of this host.
#[derive(Clone)]
pub(crate) struct ObjectLocator {
    odgm: Arc<Odgm>,
    mesh: Mesh,
    pub(crate) shares: Arc<OutcomeShares>,
}

impl ObjectLocation {
    /// The newest catalog that this host knows. Turns keep their location while they wait, so it
    /// has no view of its own.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.views.borrow().clone()
    }

    /// Waits for the result of commits in flight, as long as this host can decide any.
    ///
    /// # Errors
    /// `not-leader`, `no-quorum`, `unavailable`.
    pub(crate) async fn while_serving<T>(
        &self,
        wait: impl Future<Output = T>,
    ) -> Result<T, Problem> {
        tokio::pin!(wait);
        loop {
            match timeout(SERVING_CHECK_INTERVAL, &mut wait).await {
                Ok(done) => return Ok(done),
                Err(_) => self.partition.serving_term()?,
            };
        }
    }
}

impl ObjectLocator {
    pub(crate) fn new(odgm: Arc<Odgm>, mesh: Mesh) -> Self {
        Self {
            odgm,
            mesh,
            shares: Arc::default(),
        }
    }

    /// Checks that the sender of a call has not used up its share of what classes may store.
    /// Returns the number and the bytes of its records.
    ///
    /// # Errors
    /// `overloaded`.
    pub(crate) fn check_share(&self, invoke: &Invoke) -> Result<(u64, u64), Problem> {
        let storage = |name: &str, class| {
            self.odgm
                .class_storage(name)
                .filter(|_| !self.is_purged(class))
        };
        self.shares.check(invoke, storage)
    }

    /// The newest catalog that this host knows.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.odgm.catalog().view()
    }

    /// Whether the class with this number was purged.
    pub(crate) fn is_purged(&self, class: ClassId) -> bool {
        self.odgm.catalog().is_purged(class)
    }

    /// Whether a class with this name was purged. Another class may have the name by now.
    pub(crate) fn is_purged_name(&self, class: &str) -> bool {
        self.odgm.catalog().is_purged_name(class)
    }

    /// Whether the partition with this id was deleted with its class.
    pub(crate) fn is_partition_deleted(&self, partition: PartitionId) -> bool {
        self.odgm.catalog().is_partition_deleted(partition)
    }

    /// Where an object lives by the catalog alone. This needs no component.
    ///
    /// # Errors
    /// `not-found` for the class; `not-leader` if this host has no replica of the partition.
    pub(crate) fn locate(
        &self,
        name: &ClassName,
        object: &ObjectId,
    ) -> Result<ObjectLocation, Problem> {
        Ok(self.find(name, object)?.1)
    }

    /// Like [`Self::locate`], and also returns the class at the revision of the location.
    ///
    /// # Errors
    /// Those of [`Self::locate`].
    pub(crate) fn find(
        &self,
        name: &ClassName,
        object: &ObjectId,
    ) -> Result<(Arc<Class>, ObjectLocation), Problem> {
        let catalog = self.catalog();
        let class = catalog.classes.get(name.as_str());
        let class = class.ok_or_else(|| not_found(name))?;
        let serving = class.serving(CallTarget::Object(object));
        let location = self.locate_for(serving, name, object)?;
        Ok((class.clone(), location))
    }

    /// Like [`Self::locate`], also for an object whose class was removed.
    ///
    /// # Errors
    /// `not-found` if the class was purged or never deployed; `not-leader` as in [`Self::locate`].
    pub(crate) fn locate_stored(
        &self,
        name: &ClassName,
        object: &ObjectId,
    ) -> Result<ObjectLocation, Problem> {
        match self.locate(name, object) {
            Err(problem) if problem.kind() == Code::NotFound => {
                let class = self.odgm.catalog().stored_versions(name).pop();
                self.locate_for(&*class.ok_or(problem)?, name, object)
            }
            located => located,
        }
    }

    /// Where an object of a loaded class lives. The location has the revision of `class`.
    ///
    /// # Errors
    /// `not-leader` if this host has no replica of the partition.
    pub(crate) fn locate_for(
        &self,
        class: &Class,
        name: &ClassName,
        object: &ObjectId,
    ) -> Result<ObjectLocation, Problem> {
        let catalog = self.catalog();
        let partition_id = catalog.locate(class, name, object).map(|info| info.id);
        let partition = self.partition(partition_id.ok_or_else(|| no_replica(None))?)?;
        Ok(self.location(&catalog, class, object, partition))
    }

    /// The id of an object's partition, on whichever host.
    pub(crate) fn partition_id_of(
        &self,
        class: &Class,
        name: &ClassName,
        id: &ObjectId,
    ) -> Option<PartitionId> {
        Some(self.catalog().locate(class, name, id)?.id)
    }

    /// The location of an object that lives in `partition`. It has the revision of `class`.
    pub(crate) fn location(
        &self,
        catalog: &CatalogView,
        class: &Class,
        object: &ObjectId,
        partition: Arc<Partition>,
    ) -> ObjectLocation {
        let deployed = catalog.class(&class.name);
        let lifetime_since_ms = deployed.map_or(0, |class| class.lifetime_since_ms);
        let deployed = deployed.map(|class| class.serving(CallTarget::Object(object)));
        ObjectLocation {
            shares: self.shares.clone(),
            class: class.id,
            revision: class.revision,
            limits: class.settings.limits,
            expire_after_hours: deployed.map_or(0, |class| class.settings.expire_after_hours),
            lifetime_since_ms,
            has_value_expiry: catalog.version().has(Feature::ValueExpiry),
            dry_run: None,
            partition,
            views: self.odgm.catalog().watch(),
        }
    }

    /// The partition with this id.
    ///
    /// # Errors
    /// `not-leader`, with the leader if it is known, if this host has no replica of the partition;
    /// `unavailable` if the replica has halted.
    pub(crate) fn partition(&self, partition: PartitionId) -> Result<Arc<Partition>, Problem> {
        self.odgm.partition(partition).ok_or_else(|| {
            let halted = self.odgm.halted(partition);
            halted.unwrap_or_else(|| no_replica(self.mesh.directory().leader(partition)))
        })
    }
}

/// Checks that the class that was `found` by its name is the `expected` one; see
/// [`oprc_types::wire::Invoke::class_id`].
///
/// # Errors
/// `not-found`, as before the name got its next class.
pub(crate) fn check_class(expected: ClassId, found: ClassId) -> Result<(), Problem> {
    if expected == ClassId::NONE || expected == found {
        return Ok(());
    }
    Err(Problem::not_run(
        Code::NotFound,
        "the class of the request was purged",
    ))
}

/// The problem of a request for a partition that is not on this host.
pub(crate) fn no_replica(leader: Option<NodeId>) -> Problem {
    let problem = Problem::new(Code::NotLeader, "this host has no replica of the partition");
    Problem {
        leader: leader.map_or(0, |node| node.0),
        ..problem.with_execution(Execution::NotRun)
    }
}

//! Committed reads of other objects, and the way of nested calls to the partition's leader.
//!
//! Outside a session, a field in a partition that this host leads is read directly. All other reads
//! are requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use oprc_mesh::Mesh;
use oprc_mesh::cluster_client::{ClusterClient, ClusterRequest, Idempotency, Target};
use oprc_mesh::listings::{ItemPage, PartialAnswer, Session, merge_pages};
use oprc_odgm::{Odgm, Partition};
use oprc_pool::Pool;
use oprc_telemetry::trace::in_current_span;
use oprc_types::catalog::{CallTarget, CatalogView, Class, ClassAccess, ClassUse, NodeState};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, FieldKey, NodeId, ObjectId, PartitionId};
use oprc_types::limits::PAGE_ITEMS_MAX;
use oprc_types::wire::{
    Answer, Consistency, FieldRead, ListObjects, ObjectPage, Op, Operation, ReadField,
};
use oprc_wasm::{PageRange, Runtime};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::read_consistency::confirm_object_read;
use super::running_writes::RunningWrites;
use crate::components::class_registry::find_class;
use crate::components::receiver_checks::ReceiverChecks;
use crate::metrics::Metrics;
use crate::problems::{is_transient, purged};

/// Queries without an index, and long searches, that a host runs at the same time. A class gets one
/// of them.
const SCANS_MAX: usize = 2;

/// A [`Target`] that a task can own.
pub(crate) enum ReadTarget {
    Object(ClassName, ObjectId),
    Partition(PartitionId),
}

/// Reads and calls objects on any host.
pub(crate) struct ObjectClient {
    odgm: Arc<Odgm>,
    pub(crate) mesh: Mesh,
    cluster: ClusterClient,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) running_writes: Arc<RunningWrites>,
    pub(crate) runtime: Runtime,
    /// One slot for each query that scans on this host.
    pub(crate) scans: Pool,
    pub(crate) receivers: ReceiverChecks,
}

impl ObjectClient {
    pub(crate) fn new(
        odgm: Arc<Odgm>,
        mesh: Mesh,
        metrics: Arc<Metrics>,
        runtime: Runtime,
    ) -> Self {
        Self {
            scans: Pool::new(SCANS_MAX),
            receivers: ReceiverChecks::default(),
            running_writes: Arc::default(),
            odgm,
            cluster: ClusterClient::new(mesh.clone()),
            mesh,
            metrics,
            runtime,
        }
    }

    /// The newest catalog that this host knows.
    pub(crate) fn catalog(&self) -> Arc<CatalogView> {
        self.odgm.catalog().view()
    }

    /// Checks that the class of a run was not purged. Access rules go by names, so the run would
    /// pass for the next owner of its name.
    ///
    /// Call it after the lookup of the run's target: this host knows a purge before its catalog
    /// shows the next class.
    ///
    /// # Errors
    /// `conflict`, which ends the run.
    pub(crate) fn check_not_purged(&self, class_id: ClassId) -> Result<(), Problem> {
        if class_id != ClassId::NONE && self.odgm.catalog().is_purged(class_id) {
            return Err(purged());
        }
        Ok(())
    }

    /// The number of an object's class, if this host leads the partition of the object.
    pub(crate) fn class_led_here(&self, name: &ClassName, object: &ObjectId) -> Option<ClassId> {
        let catalog = self.catalog();
        let class = catalog.class(name.as_str())?;
        let class = class.serving(CallTarget::Object(object));
        let partition = catalog.locate(class, name, object)?.id;
        self.leads(&ReadTarget::Partition(partition))
            .then_some(class.id)
    }

    /// The versions of a class, oldest first, also if the class was removed.
    pub(crate) fn stored_versions(&self, class: &ClassName) -> Vec<Arc<Class>> {
        self.odgm.catalog().stored_versions(class)
    }

    /// The id of an object's partition, also if the class was removed. `None` if it was purged.
    pub(crate) fn stored_partition(
        &self,
        name: &ClassName,
        object: &ObjectId,
    ) -> Option<PartitionId> {
        let catalog = self.catalog();
        let deployed = catalog.classes.get(name.as_str()).cloned();
        let class = deployed.or_else(|| self.stored_versions(name).pop())?;
        Some(catalog.locate(&class, name, object)?.id)
    }

    /// Records the peak memory of a run.
    pub(crate) fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.metrics
            .calls
            .record_size(&self.catalog(), class.as_str(), bytes as u64);
    }

    /// Whether this host runs a call of the object, or without one of a function of the class.
    pub(crate) fn runs_here(&self, class: &ClassName, object: Option<&ObjectId>) -> bool {
        match object {
            Some(object) => self.class_led_here(class, object).is_some(),
            None => self
                .catalog()
                .serves_class(self.odgm.node_id(), class.as_str()),
        }
    }

    /// Sends an operation on an object to the leader of its partition, on this host or another.
    /// This host runs a function itself, unless it is outside the grid of the class.
    ///
    /// # Errors
    /// What the operation fails with.
    pub(crate) async fn send<O: Operation>(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        op: O,
        until: Instant,
    ) -> Result<O::Answer, Problem> {
        let Some(object) = object else {
            if self.runs_here(class, None) {
                return self.mesh.request(self.odgm.node_id(), op, until).await;
            }
            let target = Target::Function(class);
            let answer = self.request(target, op.into_op(), Idempotency::None, until);
            return O::parse_answer(Box::pin(answer).await?);
        };
        let op = op.into_op();
        let idempotency = match &op {
            Op::Transaction(_) => Idempotency::None,
            _ => Idempotency::Idempotent,
        };
        let target = Target::Object(class, object);
        O::parse_answer(self.request(target, op, idempotency, until).await?)
    }

    /// Sends an operation that may run twice to the leader of a partition. It must only read, or
    /// carry out what is decided already: an error does not say whether it has run.
    ///
    /// # Errors
    /// What the operation fails with.
    pub(crate) async fn send_to_partition<O: Operation>(
        &self,
        partition: PartitionId,
        op: O,
        until: Instant,
    ) -> Result<O::Answer, Problem> {
        let answer = self.request(
            Target::Partition(partition),
            op.into_op(),
            Idempotency::Safe,
            until,
        );
        O::parse_answer(answer.await?)
    }

    /// Whether another host answers, directly or by a detour.
    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.mesh.directory().is_reachable(node)
    }

    /// Whether no host is missing that serves the class `from`, or one that it may call or read.
    pub(crate) fn are_all_alive(&self, from: &ClassName, access: &ClassAccess) -> bool {
        let catalog = self.catalog();
        let may_use = |to: ClassName| {
            let is_allowed = |kind| catalog.check_use(from, access, &to, kind).is_ok();
            is_allowed(ClassUse::Call) || is_allowed(ClassUse::Read)
        };
        let is_needed = |node| {
            catalog.classes.iter().any(|class| {
                catalog.serves_class(node, &class.name)
                    && ClassName::parse(&class.name).is_ok_and(may_use)
            })
        };

        catalog
            .nodes
            .iter()
            .filter(|node| node.state() != NodeState::Removed)
            .map(|node| NodeId(node.id))
            .all(|node| node == self.odgm.node_id() || self.is_alive(node) || !is_needed(node))
    }

    /// The committed value of a field, or the value that `session` has written. `None` if the
    /// object or field does not exist.
    ///
    /// # Errors
    /// `not-found` for the class; `call-timeout` if the object's partition gives no answer.
    pub(crate) async fn read_field(
        self: &Arc<Self>,
        class: &ClassName,
        object: &ObjectId,
        key: &FieldKey,
        session: Option<&Session>,
        until: Instant,
    ) -> Result<Option<FieldRead>, Problem> {
        let catalog = self.catalog();
        let known = find_class(&catalog, class)?;
        let class_id = known.id;
        let revision = known.revision;
        let partition_id = catalog.locate(known, class, object).map(|info| info.id);
        let partition_id = partition_id.ok_or_else(|| no_partition(class))?;
        drop(catalog);

        if let Some(partition) = self
            .odgm
            .partition(partition_id)
            .filter(|_| session.is_none())
        {
            let confirmed = confirm_object_read(
                &partition,
                class_id,
                object,
                Consistency::Linearizable,
                until,
            );
            if is_confirmed(confirmed.await)? {
                let reader = partition.object_snapshot(class_id, object)?;
                let Some(head) = reader.head(class_id, object)? else {
                    return Ok(None);
                };
                let now_ms = partition.now_ms();
                let value = reader.live_field(class_id, object, &head, key.as_str(), now_ms)?;
                let time = reader.field_time(class_id, object, &head, key.as_str())?;
                return Ok(value.map(|value| FieldRead {
                    tag: head.tag,
                    value,
                    stale_ms: None,
                    expires_in_ms: time.map(|at_ms| at_ms.saturating_sub(now_ms)),
                }));
            }
        }

        let request = session.map(|session| session.begin_read(partition_id, false));
        let request = request.transpose()?;
        let read_id = request.as_ref().map_or(0, |request| request.read);
        let read = ReadField {
            session: request,
            class: class.as_str().to_owned(),
            object: object.as_str().to_owned(),
            key: key.as_str().to_owned(),
            consistency: Consistency::Linearizable as i32,
            revision,
            class_id,
        };
        let target = ReadTarget::Object(class.clone(), object.clone());
        let field = match self.remote_read(target, read, until).await {
            Ok(field) => Some(field),
            Err(problem) if problem.kind() == Code::NotFound => None,
            Err(problem) => return Err(problem),
        };
        if let Some(session) = session {
            session.end_read(partition_id, read_id);
        }
        Ok(field)
    }

    /// A page of a class's objects in the order of their ids, and whether more follow.
    ///
    /// # Errors
    /// Those of [`Self::read_field`].
    pub(crate) async fn list_objects(
        self: &Arc<Self>,
        class: &ClassName,
        range: &PageRange,
        session: Option<&Session>,
        until: Instant,
    ) -> Result<ObjectPage, Problem> {
        let limit = range.limit.min(PAGE_ITEMS_MAX);
        let catalog = self.catalog();
        let known = find_class(&catalog, class)?;
        let class_id = known.id;
        let revision = known.revision;
        let grid = catalog
            .grid(&known.grid)
            .ok_or_else(|| no_partition(class))?;

        let fetch = |partitions: Vec<PartitionId>, after: String, limit: u32| async move {
            let request = session.map(|session| session.begin_read(partitions[0], false));
            let request = request.transpose()?;
            let read_id = request.as_ref().map_or(0, |request| request.read);
            let list = ListObjects {
                session: request,
                class: class.as_str().to_owned(),
                partition: partitions[0],
                prefix: range.prefix.clone(),
                after,
                limit,
                consistency: Consistency::Linearizable as i32,
                revision,
                class_id,
            };
            let target = ReadTarget::Partition(partitions[0]);
            let ObjectPage { items, more, .. } = self.remote_read(target, list, until).await?;
            if let Some(session) = session {
                session.end_read(partitions[0], read_id);
            }
            let answer = ItemPage {
                items,
                more,
                stale_ms: None,
            };
            Ok::<_, Problem>(vec![PartialAnswer { partitions, answer }])
        };

        let sets = grid.partitions.iter().map(|info| vec![info.id]).collect();
        drop(catalog);

        let page = merge_pages(sets, &range.after, limit, fetch).await?;
        Ok(ObjectPage {
            items: page.items,
            more: page.more,
            stale_ms: None,
        })
    }

    /// Sends a read to the leader of a partition.
    ///
    /// # Errors
    /// Those of [`read_failure`].
    pub(crate) async fn remote_read<O: Operation>(
        self: &Arc<Self>,
        target: ReadTarget,
        op: O,
        until: Instant,
    ) -> Result<O::Answer, Problem> {
        let op = op.into_op();
        // A scan runs on another thread, and upgrades are not the work of the run.
        let is_long = matches!(&op, Op::QueryObjects(query) | Op::CountObjects(query)
            if query.is_scan || self.has_upgrades(&query.class));
        let is_local = !is_long && self.leads(&target);
        let client = self.clone();
        let read = async move {
            let target = match &target {
                ReadTarget::Object(class, object) => Target::Object(class, object),
                ReadTarget::Partition(partition) => Target::Partition(*partition),
            };
            O::parse_answer(client.request(target, op, Idempotency::Safe, until).await?)
        };

        if is_local {
            // without a task, so that it counts for the processor time of the run
            return read.await.map_err(read_failure);
        }
        receive(read).await.map_err(read_failure)
    }

    /// Whether objects of the class can have an earlier state version.
    fn has_upgrades(&self, class: &str) -> bool {
        let catalog = self.catalog();
        let class = catalog.class(class);
        class.is_some_and(|class| class.state_version() > 1)
    }

    /// Whether this host leads the partition of `target`.
    fn leads(&self, target: &ReadTarget) -> bool {
        match target {
            ReadTarget::Object(class, object) => self.class_led_here(class, object).is_some(),
            ReadTarget::Partition(partition) => self.led_partition(*partition).is_some(),
        }
    }

    /// The partition with this id, if this host leads it.
    pub(crate) fn led_partition(&self, id: PartitionId) -> Option<Arc<Partition>> {
        let partition = self.odgm.partition(id);
        partition.filter(|partition| partition.leader_term().is_ok())
    }

    /// Sends an operation to the leader of a partition, and retries where that is safe.
    async fn request(
        &self,
        target: Target<'_>,
        op: Op,
        idempotency: Idempotency,
        until: Instant,
    ) -> Result<Answer, Problem> {
        // a change of the catalog reaches this host's replica before the mesh's directory
        self.mesh.directory().update_local_catalog(self.catalog());
        let is_first = AtomicBool::new(true);
        let request = |_: &CatalogView| {
            let mut op = op.clone();
            if let Op::Invoke(invoke) = &mut op {
                // An earlier attempt may still run. Then the caller cannot abort.
                invoke.may_yield &= is_first.swap(false, Ordering::Relaxed);
            }
            ClusterRequest { op, idempotency }
        };
        self.cluster.call(target, until, request).await
    }
}

/// The failure of a remote read for the turn that reads. A problem of the other partition, such as
/// `not-leader`, must not look like one of the turn's own: its caller would retry elsewhere.
fn read_failure(problem: Problem) -> Problem {
    if !is_transient(&problem) {
        return problem;
    }
    let detail = format!("an object on another host could not be read: {problem}");
    Problem::new(Code::CallTimeout, detail)
}

/// Whether this host has confirmed that it leads a partition. A snapshot that is taken afterwards
/// has everything that was acknowledged before. Otherwise the read goes to the leader.
fn is_confirmed<T>(confirmation: Result<T, Problem>) -> Result<bool, Problem> {
    match confirmation {
        Ok(_) => Ok(true),
        Err(problem) if matches!(problem.kind(), Code::NotLeader | Code::NoQuorum) => Ok(false),
        Err(problem) if problem.kind() == Code::Overloaded => Err(read_failure(problem)),
        Err(problem) => Err(problem),
    }
}

pub(super) fn no_partition(class: &ClassName) -> Problem {
    Problem::new(
        Code::Internal,
        format!("the catalog has no partition for objects of {class}"),
    )
}

/// A callee on this host must use neither the thread nor the processor time of its caller.
/// So this starts `request` in a task, and returns its answer or error. Dropping the future cancels
/// the task, and the callee's turn too unless its commit is proposed.
pub(crate) fn receive<T: Send + 'static>(
    request: impl Future<Output = Result<T, Problem>> + Send + 'static,
) -> impl Future<Output = Result<T, Problem>> {
    // boxed, so that the task has only one copy of it
    let task = AbortOnDropHandle::new(tokio::spawn(in_current_span(Box::pin(request))));
    async move {
        let broke_off =
            |error| Problem::new(Code::Internal, format!("the call broke off: {error}"));
        task.await.map_err(broke_off)?
    }
}

/// Like [`receive`], but fails with `deadline` at `until`.
pub(crate) async fn receive_until<T: Send + 'static>(
    request: impl Future<Output = Result<T, Problem>> + Send + 'static,
    until: Instant,
) -> Result<T, Problem> {
    let answer = timeout_at(until, receive(request)).await;
    answer.map_err(|_| no_answer())?
}

pub(crate) fn no_answer() -> Problem {
    Problem::new(Code::Deadline, "no answer in time").with_execution(Execution::Unknown)
}

#[cfg(test)]
#[path = "object_client_tests.rs"]
mod tests;

//! What the guest of a function sees of the grid: no object of its own, only others. It can open
//! the objects of its class as buckets, whose reads and writes take the path of a client's
//! requests.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::Backoff;
use oprc_types::clock::now_ms;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::read_set::Dependency;
use oprc_types::wire::{
    Consistency, EffectState, FieldPage, ListFields, TurnEffects, WriteMode, WriteObject,
};
use oprc_wasm::journal::{ClockReadings, ClockUse};
use oprc_wasm::{
    BucketWrite, CallContext, CallOutcome, Callee, GeneratedUuids, InstanceReuse, ObjectAccess,
    ObjectRead, OutgoingContext, PageRange, TaskContext, journal,
};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::external_access::{ExternalAccess, RunMode};
use super::nested_calls::{OVERLOADED_PAUSE, guest_failure};
use crate::atomic::transaction_scope::TransactionScope;
use crate::commit::external_write::{check_fields, check_size};
use crate::components::class_registry::find_class;
use crate::grid::object_client::{ObjectClient, ReadTarget, receive_until};
use crate::problems::ExternalEffects;

/// The grid as a function sees it.
pub(crate) struct FunctionAccess {
    pub(super) external: ExternalAccess,
    /// Set if the function runs as a task.
    task: Option<Box<TaskContext>>,
    /// Writes to buckets that the run has sent.
    writes: u64,
}

impl FunctionAccess {
    pub(crate) fn new(client: Arc<ObjectClient>, is_readonly: bool) -> Self {
        Self {
            external: ExternalAccess::new(client, RunMode::Plain, is_readonly),
            writes: 0,
            task: None,
        }
    }

    /// An attempt of a task, whose message was sent at `sent_ms`.
    pub(crate) fn of_task(
        client: Arc<ObjectClient>,
        task: TaskContext,
        sent_ms: Option<u64>,
    ) -> Self {
        let mut access = Self::new(client, false);
        access
            .external
            .record_clock(task.retried_since_ms.or(sent_ms));
        access.external.retried_since_ms = task.retried_since_ms;
        access.external.uuids = Some(GeneratedUuids::default());
        access.task = Some(Box::new(task));
        access
    }

    /// A function that an atomic method has called, directly or through others.
    pub(crate) fn in_transaction(
        client: Arc<ObjectClient>,
        scope: Arc<TransactionScope>,
        is_readonly: bool,
    ) -> Self {
        let mut access = Self::new(client, is_readonly);
        access.external.mode = RunMode::Atomic(scope);
        access
    }

    /// What the function did so far.
    pub(crate) fn effects(&self) -> ExternalEffects {
        let mut effects = self.external.effects();
        effects.requests += self.writes;
        effects
    }

    /// Those of its effects that may have changed something.
    pub(crate) fn listed_effects(&self) -> TurnEffects {
        self.external.effect_list().read()
    }

    /// Checks a write to a bucket before it is sent.
    fn check_write(&self, call: &CallContext, write: &BucketWrite) -> Result<(), Problem> {
        let rejected = |reason| {
            let detail = format!(
                "the function wrote to the bucket {}, but {reason}",
                write.object
            );
            Problem::new(Code::Invalid, detail)
        };
        if self.external.reads_only {
            return Err(rejected("it is read-only").hint(
                "remove its annotation @readonly, or its entry in `readonly` in the \
                       manifest",
            ));
        }
        // The write could wait for the method's object. It would also be repeated or remain if the
        // method's turn is not committed.
        let is_atomic = self.external.mode.scope().is_some();
        if is_atomic || call.chain.iter().any(|caller| caller.object.is_some()) {
            return Err(
                rejected("a method waits for it").hint("call a method of that object instead")
            );
        }
        check_fields(&write.fields)?;
        check_size(&write.fields, &call.limits)
    }
}

impl ObjectAccess for FunctionAccess {
    fn task(&self) -> Option<&TaskContext> {
        self.task.as_deref()
    }

    fn clock_readings(&self) -> Option<&ClockReadings> {
        self.external.readings.as_ref()
    }

    fn generated_uuids(&self) -> Option<&GeneratedUuids> {
        self.external.uuids.as_ref()
    }

    fn clock_use(&self) -> Option<&ClockUse> {
        Some(&self.external.live.as_ref()?.clock)
    }

    fn read_bucket(
        &self,
        call: &CallContext,
        object: ObjectId,
        range: PageRange,
        until: Instant,
    ) -> BoxFuture<'static, Result<Option<FieldPage>, Problem>> {
        if let Some(live) = &self.external.live {
            live.add(Dependency::on_object(&call.class, object.as_str()));
        }

        let client = self.external.client.clone();
        let class = call.class.clone();
        let class_id = call.class_id;
        let live = self.external.live.clone();
        Box::pin(async move {
            let list = ListFields {
                class: class.as_str().to_owned(),
                object: object.as_str().to_owned(),
                prefix: range.prefix,
                after: range.after,
                limit: range.limit as u32,
                consistency: Consistency::Linearizable as i32,
                revision: revision(&client, &class, class_id)?,
                class_id,
                counts_timers: false,
            };
            let target = ReadTarget::Object(class, object);
            match client.remote_read(target, list, until).await {
                Ok(page) => {
                    if let Some(live) = live {
                        let first_ms = page.expires_at_ms.values().min();
                        live.add_expiry(first_ms.map(|at_ms| at_ms.saturating_sub(now_ms())));
                    }
                    Ok(Some(page))
                }
                Err(problem) if problem.kind() == Code::NotFound => Ok(None),
                Err(problem) => Err(problem),
            }
        })
    }

    fn write_bucket(
        &mut self,
        call: &CallContext,
        write: BucketWrite,
        until: Instant,
    ) -> BoxFuture<'static, Result<bool, Problem>> {
        if let Err(problem) = self.check_write(call, &write) {
            return std::future::ready(Err(problem)).boxed();
        }

        self.writes += 1; // before the write leaves: the run may be dropped while it waits
        let client = self.external.client.clone();
        let class = call.class.clone();
        let class_id = call.class_id;
        let subject = format!("the write to {class}/{}", write.object);
        let listed = self.external.effect_list().begin(&subject, "");
        let claim = self.external.claim.clone();

        Box::pin(async move {
            if let Some(claim) = claim {
                claim.acquire().await?;
            }
            let only_deletes = write.fields.iter().all(|field| field.value.is_none());
            let op = WriteObject {
                class: class.as_str().to_owned(),
                object: write.object.as_str().to_owned(),
                precondition: write.precondition,
                mode: WriteMode::Merge as i32,
                fields: write.fields,
                revision: revision(&client, &class, class_id)?,
                class_id,
                // All attempts have this id, so the write takes effect once.
                invocation: Uuid::now_v7().to_string(),
                consistency: Consistency::Linearizable as i32,
                // The class itself writes, as in a turn.
                force: true,
                ..WriteObject::default()
            };

            let object = write.object;
            // The write is repeated while the leader of its object is overloaded.
            let send = async move {
                let mut backoff = WRITE_BACKOFF;
                loop {
                    let pause = backoff.next_delay();
                    match client.send(&class, Some(&object), op.clone(), until).await {
                        Err(busy)
                            if busy.kind() == Code::Overloaded
                                && Instant::now() + pause < until => {}
                        answer => return answer,
                    }
                    sleep(pause).await;
                }
            };

            match receive_until(send, until).await {
                Ok(_) => {
                    listed.set_state(EffectState::Done);
                    Ok(true)
                }
                Err(problem) if problem.kind() == Code::VersionMismatch => Ok(false),
                Err(problem) if problem.kind() == Code::NotFound && only_deletes => Ok(true),
                Err(problem) => Err(guest_failure(&subject, problem)?),
            }
        })
    }

    fn call(
        &mut self,
        call: &CallContext,
        callee: Callee,
        until: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        self.external.call(call, None, callee, until)
    }

    fn outgoing_http(&self, call: &CallContext) -> OutgoingContext {
        let mut context = self.external.outgoing_http(call, None);
        if let Some(task) = &self.task {
            context.key_salt = task.id.clone().into();
        }
        context
    }

    fn instance_reuse(&self) -> InstanceReuse {
        self.external.mode.instance_reuse()
    }

    fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.external.client.record_memory(class, bytes);
    }

    fn read<'a>(
        &self,
        call: &'a CallContext,
        class: &'a ClassName,
        read: ObjectRead,
        until: Instant,
    ) -> BoxFuture<'a, Result<journal::Answer, Problem>> {
        self.external.read(call, None, class, read, until)
    }
}

/// The pauses between the attempts of a write.
const WRITE_BACKOFF: Backoff = Backoff::new(OVERLOADED_PAUSE, Duration::from_millis(320));

fn revision(client: &ObjectClient, class: &ClassName, class_id: ClassId) -> Result<u64, Problem> {
    let catalog = client.catalog();
    client.check_not_purged(class_id)?;
    Ok(find_class(&catalog, class)?.revision)
}

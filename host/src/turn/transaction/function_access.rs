//! What the guest of a function sees of the grid: no object of its own, only others.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::{Answer, Consistency, FieldPage, ListFields, Op, WriteMode, WriteObject};
use oprc_wasm::{
    BucketRead, BucketWrite, CallContext, CallOutcome, Callee, EffectPermission, InstanceReuse,
    ObjectAccess, OutgoingContext, RemoteObjects,
};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::external_access::ExternalAccess;
use super::nested_calls::{OVERLOADED_PAUSE, failure};
use super::object_client::{
    ObjectClient, ReadTarget, no_class, receive_until, send_to_callee, unexpected_answer,
};
use crate::turn::atomic::transaction_scope::TransactionScope;
use crate::turn::external_write::{check_fields, check_size};
use crate::turn::run_outcome::ExternalEffects;

/// The grid as a function sees it.
pub(crate) struct FunctionAccess {
    external: ExternalAccess,
    /// The transaction that the function belongs to, if an atomic method has called it.
    scope: Option<Arc<TransactionScope>>,
    /// The manifest lists the function in `readonly`.
    is_readonly: bool,
    /// Writes to buckets that the run has sent.
    writes: u64,
}

impl FunctionAccess {
    pub(crate) fn new(client: Arc<ObjectClient>, is_readonly: bool) -> Self {
        Self {
            external: ExternalAccess::new(client, EffectPermission::All),
            scope: None,
            is_readonly,
            writes: 0,
        }
    }

    /// A function that an atomic method has called, directly or through others.
    pub(crate) fn in_transaction(client: Arc<ObjectClient>, scope: Arc<TransactionScope>) -> Self {
        let external = ExternalAccess::new(client, EffectPermission::AtomicMethod);
        Self {
            external,
            scope: Some(scope),
            is_readonly: false,
            writes: 0,
        }
    }

    /// What the function did so far.
    pub(crate) fn effects(&self) -> ExternalEffects {
        let mut effects = self.external.effects();
        effects.requests += self.writes;
        effects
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
        if self.is_readonly {
            return Err(
                rejected("it is read-only").hint("remove it from `readonly` in the manifest")
            );
        }
        // The write could wait for the method's object. It would also be repeated or remain if the method's turn is not committed.
        if self.scope.is_some() || call.chain.iter().any(|caller| caller.object.is_some()) {
            return Err(
                rejected("a method waits for it").hint("call a method of that object instead")
            );
        }
        check_fields(&write.fields)?;
        check_size(&write.fields, &call.limits)
    }
}

impl ObjectAccess for FunctionAccess {
    fn read_bucket(
        &self,
        call: &CallContext,
        read: BucketRead,
        until: Instant,
    ) -> BoxFuture<'static, Result<Option<FieldPage>, Problem>> {
        read_bucket(
            self.external.client.clone(),
            call.class.clone(),
            call.class_id,
            read,
            until,
        )
        .boxed()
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
        write_bucket(
            self.external.client.clone(),
            call.class.clone(),
            call.class_id,
            write,
            until,
        )
        .boxed()
    }

    fn call(
        &mut self,
        call: &CallContext,
        callee: Callee,
        until: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        match &self.scope {
            Some(scope) => {
                self.external
                    .call_in_transaction(call, None, callee, until, scope.clone())
            }
            None => self.external.call(call, None, callee, until, None),
        }
    }

    fn outgoing_http(&self, call: &CallContext) -> OutgoingContext {
        self.external.outgoing_http(call, None)
    }

    fn instance_reuse(&self) -> InstanceReuse {
        match self.scope {
            Some(_) => InstanceReuse::Never,
            None => InstanceReuse::Always,
        }
    }

    fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.external.record_memory(class, bytes);
    }

    fn remote_objects(&self, call: &CallContext) -> Arc<dyn RemoteObjects> {
        self.external.remote_objects(call, None)
    }
}

/// The pause between the attempts of a write doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(320);

/// Reads a page of fields. `None` if the object does not exist.
///
/// # Errors
/// `not-found` for the class, `conflict` if it was purged; `call-timeout` if the object's partition gives no answer.
pub(super) async fn read_bucket(
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    read: BucketRead,
    until: Instant,
) -> Result<Option<FieldPage>, Problem> {
    let list = Op::ListFields(ListFields {
        class: class.as_str().to_owned(),
        object: read.object.as_str().to_owned(),
        prefix: read.prefix,
        after: read.after,
        limit: read.limit as u32,
        consistency: Consistency::Lease as i32,
        revision: revision(&client, &class, class_id)?,
        class_id,
    });
    let target = ReadTarget::Object(class, read.object);
    match client.remote_read(target, list, until).await {
        Ok(Answer::Fields(page)) => Ok(Some(page)),
        Ok(_) => Err(unexpected_answer()),
        Err(problem) if problem.kind() == Code::NotFound => Ok(None),
        Err(problem) => Err(problem),
    }
}

/// Commits a write. All its attempts have one id, so it takes effect once. Returns `false` if the precondition fails.
///
/// # Errors
/// Why the write was rejected; `call-timeout` if its outcome is unknown.
pub(super) async fn write_bucket(
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    write: BucketWrite,
    until: Instant,
) -> Result<bool, Problem> {
    let BucketWrite {
        object,
        fields,
        precondition,
    } = write;
    let subject = format!("the write to {class}/{object}");
    let only_deletes = fields.iter().all(|field| field.value.is_none());
    let op = Op::WriteObject(WriteObject {
        class: class.as_str().to_owned(),
        object: object.as_str().to_owned(),
        precondition,
        mode: WriteMode::Merge as i32,
        fields,
        revision: revision(&client, &class, class_id)?,
        class_id,
        invocation: Uuid::now_v7().to_string(),
        keyed: false,
        consistency: Consistency::Lease as i32,
        expires_at_ms: std::collections::BTreeMap::new(),
    });
    let send = async move {
        let mut pause = OVERLOADED_PAUSE;
        loop {
            match send_to_callee(&client, &class, Some(&object), op.clone(), until).await {
                Err(problem)
                    if problem.kind() == Code::Overloaded && Instant::now() + pause < until => {}
                answer => return answer,
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    };
    match receive_until(send, until).await {
        Ok(Answer::Written(_)) => Ok(true),
        Ok(_) => Err(unexpected_answer()),
        Err(problem) if problem.kind() == Code::VersionMismatch => Ok(false),
        Err(problem) if problem.kind() == Code::NotFound && only_deletes => Ok(true),
        Err(problem) => match failure(&subject, problem)? {
            CallOutcome::Failed(rejection) => Err(rejection),
            CallOutcome::Returned(_) => Err(unexpected_answer()),
        },
    }
}

fn revision(client: &ObjectClient, class: &ClassName, class_id: u64) -> Result<u64, Problem> {
    let catalog = client.catalog();
    client.check_not_purged(class_id)?;
    let known = catalog.class(class.as_str());
    Ok(known.ok_or_else(|| no_class(class))?.revision)
}

//! What the guest of a function sees of the grid: no object of its own, only others.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::FieldPage;
use oprc_wasm::{
    BucketRead, BucketWrite, CallContext, CallOutcome, Callee, EffectPermission, InstanceReuse,
    ObjectAccess, OutgoingContext, RemoteObjects,
};
use tokio::time::Instant;

use super::buckets;
use super::external_access::ExternalAccess;
use super::external_effects::ExternalEffects;
use super::remote_objects::ObjectClient;
use crate::turn::atomic::transaction_scope::TransactionScope;
use crate::turn::external_write::{check_fields, check_size};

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
        buckets::read(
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
        buckets::write(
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

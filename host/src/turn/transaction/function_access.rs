//! What the guest of a function sees of the grid: no object of its own, only others.

use std::sync::Arc;

use futures::future::BoxFuture;
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use tokio::time::Instant;

use super::external_access::ExternalAccess;
use super::external_effects::ExternalEffects;
use super::remote_objects::ObjectClient;
use crate::turn::atomic::transaction_scope::TransactionScope;
use crate::wasm::{
    CallContext, CallOutcome, Callee, EffectPermission, ObjectAccess, OutgoingContext,
    RemoteObjects,
};

/// The grid as a function sees it.
pub(crate) struct FunctionAccess {
    external: ExternalAccess,
    /// The transaction that the function belongs to, if an atomic method has called it.
    scope: Option<Arc<TransactionScope>>,
}

impl FunctionAccess {
    pub(crate) fn new(client: Arc<ObjectClient>) -> Self {
        Self {
            external: ExternalAccess::new(client, EffectPermission::All),
            scope: None,
        }
    }

    /// A function that an atomic method has called, directly or through others.
    pub(crate) fn in_transaction(client: Arc<ObjectClient>, scope: Arc<TransactionScope>) -> Self {
        let external = ExternalAccess::new(client, EffectPermission::AtomicMethod);
        Self {
            external,
            scope: Some(scope),
        }
    }

    /// What the function did so far.
    pub(crate) fn effects(&self) -> ExternalEffects {
        self.external.effects()
    }
}

impl ObjectAccess for FunctionAccess {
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

    fn outgoing_http(&self, _: &CallContext) -> OutgoingContext {
        self.external.outgoing_http(None)
    }

    fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.external.record_memory(class, bytes);
    }

    fn remote_objects(&self, call: &CallContext) -> Arc<dyn RemoteObjects> {
        self.external.remote_objects(call, None)
    }
}

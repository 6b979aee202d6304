//! What a run does outside its own object before it is committed: nested calls, HTTP requests, and reads of other objects.
//!
//! Nothing of this is undone if the turn is not committed. So a turn holds its object before its first effect
//! ([`crate::turn::durable`]), and is finished whatever happens to this run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_telemetry::failpoint::failpoint;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, ObjectId};
use oprc_wasm::journal::Journal;
use oprc_wasm::{
    CallContext, CallOutcome, Callee, EffectPermission, OutgoingContext, OutputGateCheck,
    RemoteObjects, RequestEffect,
};
use tokio::time::Instant;

use super::durable_calls::CallQuestion;
use super::guest_reads::GuestReads;
use super::nested_calls::{CallPlan, CallingRun, OutgoingCall, arguments_digest, send};
use super::object_client::ObjectClient;
use super::{atomic_calls, durable_calls};
use crate::turn::atomic::transaction_scope::TransactionScope;
use crate::turn::durable::state_machine::DurableTurn;
use crate::turn::output_gate::OutputGate;
use crate::turn::run_outcome::ExternalEffects;

/// The way of one run to everything outside its own object.
pub(crate) struct ExternalAccess {
    pub(super) client: Arc<ObjectClient>,
    permission: EffectPermission,
    calls: u64,
    /// Computed once, because the arguments can be large.
    arguments_digest: Option<u128>,
    /// Created at its first use, because few runs send HTTP requests.
    requests: OnceLock<Arc<AtomicU64>>,
}

impl ExternalAccess {
    pub(super) fn new(client: Arc<ObjectClient>, permission: EffectPermission) -> Self {
        Self {
            client,
            permission,
            calls: 0,
            arguments_digest: None,
            requests: OnceLock::new(),
        }
    }

    /// The effects so far.
    pub(super) fn effects(&self) -> ExternalEffects {
        ExternalEffects {
            calls: self.calls,
            requests: self
                .requests
                .get()
                .map_or(0, |sent| sent.load(Ordering::Relaxed)),
        }
    }

    /// Makes the next nested call of the run. `object` is the run's own object, which `hold` can hold.
    pub(super) fn call(
        &mut self,
        call: &CallContext,
        object: Option<&ObjectId>,
        callee: Callee,
        until: Instant,
        hold: Option<Arc<DurableTurn>>,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        let client = self.client.clone();
        let question = hold.is_some().then(|| CallQuestion::of(&callee));
        let replaced = hold
            .as_ref()
            .and_then(|hold| self.replaced_call(call, object, &callee, hold));
        let seed = hold.as_ref().map(|hold| hold.call_seed());
        let arguments = self.function_arguments(call, object);
        let plan = self
            .plan(call, object, callee, false)
            .map(|plan| plan.of_turn(seed).of_function(arguments));
        let outcome = async move {
            let outcome = match (plan?, hold.zip(question)) {
                (plan, Some((hold, question))) => {
                    durable_calls::call(client, plan, replaced, &question, until, &hold).await
                }
                (CallPlan::Send(outgoing), None) => send(client, outgoing, until).await,
                (CallPlan::Reject(problem), None) => Ok(CallOutcome::Failed(problem)),
            };
            failpoint("after-call");
            outcome
        };
        outcome.boxed()
    }

    /// The digest for [`CallPlan::of_function`]. `None` for a method and for the functions of its team that it waits for: the random
    /// number of its turn makes their ids unique.
    fn function_arguments(
        &mut self,
        call: &CallContext,
        object: Option<&ObjectId>,
    ) -> Option<u128> {
        let is_of_turn =
            object.is_some() || call.trusted_callers().any(|caller| caller.object.is_some());
        if is_of_turn {
            return None;
        }
        Some(
            *self
                .arguments_digest
                .get_or_insert_with(|| arguments_digest(call)),
        )
    }

    /// Makes the next call of a run that belongs to the transaction of an atomic method.
    pub(super) fn call_in_transaction(
        &mut self,
        call: &CallContext,
        object: Option<&ObjectId>,
        callee: Callee,
        until: Instant,
        scope: Arc<TransactionScope>,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        let client = self.client.clone();
        let plan = self.plan(call, object, callee, true);
        let outcome = async move {
            let outcome = match plan? {
                CallPlan::Send(outgoing) => {
                    atomic_calls::call(client, outgoing, until, &scope).await
                }
                CallPlan::Reject(problem) => Ok(CallOutcome::Failed(problem)),
            };
            failpoint("after-call");
            outcome
        };
        outcome.boxed()
    }

    /// The next call of a turn that runs again, as its earlier run may have made it, if a deployment has changed that since: the
    /// class was removed, accepts other callers, or the method only reads now.
    fn replaced_call(
        &self,
        call: &CallContext,
        object: Option<&ObjectId>,
        callee: &Callee,
        hold: &DurableTurn,
    ) -> Option<Box<OutgoingCall>> {
        let from = CallingRun {
            call,
            object,
            reads_only: false,
            is_atomic: false,
            number: self.calls,
        };
        let call_in = |catalog: &CatalogView| match from.plan(callee.clone(), catalog) {
            Ok(CallPlan::Send(outgoing)) if !outgoing.reads_only() => Some(outgoing),
            _ => None,
        };
        // A function stores no outcome that could tell.
        let can_tell = hold.is_resumed() && callee.object.is_some();
        if !can_tell || call_in(&self.client.catalog()).is_some() {
            return None;
        }
        let versions = self.client.stored_versions(&callee.class);
        let outgoing = callable_since(&versions, hold.age().begun_ms)
            .iter()
            .rev()
            .map(|version| CatalogView {
                classes: std::iter::once(version.clone()).collect(),
                ..CatalogView::default()
            })
            .find_map(|catalog| call_in(&catalog))?;
        Some(Box::new(outgoing.of_turn(Some(hold.call_seed()))))
    }

    /// Decides about the next call.
    fn plan(
        &mut self,
        call: &CallContext,
        object: Option<&ObjectId>,
        callee: Callee,
        is_atomic: bool,
    ) -> Result<CallPlan, Problem> {
        let reads_only = self.permission == EffectPermission::ReadOnlyMethod;
        let from = CallingRun {
            call,
            object,
            reads_only,
            is_atomic,
            number: self.calls,
        };
        self.calls += 1;
        let catalog = self.client.catalog();
        self.client.check_not_purged(call.class_id)?;
        from.plan(callee, &catalog)
    }

    /// How the HTTP requests of an atomic method leave the cluster: behind `gate`, and only those that read.
    pub(super) fn outgoing_reads(&self, gate: OutputGate) -> OutgoingContext {
        let pass: OutputGateCheck = Box::new(move |_, until| gate.clone().pass(until).boxed());
        OutgoingContext {
            permission: self.permission,
            requests_sent: self.requests.get_or_init(Arc::default).clone(),
            key_salt: Bytes::new(),
            may_be_replayed: false,
            gate: pass,
        }
    }

    /// How the run's HTTP requests leave the cluster. Before one that may change something, `hold` holds the object.
    pub(super) fn outgoing_http(
        &self,
        call: &CallContext,
        hold: Option<Arc<DurableTurn>>,
    ) -> OutgoingContext {
        let may_be_replayed = match &hold {
            // The retry of an asynchronous call's dead letter has a new hold, but the same keys.
            Some(hold) => hold.is_resumed() || call.attempts > 0,
            // A function does not know whether its caller has run before.
            None => call.keyed || call.chain.iter().any(|caller| caller.object.is_some()),
        };
        let key_salt = hold.as_ref().map(|hold| hold.key_salt.clone());
        let pass: OutputGateCheck = Box::new(move |effect, until| {
            let Some(hold) = hold.clone() else {
                return std::future::ready(Ok(())).boxed();
            };
            let pass = async move {
                match effect {
                    RequestEffect::Reads => hold.before_read(until).await,
                    RequestEffect::Changes => {
                        hold.before_effect(false, until).await?;
                        hold.fence.pass(|| hold.add_effect())
                    }
                }
            };
            pass.boxed()
        });
        OutgoingContext {
            permission: self.permission,
            requests_sent: self.requests.get_or_init(Arc::default).clone(),
            key_salt: key_salt.unwrap_or_default(),
            may_be_replayed,
            gate: pass,
        }
    }

    /// Committed reads of other objects. A turn that may run again records their results in its journal.
    pub(super) fn remote_objects(
        &self,
        call: &CallContext,
        journal: Option<Arc<Journal>>,
    ) -> Arc<dyn RemoteObjects> {
        Arc::new(GuestReads::new(self.client.clone(), call, journal))
    }

    /// Records the peak memory of the run.
    pub(super) fn record_memory(&self, class: &ClassName, bytes: usize) {
        self.client.record_memory(class, bytes);
    }
}

/// The versions that a turn can have called if it began at `begun_ms`. `versions` has the oldest one first.
///
/// A withdrawal takes space of the called class. With all versions, a class could not shut out a caller that it once accepted.
fn callable_since(versions: &[Arc<Class>], begun_ms: u64) -> &[Arc<Class>] {
    /// For the time until all hosts know a deployment, and for the differences of their clocks.
    const MARGIN_MS: u64 = 10 * 60 * 1_000;
    let was_known = |version: &Arc<Class>| version.deployed_at_ms + MARGIN_MS < begun_ms;
    &versions[versions.iter().rposition(was_known).unwrap_or(0)..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_that_was_replaced_long_before_a_turn_is_not_callable() {
        const MINUTE_MS: u64 = 60_000;
        let versions = [100, 200, 300].map(|minute| {
            Arc::new(Class {
                deployed_at_ms: minute * MINUTE_MS,
                ..Class::default()
            })
        });
        let count = |begun_ms| callable_since(&versions, begun_ms).len();
        let times = [0, 210 * MINUTE_MS, 210 * MINUTE_MS + 1, u64::MAX];
        assert_eq!(times.map(count), [3, 3, 2, 1]);
    }
}

//! Runs a call of a class with `instances = "reused"`: in an idle instance if there is one, and
//! keeps the instance afterwards.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::call_start::admit;
use super::component::LoadedComponent;
use crate::call::{CallContext, ClassRevision, InstanceReuse, ObjectAccess};
use crate::instance::{FreshInstanceNeeded, InstanceKey, InstanceRun, RunResult};
use crate::value::CallOutput;

impl LoadedComponent {
    /// Runs a call to its result, or gives `access` back if the call needs a fresh instance.
    pub(crate) async fn run_with_reuse(
        &self,
        class: &Arc<ClassRevision>,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
    ) -> ControlFlow<RunResult<CallOutput>, Box<dyn ObjectAccess>> {
        let limits = &self.limits;
        let key = self.instance_key(class);
        let reuse = access.instance_reuse();
        let needs_fresh = match reuse {
            InstanceReuse::Never => true,
            InstanceReuse::UntilEffect => limits.idle.needs_fresh(&key, &call.method),
            InstanceReuse::Always => false,
        };
        // the tasks of the async engine end only with their store
        if needs_fresh || self.engine.get_concurrency_support() {
            return ControlFlow::Continue(access);
        }
        let (permit, computing) = match admit(limits, call, self.slots).await {
            Ok(admitted) => admitted,
            Err(problem) => return ControlFlow::Break((Err(problem), access)),
        };
        let (store, mut instance) = limits.idle.take(&key).unzip();
        let mut run = InstanceRun::begin(limits, permit, &self.engine, store, call, access);
        run.store.data_mut().ends_before_effect =
            instance.is_some() && reuse == InstanceReuse::UntilEffect;
        let output = self
            .run_guest(&mut run, computing, &mut instance, call)
            .await;
        let data = run.store.data_mut();
        match (output, instance) {
            (Some(Err(error)), _) if error.is::<FreshInstanceNeeded>() => {
                limits.idle.add_fresh_method(key, &call.method);
                let (_, mut access) = run.end(Some(Ok(())));
                access.restart();
                ControlFlow::Continue(access)
            }
            (Some(Ok(output)), Some(instance)) => {
                if let Some(misuse) = data.take_http_misuse() {
                    return ControlFlow::Break(run.end(Some(Err(misuse.into()))));
                }
                if !data.is_reusable() {
                    return ControlFlow::Break(run.end(Some(Ok(output))));
                }
                let (idle, mut access) = run.suspend(instance);
                access.keep_instance(limits.idle.put(key, idle));
                ControlFlow::Break((Ok(output), access))
            }
            (output, _) => ControlFlow::Break(run.end(output)),
        }
    }

    pub(super) fn instance_key(&self, class: &Arc<ClassRevision>) -> InstanceKey {
        InstanceKey {
            component: self.address(),
            class: Arc::clone(class),
        }
    }

    /// Identifies the component while it is loaded: it stays in one `Arc`.
    fn address(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

/// Idle instances would keep the code in memory without being counted for it.
impl Drop for LoadedComponent {
    fn drop(&mut self) {
        let address = self.address();
        self.limits.idle.remove(|key| key.component == address);
    }
}

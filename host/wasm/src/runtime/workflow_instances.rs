//! Lets the instance of a workflow stay between two turns, so that the second needs no replay.
//!
//! The guest then waits inside `workflows.next`. Its whole run is one future that owns the store,
//! and each turn polls it further. In between, the future is an idle instance like any other: it
//! keeps its permit, and can be dropped at any time.

use std::any::Any;
use std::pin::pin;
use std::sync::Arc;

use futures::channel::oneshot;
use futures::future::BoxFuture;
use oprc_types::error::{Execution, Problem};
use tokio_util::sync::CancellationToken;
use wasmtime::Store;

use super::call_start::{admit, compute};
use super::component::{LoadedComponent, finish_call};
use crate::call::{CallContext, ClassRevision, ObjectAccess};
use crate::instance::{
    EndedTurn, IdleInstance, NextTurn, RunResult, StoreData, begin_call, check_request, end_run,
    new_store,
};
use crate::limits::{CallPermit, ExecutionTime, run_metered};
use crate::value::CallOutput;

/// The store of a guest that has ended, and its output unless it was stopped.
type Ended = (Store<StoreData>, Option<wasmtime::Result<CallOutput>>);

/// The run of a guest over all its turns.
struct GuestRun {
    future: BoxFuture<'static, Ended>,
    /// Ends the future at its next poll, which so gives its store back.
    stop: CancellationToken,
    /// That of the current turn. The event loop of an `async func` refers to it until its end.
    time: Arc<ExecutionTime>,
}

/// The instance of a workflow whose guest waits for its next turn.
pub struct SuspendedGuest {
    run: GuestRun,
    resume: NextTurn,
}

/// The output of a turn, and the guest if it can go on.
pub type WorkflowOutput = (CallOutput, Option<SuspendedGuest>);

impl LoadedComponent {
    /// Like [`Self::call`], for a turn of a workflow whose instance may stay. With `suspended`, the
    /// guest goes on where its last turn has ended.
    ///
    /// # Errors
    /// Those of [`Self::call`].
    pub async fn call_workflow<A: ObjectAccess>(
        self: Arc<Self>,
        call: Arc<CallContext>,
        access: Box<A>,
        suspended: Option<SuspendedGuest>,
    ) -> (Result<WorkflowOutput, Problem>, Box<A>) {
        let access: Box<dyn ObjectAccess> = access;
        let ended = match check_request(&call, call.payload.len()) {
            Ok(()) => self.run_turn(&call, access, suspended).await,
            Err(problem) => (Err(problem.with_execution(Execution::NotRun)), access),
        };
        finish_call("invoke", &call, ended)
    }

    async fn run_turn(
        self: &Arc<Self>,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
        suspended: Option<SuspendedGuest>,
    ) -> RunResult<WorkflowOutput> {
        let (permit, computing) = match admit(&self.limits, call, self.slots).await {
            Ok(admitted) => admitted,
            Err(problem) => return (Err(problem), access),
        };
        let _ticker = self.limits.ticker.begin_turn();
        let mut data = self.limits.turn_data(call, access);
        let deadline = data.deadline.min(call.deadline);
        let (on_wait, waits) = oneshot::channel();
        data.on_wait = Some(on_wait);

        let mut run = match suspended {
            Some(SuspendedGuest { run, resume }) => {
                run.time.restart();
                data.execution_time = Arc::clone(&run.time);
                // The receiver is part of `run`.
                let _ = resume.send((Box::new(data), permit));
                run
            }
            None => self.begin_run(data, permit),
        };
        let time = Arc::clone(&run.time);
        let turn = {
            let turn = pin!(async {
                tokio::select! {
                    biased;
                    ended = &mut run.future => Err(ended),
                    Ok(turn) = waits => Ok(turn),
                }
            });
            run_metered(pin!(compute(computing, &time, turn)), &time, deadline).await
        };

        let (store, output) = match turn {
            Some(Ok(EndedTurn {
                data,
                memory_bytes,
                resume,
            })) => {
                let mut access = data.access;
                access.record_memory(&call.class, memory_bytes);
                access.record_processor_time(time.used());
                let guest = SuspendedGuest { run, resume };
                return (Ok((CallOutput::NONE, Some(guest))), access);
            }
            Some(Err(ended)) => ended,
            None => {
                run.stop.cancel();
                run.future.await
            }
        };
        let (result, access) = end_run(store, output);
        (result.map(|output| (output, None)), access)
    }

    fn begin_run(self: &Arc<Self>, data: StoreData, permit: CallPermit) -> GuestRun {
        let call = Arc::clone(&data.call);
        let time = Arc::clone(&data.execution_time);
        let mut store = new_store(&self.engine, data);
        begin_call(&mut store, permit);

        let component = Arc::clone(self);
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let future = Box::pin(async move {
            let mut instance = None;
            let output = tokio::select! {
                biased;
                () = stopped => None,
                output = component.execute(&mut store, &mut instance, &call) => Some(output),
            };
            (store, output)
        });
        GuestRun { future, stop, time }
    }

    /// Keeps `state`, which owns the [`SuspendedGuest`] of the workflow `id`, as an idle instance.
    /// It is dropped if there is no capacity, when it has been idle for long, and when the revision
    /// is replaced.
    pub fn keep_workflow(&self, class: &Arc<ClassRevision>, id: String, state: impl Any + Send) {
        let idle = IdleInstance::in_workflow(id, Box::new(state));
        let lease = self.limits.idle.put(self.instance_key(class), idle);
        lease.release();
    }

    /// Takes what [`Self::keep_workflow`] has kept, if it is still there.
    pub fn take_workflow<T: Any>(&self, class: &Arc<ClassRevision>, id: &str) -> Option<T> {
        let state = self
            .limits
            .idle
            .take_workflow(&self.instance_key(class), id);
        Some(*state?.downcast().ok()?)
    }
}

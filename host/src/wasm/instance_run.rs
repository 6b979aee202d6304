//! The run of one turn in an instance: its place, its store, and its result.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use tokio::time::{Instant, timeout};
use wasmtime::component::Instance;
use wasmtime::{Engine, Store};

use super::call_context::CallContext;
use super::cpu_time_and_deadline::ExecutionTime;
use super::epoch_ticker::{EpochTicker, TickerGuard};
use super::error_mapping;
use super::grid_access::ObjectAccess;
use super::idle_instances::{IdleInstance, IdleInstances};
use super::long_steps::LongSteps;
use super::overload::no_place;
use super::stdio;
use super::store_data::{StoreData, new_store};
use super::turn_store::TurnStore;
use crate::fairness::{FairPool, Share};
use crate::outgoing_http::HttpClient;
use crate::value::too_large;

/// The longest wait of a rerun for its places.
const RERUN_PLACE_WAIT: Duration = Duration::from_secs(5);

/// Limits and services that the turns of all components share.
#[derive(Clone)]
pub(super) struct RuntimeLimits {
    pub(super) ticker: Arc<EpochTicker>,
    /// The places of the running turns.
    pub(super) places: FairPool,
    /// The memory for guests, in bytes.
    pub(super) memory: FairPool,
    pub(super) idle: Arc<IdleInstances>,
    pub(super) long_steps: Arc<LongSteps>,
    pub(super) http_client: HttpClient,
}

impl RuntimeLimits {
    /// Takes the places of a turn. A turn keeps them while it waits for a nested call.
    ///
    /// # Errors
    /// `overloaded` if the class has its fair share.
    pub(super) fn take_places(&self, call: &CallContext, places: u32) -> Result<Share, Problem> {
        let mut place = self.places.share(call.shareholder(), call.chain.len());
        place
            .grow(places as usize)
            .map_err(|reached| no_place(&reached))?;
        Ok(place)
    }

    /// Like [`Self::take_places`], but an outermost rerun waits. Otherwise a flood of calls could take each free place first.
    ///
    /// # Errors
    /// `overloaded` if the class keeps its fair share.
    pub(super) async fn wait_for_places(
        &self,
        call: &CallContext,
        places: u32,
    ) -> Result<Share, Problem> {
        let is_outermost = || call.chain.iter().all(|caller| caller.object.is_none());
        match self.take_places(call, places) {
            Err(problem) if call.is_rerun && is_outermost() => {
                let holder = call.shareholder();
                let wait = timeout(
                    RERUN_PLACE_WAIT,
                    self.places.wait_for(&holder, places as usize),
                );
                // boxed, so that the futures of other calls stay small
                Box::pin(wait).await.or(Err(problem))
            }
            taken => taken,
        }
    }

    /// Returns the empty memory share of a turn.
    pub(super) fn memory_share(&self, call: &CallContext) -> Share {
        self.memory.share(call.shareholder(), call.chain.len())
    }
}

/// One run. The caller polls its work with [`super::cpu_time_and_deadline::run`] until `deadline`, and then calls [`Self::end`].
pub(super) struct InstanceRun<'p> {
    _ticker_guard: TickerGuard<'p>,
    pub(super) store: TurnStore<'p>,
    pub(super) execution_time: Arc<ExecutionTime>,
    /// The earlier of `wall_deadline` and the caller's deadline. The guest never sees it.
    pub(super) deadline: Instant,
    /// The end of [`CallContext::wall_time`].
    wall_deadline: Instant,
    call: Arc<CallContext>,
}

/// The result of a run, and the access that it was started with.
pub(super) type RunResult<T> = (Result<T, Problem>, Box<dyn ObjectAccess>);

impl<'p> InstanceRun<'p> {
    /// Creates the store of a turn that has its place.
    pub(super) fn begin(
        limits: &'p RuntimeLimits,
        place: Share,
        engine: &Engine,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
    ) -> Self {
        Self::with_store(limits, place, call, access, |data| new_store(engine, data))
    }

    /// Like [`Self::begin`], in the store of an idle instance.
    pub(super) fn resume(
        limits: &'p RuntimeLimits,
        place: Share,
        mut store: Store<StoreData>,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
    ) -> Self {
        Self::with_store(limits, place, call, access, |data| {
            store.data_mut().replace_turn(data);
            store.set_epoch_deadline(1);
            store
        })
    }

    fn with_store(
        limits: &'p RuntimeLimits,
        place: Share,
        call: &Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
        store: impl FnOnce(StoreData) -> Store<StoreData>,
    ) -> Self {
        let ticker_guard = limits.ticker.begin_turn();
        let wall_deadline = Instant::now() + call.wall_time();
        let deadline = wall_deadline.min(call.deadline);
        let execution_time = Arc::new(ExecutionTime::new());
        let share = limits.memory_share(call);
        let call = Arc::clone(call);
        let data = StoreData::new(
            &limits.http_client,
            Arc::clone(&call),
            access,
            wall_deadline,
            &execution_time,
            share,
        );
        Self {
            _ticker_guard: ticker_guard,
            store: TurnStore::new(store(data), place, &limits.long_steps),
            execution_time,
            deadline,
            wall_deadline,
            call,
        }
    }

    /// Ends the run. `output` is what the guest returned, or `None` if the deadline passed first.
    pub(super) fn end<T>(mut self, output: Option<wasmtime::Result<T>>) -> RunResult<T> {
        let is_finished = output.is_some();
        let data = self.store.data_mut();
        let result = match (data.take_http_misuse(), output) {
            (Some(misuse), _) => Err(misuse),
            (None, Some(Ok(value))) => Ok(value),
            (None, Some(Err(error))) => Err(limit_error_size(
                error_mapping::to_problem(&error, &data.memory, &data.result),
                &self.call,
            )),
            (None, None) => Err(timeout_problem(
                &self.call,
                self.wall_deadline,
                data.pending_callee.as_deref(),
                data.has_waited(),
            )),
        };
        let memory_bytes = data.memory.bytes();
        let StoreData {
            mut access,
            mut buffers,
            ..
        } = self.store.free(is_finished);
        // like a result, the error of a method can wait for the triggers of its turn
        let result =
            result.or_else(|problem| buffers.reserve(problem.error.len()).and(Err(problem)));
        access.keep_buffers(buffers);
        if let Err(problem) = &result {
            stdio::log_interruption(problem, &self.call, &*access);
        }
        // a call with wrong arguments has no instance
        if memory_bytes > 0 {
            access.record_memory(&self.call.class, memory_bytes);
        }
        (result, access)
    }

    /// Ends a successful run, and keeps its instance. [`StoreData::is_reusable`] must be true.
    pub(super) fn suspend(mut self, instance: Instance) -> (IdleInstance, Box<dyn ObjectAccess>) {
        let idle = self.store.data().without_turn();
        let StoreData {
            mut access,
            buffers,
            ..
        } = self.store.data_mut().replace_turn(idle);
        access.keep_buffers(buffers);
        access.record_memory(&self.call.class, self.store.data().memory.bytes());
        let (store, place) = self.store.keep();
        (IdleInstance::new(store, instance, place), access)
    }
}

/// Returns the limit on the request and, separately, on the result.
pub(super) fn payload_bytes_max(call: &CallContext) -> usize {
    usize::try_from(call.limits.payload_kib)
        .unwrap_or(usize::MAX)
        .saturating_mul(1024)
}

/// Checks a request before it runs.
///
/// # Errors
/// `payload-too-large` past the class's limit, `deadline` if the caller's deadline has passed.
pub(super) fn check_request(call: &CallContext, request_bytes: usize) -> Result<(), Problem> {
    let bytes_max = payload_bytes_max(call);
    if request_bytes > bytes_max {
        let detail =
            format!("the request has {request_bytes} bytes; the limit of the class is {bytes_max}");
        return Err(Problem::new(Code::PayloadTooLarge, detail));
    }
    if call.deadline <= Instant::now() {
        return Err(Problem::new(
            Code::Deadline,
            "the deadline passed before the function started",
        ));
    }
    Ok(())
}

/// Applies the limit on results to the function's own error.
fn limit_error_size(problem: Problem, call: &CallContext) -> Problem {
    let bytes = problem.error.len();
    let bytes_max = payload_bytes_max(call);
    if bytes <= bytes_max {
        return problem;
    }
    too_large(
        &format!("the function's error has {bytes} bytes"),
        bytes_max,
    )
}

/// The problem of a run that reached its deadline. `pending_callee` is the nested call that it waited for.
/// See [`StoreData::has_waited`] for `has_waited`.
fn timeout_problem(
    call: &CallContext,
    wall_deadline: Instant,
    pending_callee: Option<&str>,
    has_waited: bool,
) -> Problem {
    if let Some(callee) = pending_callee {
        let limit = if wall_deadline <= call.deadline {
            format!("wall_ms = {}", call.limits.wall_ms)
        } else {
            "the caller's deadline".to_owned()
        };
        return Problem::new(
            Code::CallTimeout,
            format!("{callee} did not respond within {limit}"),
        );
    }
    // `wall-limit` uses an attempt of a replay, and the last attempt drops the turn's writes. Load must not cause that. A guest
    // that waits for no timer or server is only late because of load, since `cpu_ms` limits its own work.
    if call.is_rerun && !has_waited {
        let detail = "the replay has waited too long for a processor or for other objects";
        return Problem::new(Code::CallTimeout, detail);
    }
    if wall_deadline <= call.deadline {
        let detail = format!("the function took longer than {} ms", call.limits.wall_ms);
        Problem::new(Code::WallLimit, detail)
            .hint("raise wall_ms in the manifest, or do less in one call")
    } else {
        Problem::new(
            Code::Deadline,
            "the caller's deadline passed while the function ran",
        )
    }
}

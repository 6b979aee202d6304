//! The data of a turn's `Store`: its access to the grid, the call, the limits, and the WASI contexts.

use std::future::{poll_fn, ready};
use std::mem;
use std::sync::{Arc, LazyLock};
use std::task::Poll;

use chacha20::ChaCha20Rng;
use chacha20::rand_core::SeedableRng as _;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use hyper::Method;
use oprc_types::catalog::ClassLimits;
use oprc_types::error::Problem;
use oprc_types::limits::{KIB, MIB};
use oprc_types::wire::LogStream;
use tokio::task::yield_now;
use tokio::time::Instant;
use wasmtime::component::ResourceTable;
use wasmtime::{CallHook, CallHookHandler, Engine, Store, StoreContextMut, UpdateDeadline};
use wasmtime_wasi::p2::{DynInputStream, DynOutputStream, DynPollable};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::{WasiHttpCtxView, WasiHttpView};

use super::buffer_memory::BufferMemory;
use super::call_context::CallContext;
use super::cpu_time_and_deadline::ExecutionTime;
use super::epoch_ticker::current_tick;
use super::event_order::EventOrder;
use super::grid_access::{NoAccess, ObjectAccess};
use super::http::HttpState;
use super::loop_budget::LoopBudget;
use super::memory_footprint::{ASYNC_ITEMS_MAX, HANDLES_MAX};
use super::memory_limiter::MemoryLimiter;
use super::result_memory::{ResultMemory, VALUE_BYTES};
use super::stdio::{GuestOutput, guest_logger};
use crate::fairness::Share;
use crate::journal::{MonotonicClock, WallClock};
use crate::outgoing_http::HttpClient;

/// Host resources (streams, pollables, clocks) that one turn may hold.
const RESOURCES_MAX: usize = 1_024;
/// Resources that an instance may keep between turns: its three standard streams, each with a pollable.
const KEPT_RESOURCES_MAX: usize = 6;
/// Random bytes that one call of a guest may return.
const RANDOM_BYTES_MAX: u64 = 64 * 1024;
/// The hook interrupts a guest at this many ticks without an interrupt. At the first one, the engine usually does.
const MISSED_TICKS_MAX: u32 = 2;

/// Replaces the call of the last turn in an instance, which so keeps neither its payload nor its caller.
#[expect(clippy::expect_used, reason = "the names are constants")]
static IDLE_CALL: LazyLock<Arc<CallContext>> =
    LazyLock::new(|| Arc::new(CallContext::blank("Idle", "idle").expect("the names are valid")));

/// Ends a run in a reused instance before its first effect; see [`super::InstanceReuse::UntilEffect`].
#[derive(Debug, thiserror::Error)]
#[error("the turn needs a fresh instance")]
pub(super) struct FreshInstanceNeeded;

/// The data of one turn's store.
pub(super) struct StoreData {
    /// The grid as the turn sees it.
    pub(super) access: Box<dyn ObjectAccess>,
    pub(super) call: Arc<CallContext>,
    /// The end of [`CallContext::wall_time`]. The guest's timeouts depend only on this: a caller must not choose what fails.
    pub(super) deadline: Instant,
    pub(super) memory: MemoryLimiter,
    pub(super) buffers: BufferMemory,
    pub(super) result: ResultMemory,
    /// The signature of the called method in WIT. `None` in a handler.
    pub(super) signature: Option<Arc<str>>,
    /// The nested call that the turn waits for.
    pub(super) pending_callee: Option<String>,
    /// The guest has used a pollable, or a timer of WASI 0.3.
    pub(super) has_polled: bool,
    pub(super) execution_time: Arc<ExecutionTime>,
    /// `None` unless the turn runs in the async engine.
    pub(super) loop_budget: Option<Arc<LoopBudget>>,
    /// The tick at the last call of the host.
    last_tick: u64,
    /// How often `last_tick` has changed since the last interrupt.
    missed_ticks: u32,
    /// The names and values of the configuration. `None` until the guest reads it.
    pub(super) config: Option<Vec<(String, String)>>,
    /// The method of the request that the turn answers. `None` unless it runs the HTTP handler.
    pub(super) http_method: Option<Method>,
    /// `None` unless the turn runs an `async func` and may run again.
    pub(super) event_order: Option<Arc<EventOrder>>,
    /// A nested call or the use of HTTP ends the run with [`FreshInstanceNeeded`].
    pub(super) ends_before_effect: bool,
    /// The guest was stopped after it had returned its result, so the instance cannot run again.
    pub(super) is_stopped: bool,
    /// Standard output and error. Created with `wasi`.
    output: Option<[GuestOutput; 2]>,
    /// Created at its first use, because seeding the random generators costs more than a small turn.
    wasi: Option<Box<WasiCtx>>,
    /// Created at its first use.
    http: Option<Box<HttpState>>,
    http_client: HttpClient,
    /// The last field, because it has the guest's requests: `http` must know before they are dropped that the run has ended.
    pub(super) table: ResourceTable,
}

/// Returns the limit on the host memory of a call's arguments: the memory of the turn, and a payload of bytes.
pub(super) fn arguments_bytes_max(limits: &ClassLimits) -> usize {
    let payload = usize_of(limits.payload_kib).saturating_mul(KIB);
    usize_of(limits.memory_mib)
        .saturating_mul(MIB)
        .saturating_add(payload.saturating_mul(VALUE_BYTES))
}

/// Creates the store of a fresh instance, with every limit set.
pub(super) fn new_store(engine: &Engine, data: StoreData) -> Store<StoreData> {
    let mut store = Store::new(engine, data);
    store.limiter_async(|data| data);
    store.set_max_component_handles(HANDLES_MAX);
    if let Some(items) = store.concurrent_resource_table() {
        items.set_max_capacity(ASYNC_ITEMS_MAX);
        let budget = LoopBudget::new(Arc::clone(&store.data().execution_time));
        store.data_mut().loop_budget = Some(Arc::new(budget));
    }
    store.call_hook_async(LimitsHook);
    store.set_epoch_deadline(1);
    store.epoch_deadline_callback(|mut store| {
        store.data_mut().prepare_yield()?;
        Ok(UpdateDeadline::Yield(1))
    });
    store
}

/// Applies the limits at each transition between guest and host, which includes built-ins such as `resource.new`.
///
/// The engine interrupts a guest only at function entries, loops and bulk operations. A guest that calls imports in a row
/// passes none of them, and can do so for minutes. So the hook also checks the time, and yields.
struct LimitsHook;

impl CallHookHandler<StoreData> for LimitsHook {
    // written without `async_trait`, which would allocate at each transition
    fn handle_call_event<'hook, 'store, 'future>(
        &'hook self,
        store: StoreContextMut<'store, StoreData>,
        hook: CallHook,
    ) -> BoxFuture<'future, wasmtime::Result<()>>
    where
        'hook: 'future,
        'store: 'future,
        Self: 'future,
    {
        match apply_limits(store, hook) {
            // this future has no size, so its box allocates nothing
            Ok(NextStep::Continue) => Box::pin(poll_fn(|_| Poll::Ready(Ok(())))),
            Ok(NextStep::Yield) => Box::pin(yield_now().map(Ok)),
            Err(error) => Box::pin(ready(Err(error))),
        }
    }
}

/// What a guest does after the hook.
enum NextStep {
    Continue,
    /// Other tasks run first, and the run checks its deadline.
    Yield,
}

fn apply_limits(
    mut store: StoreContextMut<'_, StoreData>,
    hook: CallHook,
) -> wasmtime::Result<NextStep> {
    // The guest can be interrupted after each transition, also before its first call of the host.
    if let Some(order) = &store.data().event_order {
        order.set_guest_idle(false);
    }
    match hook {
        CallHook::CallingHost => {
            let fuel = store.data().enter_host();
            store.set_hostcall_fuel(fuel);
            if store.data_mut().is_interrupt_overdue() {
                store.data_mut().prepare_yield()?;
                return Ok(NextStep::Yield);
            }
        }
        CallHook::ReturningFromHost => {
            // One import creates a request and a later one sends it, so none has left yet.
            if store.data().http.is_some() {
                store.data().check_effect()?;
            }
            store.data_mut().count_buffers(0)?;
        }
        // the host reads the result next
        CallHook::ReturningFromWasm => {
            let StoreData { result, memory, .. } = store.data_mut();
            let fuel = result.leave_guest(memory.bytes());
            store.set_hostcall_fuel(fuel);
        }
        CallHook::CallingWasm => store.data_mut().result.enter_guest(),
    }
    Ok(NextStep::Continue)
}

fn usize_of(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

impl WasiView for StoreData {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        let Self {
            wasi,
            table,
            call,
            access,
            loop_budget,
            output,
            ..
        } = self;
        let ctx = wasi.get_or_insert_with(|| {
            let output = output.get_or_insert_with(|| {
                let logger = guest_logger(call, &**access);
                [LogStream::Stdout, LogStream::Stderr].map(|stream| {
                    GuestOutput::new(logger.clone(), stream).with_budget(loop_budget.clone())
                })
            });
            Box::new(wasi_ctx(output.clone(), &**access))
        });
        WasiCtxView { ctx, table }
    }
}

impl WasiHttpView for StoreData {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        let (HttpState { ctx, outgoing, .. }, table) = self.http_state();
        let hooks = &mut outgoing.requests;
        WasiHttpCtxView { hooks, table, ctx }
    }
}

impl StoreData {
    /// Whether the guest may have waited for a timer or an HTTP server.
    pub(super) fn has_waited(&self) -> bool {
        self.has_polled || self.http.is_some()
    }

    /// Creates the data of one turn. `share` is an empty one.
    pub(super) fn new(
        http_client: &HttpClient,
        call: Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
        deadline: Instant,
        execution_time: &Arc<ExecutionTime>,
        share: Share,
    ) -> Self {
        let limits = call.limits;
        let bytes_max = usize_of(limits.memory_mib).saturating_mul(MIB);
        let buffers = BufferMemory::new(share.another());
        let payload_bytes_max = usize_of(limits.payload_kib).saturating_mul(KIB);
        let result = ResultMemory::new(share.another(), payload_bytes_max);
        let memory = MemoryLimiter::new(bytes_max, share);
        let mut table = ResourceTable::new();
        table.set_max_capacity(RESOURCES_MAX);
        Self {
            access,
            call,
            deadline,
            memory,
            buffers,
            result,
            signature: None,
            pending_callee: None,
            has_polled: false,
            execution_time: Arc::clone(execution_time),
            loop_budget: None,
            last_tick: current_tick(),
            missed_ticks: 0,
            config: None,
            http_method: None,
            event_order: None,
            ends_before_effect: false,
            is_stopped: false,
            output: None,
            wasi: None,
            http: None,
            http_client: http_client.clone(),
            table,
        }
    }

    /// Creates empty data for the instance after its turn.
    pub(super) fn without_turn(&self) -> Self {
        Self::new(
            &self.http_client,
            Arc::clone(&IDLE_CALL),
            Box::new(NoAccess),
            self.deadline,
            &self.execution_time,
            self.memory.share().another(),
        )
    }

    /// Gives the instance to the turn of `next`, and returns the data of the previous one. Only what belongs to the instance
    /// stays: its memory and its standard streams.
    pub(super) fn replace_turn(&mut self, mut next: Self) -> Self {
        mem::swap(&mut self.memory, &mut next.memory);
        mem::swap(&mut self.table, &mut next.table);
        next.result.import_bytes_max = self.result.import_bytes_max;
        next.output = self.output.take();
        if let Some([stdout, stderr]) = &next.output {
            let logger = guest_logger(&next.call, &*next.access);
            stdout.begin_turn(logger.clone());
            stderr.begin_turn(logger);
        }
        mem::replace(self, next)
    }

    /// Returns whether the instance may run another turn after this successful one.
    ///
    /// Standard libraries never close their standard streams, so those may remain. All other streams come from HTTP.
    pub(super) fn is_reusable(&mut self) -> bool {
        let resources_max = if self.http.is_some() {
            0
        } else {
            KEPT_RESOURCES_MAX
        };
        let has_only_standard_streams =
            self.table.iter_mut().enumerate().all(|(index, resource)| {
                let is_stream = resource.is::<DynOutputStream>() || resource.is::<DynInputStream>();
                index < resources_max && (is_stream || resource.is::<DynPollable>())
            });
        has_only_standard_streams && !self.is_stopped && self.memory.has_room_for_reuse()
    }

    /// Checks that the run may do something outside its object.
    pub(super) fn check_effect(&self) -> Result<(), FreshInstanceNeeded> {
        if self.ends_before_effect {
            return Err(FreshInstanceNeeded);
        }
        Ok(())
    }

    /// Like [`WasiHttpView::http`], for the bodies and the requests that a guest sends with WASI 0.3.
    pub(super) fn async_http(&mut self) -> WasiHttpCtxView<'_> {
        let order = self.event_order.clone();
        let (HttpState { ctx, outgoing, .. }, table) = self.http_state();
        outgoing.order = order;
        WasiHttpCtxView {
            hooks: outgoing,
            table,
            ctx,
        }
    }

    fn http_state(&mut self) -> (&mut HttpState, &mut ResourceTable) {
        let Self {
            http,
            table,
            call,
            access,
            http_client,
            deadline,
            buffers,
            ..
        } = self;
        let state = http.get_or_insert_with(|| {
            Box::new(HttpState::new(
                http_client.clone(),
                Arc::clone(call),
                &**access,
                *deadline,
                buffers.another(),
            ))
        });
        (state, table)
    }

    /// Notes that the guest calls the host. Returns the fuel for the arguments.
    fn enter_host(&self) -> usize {
        if let Some(budget) = &self.loop_budget {
            budget.renew();
        }
        self.result.enter_host(self.memory.bytes())
    }

    /// Notes the current tick. Returns whether the guest has missed [`MISSED_TICKS_MAX`] ticks.
    fn is_interrupt_overdue(&mut self) -> bool {
        let tick = current_tick();
        self.missed_ticks += u32::from(tick != self.last_tick);
        self.last_tick = tick;
        self.missed_ticks >= MISSED_TICKS_MAX
    }

    /// Records an interrupt, after which other tasks run.
    ///
    /// # Errors
    /// `cpu-limit` if the turn has used its processor time, and those of [`ResultMemory::count_copy`].
    pub(super) fn prepare_yield(&mut self) -> Result<(), Problem> {
        self.missed_ticks = 0;
        self.execution_time.check(self.call.limits.cpu_ms)?;
        self.result.count_copy()
    }

    /// Counts what the host stores for the run, and `more` bytes. Called after each import.
    ///
    /// An import also counts a large result: the host keeps it while the guest's `realloc` runs, which can take the whole turn.
    ///
    /// # Errors
    /// Those of [`BufferMemory::reserve`].
    pub(super) fn count_buffers(&mut self, more: usize) -> Result<(), Problem> {
        let http = self
            .http
            .as_mut()
            .map_or(0, |http| http.bytes(&mut self.table));
        self.buffers
            .reserve(self.access.buffered_bytes() + http + more)
    }

    /// Takes the problem of a forbidden HTTP request. It ends the turn even if the guest handled the error it got.
    pub(super) fn take_http_misuse(&mut self) -> Option<Problem> {
        self.http
            .as_mut()
            .and_then(|state| state.outgoing.requests.take_misuse())
    }
}

/// Creates a context with clocks, random numbers and output; without arguments, files or network. A turn that may have to run
/// again gets its clocks and random numbers from its journal. [`super::config_imports`] has the environment.
fn wasi_ctx([stdout, stderr]: [GuestOutput; 2], access: &dyn ObjectAccess) -> WasiCtx {
    let mut wasi = WasiCtx::builder();
    wasi.stdout(stdout)
        .stderr(stderr)
        .max_random_size(RANDOM_BYTES_MAX)
        .allow_tcp(false)
        .allow_udp(false)
        .allow_ip_name_lookup(false);
    if let Some(journal) = access.journal() {
        let seed = journal.seed();
        // `insecure-seed` leaves half of `seed` unknown. Another derivation needs a flag in the held turn: it changes the
        // order of a guest's hash maps, so a rerun after an upgrade could make other calls.
        let other_seed = seed.map(|byte| !byte);
        wasi.secure_random(ChaCha20Rng::from_seed(seed))
            .insecure_random(ChaCha20Rng::from_seed(other_seed))
            .insecure_random_seed(u128::from_le_bytes(std::array::from_fn(|n| {
                other_seed[n] ^ other_seed[n + 16]
            })))
            .wall_clock(WallClock(journal.clone()))
            .monotonic_clock(MonotonicClock::new(journal));
    }
    wasi.build()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::{Context, Waker};

    use wasmtime::AsContextMut as _;

    use super::*;
    use crate::journal::Journal;
    use crate::wasm::bench::{MapObject, call};
    use crate::wasm::engine_config::new_async_compiler_engine;
    use crate::wasm::total_memory::guest_memory;

    #[tokio::test]
    async fn guest_that_is_interrupted_after_any_transition_gets_no_event() {
        let call = Arc::new(call("Bench", "run").unwrap());
        let data = StoreData::new(
            &HttpClient::for_tests(),
            Arc::clone(&call),
            Box::new(MapObject::default()),
            call.deadline,
            &Arc::new(ExecutionTime::new()),
            guest_memory().share(call.shareholder(), 0),
        );
        let mut store = new_store(&new_async_compiler_engine(0).unwrap(), data);
        let order = Arc::new(EventOrder::new(Arc::new(Journal::new([0; 32]))));
        store.data_mut().event_order = Some(Arc::clone(&order));
        let mut event = order.event();
        let cx = Context::from_waker(Waker::noop());
        assert!(event.poll_delivery(&cx).is_pending());
        // a callback begins, and a guest goes on after `waitable-set.wait`
        for hook in [CallHook::CallingWasm, CallHook::ReturningFromHost] {
            order.set_guest_idle(true);
            apply_limits(store.as_context_mut(), hook).unwrap();
            order.deliver_next(Waker::noop()).unwrap();
            assert!(event.poll_delivery(&cx).is_pending(), "{hook:?}");
        }
    }
}

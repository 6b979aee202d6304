//! The data of a turn's `Store`: its access to the grid, the call, the limits, and the WASI
//! contexts.

use std::mem;
use std::sync::{Arc, LazyLock};

use futures::channel::oneshot;
use hyper::Method;
use oprc_types::catalog::{ClassLimits, UPGRADE_METHOD};
use oprc_types::error::Problem;
use oprc_types::limits::{KIB, MIB};
use oprc_types::wire::LogStream;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wasmtime::component::{ResourceTable, Val};
use wasmtime::{CallHook, Engine, Store, UpdateDeadline};
use wasmtime_wasi::p2::{DynInputStream, DynOutputStream, DynPollable};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::{WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

use super::primitives_state::PrimitivesState;
use super::refusal::network_misuse;
use super::stdio::{GuestOutput, guest_logger};
use super::upgrade_reads::UpgradeReads;
use crate::call::{CallContext, Callee, NoAccess, ObjectAccess, TurnOver, WORKFLOW_REPLAY_FACTOR};
use crate::http::{AsyncRequests, HttpClient, HttpState, OpenRequest, OutgoingRequests};
use crate::journal::GeneratedUuids;
use crate::journal::{
    EventOrder, MonotonicClock, RANDOM_BYTES_MAX, UnrecordedClock, WallClock, WorkflowEnvironment,
    seed_random_numbers,
};
use crate::limits::{CallPermit, ExecutionTime, MemoryLimiter, Scheduler, TICK, mark_preempted};
use crate::sockets::Sockets;

/// Handles of resources that the instances of one turn may hold at the same time. The memory
/// limiter does not see them.
pub(crate) const HANDLES_MAX: usize = 16_000;
/// Entries in the async engine's table of one turn. A timer or a request takes one, a stream or a
/// future three.
pub(crate) const ASYNC_ITEMS_MAX: usize = 4_096;
/// Host resources (streams, pollables, clocks) that one turn may hold.
const RESOURCES_MAX: usize = 1_024;
/// Resources that an instance may keep between turns: its three standard streams, each with a
/// pollable.
const KEPT_RESOURCES_MAX: usize = 6;
/// Bytes that a guest may pass to the host at once, besides a payload. It is enough for the largest
/// write.
const COPY_BYTES: usize = 40 * MIB;

/// Replaces the call of the last turn in an instance, which so keeps neither its payload nor its
/// caller.
#[expect(clippy::expect_used, reason = "the names are constants")]
static IDLE_CALL: LazyLock<Arc<CallContext>> =
    LazyLock::new(|| Arc::new(CallContext::blank("Idle", "idle").expect("the names are valid")));

/// Ends a run in a reused instance before its first effect; see
/// [`crate::InstanceReuse::UntilEffect`].
#[derive(Debug, thiserror::Error)]
#[error("the turn needs a fresh instance")]
pub(crate) struct FreshInstanceNeeded;

/// What the guest of a workflow hands over when it begins to wait for its next turn.
pub(crate) struct EndedTurn {
    pub(crate) data: Box<StoreData>,
    /// The memory of the instance.
    pub(crate) memory_bytes: usize,
    pub(crate) resume: NextTurn,
}

/// Gives a waiting guest the data and the permit of its next turn.
pub(crate) type NextTurn = oneshot::Sender<(Box<StoreData>, CallPermit)>;

/// The data of one turn's store.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct StoreData {
    /// The grid as the turn sees it.
    pub(crate) access: Box<dyn ObjectAccess>,
    pub(crate) call: Arc<CallContext>,
    /// The end of [`CallContext::wall_time`]. The guest's timeouts depend only on this: a caller
    /// must not choose what fails.
    pub(crate) deadline: Instant,
    pub(crate) memory: MemoryLimiter,
    /// The nested call that the turn waits for.
    pub(crate) pending_callee: Option<Callee>,
    /// The last refusal of a call that the guest has made in the name of its client.
    pub(crate) refusal_of_client: Option<Box<Problem>>,
    /// Set when the client of an HTTP handler has left.
    pub(crate) client_left: Option<CancellationToken>,
    /// The guest has used a pollable, or a timer of WASI 0.3.
    pub(crate) has_polled: bool,
    pub(crate) execution_time: Arc<ExecutionTime>,
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) primitives: PrimitivesState,
    /// The first interrupt can come right after the start of a call. So its first time slice ends
    /// with a later one.
    was_interrupted: bool,
    /// The names and values of the configuration. `None` until the guest reads it.
    pub(crate) config: Option<Vec<(String, String)>>,
    /// The method of the request that the turn answers. `None` unless it runs the HTTP handler.
    pub(crate) http_method: Option<Method>,
    /// `None` unless the turn runs an `async func` and may run again.
    pub(crate) event_order: Option<Arc<EventOrder>>,
    /// A nested call or the use of HTTP ends the run with [`FreshInstanceNeeded`].
    pub(crate) ends_before_effect: bool,
    /// Set if the instance of a workflow may stay for its next turn.
    pub(crate) on_wait: Option<oneshot::Sender<EndedTurn>>,
    /// The guest runs `authorize`.
    pub(crate) is_authorizing: bool,
    /// Set while the guest runs its upgrade hook.
    pub(crate) upgrade_reads: Option<Box<UpgradeReads>>,
    /// Standard output and error. Created with `wasi`.
    pub(super) output: Option<[GuestOutput; 2]>,
    /// Created at its first use, because seeding the random generators costs more than a small
    /// turn.
    wasi: Option<Box<WasiCtx>>,
    /// Created at its first use.
    pub(crate) uuids: Option<GeneratedUuids>,
    /// Created at its first use.
    http: Option<Box<HttpState>>,
    http_client: HttpClient,
    /// Created at its first use.
    sockets: Option<Arc<Sockets>>,
    /// The last field, because it has the guest's requests: `http` must know before they are
    /// dropped that the run has ended.
    pub(crate) table: ResourceTable,
}

/// Returns the limit on the host memory of a call's arguments: the memory of the turn, and a
/// payload of bytes.
pub(crate) fn arguments_bytes_max(limits: &ClassLimits) -> usize {
    memory_bytes_max(limits).saturating_add(payload_value_bytes(limits))
}

fn memory_bytes_max(limits: &ClassLimits) -> usize {
    (limits.memory_mib as usize).saturating_mul(MIB)
}

/// The size of the largest payload as a `list<u8>`, for which the engine has one [`Val`] per byte.
fn payload_value_bytes(limits: &ClassLimits) -> usize {
    (limits.payload_kib as usize).saturating_mul(KIB * size_of::<Val>())
}

/// Sets the limits of the call in a new or reused store.
pub(crate) fn begin_call(store: &mut Store<StoreData>, permit: CallPermit) {
    let limits = store.data().call.limits;
    store
        .data_mut()
        .memory
        .begin_call(permit, memory_bytes_max(&limits));
    store.set_hostcall_fuel(COPY_BYTES.saturating_add(payload_value_bytes(&limits)));
    store.set_epoch_deadline(1);
}

/// Creates the store of a fresh instance. [`begin_call`] must follow.
pub(crate) fn new_store(engine: &Engine, data: StoreData) -> Store<StoreData> {
    let mut store = Store::new(engine, data);
    store.limiter(|data| &mut data.memory);
    store.set_max_component_handles(HANDLES_MAX);
    // The engine's allocator bounds the stacks. A deployed component may need more than the
    // store's default of 64.
    store.set_max_fibers(u32::MAX);
    if let Some(items) = store.concurrent_resource_table() {
        items.set_max_capacity(ASYNC_ITEMS_MAX);
    }
    store.call_hook(|mut store, transition| store.data_mut().on_transition(transition));
    store.epoch_deadline_callback(|mut store| {
        store.data_mut().on_interrupt()?;
        Ok(UpdateDeadline::Yield(1))
    });
    store
}

impl WasiView for StoreData {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        let ctx = self.wasi.get_or_insert_with(|| {
            // Each use of a clock, a random number or a standard stream needs this context.
            self.access.note_impure();
            let workflow = self.access.workflow().map(|steps| steps.environment());
            let output = self.output.get_or_insert_with(|| {
                let logger = guest_logger(&self.call, &*self.access);
                [LogStream::Stdout, LogStream::Stderr]
                    .map(|stream| GuestOutput::new(logger.clone(), stream, workflow.clone()))
            });
            Box::new(wasi_ctx(
                output.clone(),
                &self.call,
                &*self.access,
                workflow.as_ref(),
            ))
        });
        let table = &mut self.table;
        WasiCtxView { ctx, table }
    }
}

impl WasiHttpView for StoreData {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        let (HttpState { ctx, outgoing }, table) = self.http_state();
        let hooks = &mut outgoing.requests;
        WasiHttpCtxView { hooks, table, ctx }
    }
}

impl StoreData {
    /// Whether the guest may have waited for a timer or an HTTP server.
    pub(crate) fn has_waited(&self) -> bool {
        self.has_polled || self.http.is_some()
    }

    /// Creates the data of one turn.
    pub(crate) fn new(
        http_client: &HttpClient,
        scheduler: &Arc<Scheduler>,
        call: Arc<CallContext>,
        access: Box<dyn ObjectAccess>,
        deadline: Instant,
        execution_time: Arc<ExecutionTime>,
    ) -> Self {
        let mut table = ResourceTable::new();
        table.set_max_capacity(RESOURCES_MAX);
        Self {
            access,
            call,
            deadline,
            memory: MemoryLimiter::default(),
            pending_callee: None,
            refusal_of_client: None,
            client_left: None,
            has_polled: false,
            execution_time,
            scheduler: Arc::clone(scheduler),
            primitives: PrimitivesState::default(),
            was_interrupted: false,
            config: None,
            http_method: None,
            event_order: None,
            ends_before_effect: false,
            on_wait: None,
            is_authorizing: false,
            upgrade_reads: None,
            output: None,
            wasi: None,
            uuids: None,
            http: None,
            http_client: http_client.clone(),
            sockets: None,
            table,
        }
    }

    /// Creates empty data for the instance after its turn.
    pub(crate) fn without_turn(&self) -> Self {
        let call = Arc::clone(&IDLE_CALL);
        let access = Box::new(NoAccess);
        let time = Arc::clone(&self.execution_time);
        Self::new(
            &self.http_client,
            &self.scheduler,
            call,
            access,
            self.deadline,
            time,
        )
    }

    /// Gives the instance to the turn of `next`, and returns the data of the previous one. Only
    /// what belongs to the instance stays: its memory and its standard streams.
    pub(crate) fn replace_turn(&mut self, mut next: Self) -> Self {
        mem::swap(&mut self.memory, &mut next.memory);
        mem::swap(&mut self.table, &mut next.table);
        next.output = self.output.take();
        if let Some([stdout, stderr]) = &next.output {
            let logger = guest_logger(&next.call, &*next.access);
            stdout.begin_turn(logger.clone());
            stderr.begin_turn(logger);
        }
        mem::replace(self, next)
    }

    /// Restarts the processor time and the wall time of a workflow that has reached the beginning
    /// of its replay, a recorded wait, or the end of its replay. A late run gets no further time,
    /// because the scheduler polls it without a permit.
    pub(crate) fn begin_section(&mut self, is_replay: bool) {
        let now = Instant::now();
        if now < self.deadline {
            let factor = if is_replay { WORKFLOW_REPLAY_FACTOR } else { 1 };
            self.deadline = now + self.call.wall_time() * factor;
            let deadline = self.deadline.min(self.call.deadline);
            self.execution_time.begin_section(factor, deadline);
        }
    }

    /// Ends the turn of a workflow, and returns with the data of its next one.
    ///
    /// # Errors
    /// [`TurnOver`] if the instance cannot stay. `overloaded` if its memory does not fit any more.
    pub(crate) async fn wait_for_next_turn(&mut self) -> wasmtime::Result<()> {
        let on_wait = self.on_wait.take().filter(|_| self.is_reusable());
        let on_wait = on_wait.ok_or(TurnOver)?;
        let (resume, resumed) = oneshot::channel();
        let ended = EndedTurn {
            data: Box::new(self.replace_turn(self.without_turn())),
            memory_bytes: self.memory.bytes(),
            resume,
        };
        self.memory.end_call();
        // The receiver polls this guest, so it exists.
        let _ = on_wait.send(ended);

        let (next, permit) = resumed.await.map_err(|_| TurnOver)?;
        self.replace_turn(*next);
        let bytes_max = memory_bytes_max(&self.call.limits);
        self.memory.begin_call(permit, bytes_max);
        Ok(self.memory.count_input(self.call.payload.len())?)
    }

    /// Returns whether the instance may run another turn after this successful one.
    ///
    /// Standard libraries never close their standard streams, so those may remain. All other
    /// streams come from HTTP or sockets. A driver keeps its connections and addresses, which are
    /// valid for one run, so an instance that has used sockets is not reused.
    pub(crate) fn is_reusable(&self) -> bool {
        let resources_max = if self.http.is_some() {
            0
        } else {
            KEPT_RESOURCES_MAX
        };
        let has_only_standard_streams = self.table.iter().enumerate().all(|(index, (_, entry))| {
            let resource = entry.entry();
            let is_stream = resource.is::<DynOutputStream>() || resource.is::<DynInputStream>();
            index < resources_max && (is_stream || resource.is::<DynPollable>())
        });
        has_only_standard_streams && self.sockets.is_none() && self.memory.has_capacity_for_reuse()
    }

    /// In a workflow, notes that the guest reads something that can differ in its next replay.
    pub(crate) fn note_live_read(&mut self, describe: &dyn Fn() -> String) {
        if let Some(steps) = self.access.workflow() {
            steps.note_access(describe);
        }
    }

    /// Checks that the run may do something outside its object.
    pub(crate) fn check_effect(&self) -> Result<(), FreshInstanceNeeded> {
        if self.ends_before_effect {
            return Err(FreshInstanceNeeded);
        }
        Ok(())
    }

    /// Like [`WasiHttpView::http`], for the bodies and the requests that a guest sends with WASI
    /// 0.3.
    pub(crate) fn async_http(&mut self) -> WasiHttpCtxView<'_> {
        let order = self.event_order.clone();
        let (HttpState { ctx, outgoing }, table) = self.http_state();
        outgoing.order = order;
        WasiHttpCtxView {
            hooks: outgoing,
            table,
            ctx,
        }
    }

    fn http_state(&mut self) -> (&mut HttpState, &mut ResourceTable) {
        let state = self.http.get_or_insert_with(|| {
            self.memory.open_reserve();
            let client = self.http_client.clone();
            let call = Arc::clone(&self.call);
            let uuids = self.uuids.get_or_insert_default().clone();
            let requests = OutgoingRequests::new(client, call, &*self.access, uuids, self.deadline);
            Box::new(HttpState {
                ctx: WasiHttpCtx::new(),
                outgoing: AsyncRequests {
                    requests,
                    order: None,
                },
            })
        });
        (state, &mut self.table)
    }

    /// Returns the run's access to TCP. Fails like [`Sockets::new`].
    pub(crate) fn tcp(&mut self) -> Result<Arc<Sockets>, Problem> {
        if let Some(sockets) = &self.sockets {
            return Ok(Arc::clone(sockets));
        }
        let sockets = Sockets::new(&self.http_client, &self.call, &*self.access)?;
        self.memory.open_reserve();
        Ok(Arc::clone(self.sockets.insert(Arc::new(sockets))))
    }

    /// See [`Sockets::last_refusal`].
    pub(crate) fn socket_refusal(&self) -> Option<String> {
        self.sockets.as_ref()?.last_refusal()
    }

    /// Prepares the guest to yield at an interrupt.
    ///
    /// # Errors
    /// `cpu-limit` if the turn has used its processor time. Otherwise like
    /// [`MemoryLimiter::count_stack`].
    fn on_interrupt(&mut self) -> Result<(), Problem> {
        self.execution_time.check(&self.call)?;
        self.memory.count_stack()?;
        self.execution_time.mark_interrupted();
        // a guest is also interrupted after each wait that has spanned a tick, however little it
        // has computed
        if mem::replace(&mut self.was_interrupted, true) && self.execution_time.used() >= TICK {
            mark_preempted();
        }
        Ok(())
    }

    /// Runs at each transition between guest and host. An error ends the run.
    fn on_transition(&mut self, hook: CallHook) -> wasmtime::Result<()> {
        // The guest can be interrupted after each transition, also before its first call of the
        // host.
        if let Some(order) = &self.event_order {
            order.set_guest_idle(false);
        }
        if matches!(hook, CallHook::CallingWasm) {
            self.memory.count_stack()?;
        }
        if matches!(hook, CallHook::ReturningFromHost) {
            // One import creates a request and a later one sends it, so none has left yet.
            if self.http.is_some() {
                if self.is_authorizing {
                    return Err(network_misuse().into());
                }
                self.check_effect()?;
            }
            self.memory.count_buffered(self.access.buffered_bytes())?;
        }
        Ok(())
    }

    /// The request that the guest most likely waits for.
    pub(crate) fn open_request(&self) -> Option<Arc<OpenRequest>> {
        self.http.as_ref()?.outgoing.requests.open.oldest()
    }

    /// Takes the problem of a forbidden HTTP request. It ends the turn even if the guest handled
    /// the error it got.
    pub(crate) fn take_http_misuse(&mut self) -> Option<Problem> {
        self.http
            .as_mut()
            .and_then(|state| state.outgoing.requests.take_misuse())
    }
}

/// Creates a context with clocks, random numbers and output; without arguments, files or network. A
/// turn that may have to run again gets its clocks and random numbers from its journal.
/// `imports/config.rs` has the environment, and each socket has a context of its own.
fn wasi_ctx(
    [stdout, stderr]: [GuestOutput; 2],
    call: &CallContext,
    access: &dyn ObjectAccess,
    workflow: Option<&WorkflowEnvironment>,
) -> WasiCtx {
    let mut wasi = WasiCtx::builder();
    wasi.stdout(stdout)
        .stderr(stderr)
        .max_random_size(RANDOM_BYTES_MAX)
        .allow_tcp(false)
        .allow_udp(false)
        .allow_ip_name_lookup(false);
    let readings = access.clock_readings().cloned();
    if let Some(workflow) = workflow {
        workflow.install(&mut wasi);
    } else if let Some(journal) = access.journal() {
        seed_random_numbers(&mut wasi, journal.seed());
        wasi.wall_clock(WallClock(journal.clone(), readings))
            .monotonic_clock(MonotonicClock::new(journal));
    } else if call.method.as_str() == UPGRADE_METHOD
        && let Some(inputs) = access.upgrade_inputs()
    {
        inputs.install(&mut wasi);
    } else {
        wasi.wall_clock(UnrecordedClock(access.clock_use().cloned(), readings));
    }
    wasi.build()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;
    use crate::engine_config::new_compiler_engine;
    use crate::journal::Journal;
    use crate::tests::{MapObject, call};

    #[tokio::test]
    async fn guest_that_is_interrupted_after_any_transition_gets_no_event() {
        let call = Arc::new(call("Bench", "run").unwrap());
        let data = StoreData::new(
            &HttpClient::new(),
            &Arc::new(Scheduler::start().unwrap()),
            Arc::clone(&call),
            Box::new(MapObject::default()),
            call.deadline,
            Arc::new(ExecutionTime::new()),
        );
        let mut store = new_store(&new_compiler_engine(0, true, None).unwrap(), data);
        let order = Arc::new(EventOrder::new(Arc::new(Journal::new([0; 32]))));
        store.data_mut().event_order = Some(Arc::clone(&order));
        let mut event = order.event();
        let cx = Context::from_waker(Waker::noop());
        assert!(event.poll_delivery(&cx).is_pending());
        // a callback begins, and a guest goes on after `waitable-set.wait`
        for hook in [CallHook::CallingWasm, CallHook::ReturningFromHost] {
            order.set_guest_idle(true);
            store.data_mut().on_transition(hook).unwrap();
            order.deliver_next(Waker::noop()).unwrap();
            assert!(event.poll_delivery(&cx).is_pending(), "{hook:?}");
        }
    }
}

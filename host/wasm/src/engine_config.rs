//! The configuration of the WebAssembly engines and their instance pools, with the limits on what
//! one component may allocate.
//!
//! Support for the asynchronous component model slows down every small call. So only the async
//! engine has it.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash as _, Hasher as _};
use std::num::NonZeroUsize;
use std::sync::Arc;

use oprc_types::limits::{KIB, MEMORY_MIB, MIB};
use serde::{Deserialize, Serialize};
use wasmtime::component::Component;
use wasmtime::{Config, Enabled, Engine, OptLevel, PoolingAllocationConfig, WasmFeatures};

use crate::limits::{
    CountedStacks, GUARD_BYTES, GUEST_STACK_BYTES, SLOTS_PER_CALL_MAX, TABLE_ELEMENTS_MAX,
    TotalMemory,
};

/// The features of WebAssembly that a component can use. The list is explicit, so that a new
/// version of the engine adds none.
///
/// The engine is built without its garbage collector, but accepts parts of that proposal by
/// default. A cast of a function then aborts the process. Typed function references are only needed
/// for that proposal.
const FEATURES: WasmFeatures = WasmFeatures::WASM2
    .difference(WasmFeatures::GC_TYPES)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::MEMORY64)
    .union(WasmFeatures::MULTI_MEMORY)
    .union(WasmFeatures::RELAXED_SIMD)
    .union(WasmFeatures::TAIL_CALL)
    .union(WasmFeatures::COMPONENT_MODEL)
    .union(WasmFeatures::CM_ASYNC);

/// Core module instances of one component.
const CORE_INSTANCES_PER_COMPONENT_MAX: u32 = 128;
/// Linear memories of one component; more than one is rare.
const MEMORIES_PER_COMPONENT_MAX: u32 = SLOTS_PER_CALL_MAX * MEMORIES_PER_SLOT;
/// Tables of one component.
const TABLES_PER_COMPONENT_MAX: u32 = SLOTS_PER_CALL_MAX * TABLES_PER_SLOT;
/// Linear memories that the pool has for each slot. Each takes 4 GiB of address space.
const MEMORIES_PER_SLOT: u32 = 2;
/// Tables that the pool has for each slot.
const TABLES_PER_SLOT: u32 = 4;
/// Stacks that the pool of the async engine has for each slot: that of a guest that waits, and one
/// to pass it a result.
const ASYNC_STACKS_PER_SLOT: u32 = 2;
/// What a stack has beyond the limit of the guest, for the functions of the host that it calls.
const HOST_STACK_BYTES: usize = 1_536 * KIB;
/// Bytes of a stack that stay resident in a free slot. Overwriting them for the next turn is
/// cheaper than returning them to the system and faulting them in again. No permit counts them, and
/// each slot that was ever used keeps them.
const STACK_RESIDENT_BYTES: usize = 32 * KIB;
/// The same for a table, in both engines.
const TABLE_RESIDENT_BYTES: usize = 128 * KIB;
/// With this many free slots, a component takes over the slot of another one instead of an unused
/// slot. This frees no memory.
const WARM_SLOTS_MAX: u32 = 64;

/// Frames in the backtrace of a trap.
const BACKTRACE_FRAMES_MAX: usize = 32;

/// The compiler fills the gaps between data segments with zeros, so that a turn can map the result
/// instead of copying the segments. Snapshots of interpreters need that. The result may be this
/// many times as large as the component.
const IMAGE_BYTES_PER_BYTE: usize = 8;
/// A larger image is created only if data fills half of it.
const SPARSE_IMAGE_BYTES_MAX: usize = 16 * MIB;
/// Changes with what the compiler writes for the same engine.
const CODE_FORMAT: u32 = 12;

/// The addresses that a pool reserves for a linear memory: Wasmtime's default of 4 GiB, and its
/// guard region.
const POOLED_MEMORY_BYTES: usize = (4_096 + 32) * MIB;
/// The addresses that the pools of both engines together reserve for one slot.
pub(crate) const POOLED_SLOT_BYTES: usize = SLOT_STACK_BYTES
    + 2 * (MEMORIES_PER_SLOT as usize * POOLED_MEMORY_BYTES
        + TABLES_PER_SLOT as usize * TABLE_ELEMENTS_MAX * size_of::<usize>());
/// The addresses of the stacks that both engines together can have for one slot.
const SLOT_STACK_BYTES: usize =
    (1 + ASYNC_STACKS_PER_SLOT as usize) * (GUEST_STACK_BYTES + HOST_STACK_BYTES + GUARD_BYTES);

/// The settings of engines that have no pool, because the address space is too small. They map each
/// instance when it is created. A linear memory reserves few addresses beyond its size, so the code
/// checks the bounds of each access, and has another [`code_version`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OnDemand {
    /// By how much a linear memory can grow before it is copied to other addresses.
    pub(crate) growth_bytes: usize,
}

impl OnDemand {
    /// The most addresses that one call takes beyond the bytes that its permit counts.
    pub(crate) fn slot_bytes(self) -> usize {
        let memory_bytes = self.growth_bytes + 2 * GUARD_BYTES;
        SLOT_STACK_BYTES + MEMORIES_PER_COMPONENT_MAX as usize * memory_bytes
    }
}

/// Creates the main engine for concurrent turns that have up to `slots` slots; see [`slots_of`]. It
/// has a pool, unless it allocates `on_demand`.
///
/// # Errors
/// If the address space is too small for the pool.
pub(crate) fn new_engine(
    slots: u32,
    memory: TotalMemory,
    on_demand: Option<OnDemand>,
) -> wasmtime::Result<Engine> {
    let mut config = host_config(on_demand);
    if on_demand.is_none() {
        config.allocation_strategy(pool(slots, memory));
    }
    Engine::new(&config)
}

/// Like [`new_engine`], for components with async functions or WASI 0.3. The turns of both engines
/// share the slots, so each pool has capacity for all of them. A pool only reserves addresses.
///
/// # Errors
/// If the address space is too small for the pool.
pub(crate) fn new_async_engine(
    slots: u32,
    memory: TotalMemory,
    on_demand: Option<OnDemand>,
) -> wasmtime::Result<Engine> {
    let stacks = slots.saturating_mul(ASYNC_STACKS_PER_SLOT);
    let mut config = host_config(on_demand);
    if on_demand.is_some() {
        config.with_host_stack(Arc::new(CountedStacks::new(stacks)));
    } else {
        let mut pool = pool(slots, memory);
        pool.total_stacks(stacks);
        config.allocation_strategy(pool);
    }
    Engine::new(config.concurrency_support(true))
}

/// Creates an engine that only compiles a component of this size. The engine of [`new_engine`] or
/// [`new_async_engine`] with the same `on_demand` runs its code.
///
/// # Errors
/// If the processor is not supported.
pub(crate) fn new_compiler_engine(
    component_bytes: usize,
    is_async: bool,
    on_demand: Option<OnDemand>,
) -> wasmtime::Result<Engine> {
    Engine::new(&compiler_config(component_bytes, is_async, on_demand))
}

/// The settings of [`new_compiler_engine`].
pub(crate) fn compiler_config(
    component_bytes: usize,
    is_async: bool,
    on_demand: Option<OnDemand>,
) -> Config {
    let image_bytes = (component_bytes * IMAGE_BYTES_PER_BYTE).min(SPARSE_IMAGE_BYTES_MAX);
    let mut config = code_config(on_demand);
    config
        .memory_guaranteed_dense_image_size(image_bytes as u64)
        .concurrency_support(is_async);
    config
}

/// Creates an engine that rejects the same components as an engine with a pool. It reserves no
/// linear memories or stacks, so it cannot run a component.
///
/// # Errors
/// If the processor is not supported.
pub(crate) fn new_checking_engine(
    component_bytes: usize,
    is_async: bool,
) -> wasmtime::Result<Engine> {
    let mut pool = component_limits();
    pool.total_memories(0)
        .total_stacks(0)
        // the pool also compares the tables of a module with this total
        .total_tables(TABLES_PER_COMPONENT_MAX);
    let mut config = compiler_config(component_bytes, is_async, None);
    config
        .allocation_strategy(pool)
        .cranelift_opt_level(OptLevel::None);
    Engine::new(&config)
}

fn host_config(on_demand: Option<OnDemand>) -> Config {
    let mut config = code_config(on_demand);
    config
        .max_wasm_stack(GUEST_STACK_BYTES)
        .async_stack_size(GUEST_STACK_BYTES + HOST_STACK_BYTES)
        // otherwise the pool never returns the pages of a stack
        .async_stack_zeroing(true);
    config
}

/// Returns the slots that a turn of `component` takes. With them, the pool has all that the turn
/// allocates.
pub(crate) fn slots_of(component: &Component) -> u32 {
    let Some(required) = component.resources_required() else {
        return SLOTS_PER_CALL_MAX;
    };
    let for_memories = required.num_memories.div_ceil(MEMORIES_PER_SLOT);
    let for_tables = required.num_tables.div_ceil(TABLES_PER_SLOT);
    for_memories.max(for_tables).max(1)
}

/// Returns the size with which the largest linear memory of `component` begins.
pub(crate) fn initial_bytes_of(component: &Component) -> usize {
    const PAGE_BYTES: usize = 64 * 1_024;
    let required = component.resources_required();
    let pages = required.and_then(|required| required.max_initial_memory_size);
    (pages.unwrap_or(0) as usize).saturating_mul(PAGE_BYTES)
}

/// Identifies the version and the settings of an engine. An engine runs only code of the same
/// version.
pub(crate) fn code_version(engine: &Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    CODE_FORMAT.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// The settings that host and compiler share, because machine code depends on them.
fn code_config(on_demand: Option<OnDemand>) -> Config {
    let mut config = Config::new();
    config
        .wasm_features(FEATURES.complement(), false)
        .epoch_interruption(true)
        .concurrency_support(false)
        .wasm_backtrace_max_frames(NonZeroUsize::new(BACKTRACE_FRAMES_MAX));
    if let Some(OnDemand { growth_bytes }) = on_demand {
        config
            .memory_reservation(0)
            .memory_reservation_for_growth(growth_bytes as u64)
            .memory_guard_size(GUARD_BYTES as u64);
    }
    config
}

/// The limits that a pool checks when it loads a component.
fn component_limits() -> PoolingAllocationConfig {
    let mut limits = PoolingAllocationConfig::new();
    limits
        .max_core_instances_per_component(CORE_INSTANCES_PER_COMPONENT_MAX)
        .max_memories_per_component(MEMORIES_PER_COMPONENT_MAX)
        .max_tables_per_component(TABLES_PER_COMPONENT_MAX)
        .max_memories_per_module(MEMORIES_PER_COMPONENT_MAX)
        .max_tables_per_module(TABLES_PER_COMPONENT_MAX)
        .max_memory_size(MEMORY_MIB.cap as usize * MIB)
        .table_elements(TABLE_ELEMENTS_MAX);
    limits
}

fn pool(slots: u32, memory: TotalMemory) -> PoolingAllocationConfig {
    // A slot reserves 8 GiB of addresses, and the hosts of a simulation share one address space.
    let slots = if oprc_system::is_simulated() {
        24
    } else {
        slots
    };
    let mut pool = component_limits();
    pool.total_component_instances(slots)
        .total_stacks(slots)
        .total_memories(slots.saturating_mul(MEMORIES_PER_SLOT))
        .total_tables(slots.saturating_mul(TABLES_PER_SLOT))
        // only a counter: nothing is reserved for core instances
        .total_core_instances(slots.saturating_mul(CORE_INSTANCES_PER_COMPONENT_MAX))
        .max_unused_warm_slots(WARM_SLOTS_MAX)
        .async_stack_keep_resident(STACK_RESIDENT_BYTES)
        .table_keep_resident(TABLE_RESIDENT_BYTES);
    // Without the scan, the pool would restore the start of each memory, changed or not. It needs
    // Linux 6.7.
    if PoolingAllocationConfig::is_pagemap_scan_available() {
        pool.linear_memory_keep_resident(memory.resident_bytes())
            .pagemap_scan(Enabled::Auto);
    }
    pool
}

#[cfg(test)]
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs::File;
    use std::os::unix::fs::FileExt as _;

    use futures::FutureExt as _;
    use wasmtime::{Caller, Func, Instance, Module, Store};

    use super::*;

    /// Its function `descend` calls the host from a recursion, and traps if that returns 1.
    const DEEP_GUEST: &str = r#"(module
        (import "" "bottom" (func $bottom (result i32)))
        (func $descend (export "descend") (param $n i32)
            (if (local.get $n)
                (then (call $descend (i32.sub (local.get $n) (i32.const 1))))
                (else (if (call $bottom) (then unreachable))))))"#;

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum End {
        Return,
        Trap,
        Cancellation,
    }

    /// Reads the bit "present" of a page; see `proc_pid_pagemap(5)`.
    fn is_resident(address: usize) -> bool {
        let mut entry = [0; 8];
        let offset = address / (4 * KIB) * entry.len();
        let pages = File::open("/proc/self/pagemap").unwrap();
        pages.read_exact_at(&mut entry, offset as u64).unwrap();
        u64::from_le_bytes(entry) >> 63 == 1
    }

    /// Runs the guest in a new store. Returns an address at the bottom of its recursion.
    fn descend(module: &Module, levels: u32, end: End) -> usize {
        let mut store = Store::new(module.engine(), 0_usize);
        store.set_epoch_deadline(1);
        let bottom = Func::wrap_async(&mut store, move |mut caller: Caller<'_, usize>, (): ()| {
            let on_stack = std::hint::black_box(1_u8);
            *caller.data_mut() = std::ptr::from_ref(&on_stack).addr();
            assert!(is_resident(*caller.data()));
            Box::new(async move {
                if end == End::Cancellation {
                    std::future::pending::<()>().await;
                }
                u32::from(end == End::Trap)
            })
        });

        let run = async {
            let instance = Instance::new_async(&mut store, module, &[bottom.into()]).await?;
            let descend = instance.get_typed_func::<u32, ()>(&mut store, "descend")?;
            descend.call_async(&mut store, levels).await
        };
        let ended = match run.now_or_never() {
            Some(Ok(())) => End::Return,
            Some(Err(_)) => End::Trap,
            None => End::Cancellation,
        };
        assert_eq!(ended, end);
        store.into_data()
    }

    #[test]
    fn free_slot_does_not_keep_a_deep_stack() {
        for new in [new_engine, new_async_engine] {
            let engine = new(1, TotalMemory::new(None), None).unwrap();
            let module = Module::new(&engine, wat::parse_str(DEEP_GUEST).unwrap()).unwrap();
            for end in [End::Return, End::Trap, End::Cancellation] {
                assert!(is_resident(descend(&module, 1, end)), "{end:?}");
                assert!(!is_resident(descend(&module, 10_000, end)), "{end:?}");
            }
        }
    }
}

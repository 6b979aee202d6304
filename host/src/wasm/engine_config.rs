//! The configuration of the WebAssembly engines and their instance pools, with the limits on what one component may allocate.
//!
//! Support for the asynchronous component model slows down every small call. So only the async engine has it.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash as _, Hasher as _};
use std::num::NonZeroUsize;

use oprc_types::limits::{MEMORY_MIB, MIB};
use wasmtime::component::Component;
use wasmtime::{Config, Enabled, Engine, InstanceAllocationStrategy, PoolingAllocationConfig};

use super::memory_limiter::TABLE_ELEMENTS_MAX;

/// Core module instances of one component.
const CORE_INSTANCES_PER_COMPONENT_MAX: u32 = 128;
/// Linear memories of one component; more than one is rare.
const MEMORIES_PER_COMPONENT_MAX: u32 = 8;
/// Tables of one component.
const TABLES_PER_COMPONENT_MAX: u32 = 16;
/// Linear memories that the pool has for each place. Each takes 4 GiB of address space.
const MEMORIES_PER_PLACE: u32 = 2;
/// Tables that the pool has for each place.
const TABLES_PER_PLACE: u32 = 4;
/// Stacks that the pool of the async engine has for each place: that of a guest that waits, and one to pass it a result.
const ASYNC_STACKS_PER_PLACE: u32 = 2;
/// The places that one turn can need.
pub(super) const PLACES_PER_TURN_MAX: u32 =
    places_for(MEMORIES_PER_COMPONENT_MAX, TABLES_PER_COMPONENT_MAX);
/// Bytes of a linear memory that stay resident in a free slot. Overwriting them for the next turn is cheaper than returning
/// them to the system and faulting them in again.
const MEMORY_RESIDENT_BYTES: usize = 512 * 1024;
/// The same for a table.
const TABLE_RESIDENT_BYTES: usize = 64 * 1024;
/// Free slots that keep the pages of a component. Bounds the memory of idle components.
const WARM_SLOTS_MAX: u32 = 64;

/// Frames in the backtrace of a trap.
const BACKTRACE_FRAMES_MAX: usize = 32;

/// The compiler fills the gaps between data segments with zeros, so that a turn can map the result instead of copying the
/// segments. Snapshots of interpreters need that. The result may be this many times as large as the component.
const IMAGE_BYTES_PER_BYTE: usize = 8;
/// A larger image is created only if data fills half of it.
const SPARSE_IMAGE_BYTES_MAX: usize = 16 * MIB;
/// Changes with what the compiler writes for the same engine.
const CODE_FORMAT: u32 = 5;

/// Creates the engine for concurrent turns that have up to `places` places; see [`places_of`].
///
/// # Errors
/// If the address space is too small for the pool.
pub(super) fn new_engine(places: u32) -> wasmtime::Result<Engine> {
    let mut config = code_config();
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool(places)));
    Engine::new(&config)
}

/// Creates an engine that only compiles a component of this size. The engine of [`new_engine`] runs its code.
///
/// # Errors
/// If the processor is not supported.
pub(super) fn new_compiler_engine(component_bytes: usize) -> wasmtime::Result<Engine> {
    Engine::new(&compiler_config(component_bytes))
}

/// Like [`new_engine`], for components with async functions or WASI 0.3. The turns of both engines share the places, so each pool
/// has room for all of them. A pool only reserves addresses.
///
/// # Errors
/// If the address space is too small for the pool.
pub(super) fn new_async_engine(places: u32) -> wasmtime::Result<Engine> {
    let mut pool = pool(places);
    pool.total_stacks(places.saturating_mul(ASYNC_STACKS_PER_PLACE));
    let mut config = code_config();
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
    Engine::new(config.concurrency_support(true))
}

/// Like [`new_compiler_engine`], for the engine of [`new_async_engine`].
///
/// # Errors
/// If the processor is not supported.
pub(super) fn new_async_compiler_engine(component_bytes: usize) -> wasmtime::Result<Engine> {
    Engine::new(compiler_config(component_bytes).concurrency_support(true))
}

fn compiler_config(component_bytes: usize) -> Config {
    let image_bytes = (component_bytes * IMAGE_BYTES_PER_BYTE).min(SPARSE_IMAGE_BYTES_MAX);
    let mut config = code_config();
    config.memory_guaranteed_dense_image_size(image_bytes as u64);
    config
}

/// Returns the places that a turn of `component` takes. With them, the pool has all that the turn allocates.
pub(super) fn places_of(component: &Component) -> u32 {
    component
        .resources_required()
        .map_or(PLACES_PER_TURN_MAX, |required| {
            places_for(required.num_memories, required.num_tables).max(1)
        })
}

const fn places_for(memories: u32, tables: u32) -> u32 {
    let for_memories = memories.div_ceil(MEMORIES_PER_PLACE);
    let for_tables = tables.div_ceil(TABLES_PER_PLACE);
    if for_memories > for_tables {
        for_memories
    } else {
        for_tables
    }
}

/// Identifies the version and the settings of an engine. An engine runs only code of the same version.
pub(super) fn code_version(engine: &Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    CODE_FORMAT.hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// The settings that host and compiler share, because machine code depends on them.
fn code_config() -> Config {
    let mut config = Config::new();
    config
        .epoch_interruption(true)
        .concurrency_support(false)
        .wasm_backtrace_max_frames(NonZeroUsize::new(BACKTRACE_FRAMES_MAX));
    config
}

fn pool(places: u32) -> PoolingAllocationConfig {
    let memory_bytes_max = usize::try_from(MEMORY_MIB.cap)
        .unwrap_or(usize::MAX)
        .saturating_mul(1024 * 1024);
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(places)
        .total_stacks(places)
        .total_memories(places.saturating_mul(MEMORIES_PER_PLACE))
        .total_tables(places.saturating_mul(TABLES_PER_PLACE))
        // only a counter: nothing is reserved for core instances
        .total_core_instances(places.saturating_mul(CORE_INSTANCES_PER_COMPONENT_MAX))
        .max_core_instances_per_component(CORE_INSTANCES_PER_COMPONENT_MAX)
        .max_memories_per_component(MEMORIES_PER_COMPONENT_MAX)
        .max_tables_per_component(TABLES_PER_COMPONENT_MAX)
        .max_memories_per_module(MEMORIES_PER_COMPONENT_MAX)
        .max_tables_per_module(TABLES_PER_COMPONENT_MAX)
        .max_memory_size(memory_bytes_max)
        .table_elements(TABLE_ELEMENTS_MAX)
        .max_unused_warm_slots(WARM_SLOTS_MAX)
        .linear_memory_keep_resident(MEMORY_RESIDENT_BYTES)
        .table_keep_resident(TABLE_RESIDENT_BYTES)
        .pagemap_scan(Enabled::Auto);
    pool
}

//! Limits the page tables and [memory mappings](super::memory_mappings) that the kernel keeps for the free slots of the
//! engine for teams and of the async engine.
//!
//! A page table takes 4 KiB for 2 MiB of addresses, so 2 MiB for the largest memory. The pool returns the pages of a turn with
//! `madvise`, which keeps these tables. Linux 6.14 can free them, but not the last one of a memory: turns with ever smaller memories
//! leave all of them. One team can so leave 4 GiB in 2,048 slots, and the engine has no way to unmap a slot.
//!
//! Beyond either limit, the host retires both pools until its restart. It loads their components into engines without a pool, which
//! unmap the memory of each turn.

use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use oprc_types::error::Problem;
use oprc_types::limits::{MEMORY_MIB, MIB};
use parking_lot::Mutex;
use wasmtime::Engine;

use super::memory_mappings::MemoryMappings;
use super::overload::busy;
use super::proc_files::{field_bytes, read_again};

/// The host measures whenever linear memories have grown by this much in all. That can add 2 MiB of page tables.
const GROWTH_PER_CHECK_BYTES: usize = 1_024 * MIB;
/// The memory that a call in progress may still have in a retired pool. Each could otherwise leave 2 MiB more of page tables.
const RETIRED_TURN_BYTES_MAX: usize = MEMORY_MIB.default as usize * MIB;
/// What the retirement means for an operator.
const SLOWDOWN: &str =
    "short turns of teams and async components are slower until the host restarts";

/// Measures the page tables and mappings of the process, and decides whether the pools are retired.
#[derive(Debug)]
pub(super) struct KernelResources {
    /// Stays open, so that a lack of descriptors cannot stop the measurement. `None` on a system without `/proc`.
    status: Option<Mutex<File>>,
    page_table_bytes_max: usize,
    /// The growth of linear memories since the last measurement.
    growth_bytes: AtomicUsize,
    mappings: MemoryMappings,
    is_exceeded: AtomicBool,
    /// Never retired here. Otherwise a team could slow down all classes.
    main_engine: Engine,
}

impl KernelResources {
    pub(super) fn new(
        main_engine: &Engine,
        page_table_bytes_max: usize,
        mappings_max: usize,
    ) -> Self {
        Self {
            status: File::open("/proc/self/status").ok().map(Mutex::new),
            page_table_bytes_max,
            growth_bytes: AtomicUsize::new(0),
            mappings: MemoryMappings::new(mappings_max),
            is_exceeded: AtomicBool::new(false),
            main_engine: main_engine.clone(),
        }
    }

    /// Returns whether the turns in `engine` must call [`Self::count_memory`] and [`Self::count_growth`].
    pub(super) fn watches(&self, engine: &Engine) -> bool {
        !Engine::same(engine, &self.main_engine) && engine.pooling_allocator_metrics().is_some()
    }

    /// Returns whether new calls must not use the components in `engine`.
    pub(super) fn is_retired(&self, engine: &Engine) -> bool {
        self.is_exceeded() && self.watches(engine)
    }

    /// Counts a new linear memory, and the mappings if that is due.
    pub(super) fn count_memory(&self) {
        if let Some(mappings) = self.mappings.add_memory()
            && !self.is_exceeded.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(mappings, "memory mappings exceed their limit; {SLOWDOWN}");
        }
    }

    /// Counts that a linear memory grows by `bytes`, in a turn that then has `turn_bytes`. Measures the page tables if that is due.
    ///
    /// # Errors
    /// `overloaded` if the pool is retired, and the turn has more than [`RETIRED_TURN_BYTES_MAX`]. A retry gets another engine.
    pub(super) fn count_growth(&self, bytes: usize, turn_bytes: usize) -> Result<(), Problem> {
        let growth_bytes = self.growth_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if growth_bytes >= GROWTH_PER_CHECK_BYTES {
            self.growth_bytes.store(0, Ordering::Relaxed);
            self.check_page_tables();
        }
        if self.is_exceeded() && turn_bytes > RETIRED_TURN_BYTES_MAX {
            return Err(busy("the host is moving the class to another engine"));
        }
        Ok(())
    }

    fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Ordering::Relaxed)
    }

    fn check_page_tables(&self) {
        if let Some(bytes) = self.measure()
            && bytes > self.page_table_bytes_max
            && !self.is_exceeded.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                mib = bytes / MIB,
                "page tables exceed their limit; {SLOWDOWN}"
            );
        }
    }

    /// Returns `VmPTE` of `proc_pid_status(5)` in bytes; `None` if the system does not show it.
    fn measure(&self) -> Option<usize> {
        let status = read_again(&mut self.status.as_ref()?.lock()).ok()?;
        field_bytes(&status, "VmPTE:")
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use oprc_types::limits::KIB;

    use super::*;

    /// Returns a limit of 8 KiB for a process with `kib` of page tables.
    fn kernel_resources(kib: usize) -> KernelResources {
        let mut status = tempfile::tempfile().unwrap();
        writeln!(status, "VmLib:\t 99 kB\nVmPTE:\t {kib} kB").unwrap();
        KernelResources {
            status: Some(Mutex::new(status)),
            ..KernelResources::new(&Engine::default(), 8 * KIB, usize::MAX)
        }
    }

    #[test]
    fn page_tables_at_the_limit_change_nothing() {
        let tables = kernel_resources(8);
        let counted = tables.count_growth(GROWTH_PER_CHECK_BYTES, usize::MAX);
        assert!(counted.is_ok() && !tables.is_exceeded());
    }

    #[test]
    fn page_tables_past_the_limit_stop_large_turns_from_the_next_check_on() {
        let tables = kernel_resources(9);
        let grows = |bytes, turn_bytes| tables.count_growth(bytes, turn_bytes).is_ok();
        assert!(grows(GROWTH_PER_CHECK_BYTES - 1, usize::MAX));
        assert!(!grows(1, RETIRED_TURN_BYTES_MAX + 1));
        assert!(grows(1, RETIRED_TURN_BYTES_MAX));
    }
}

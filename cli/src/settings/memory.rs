//! Derives the byte budgets of a gateway and a store from the memory of their process. The runtime
//! of guests derives its own, in `total_memory.rs`. `docs/reference/limits.md` lists all of them.

use std::ffi::c_long;

use libmimalloc_sys::{mi_option_arena_purge_immediate_size, mi_option_set};
use oprc_gateway::GatewayConfig;
use oprc_odgm::OdgmConfig;
use oprc_system::memory_bytes;
use oprc_types::limits::{MIB, MIB_U64};

/// The least memory from which budgets are derived. The budget for request bodies then equals the
/// size of the largest component.
pub(super) const MEMORY_MIB_MIN: u64 = 512;
/// The largest default. It has capacity for the index rows of a few million objects.
const BLOCK_CACHE_MIB_MAX: usize = 128;
/// Larger write buffers would mean fewer checkpoints, and so a longer replay after a crash.
const WRITE_BUFFER_MIB_MAX: usize = 64;
/// It has capacity for about 100,000 small objects. The block cache serves the others.
const OBJECT_CACHE_MIB_MAX: usize = 32;
/// An open stream needs about 40 KiB after a large result, so these take a quarter of the memory.
const STREAMS_PER_MIB: usize = 6;
/// With less memory than this, the allocator returns large freed ranges to the system at once.
const AMPLE_MEMORY_MIB: usize = 2_048;
/// The size of such a range. The pages of small objects are smaller, so small calls cost the same.
const RETURNED_RANGE_KIB_MIN: c_long = 256;

/// The memory of a server process.
#[derive(Clone, Copy)]
pub(crate) struct Memory {
    mib: usize,
}

impl Memory {
    /// This many MiB, or else all that the machine and the control groups allow.
    pub(super) fn new(mib: Option<u32>) -> Self {
        let machine_mib = || memory_bytes().unwrap_or(0) / MIB;
        let mib = mib.map_or_else(machine_mib, |mib| mib as usize);
        Self {
            mib: mib.max(MEMORY_MIB_MIN as usize),
        }
    }

    /// Keeps the allocator of a process with little memory from holding on to freed memory. With
    /// 1,000 clients that send large values, mimalloc would otherwise keep about 180 MiB that no
    /// budget counts. The price is more page faults for large values.
    pub(crate) fn configure_allocator(self) {
        if self.mib >= AMPLE_MEMORY_MIB {
            return;
        }
        #[allow(
            unsafe_code,
            reason = "the call passes no pointer, and only stores a number"
        )]
        unsafe {
            mi_option_set(mi_option_arena_purge_immediate_size, RETURNED_RANGE_KIB_MIN);
        }
    }

    /// Returns the default configuration of a store with this memory, without a directory.
    pub(super) fn store(self) -> OdgmConfig {
        let write_buffer_mib = (self.mib / 16).min(WRITE_BUFFER_MIB_MAX);
        OdgmConfig {
            block_cache_mib: (self.mib / 32).min(BLOCK_CACHE_MIB_MAX),
            object_cache_mib: (self.mib / 64).min(OBJECT_CACHE_MIB_MAX),
            waiting_commits_mib: self.mib / 16,
            write_buffer_mib,
            // Half of a write buffer of the log, so that most entries never reach a table file.
            checkpoint_bytes: write_buffer_mib as u64 * MIB_U64 * 3 / 8,
            ..OdgmConfig::new("")
        }
    }

    /// Returns the default configuration of a gateway with this memory.
    pub(super) fn gateway(self) -> GatewayConfig {
        let defaults = GatewayConfig::default();
        let streams = (self.mib * STREAMS_PER_MIB).min(1_000_000);
        GatewayConfig {
            request_buffer_bytes_max: self.mib * MIB / 8,
            replay_bytes_max: self.mib * MIB / 32,
            kept_result_bytes_max: self.mib * MIB / 32,
            open_streams_max: defaults.open_streams_max.max(streams),
            connections_max: defaults.connections_max.max(streams),
            ..defaults
        }
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::limits::COMPONENT_BYTES_MAX;

    use super::*;

    #[test]
    fn smallest_gateway_has_memory_for_the_largest_component() {
        let gateway = Memory::new(Some(256)).gateway();
        assert!(gateway.request_buffer_bytes_max >= COMPONENT_BYTES_MAX);
    }

    #[test]
    fn manual_lists_the_budgets_of_a_small_and_a_large_host() {
        let page = include_str!("../../../docs/reference/limits.md");
        let budgets = |mib| {
            let memory = Memory::new(Some(mib));
            let (store, gateway) = (memory.store(), memory.gateway());
            [
                ("request bodies", gateway.request_buffer_bytes_max / MIB),
                ("replayed events", gateway.replay_bytes_max / MIB),
                ("results that", gateway.kept_result_bytes_max / MIB),
                ("commits that wait", store.waiting_commits_mib),
                ("write buffers", store.write_buffer_mib),
                ("block cache", store.block_cache_mib),
                ("object cache", store.object_cache_mib),
            ]
        };
        let (_, table) = page.split_once("\n## Memory\n").unwrap();
        for ((name, small), (_, large)) in budgets(512).into_iter().zip(budgets(4_096)) {
            let row = table
                .lines()
                .find(|row| row.starts_with(&format!("| {name}")));
            let cells = format!("| {small} | {large} |");
            assert!(row.expect(name).contains(&cells), "{name}: {cells}");
        }
    }
}

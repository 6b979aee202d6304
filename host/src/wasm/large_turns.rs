//! Moves turns with much memory or large payloads to spare threads.
//!
//! One `memory.copy`, or the conversion of one string, takes up to 7 ms for each MiB, and nothing interrupts it. A penalty after
//! such a step comes too late: a few turns with 1 GiB would block all runtime threads for longer than Raft's election timeout.

use async_trait::async_trait;
use oprc_types::limits::MIB;
use wasmtime::ResourceLimiterAsync;

use super::call_context::CallContext;
use super::spare_threads;
use super::store_data::StoreData;

/// The most memory of a turn on a runtime thread. It is the default of `memory_mib`.
const SMALL_MEMORY_BYTES: usize = 64 * MIB;
/// The highest `payload_kib` of a team's turn on a runtime thread.
const SMALL_PAYLOAD_KIB: u64 = 4_096;

/// Whether a turn with this much memory needs spare threads.
///
/// A short request can have large arguments or a large result, so the limit of the class decides. That slows down small calls
/// too, which classes without a team are spared.
pub(super) fn is_large(call: &CallContext, memory_bytes: usize) -> bool {
    memory_bytes > SMALL_MEMORY_BYTES
        || (call.team.is_some() && call.limits.payload_kib > SMALL_PAYLOAD_KIB)
}

/// Continues on a spare thread if the turn is large.
///
/// # Errors
/// Those of [`StoreData::prepare_yield`].
pub(super) async fn move_if_large(data: &mut StoreData) -> wasmtime::Result<()> {
    if is_large(&data.call, data.memory.bytes()) {
        data.prepare_yield()?;
        spare_threads::move_turn().await;
    }
    Ok(())
}

/// The engine also calls this for the initial size of each memory, before it copies data and runs start functions.
#[async_trait]
impl ResourceLimiterAsync for StoreData {
    async fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let before = self.memory.bytes();
        let is_granted = self.memory.memory_growing(current, desired, maximum)?;
        // the creation of a reserved memory adds nothing, and must neither fail nor wait
        if self.memory.bytes() > before {
            move_if_large(self).await?;
        }
        Ok(is_granted)
    }

    /// Called if the growth was granted, but exceeds the memory's own maximum or fails in the system.
    fn memory_grow_failed(&mut self, _: wasmtime::Error) -> wasmtime::Result<()> {
        self.memory.denied = true;
        Ok(())
    }

    async fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        self.memory.table_growing(current, desired, maximum)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;
    use crate::wasm::bench::call;

    #[test]
    fn turn_is_large_beyond_the_default_memory_or_with_large_payloads_of_a_team() {
        let mut call = call("Bench", "run").unwrap();
        assert_eq!(call.limits.memory_mib, 64);
        assert!(!is_large(&call, 64 * MIB) && is_large(&call, 64 * MIB + 1));
        call.limits.payload_kib = SMALL_PAYLOAD_KIB + 1;
        assert!(!is_large(&call, 0));
        call.team = ClassSettings::of_team("Bench*").team();
        assert!(is_large(&call, 0));
        call.limits.payload_kib = SMALL_PAYLOAD_KIB;
        assert!(!is_large(&call, 0));
    }
}

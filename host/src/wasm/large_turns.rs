//! Moves turns with much memory or large payloads to spare threads.
//!
//! One `memory.copy`, or the conversion of one string, takes up to 7 ms for each MiB, and nothing interrupts it. A penalty after
//! such a step comes too late: a few turns with 1 GiB would block all runtime threads for longer than Raft's election timeout.

use async_trait::async_trait;
use oprc_types::limits::{KIB, MEMORY_MIB, MIB_U64};
use wasmtime::ResourceLimiterAsync;

use super::call_context::CallContext;
use super::spare_threads;
use super::store_data::StoreData;

/// The most memory of a turn on a runtime thread.
const SMALL_MEMORY_MIB: u64 = MEMORY_MIB.default;
/// The highest `payload_kib` of a team's turn on a runtime thread.
const SMALL_PAYLOAD_KIB: u64 = 4_096;
/// The longest request on a runtime thread, if its arguments may be large. Three bytes of JSON can stand for a record of 300 KB.
const SMALL_REQUEST_BYTES: usize = KIB;

/// Whether a turn with this much memory needs spare threads.
pub(super) const fn is_large_memory(bytes: usize) -> bool {
    bytes as u64 > SMALL_MEMORY_MIB * MIB_U64
}

/// Whether a call needs spare threads from its beginning.
///
/// A short request can have a large result, so the limit of the class decides. That slows down small calls too, which classes
/// without a team are spared.
fn is_large_call(call: &CallContext) -> bool {
    let may_have_large_arguments = call.limits.memory_mib > SMALL_MEMORY_MIB;
    (may_have_large_arguments && call.payload.len() > SMALL_REQUEST_BYTES)
        || (call.team.is_some() && call.limits.payload_kib > SMALL_PAYLOAD_KIB)
}

/// Continues on a spare thread if the turn is large.
///
/// # Errors
/// Those of [`StoreData::prepare_yield`].
pub(super) async fn move_if_large(data: &mut StoreData) -> wasmtime::Result<()> {
    if is_large_memory(data.memory.bytes()) || is_large_call(&data.call) {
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
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let is_granted = self.memory.memory_growing(current, desired)?;
        if is_granted && desired > current {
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
    use oprc_types::limits::MIB;

    use super::*;
    use crate::wasm::bench::call;

    #[test]
    fn memory_is_large_beyond_the_default() {
        assert_eq!(call("Bench", "run").unwrap().limits.memory_mib, 64);
        assert!(!is_large_memory(64 * MIB) && is_large_memory(64 * MIB + 1));
    }

    #[test]
    fn only_calls_of_a_team_are_large_by_the_limit_on_payloads() {
        let mut call = call("Bench", "run").unwrap();
        call.limits.payload_kib = SMALL_PAYLOAD_KIB + 1;
        assert!(!is_large_call(&call));
        call.team = ClassSettings::of_team("Bench*").team();
        assert!(is_large_call(&call));
        call.limits.payload_kib = SMALL_PAYLOAD_KIB;
        assert!(!is_large_call(&call));
    }

    #[test]
    fn long_request_is_large_if_the_class_allows_much_memory() {
        let mut call = call("Bench", "run").unwrap();
        call.payload = vec![0; SMALL_REQUEST_BYTES + 1].into();
        assert!(!is_large_call(&call));
        call.limits.memory_mib += 1;
        assert!(is_large_call(&call));
        call.payload.truncate(SMALL_REQUEST_BYTES);
        assert!(!is_large_call(&call));
    }
}

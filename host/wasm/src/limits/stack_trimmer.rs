//! Returns the pages of a deep native stack to the system, so that a free slot keeps little memory.
//!
//! The engine can only do that by zeroing each stack after each instance, with a system call. A
//! guest cannot read its native stack, so only the memory matters, and few guests go deep.
//!
//! So each stack has a canary: a page with a known pattern, below the part that stays resident.
//! Machine code writes to each page that its stack pointer passes, because it must not skip the
//! guard page. If the canary is intact when the guest returns, nothing below it was used.

use std::{ptr, slice};

use oprc_types::limits::KIB;
use rustix::mm::{Advice, madvise};
use wasmtime::{CallHook, Store};

use super::guest_stack::GUEST_STACK_BYTES;

/// A stack keeps up to twice as many bytes, if they were used. No permit counts them in a free
/// slot. The value is a multiple of each page size.
const KEPT_BYTES: usize = 64 * KIB;
/// The distance between the probes of a large frame.
const CANARY_BYTES: usize = 4 * KIB;
/// Neither a return address nor what a probe writes.
const CANARY_WORD: u64 = 0xa5a5_a5a5_a5a5_a5a5;

#[cfg(target_os = "linux")]
const DISCARD: Advice = Advice::LinuxDontNeed;
#[cfg(not(target_os = "linux"))]
const DISCARD: Advice = Advice::DontNeed;

/// Sets the call `hook` of a new store, and trims its stack whenever the guest has returned,
/// trapped or been cancelled. Replaces the epoch callback.
///
/// A guest of the async engine has several stacks, so that engine zeroes them instead.
pub(crate) fn set_hook_and_trim_stack<T>(
    store: &mut Store<T>,
    hook: impl Fn(&mut T, CallHook) -> wasmtime::Result<()> + Send + Sync + 'static,
) {
    if store.engine().get_concurrency_support() {
        store.call_hook(move |mut store, transition| hook(store.data_mut(), transition));
        return;
    }

    assert!(store.engine().get_max_wasm_stack() >= GUEST_STACK_BYTES);
    // From now on the store refuses synchronous calls, which would use the stack of a thread.
    store.epoch_deadline_async_yield_and_update(1);

    // An import can call the guest again, to allocate its result.
    let mut calls = 0_usize;
    store.call_hook(move |mut store, transition| {
        hook(store.data_mut(), transition)?;
        match transition {
            CallHook::CallingWasm => calls += 1,
            CallHook::ReturningFromWasm => {
                calls -= 1;
                if calls == 0 {
                    trim();
                }
            }
            CallHook::CallingHost | CallHook::ReturningFromHost => {}
        }
        Ok(())
    });
}

/// Discards all below the canary of the current stack, unless the canary is intact.
#[allow(unsafe_code, reason = "the engine has no interface to its stacks")]
fn trim() {
    let local = 0_u8;
    let here = ptr::from_ref(&local).addr();
    let start = (here - GUEST_STACK_BYTES).next_multiple_of(KEPT_BYTES);
    let end = (here - 2 * KEPT_BYTES).next_multiple_of(KEPT_BYTES);

    let canary = ptr::with_exposed_provenance_mut::<u64>(end);
    // SAFETY: the outermost call of a guest has just returned to this point of a stack of the pool,
    // and could use `GUEST_STACK_BYTES` below it. So they are mapped, belong to this stack, and
    // hold no frames. The canary is far below the frames of this function.
    let canary = unsafe { slice::from_raw_parts_mut(canary, CANARY_BYTES / size_of::<u64>()) };
    let changed_bits = canary
        .iter()
        .fold(0, |bits, word| bits | (word ^ CANARY_WORD));
    if changed_bits == 0 {
        return;
    }

    // SAFETY: the range is a part of the same unused bytes, and ends at the canary.
    let discarded = unsafe {
        madvise(
            ptr::with_exposed_provenance_mut(start),
            end - start,
            DISCARD,
        )
    };
    if discarded.is_ok() {
        canary.fill(CANARY_WORD);
    }
}

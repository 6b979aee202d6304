//! Bounds the native stacks of an async engine that has no pool.
//!
//! A guest of the async engine can wait on a stack in each of its component instances. The pool
//! bounds the number of stacks, but Wasmtime's on-demand allocator does not, so one class could use
//! up the address space of the process.
#![allow(
    unsafe_code,
    reason = "Wasmtime's traits for allocating stacks are unsafe"
)]

use std::ops::Range;
use std::ptr;
use std::sync::Arc;

use oprc_system::Mapping;
use oprc_types::limits::KIB;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wasmtime::{StackCreator, StackMemory};

use crate::error::busy;

/// The size of a guard region. It is a multiple of every page size: 4, 16 and 64 KiB.
pub(crate) const GUARD_BYTES: usize = 64 * KIB;

/// Allocates stacks up to a limit. A call that needs a further stack fails with `overloaded`.
pub(crate) struct CountedStacks(Arc<Semaphore>);

struct Stack {
    /// The guard region, and the stack above it.
    mapping: Mapping,
    _permit: OwnedSemaphorePermit,
}

impl CountedStacks {
    pub(crate) fn new(stacks_max: u32) -> Self {
        Self(Arc::new(Semaphore::new(stacks_max as usize)))
    }
}

// SAFETY: each stack is a new, zeroed mapping, which only the engine accesses.
unsafe impl StackCreator for CountedStacks {
    fn new_stack(&self, bytes: usize, _zeroed: bool) -> wasmtime::Result<Box<dyn StackMemory>> {
        let permit = Arc::clone(&self.0).try_acquire_owned();
        let permit = permit.map_err(|_| busy("too many functions run at the same time"))?;
        Ok(Box::new(Stack {
            mapping: Mapping::above_guard(GUARD_BYTES, bytes.next_multiple_of(GUARD_BYTES))?,
            _permit: permit,
        }))
    }
}

// SAFETY: the stack consists of whole pages, and has an inaccessible guard region below it.
unsafe impl StackMemory for Stack {
    fn top(&self) -> *mut u8 {
        ptr::with_exposed_provenance_mut(self.range().end)
    }

    fn range(&self) -> Range<usize> {
        let addresses = self.mapping.addresses();
        addresses.start + GUARD_BYTES..addresses.end
    }

    fn guard_range(&self) -> Range<*mut u8> {
        let start = ptr::with_exposed_provenance_mut::<u8>(self.mapping.addresses().start);
        start..start.wrapping_add(GUARD_BYTES)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::error::{Code, Problem};

    use super::*;

    #[test]
    fn stack_past_the_limit_is_overloaded_until_another_is_dropped() {
        let stacks = CountedStacks::new(1);
        let first = stacks.new_stack(100 * KIB, true).unwrap();
        assert_eq!(first.range().len(), 128 * KIB);
        assert_eq!(first.guard_range().end.addr(), first.range().start);

        let error = stacks.new_stack(KIB, true).err().unwrap();
        let code = error.downcast_ref::<Problem>().map(Problem::kind);
        assert_eq!(code, Some(Code::Overloaded));
        drop(first);
        assert!(stacks.new_stack(KIB, true).is_ok());
    }
}

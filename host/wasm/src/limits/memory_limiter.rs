//! Limits the memory of one guest to `memory_mib`, and counts it in the permit of its call.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{KIB, MIB};
use wasmtime::ResourceLimiter;

use super::CallPermit;
use super::guest_stack::StackUse;

/// Elements of one table.
pub(crate) const TABLE_ELEMENTS_MAX: usize = 128 * 1024;
/// An element of a table is a pointer.
const TABLE_ELEMENT_BYTES: usize = size_of::<usize>();
/// Tables up to this size do not count, so that the linear memory of an ordinary guest can reach
/// `memory_mib` exactly.
const FREE_TABLE_BYTES: usize = 64 * KIB;
/// A stack up to this size is a part of [`CALL_OVERHEAD_BYTES`].
const ORDINARY_STACK_BYTES: usize = 128 * KIB;
/// What a permit counts for an ordinary stack, and for the small allocations of the host.
const CALL_OVERHEAD_BYTES: usize = 256 * KIB;
/// A task counts one part in this many of its initial linear memory. Instances share those pages
/// until they write to them, and most are the snapshot of an interpreter: a task with the package
/// `openai` begins with 13 MiB, and occupies 2 MiB.
const TASK_INITIAL_DIVISOR: usize = 4;

/// The memory of one instance.
///
/// A growth beyond `memory_mib` fails, and the guest may handle that. A growth beyond the quota of
/// the class ends the run, because the result of a call must not depend on the load of the host.
#[derive(Debug, Default)]
pub(crate) struct MemoryLimiter {
    bytes_max: usize,
    linear_bytes: usize,
    table_bytes: usize,
    stack: StackUse,
    /// The part of `linear_bytes` that the permit does not count.
    shared_bytes: usize,
    /// The request and its decoded arguments.
    input_bytes: usize,
    /// What the run has written, sent and recorded.
    buffered_bytes: usize,
    /// What the primitives of the host occupy for the run.
    native_bytes: usize,
    /// `None` until [`Self::begin_call`].
    permit: Option<CallPermit>,
    /// The guest requested more than its own limit, or the system had none left.
    denied: bool,
}

impl MemoryLimiter {
    /// Gives the instance to a call, and returns the permit of the previous one to the host.
    /// [`Self::count_input`] must follow.
    pub(crate) fn begin_call(&mut self, permit: CallPermit, bytes_max: usize) {
        *self = Self {
            bytes_max,
            linear_bytes: self.linear_bytes,
            table_bytes: self.table_bytes,
            stack: self.stack,
            permit: Some(permit),
            ..Self::default()
        };
    }

    /// Notes that the instance is idle.
    pub(crate) fn end_call(&mut self) {
        if let Some(permit) = &mut self.permit {
            permit.end_call();
        }
    }

    /// See [`CallPermit::open_reserve`].
    pub(crate) fn open_reserve(&mut self) {
        if let Some(permit) = &mut self.permit {
            permit.open_reserve();
        }
    }

    /// The size of the linear memories and tables. It never shrinks.
    pub(crate) fn bytes(&self) -> usize {
        guest_bytes(self.linear_bytes, self.table_bytes)
    }

    /// The memory limit of the call in MiB.
    pub(crate) fn mib_max(&self) -> usize {
        self.bytes_max / MIB
    }

    /// The problem of a failed run, if the guest was refused memory in it.
    pub(crate) fn exceeded(&self) -> Option<Problem> {
        self.denied.then(|| {
            let mib = self.mib_max();
            let detail = format!("the method exceeded its memory limit of {mib} MiB");
            Problem::new(Code::MemoryLimit, detail)
                .hint("raise memory_mib in the manifest, or use less")
        })
    }

    /// Returns whether another call in this instance could still allocate half of its limit.
    pub(crate) fn has_capacity_for_reuse(&self) -> bool {
        self.bytes() <= self.bytes_max / 2
    }

    /// Counts the request for the class, but not towards `memory_mib`. Fails like
    /// [`CallPermit::grow_to`].
    pub(crate) fn count_input(&mut self, bytes: usize) -> Result<(), Problem> {
        self.input_bytes = bytes;
        self.grow_permit()
    }

    /// The same for all that the run has buffered so far.
    pub(crate) fn count_buffered(&mut self, bytes: usize) -> Result<(), Problem> {
        self.buffered_bytes = bytes;
        self.grow_permit()
    }

    /// The same for the native stack of the guest, on which the caller must run.
    pub(crate) fn count_stack(&mut self) -> Result<(), Problem> {
        self.stack.sample();
        if self.stack.bytes <= ORDINARY_STACK_BYTES {
            return Ok(());
        }
        self.grow_permit()
    }

    /// The same for what its primitives occupy now.
    pub(crate) fn count_native(&mut self, bytes: usize) -> Result<(), Problem> {
        self.native_bytes = bytes;
        self.grow_permit()
    }

    fn grow_permit(&mut self) -> Result<(), Problem> {
        let overhead = CALL_OVERHEAD_BYTES + self.stack.bytes.saturating_sub(ORDINARY_STACK_BYTES);
        let bytes =
            overhead + self.bytes() + self.native_bytes + self.input_bytes + self.buffered_bytes;
        let permit = self.permit.as_mut();
        permit.map_or(Ok(()), |permit| {
            permit.grow_to(bytes.saturating_sub(self.shared_bytes))
        })
    }

    /// Returns whether the guest may have these sizes.
    fn resize(&mut self, linear_bytes: usize, table_bytes: usize) -> wasmtime::Result<bool> {
        if guest_bytes(linear_bytes, table_bytes) > self.bytes_max {
            self.denied = true;
            return Ok(false);
        }
        self.linear_bytes = linear_bytes;
        self.table_bytes = table_bytes;
        self.grow_permit()?;
        Ok(true)
    }
}

fn guest_bytes(linear_bytes: usize, table_bytes: usize) -> usize {
    linear_bytes.saturating_add(table_bytes.saturating_sub(FREE_TABLE_BYTES))
}

/// The engine also calls this for the initial size of each memory and table.
impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        _maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        let growth = desired.saturating_sub(current);
        let fits = self.bytes().saturating_add(growth) <= self.bytes_max;
        if current == 0 && fits && self.permit.as_ref().is_some_and(CallPermit::is_task) {
            self.shared_bytes += desired - desired / TASK_INITIAL_DIVISOR;
        }
        self.resize(self.linear_bytes.saturating_add(growth), self.table_bytes)
    }

    /// Called if the growth was granted, but exceeds the memory's own maximum or fails in the
    /// system.
    fn memory_grow_failed(&mut self, _: wasmtime::Error) -> wasmtime::Result<()> {
        self.denied = true;
        Ok(())
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        // a growth that fails anyway must not be counted
        if desired > maximum.unwrap_or(usize::MAX).min(TABLE_ELEMENTS_MAX) {
            return Ok(false);
        }
        let growth = desired.saturating_sub(current) * TABLE_ELEMENT_BYTES;
        self.resize(self.linear_bytes, self.table_bytes + growth)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::MethodKind;

    use super::*;
    use crate::call::CallContext;
    use crate::limits::CallPermits;

    #[test]
    fn task_counts_a_part_of_its_initial_memory_and_all_growth() {
        let permits = CallPermits::new(8, 64 * MIB);
        let task = CallContext {
            kind: MethodKind::Task,
            ..CallContext::blank("A", "m").unwrap()
        };
        let mut memory = MemoryLimiter::default();
        memory.begin_call(permits.acquire(&task, 1).unwrap(), 64 * MIB);
        memory.memory_growing(0, 12 * MIB, None).unwrap();
        memory.memory_growing(12 * MIB, 14 * MIB, None).unwrap();
        assert_eq!(permits.task_bytes(), CALL_OVERHEAD_BYTES + (3 + 2) * MIB);
    }
}

//! Divides the memory of a host: a third for calls, a third for tasks and compilers, and a third
//! for the databases and all queues, which `cli/src/settings/memory.rs` divides further. Tasks and
//! compilers can each use all of their third. If the memory then runs out, the compiler ends first:
//! the host kills it shortly before the limit of its control group, and without such a limit the
//! kernel does.
//!
//! The code of loaded components is mapped from files, so the kernel can reclaim it. It has a limit
//! beside these parts.

use oprc_system::memory_bytes;
use oprc_types::limits::MIB;

/// The memory of a host on a system that does not tell its size.
const DEFAULT_BYTES: usize = 4_096 * MIB;
/// The memory in which a Python or JavaScript component compiles.
const COMPILER_BYTES_MIN: usize = 512 * MIB;
/// The limit of [`TotalMemory::resident_bytes`], which a host with 4 GiB reaches.
const RESIDENT_BYTES_MAX: usize = 4 * MIB;

/// The memory of a host, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct TotalMemory(usize);

impl TotalMemory {
    /// This many MiB, or else all that the machine and the control groups allow.
    pub fn new(mib: Option<u32>) -> Self {
        let bytes = mib.map(|mib| mib as usize * MIB);
        Self(bytes.or_else(memory_bytes).unwrap_or(DEFAULT_BYTES))
    }

    /// This memory, or `bytes` if that is less.
    pub(crate) fn at_most(self, bytes: usize) -> Self {
        Self(self.0.min(bytes))
    }

    pub(crate) fn bytes(self) -> usize {
        self.0
    }

    /// The bytes for the permits of turns, and again for those of tasks.
    pub(crate) fn call_bytes(self) -> usize {
        self.0 / 3
    }

    /// The MiB for all compilations together. A small host gives them up to half of its memory, so
    /// that it can compile a Python component. If the memory then runs out, the compiler ends
    /// first, and the deployment fails with `overloaded`.
    pub(crate) fn compiler_mib(self) -> u64 {
        (COMPILER_BYTES_MIN.clamp(self.0 / 3, self.0 / 2) / MIB) as u64
    }

    /// The changed bytes of a linear memory that are restored in place after a turn. An interpreter
    /// changes reference counts all over its heap. If it changes more than this, the rest of its
    /// memory is unmapped, and the next turn faults in each page that it touches.
    ///
    /// These bytes stay resident in each free slot, and no permit counts them. So a small host
    /// keeps fewer.
    pub(crate) fn resident_bytes(self) -> usize {
        RESIDENT_BYTES_MAX.min(self.0 / 1_024)
    }

    /// The bytes for the outgoing requests that are buffered, because their idempotency keys depend
    /// on their bodies.
    pub(crate) fn outgoing_body_bytes(self) -> usize {
        self.0 / 16
    }

    /// The bytes for the memoized results of read-only methods.
    pub(crate) fn memo_bytes(self) -> usize {
        self.0 / 64
    }

    /// The bytes for loaded components.
    pub(crate) fn code_bytes(self) -> usize {
        self.0 / 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_host_gives_its_compiler_more_than_a_third() {
        let compiler_mib = |mib| TotalMemory::new(Some(mib)).compiler_mib();
        assert_eq!([512, 1_024, 3_072].map(compiler_mib), [256, 512, 1_024]);
    }

    #[test]
    fn small_host_keeps_less_memory_in_a_free_slot() {
        let resident = |mib| TotalMemory::new(Some(mib)).resident_bytes();
        assert_eq!([1_024, 4_096, 8_192].map(resident), [MIB, 4 * MIB, 4 * MIB]);
    }
}

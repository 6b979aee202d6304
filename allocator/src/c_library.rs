//! Limits the memory that the allocator of glibc keeps. RocksDB allocates with it.
//!
//! By default, threads use up to eight arenas for each processor of the machine, and no arena uses the free memory of another. So
//! reads on one thread after another can leave the size of the block cache in each.
#![allow(unsafe_code, reason = "it calls the C library")]

/// Allocations of up to 1 KiB mostly take no lock, and RocksDB makes few others.
const ARENAS: libc::c_int = 2;
/// A block of this size has a mapping of its own, and an arena returns this much at its end. It exceeds the largest field.
/// By default, one large block raises these thresholds to as much as 32 and 64 MiB for good.
const RETURNED_BYTES: libc::c_int = 2 << 20;

pub(crate) fn limit_arenas() {
    for (option, value) in [
        (libc::M_ARENA_MAX, ARENAS),
        (libc::M_MMAP_THRESHOLD, RETURNED_BYTES),
        (libc::M_TRIM_THRESHOLD, RETURNED_BYTES),
    ] {
        // SAFETY: these options change only how later allocations are placed, and accept these values.
        unsafe { libc::mallopt(option, value) };
    }
}

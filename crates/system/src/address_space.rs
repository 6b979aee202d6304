//! The virtual address space of this process: its size, and reservations in it.
#![allow(
    unsafe_code,
    reason = "the standard library cannot reserve addresses without memory"
)]

use std::ops::Range;
use std::sync::LazyLock;
use std::{io, iter, ptr};

use rustix::mm::{MapFlags, MprotectFlags, ProtFlags, mmap_anonymous, mprotect, munmap};
use rustix::process::{Resource, getrlimit};

/// 47 bits, as on x86-64. A larger address space counts as this size.
const BYTES_MAX: usize = 1 << 47;

/// Returns the size of the address space, which the kernel's page tables and `RLIMIT_AS` limit.
/// Half of it was free at the first call.
///
/// No system call reports the limit of the kernel, so the first call reserves addresses on trial.
/// It never takes more than half of `RLIMIT_AS`, because other threads allocate meanwhile.
pub fn address_space_bytes() -> usize {
    static BYTES: LazyLock<usize> = LazyLock::new(|| {
        let limit = getrlimit(Resource::As).current;
        let limit = limit.map_or(BYTES_MAX, |bytes| BYTES_MAX.min(bytes as usize));
        // In two parts, because the program and its libraries can divide the free addresses.
        let is_half_free = |bytes: &usize| {
            let parts = [(); 2].map(|()| Mapping::reserve(bytes / 4));
            parts.iter().all(Result::is_ok)
        };
        let mut sizes = iter::successors(Some(limit), |bytes| (*bytes > 0).then_some(bytes / 2));
        sizes.find(is_half_free).unwrap_or(0)
    });
    *BYTES
}

/// A range of addresses that begins at a page. Dropping it unmaps the range.
#[derive(Debug)]
pub struct Mapping(Range<usize>);

impl Mapping {
    /// Reserves addresses that cannot be accessed, and take no memory.
    ///
    /// # Errors
    /// If the address space has no free range of this size.
    pub fn reserve(bytes: usize) -> io::Result<Self> {
        let (anywhere, no_access) = (ptr::null_mut(), ProtFlags::empty());
        // SAFETY: the kernel chooses addresses that are not in use.
        let start = unsafe { mmap_anonymous(anywhere, bytes, no_access, MapFlags::PRIVATE) }?;
        let start = start.expose_provenance();
        Ok(Self(start..start + bytes))
    }

    /// Maps `bytes` of zeroed memory above an inaccessible guard region, whose size is a multiple
    /// of the page size.
    ///
    /// # Errors
    /// If the system has too few addresses or too little memory.
    pub fn above_guard(guard_bytes: usize, bytes: usize) -> io::Result<Self> {
        let mapping = Self::reserve(guard_bytes.saturating_add(bytes))?;
        let start = ptr::with_exposed_provenance_mut(mapping.0.start + guard_bytes);
        // SAFETY: the range is inside the new mapping, to which nothing refers yet.
        unsafe { mprotect(start, bytes, MprotectFlags::READ | MprotectFlags::WRITE) }?;
        Ok(mapping)
    }

    /// All its addresses, including those of a guard region.
    pub fn addresses(&self) -> Range<usize> {
        self.0.clone()
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: this value owns the range, and has given out no reference into it.
        let _ = unsafe { munmap(ptr::with_exposed_provenance_mut(self.0.start), self.0.len()) };
    }
}

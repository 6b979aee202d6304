//! The global allocator of `oprc`: mimalloc, with a limit on its fragmentation.
//!
//! mimalloc is fast because each of its pages has blocks of one size class. But one live block keeps a whole page. So a guest or client
//! that makes the process allocate much in one class after another can take ten times the memory that it ever holds.
//!
//! The pages of a class never exceed its peak of live bytes by much. So [`size_classes`] limits the sum of these peaks. Further blocks
//! come from the [`overflow_heap`], which is slower, but uses free memory for blocks of any size.

mod blocking;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod c_library;
mod free_runs;
mod overflow_heap;
mod size_classes;
mod thread_pages;

use std::alloc::{GlobalAlloc, Layout};
use std::{io, ptr};

pub use blocking::{block_in_place, spawn_blocking};
use mimalloc::MiMalloc;
use size_classes::SizeClass;
pub use thread_pages::{register_thread, release_thread_pages};

/// The peaks of all size classes together may be one part in this many of the memory.
const PEAKS_DIVISOR: usize = 16;

/// Allocates with mimalloc, and after [`limit_fragmentation`] also from the overflow heap.
#[derive(Debug, Clone, Copy)]
pub struct Allocator;

/// Starts the limit for a process that may use `memory_bytes`. Only the first call has an effect.
/// It also limits the arenas of glibc, so call it before the process starts threads.
///
/// # Errors
/// If the system does not grant that much address space. mimalloc has no limit then.
pub fn limit_fragmentation(memory_bytes: usize) -> io::Result<()> {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    c_library::limit_arenas();
    if overflow_heap::reserve(memory_bytes)? {
        size_classes::set_limit(memory_bytes / PEAKS_DIVISOR);
    }
    Ok(())
}

/// Returns a block of the overflow heap if the class of `layout` is full, and otherwise the result of `from_mimalloc`.
#[inline]
fn allocate(layout: Layout, is_zeroed: bool, from_mimalloc: impl FnOnce() -> *mut u8) -> *mut u8 {
    let Some(class) = SizeClass::of(layout.size()) else {
        return from_mimalloc();
    };
    if class.is_full()
        && let Some(block) = overflow_heap::allocate(layout, is_zeroed)
    {
        return block;
    }
    let block = from_mimalloc();
    if !block.is_null() {
        class.count_allocation();
    }
    block
}

// SAFETY: each block comes from one of two allocators, and its address says which one gets it back. Nothing here allocates or unwinds.
#[allow(unsafe_code, reason = "an allocator hands out raw memory")]
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        allocate(layout, false, || unsafe { MiMalloc.alloc(layout) })
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        allocate(layout, true, || unsafe { MiMalloc.alloc_zeroed(layout) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if overflow_heap::contains(block) {
            return unsafe { overflow_heap::free(block, layout) };
        }
        if let Some(class) = SizeClass::of(layout.size()) {
            class.count_free();
        }
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        if SizeClass::of(layout.size()) == SizeClass::of(new_size)
            && !overflow_heap::contains(block)
        {
            return unsafe { MiMalloc.realloc(block, layout, new_size) };
        }
        // mimalloc would keep a shrunk block in its old class
        unsafe {
            let new = self.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !new.is_null() {
                ptr::copy_nonoverlapping(block, new, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            new
        }
    }
}

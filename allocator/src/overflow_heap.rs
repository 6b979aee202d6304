//! The heap for blocks whose size class is full. A block gets the lowest addresses that fit, and free pages return to the system.
//!
//! A block can only keep a further page if no hole below it fits. With this policy, the worst fragmentation grows with the logarithm
//! of the range of sizes, and with best fit linearly (Robson, The Computer Journal 20, 1977). All threads share the heap under one
//! lock, because several heaps could each be fragmented in turn.
#![allow(unsafe_code, reason = "an allocator hands out raw memory")]

use std::alloc::Layout;
use std::io;
use std::ops::Range;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap_anonymous};

use crate::free_runs::{FreeRuns, WORD_UNITS};

/// Blocks consist of units of this size. A page has whole words of them.
const UNIT_BYTES: usize = 32;
#[cfg(target_os = "linux")]
const PURGE: Advice = Advice::LinuxDontNeed;
#[cfg(not(target_os = "linux"))]
const PURGE: Advice = Advice::DontNeed;

static HEAP: Mutex<Option<Heap>> = Mutex::new(None);
/// The addresses of the heap. They are set once, before its first block.
static START: AtomicUsize = AtomicUsize::new(0);
static BYTES: AtomicUsize = AtomicUsize::new(0);

struct Heap {
    start: usize,
    page_units: usize,
    runs: FreeRuns<'static>,
}

fn lock() -> MutexGuard<'static, Option<Heap>> {
    HEAP.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reserves at least this many addresses, which take no memory until they are used. Returns `false` if there are some already.
pub(crate) fn reserve(bytes: usize) -> io::Result<bool> {
    let page_bytes = rustix::param::page_size();
    let mut heap = lock();
    if heap.is_some() {
        return Ok(false);
    }
    let bytes = bytes.max(page_bytes).next_power_of_two();
    let words = bytes / UNIT_BYTES / WORD_UNITS;
    // SAFETY: zeros are valid integers, and nothing else gets or unmaps the new mappings.
    let runs = unsafe { FreeRuns::new(map(words)?.as_mut(), map(2 * words)?.as_mut()) };
    let start = map::<u8>(bytes)?.cast::<u8>().as_ptr().expose_provenance();
    START.store(start, Ordering::Relaxed);
    BYTES.store(bytes, Ordering::Release);
    *heap = Some(Heap {
        start,
        page_units: page_bytes / UNIT_BYTES,
        runs,
    });
    Ok(true)
}

/// Maps zeros for `count` values.
fn map<T>(count: usize) -> io::Result<NonNull<[T]>> {
    let access = ProtFlags::READ | ProtFlags::WRITE;
    let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
    // SAFETY: the system chooses unused addresses.
    let start = unsafe { mmap_anonymous(ptr::null_mut(), count * size_of::<T>(), access, flags)? };
    NonNull::new(ptr::slice_from_raw_parts_mut(start.cast(), count))
        .ok_or_else(|| io::ErrorKind::OutOfMemory.into())
}

/// Whether `block` comes from this heap.
#[inline]
pub(crate) fn contains(block: *mut u8) -> bool {
    let bytes = BYTES.load(Ordering::Acquire);
    block.addr().wrapping_sub(START.load(Ordering::Relaxed)) < bytes
}

/// Returns `None` if the heap is not reserved, or has no room. `layout` is not empty.
#[cold]
pub(crate) fn allocate(layout: Layout, is_zeroed: bool) -> Option<*mut u8> {
    let block: *mut u8 = ptr::with_exposed_provenance_mut(lock().as_mut()?.allocate(layout)?);
    if is_zeroed {
        // SAFETY: the block has this size.
        unsafe { block.write_bytes(0, layout.size()) };
    }
    Some(block)
}

/// # Safety
/// `block` is a live result of [`allocate`] for `layout`.
#[cold]
pub(crate) unsafe fn free(block: *mut u8, layout: Layout) {
    let mut heap = lock();
    let Some(heap) = heap.as_mut() else { return };
    let units = heap.units(block.addr(), layout);
    heap.runs.set(units.clone(), false);
    let pages = heap.free_pages(units);
    if !pages.is_empty() {
        let start = ptr::with_exposed_provenance_mut(heap.address(pages.start));
        // SAFETY: no block has these pages, and none gets them while the heap is locked. After a failure, they only stay.
        let _ = unsafe { madvise(start, pages.len() * UNIT_BYTES, PURGE) };
    }
}

impl Heap {
    /// Returns the address of a new block.
    fn allocate(&mut self, layout: Layout) -> Option<usize> {
        let padding = layout.align().saturating_sub(UNIT_BYTES);
        let run = self
            .runs
            .find((layout.size() + padding).div_ceil(UNIT_BYTES))?;
        let address = self.address(run).next_multiple_of(layout.align());
        self.runs.set(self.units(address, layout), true);
        Some(address)
    }

    const fn address(&self, unit: usize) -> usize {
        self.start + unit * UNIT_BYTES
    }

    const fn units(&self, address: usize, layout: Layout) -> Range<usize> {
        let first = (address - self.start) / UNIT_BYTES;
        first..first + layout.size().div_ceil(UNIT_BYTES)
    }

    /// Returns the units of the free pages that overlap with these free `units`.
    fn free_pages(&self, units: Range<usize>) -> Range<usize> {
        let page = self.page_units;
        let (start, end) = (units.start / page * page, units.end.next_multiple_of(page));
        let skipped = |start| {
            if self.runs.is_free(start..start + page) {
                0
            } else {
                page
            }
        };
        start + skipped(start)..end - skipped(end - page)
    }
}

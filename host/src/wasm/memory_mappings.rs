//! Counts the memory mappings of the process. At `vm.max_map_count`, the next thread or allocation aborts it.
//!
//! When a slot of a pool gets another module, the engine maps only the old data segments anew. A page that a guest has written
//! behind them stays a mapping of its own. So each deployment can add one to each slot.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Seek as _};
use std::sync::atomic::{AtomicIsize, Ordering};

use parking_lot::Mutex;

/// The default of `vm.max_map_count`.
const KERNEL_DEFAULT: usize = 65_530;
/// A count reads one line for each mapping, so the limit does not follow a high `vm.max_map_count`.
const MAPPINGS_CAP: usize = 100_000;
/// What one new linear memory can add: its data segments, the pages before and after them, and the inaccessible rest.
const MAPPINGS_PER_MEMORY: usize = 4;
/// New linear memories between two counts, also near the limit.
const MEMORIES_PER_COUNT_MIN: usize = 512;

/// Returns the limit on this system. The other half is for turns without a pool, threads and allocations.
pub(super) fn mappings_max() -> usize {
    let setting = fs::read_to_string("/proc/sys/vm/max_map_count").unwrap_or_default();
    (setting.trim().parse().unwrap_or(KERNEL_DEFAULT) / 2).min(MAPPINGS_CAP)
}

/// Counts the mappings whenever new linear memories can have reached the limit.
#[derive(Debug)]
pub(super) struct MemoryMappings {
    /// Stays open, so that a lack of descriptors cannot stop the count. `None` on a system without `/proc`.
    maps: Option<Mutex<File>>,
    max: usize,
    /// New memories until the next count. Negative during a count.
    memories_left: AtomicIsize,
}

impl MemoryMappings {
    pub(super) fn new(max: usize) -> Self {
        Self {
            maps: File::open("/proc/self/maps").ok().map(Mutex::new),
            max,
            memories_left: AtomicIsize::new(MEMORIES_PER_COUNT_MIN.cast_signed()),
        }
    }

    /// Notes a new linear memory. Returns the number of mappings if a count was due, and has found more than the limit.
    pub(super) fn add_memory(&self) -> Option<usize> {
        if self.memories_left.fetch_sub(1, Ordering::Relaxed) > 1 {
            return None;
        }
        // Other threads do not wait for a count. Their memories make the next one earlier.
        let mut maps = self.maps.as_ref()?.try_lock()?;
        maps.rewind().ok()?;
        let lines = BufReader::new(&*maps).split(b'\n');
        let mappings = lines.map_while(Result::ok).count();
        let room = self.max.saturating_sub(mappings) / MAPPINGS_PER_MEMORY;
        let memories = room.max(MEMORIES_PER_COUNT_MIN).cast_signed();
        self.memories_left.fetch_add(memories, Ordering::Relaxed);
        (mappings > self.max).then_some(mappings)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn count_is_due_when_new_memories_can_have_passed_the_limit() {
        let mut maps = tempfile::tempfile().unwrap();
        let mappings = MemoryMappings {
            maps: Some(Mutex::new(maps.try_clone().unwrap())),
            ..MemoryMappings::new(5_000)
        };
        let mut add_mappings = |count| maps.write_all(&b"mapping\n".repeat(count)).unwrap();
        let add_memories = |count| (0..count).find_map(|_| mappings.add_memory());
        add_mappings(1_000);
        assert_eq!(add_memories(MEMORIES_PER_COUNT_MIN), None);
        add_mappings(4_000);
        assert_eq!(add_memories(1_000), None);
        add_mappings(1);
        assert_eq!(add_memories(MEMORIES_PER_COUNT_MIN - 1), None);
        assert_eq!(add_memories(1), Some(5_001));
    }
}

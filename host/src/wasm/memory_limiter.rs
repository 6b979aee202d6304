//! The limit on the memory of one guest, and its part of the memory of all.

use oprc_types::limits::{KIB, MIB};

use super::overload::no_memory;
use crate::fairness::{Share, ShareReached};

/// Elements of one table.
pub(super) const TABLE_ELEMENTS_MAX: usize = 128 * 1024;
/// An element of a table is a pointer.
const TABLE_ELEMENT_BYTES: usize = size_of::<usize>();
/// This much of the instances and tables of a turn is not counted. Most turns need less, and so do not lock the pool for it.
const UNCOUNTED_BYTES: usize = 64 * KIB;

/// Limits the memory of one turn: its linear memories, tables and instances together.
#[derive(Debug)]
pub(super) struct MemoryLimiter {
    bytes_max: usize,
    share: Share,
    /// The part of `share` that is for the stack. It does not count towards `bytes_max`.
    stack_bytes: usize,
    /// What is left of [`UNCOUNTED_BYTES`].
    uncounted_bytes: usize,
    /// The guest requested more than its own limit, or the system had none left.
    pub(super) denied: bool,
    /// The turns of the class have their share of the host's memory.
    pub(super) exhausted: Option<ShareReached>,
}

impl MemoryLimiter {
    pub(super) fn new(bytes_max: usize, share: Share) -> Self {
        Self {
            bytes_max,
            share,
            stack_bytes: 0,
            uncounted_bytes: UNCOUNTED_BYTES,
            denied: false,
            exhausted: None,
        }
    }

    /// The memory of the turn in bytes, without its stack. It never shrinks.
    pub(super) fn bytes(&self) -> usize {
        self.share.units() - self.stack_bytes
    }

    /// The share that counts the memory.
    pub(super) fn share(&self) -> &Share {
        &self.share
    }

    /// The memory limit of the turn in MiB.
    pub(super) fn mib_max(&self) -> usize {
        self.bytes_max / MIB
    }

    /// Returns whether another turn in this instance could still allocate half of its limit.
    pub(super) fn has_room_for_reuse(&self) -> bool {
        self.bytes() <= self.bytes_max / 2
    }

    /// Counts the memory for the next turn of the instance, whose `share` is empty. Returns whether that turn may have it.
    pub(super) fn transfer_to(&mut self, share: Share) -> bool {
        let bytes = self.bytes();
        let stack_bytes = std::mem::take(&mut self.stack_bytes);
        self.share = share;
        self.denied = false;
        self.exhausted = None;
        self.add_stack(stack_bytes) && (bytes == 0 || self.grow(bytes))
    }

    /// Counts a stack for the class, but not for the limit of the turn. Returns whether the class may have it.
    pub(super) fn add_stack(&mut self, bytes: usize) -> bool {
        let is_granted = self.grow_share(bytes);
        if is_granted {
            self.stack_bytes += bytes;
        }
        is_granted
    }

    /// Counts memory for instances or tables. Returns whether the turn may have it.
    pub(super) fn grow_overhead(&mut self, bytes: usize) -> bool {
        let uncounted = bytes.min(self.uncounted_bytes);
        let is_granted = bytes == uncounted || self.grow(bytes - uncounted);
        if is_granted {
            self.uncounted_bytes -= uncounted;
        }
        is_granted
    }

    fn grow(&mut self, bytes: usize) -> bool {
        if self.bytes().saturating_add(bytes) > self.bytes_max {
            self.denied = true;
            return false;
        }
        self.grow_share(bytes)
    }

    fn grow_share(&mut self, bytes: usize) -> bool {
        if let Err(reached) = self.share.grow(bytes) {
            self.exhausted = Some(reached);
            return false;
        }
        true
    }

    /// Ends the run if other turns use the class's share. A guest could handle a failed growth, and commit a result that another
    /// client has caused.
    fn check_share(&self) -> wasmtime::Result<()> {
        match &self.exhausted {
            Some(reached) => Err(no_memory(reached).into()),
            None => Ok(()),
        }
    }

    /// Counts the creation or growth of a linear memory, in bytes. Returns whether the turn may have it.
    pub(super) fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
    ) -> wasmtime::Result<bool> {
        let is_granted = self.grow(desired.saturating_sub(current));
        self.check_share()?;
        Ok(is_granted)
    }

    /// Counts the creation or growth of a table, in elements. Returns whether the turn may have it.
    pub(super) fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        // a growth that fails anyway must not be counted
        if desired > maximum.unwrap_or(usize::MAX).min(TABLE_ELEMENTS_MAX) {
            return Ok(false);
        }
        let is_granted = self.grow_overhead(desired.saturating_sub(current) * TABLE_ELEMENT_BYTES);
        self.check_share()?;
        Ok(is_granted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fairness::{FairPool, Shareholder};

    #[test]
    fn guest_sees_its_own_limit_but_not_the_share_of_its_class() {
        let pool = FairPool::new(64 * KIB);
        let limiter = || MemoryLimiter::new(MIB, pool.share(Shareholder::class("A"), 0));
        assert!(!limiter().memory_growing(0, MIB + 1).unwrap());
        assert!(limiter().memory_growing(0, MIB).is_err());
        assert!(
            limiter()
                .table_growing(0, TABLE_ELEMENTS_MAX, None)
                .is_err()
        );
    }

    #[test]
    fn stack_counts_for_the_class_but_not_for_the_limit_of_the_turn() {
        let pool = FairPool::new(8 * MIB);
        let share = || pool.share(Shareholder::class("A"), 0);
        let mut limiter = MemoryLimiter::new(MIB, share());
        assert!(limiter.add_stack(3 * MIB));
        assert!(limiter.memory_growing(0, MIB).unwrap());
        assert!(limiter.transfer_to(share()));
        assert_eq!((limiter.bytes(), pool.usage().in_use), (MIB, 4 * MIB));
        let mut other = MemoryLimiter::new(MIB, share());
        assert!(!other.add_stack(1));
        assert!(other.exhausted.is_some() && other.bytes() == 0);
    }
}

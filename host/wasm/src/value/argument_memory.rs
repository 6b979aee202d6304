//! Limits on the host memory that the arguments of a call take.
//!
//! A short text can describe large values: each `{}` in a list of wide records stands for all fields of the record. So the
//! decoder counts the memory of a value before it allocates it.

use oprc_types::limits::MIB;

use super::error::ValueError;

/// Estimated overhead of a small allocation.
pub(super) const ALLOCATION_BYTES: usize = 16;

/// Counts the memory of one call's arguments.
#[derive(Debug)]
pub(crate) struct ArgumentMemory {
    bytes_max: usize,
    reserved: usize,
}

impl ArgumentMemory {
    /// Creates a counter with a limit of `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            reserved: 0,
        }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// Past the limit; from then on [`Self::is_exceeded`] returns true.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), ValueError> {
        self.reserved = self.reserved.saturating_add(bytes);
        if self.is_exceeded() {
            return Err(ValueError(format!(
                "the arguments take more than {} MiB of the host's memory",
                self.bytes_max / MIB
            )));
        }
        Ok(())
    }

    /// Returns whether the arguments are larger than the limit.
    pub(super) fn is_exceeded(&self) -> bool {
        self.reserved > self.bytes_max
    }

    /// The reserved memory in bytes.
    pub(crate) fn reserved(&self) -> usize {
        self.reserved
    }
}

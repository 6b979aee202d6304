//! Limits on the host memory that the arguments of a call take.
//!
//! A short text can describe large values: each `{}` in a list of wide records stands for all fields of the record. So the
//! decoder counts the memory of a value before it allocates it, for the call and for the share of its class.

use oprc_types::limits::{KIB, MIB};

use super::error::ValueError;
use crate::fairness::{Share, ShareReached};

/// Estimated overhead of a small allocation.
pub(super) const ALLOCATION_BYTES: usize = 16;
/// The share grows in steps of this size. Most calls need less, and take no share.
const STEP_BYTES: usize = 64 * KIB;

/// Counts the memory of one call's arguments. It must live as long as they do.
#[derive(Debug)]
pub(crate) struct ArgumentMemory {
    bytes_max: usize,
    reserved: usize,
    share: Option<Share>,
    /// How many copies of the arguments count for the share.
    copies: usize,
    /// Set if the decoder stopped because the class has its share of the memory.
    pub(crate) exhausted: Option<ShareReached>,
}

impl ArgumentMemory {
    /// Creates a counter with a limit of `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            reserved: 0,
            share: None,
            copies: 1,
            exhausted: None,
        }
    }

    /// Also counts the arguments for an empty `share`, `copies` times.
    pub(crate) fn with_share(self, share: Share, copies: usize) -> Self {
        Self {
            share: Some(share),
            copies,
            ..self
        }
    }

    /// Lowers the limit to half of the memory that the class can ever get. The rest is for its instance.
    pub(crate) fn limit_to_half_of_share(&mut self) {
        if let Some(share) = &self.share {
            let half = share.class_units_max() / 2;
            self.bytes_max = self.bytes_max.min(half / self.copies);
        }
    }

    /// Reserves `bytes`.
    ///
    /// # Errors
    /// Past the limit; from then on [`Self::is_exceeded`] returns true. Past the share; see [`Self::exhausted`].
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), ValueError> {
        self.reserved = self.reserved.saturating_add(bytes);
        if self.is_exceeded() {
            return Err(ValueError(format!(
                "the arguments take more than {} MiB of the host's memory",
                self.bytes_max / MIB
            )));
        }
        if let Some(share) = &mut self.share
            && let Err(reached) = share.grow_in_steps(self.reserved * self.copies, STEP_BYTES)
        {
            self.exhausted = Some(reached);
            return Err(ValueError(
                "the host has no memory for the arguments".into(),
            ));
        }
        Ok(())
    }

    /// Returns whether the arguments are larger than the limit.
    pub(super) fn is_exceeded(&self) -> bool {
        self.reserved > self.bytes_max
    }

    /// The reserved memory in bytes.
    #[cfg(test)]
    pub(super) fn reserved(&self) -> usize {
        self.reserved
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fairness::{FairPool, Shareholder};

    #[test]
    fn arguments_take_at_most_half_of_the_largest_share() {
        for (copies, bytes_max) in [(1, 16 * MIB), (2, 8 * MIB)] {
            let share = FairPool::new(64 * MIB).share(Shareholder::class("A"), 0);
            let mut memory = ArgumentMemory::new(usize::MAX).with_share(share, copies);
            memory.limit_to_half_of_share();
            assert!(memory.reserve(bytes_max).is_ok());
            assert!(memory.reserve(1).is_err());
            assert!(memory.is_exceeded() && memory.exhausted.is_none());
        }
    }
}

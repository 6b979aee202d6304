//! The memory of the host that a run uses besides the guest's own.

use oprc_types::error::Problem;
use oprc_types::limits::ATOMIC_OBJECTS_MAX;

use super::overload::no_memory;
use crate::fairness::Share;

/// The share grows in steps of this size. What is below the first one is not counted: most runs need less.
const STEP_BYTES: usize = 64 * 1024;
/// The same for an answer that waits for its run. A query can wait for 32 answers at once.
const ANSWER_STEP_BYTES: usize = 16 * 1024;

/// Memory for what a run has written and sent, until that is committed, and for what others have told it. It counts for the class
/// like the memory of its guests.
#[derive(Debug)]
pub(crate) struct BufferMemory(Share);

impl BufferMemory {
    /// `share` is an empty one.
    pub(crate) fn new(share: Share) -> Self {
        Self(share)
    }

    /// Returns whether [`Self::reserve`] needs no share for this many bytes.
    pub(crate) fn is_uncounted(bytes: usize) -> bool {
        bytes <= STEP_BYTES
    }

    /// Returns empty memory of the same class.
    pub(super) fn another(&self) -> Self {
        Self(self.0.another())
    }

    /// Makes sure that this many bytes are counted. The share never shrinks.
    ///
    /// # Errors
    /// `overloaded` if the class has its fair share of the memory.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Problem> {
        let grown = self.0.grow_in_steps(bytes, STEP_BYTES);
        grown.map_err(|reached| no_memory(&reached))
    }

    /// Like [`Self::reserve`], for an answer that waits for its run.
    ///
    /// # Errors
    /// Those of [`Self::reserve`].
    pub(crate) fn reserve_answer(&mut self, bytes: usize) -> Result<(), Problem> {
        let grown = self.0.grow_in_steps(bytes, ANSWER_STEP_BYTES);
        grown.map_err(|reached| no_memory(&reached))
    }

    /// Like [`Self::reserve`], for an object that an atomic method has called. All its objects together have one uncounted step.
    ///
    /// # Errors
    /// Those of [`Self::reserve`].
    pub(crate) fn reserve_in_transaction(&mut self, bytes: usize) -> Result<(), Problem> {
        let grown = self.0.grow_in_steps(bytes, STEP_BYTES / ATOMIC_OBJECTS_MAX);
        grown.map_err(|reached| no_memory(&reached))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::error::Code;

    use super::*;
    use crate::fairness::{FairPool, Shareholder};

    #[test]
    fn buffers_of_a_class_get_only_its_share_of_the_memory() {
        let pool = FairPool::new(64 * STEP_BYTES);
        let class = Shareholder::class;
        let mut memory = BufferMemory::new(pool.share(class("A"), 0));
        memory.reserve(STEP_BYTES).unwrap();
        assert_eq!(pool.usage().in_use, 0, "most runs take no share");
        for _ in 0..2 {
            memory.reserve(20 * STEP_BYTES + 1).unwrap();
            assert_eq!(pool.usage().in_use, 20 * STEP_BYTES);
        }
        assert_eq!(
            memory.reserve(60 * STEP_BYTES).unwrap_err().kind(),
            Code::Overloaded
        );
        BufferMemory::new(pool.share(class("B"), 0))
            .reserve(20 * STEP_BYTES)
            .unwrap();
        drop(memory);
        assert_eq!(pool.usage().in_use, 0);
    }
}

//! The numbers of a log entry, which stay unique after `oprc cluster recover`.
//!
//! Other partitions and clients remember numbers that a partition has used: of its messages, events
//! and objects. A recovered partition may lack its last entries, and would use their numbers again.
//! So each recovery skips more numbers than these entries can have used.
//!
//! The term of an entry says how many recoveries there were before it: an election raises the term
//! by one, and a recovery raises it to the next multiple of 2^32. So all replicas skip the same
//! numbers.

/// Elections count in the low bits of a term, and recoveries in the others.
const ELECTION_BITS: u32 = 32;
/// A recovery skips 2^32 log positions. This leaves an incarnation below 2^53 for 500 recoveries,
/// so that JavaScript can read it.
const POSITION_BITS: u32 = 32;
/// The messages to one partition, or the events, between two recoveries are less than 2^48.
const SEQUENCE_BITS: u32 = 48;

/// The numbers of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntryNumbers {
    /// Higher than that of every earlier entry, also of those that a recovery has lost. Without a
    /// recovery, it is the log index.
    pub(crate) position: u64,
    /// Outgoing messages and events have higher numbers than this.
    pub(crate) sequences_after: u64,
}

impl EntryNumbers {
    /// The numbers of the entry with this term and index.
    pub(crate) fn new(term: u64, index: u64) -> Self {
        let recoveries = term >> ELECTION_BITS;
        Self {
            position: (recoveries << POSITION_BITS).saturating_add(index),
            sequences_after: recoveries << SEQUENCE_BITS,
        }
    }
}

/// The first term after a recovery. `last` is the highest term that the recovered host knows.
pub(crate) fn term_after_recovery(last: u64) -> u64 {
    ((last >> ELECTION_BITS) + 1) << ELECTION_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_is_the_index_until_the_first_recovery() {
        for term in [0, 1, u64::from(u32::MAX)] {
            assert_eq!(
                EntryNumbers::new(term, 7),
                EntryNumbers {
                    position: 7,
                    sequences_after: 0
                }
            );
        }
    }

    #[test]
    fn recovery_skips_the_numbers_of_lost_entries() {
        // The recovered host knows entry 100 of term 3. The others had many more entries, and
        // elections that it did not see.
        let lost = EntryNumbers::new(90, 1_000_000);
        let term = term_after_recovery(3);
        let next = EntryNumbers::new(term, 101);
        assert!(
            term > 90 && next.position > lost.position && next.sequences_after > 1 << 40,
            "{next:?}"
        );
        let second = EntryNumbers::new(term_after_recovery(term + 5), 102);
        assert!(second.position > next.position + 1_000_000, "{second:?}");
        assert!(
            second.sequences_after > next.sequences_after + (1 << 40),
            "{second:?}"
        );
    }
}

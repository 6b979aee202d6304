//! Which positions of a workflow's journal have entries.
//!
//! A workflow that continues as new deletes entries for as long as it lives, and an old signal can
//! remain before them. With this sparse bitmap, a reader need not step over their tombstones.

use std::collections::BTreeMap;
use std::ops::Range;

/// The positions that one word of the bitmap covers.
const WORD_BITS: u64 = 64;

/// The positions and the size of a journal.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct JournalIndex {
    /// The position of the next entry.
    #[prost(uint64, tag = "1")]
    pub(crate) next: u64,
    /// The size of all entries.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    /// The words of the bitmap that are not zero, by their numbers.
    #[prost(btree_map = "uint64, fixed64", tag = "3")]
    words: BTreeMap<u64, u64>,
}

impl JournalIndex {
    /// Adds an entry of this size, and returns its position.
    pub(crate) fn push(&mut self, bytes: u64) -> u64 {
        let position = self.next;
        *self.words.entry(position / WORD_BITS).or_default() |= bit(position);
        self.next += 1;
        self.bytes += bytes;
        position
    }

    /// Removes an entry that was added with this size.
    pub(crate) fn remove(&mut self, position: u64, bytes: u64) {
        let number = position / WORD_BITS;
        let word = self.words.remove(&number).unwrap_or(0) & !bit(position);
        if word != 0 {
            self.words.insert(number, word);
        }
        self.bytes -= bytes;
    }

    /// The positions of all entries, in order.
    pub(crate) fn positions(&self) -> impl Iterator<Item = u64> {
        self.words.iter().flat_map(|(&number, &word)| {
            let all = number * WORD_BITS..(number + 1) * WORD_BITS;
            all.filter(move |position| word & bit(*position) != 0)
        })
    }

    /// Ranges that cover all entries, in order. Short gaps are included, because a scan passes them
    /// faster than another one begins.
    pub(crate) fn ranges(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for position in self.positions() {
            let end = position + 1;
            match ranges.last_mut() {
                Some(last) if position - last.end < WORD_BITS => last.end = end,
                _ => ranges.push(position..end),
            }
        }
        ranges
    }
}

fn bit(position: u64) -> u64 {
    1 << (position % WORD_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_gap_is_neither_stored_nor_read() {
        let kept = [3, 5, 9_983, 9_984];
        let mut index = JournalIndex::default();
        for _ in 0..10_000 {
            let position = index.push(10);
            if !kept.contains(&position) {
                index.remove(position, 10);
            }
        }
        assert_eq!(index.positions().collect::<Vec<_>>(), kept);
        assert_eq!(index.ranges(), [3..6, 9_983..9_985]);
        assert_eq!((index.words.len(), index.bytes), (3, 40));
    }
}

//! Finds the first run of free units that is long enough. Pure.
//!
//! A bitmap has one bit for each unit. Its words are the leaves of a binary tree, whose nodes summarize the free runs below them.
//! All zeros mean that everything is free, so the unused part of both takes no memory.

use std::ops::Range;

/// The longest run that can be found. Summaries count longer ones as this.
pub(crate) const RUN_MAX: usize = 1 << 15;
/// The units of one word of the bitmap.
pub(crate) const WORD_UNITS: usize = 64;

/// A [`Summary`], as its distance from that of a free range.
pub(crate) type Node = [u16; 3];

/// The lengths of the free runs in a range.
#[derive(Debug, Clone, Copy)]
struct Summary {
    /// The run at its start.
    prefix: usize,
    /// The run at its end.
    suffix: usize,
    longest: usize,
}

impl Summary {
    fn of_word(used: u64) -> Self {
        let mut longest = 0;
        let mut free = !used;
        while free != 0 {
            free >>= free.trailing_zeros();
            longest = longest.max(free.trailing_ones());
            free = free.unbounded_shr(free.trailing_ones());
        }
        Self {
            prefix: used.trailing_zeros() as usize,
            suffix: used.leading_zeros() as usize,
            longest: longest as usize,
        }
    }

    /// Joins two adjacent ranges of `half` units each.
    fn join(left: Self, right: Self, half: usize) -> Self {
        Self {
            prefix: left.prefix + if left.prefix == half { right.prefix } else { 0 },
            suffix: right.suffix + if right.suffix == half { left.suffix } else { 0 },
            longest: left
                .longest
                .max(right.longest)
                .max(left.suffix + right.prefix),
        }
    }
}

/// Which units are in use.
pub(crate) struct FreeRuns<'a> {
    words: &'a mut [u64],
    /// The root is at 1, and the children of `n` are at `2n` and `2n + 1`.
    nodes: &'a mut [Node],
}

impl<'a> FreeRuns<'a> {
    /// Both slices contain zeros. The number of `words` is a power of two, and there are twice as many `nodes`.
    pub(crate) const fn new(words: &'a mut [u64], nodes: &'a mut [Node]) -> Self {
        Self { words, nodes }
    }

    /// Returns the start of the first free run with `units`, which are at least 1.
    pub(crate) fn find(&self, units: usize) -> Option<usize> {
        let mut length = self.words.len() * WORD_UNITS;
        if self.summary(1, length).longest < units {
            return None;
        }
        let (mut node, mut start) = (1, 0);
        while length > WORD_UNITS {
            length /= 2;
            node *= 2;
            let left = self.summary(node, length);
            if left.longest < units {
                node += 1;
                start += length;
                if left.suffix + self.summary(node, length).prefix >= units {
                    return Some(start - left.suffix);
                }
            }
        }
        // each remaining bit begins a run of `found` units
        let (mut starts, mut found) = (!self.words[start / WORD_UNITS], 1);
        while found < units {
            let further = found.min(units - found);
            starts &= starts >> further;
            found += further;
        }
        Some(start + starts.trailing_zeros() as usize)
    }

    /// Marks a range that is not empty.
    pub(crate) fn set(&mut self, units: Range<usize>, is_used: bool) {
        let leaves = self.words.len();
        let (mut first, mut last) = (units.start / WORD_UNITS, (units.end - 1) / WORD_UNITS);
        let mut has_changed = false;
        for word in first..=last {
            let start = word * WORD_UNITS;
            let from_start = u64::MAX << units.start.saturating_sub(start);
            let mask = from_start & (u64::MAX >> (start + WORD_UNITS).saturating_sub(units.end));
            let used = &mut self.words[word];
            *used = if is_used { *used | mask } else { *used & !mask };
            let summary = Summary::of_word(*used);
            has_changed |= self.store(leaves + word, WORD_UNITS, summary);
        }
        (first, last) = (leaves + first, leaves + last);
        let mut half = WORD_UNITS;
        while has_changed && first > 1 {
            (first, last, has_changed) = (first / 2, last / 2, false);
            for node in first..=last {
                let [left, right] = [2 * node, 2 * node + 1].map(|child| self.summary(child, half));
                has_changed |= self.store(node, 2 * half, Summary::join(left, right, half));
            }
            half *= 2;
        }
    }

    /// Whether a range of whole words is free.
    pub(crate) fn is_free(&self, units: Range<usize>) -> bool {
        let words = &self.words[units.start / WORD_UNITS..units.end / WORD_UNITS];
        words.iter().all(|&used| used == 0)
    }

    fn summary(&self, node: usize, length: usize) -> Summary {
        let free = length.min(RUN_MAX);
        let [prefix, suffix, longest] = self.nodes[node].map(|missing| free - usize::from(missing));
        Summary {
            prefix,
            suffix,
            longest,
        }
    }

    /// Returns whether the node has changed.
    fn store(&mut self, node: usize, length: usize, summary: Summary) -> bool {
        let free = length.min(RUN_MAX);
        let runs = [summary.prefix, summary.suffix, summary.longest];
        let new = runs.map(|run| free.saturating_sub(run) as u16);
        std::mem::replace(&mut self.nodes[node], new) != new
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WORDS: usize = 4 * RUN_MAX / WORD_UNITS;

    fn first_fit(blocks: &[Range<usize>], units: usize) -> Option<usize> {
        let mut starts: Vec<_> = blocks.iter().map(|block| block.end).chain([0]).collect();
        starts.sort_unstable();
        starts.into_iter().find(|&start| {
            let is_apart =
                |block: &Range<usize>| block.end <= start || start + units <= block.start;
            start + units <= WORDS * WORD_UNITS && blocks.iter().all(is_apart)
        })
    }

    proptest! {
        #[test]
        fn search_equals_one_over_all_blocks(
            steps in prop::collection::vec(
                (prop_oneof![4 => 1..70_usize, 2 => 1..1_000_usize, 1 => 1..RUN_MAX, 1 => Just(RUN_MAX)], any::<Option<usize>>()),
                1..200,
            )
        ) {
            let (mut words, mut nodes) = (vec![0; WORDS], vec![Node::default(); 2 * WORDS]);
            let mut runs = FreeRuns::new(&mut words, &mut nodes);
            let mut blocks = Vec::new();
            for (units, freed) in steps {
                let start = runs.find(units);
                prop_assert_eq!(start, first_fit(&blocks, units));
                if let Some(start) = start {
                    runs.set(start..start + units, true);
                    blocks.push(start..start + units);
                }
                if let Some(index) = freed.and_then(|number| number.checked_rem(blocks.len())) {
                    runs.set(blocks.swap_remove(index), false);
                }
            }
            for block in blocks {
                runs.set(block, false);
            }
            prop_assert!(runs.is_free(0..WORDS * WORD_UNITS));
            prop_assert!(nodes.iter().all(|node| *node == Node::default()));
        }
    }
}

//! Reads the rows of many ranges of an index with one iterator, for `in` and `has_any`. Opening an
//! iterator costs several times as much as a seek.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::mem::take;

use super::keys::invert;
use super::query_ranges::WantedRange;
use crate::error::OdgmError;
use crate::storage::read_meter::{self, LOOKUP_BYTES};
use crate::storage::scan::{Records, ScanSource};

/// A row, in buffers that can be reused. Rows sort by their positions.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowBytes {
    /// The row's key without its head, inverted if the index is read from its end. So positions
    /// ascend in the result.
    pub(super) position: Vec<u8>,
    /// The row's value, which names the object.
    pub(super) object: Vec<u8>,
}

impl RowBytes {
    /// `key` lacks its head.
    pub(super) fn set(&mut self, key: &[u8], value: &[u8], is_reversed: bool) {
        key.clone_into(&mut self.position);
        value.clone_into(&mut self.object);
        if is_reversed {
            invert(&mut self.position);
        }
    }
}

/// The rows of one partition in some ranges, in the order of their positions.
pub(super) struct RangeRows<'r> {
    rows: Records<'r>,
    /// What the keys of the index begin with.
    prefix: Vec<u8>,
    /// In key order. A range's number counts in the direction of the query.
    ranges: &'r [WantedRange],
    is_reversed: bool,
    /// The number of the range that the iterator reads next.
    current: usize,
    /// The iterator has not reached the current range.
    must_seek: bool,
    /// If the ranges are merged, the next row of each range, with the range's number.
    next_rows: Option<BinaryHeap<Reverse<(RowBytes, usize)>>>,
    pub(super) seeks: u64,
}

impl<'r> RangeRows<'r> {
    /// Reads the ranges one after the other.
    pub(super) fn new(
        state: ScanSource<'r>,
        prefix: Vec<u8>,
        ranges: &'r [WantedRange],
        is_reversed: bool,
    ) -> Self {
        let key = |rest: Option<&Vec<u8>>| [&prefix[..], rest.map_or(&[], |it| &it[..])].concat();
        let first = key(ranges.first().map(|range| &range.keys.start));
        let rows = state.range(first..key(ranges.last().map(|range| &range.keys.end)));
        Self {
            rows: if is_reversed { rows.reversed() } else { rows },
            prefix,
            ranges,
            is_reversed,
            current: 0,
            must_seek: false,
            next_rows: None,
            seeks: 0,
        }
    }

    /// Merges the ranges instead. Reads the first row of each range.
    pub(super) fn merged(mut self) -> Result<Self, OdgmError> {
        let mut next_rows = Vec::new();
        let mut row = RowBytes::default();
        while self.read_in_order(&mut row, self.ranges.len())? {
            next_rows.push(Reverse((take(&mut row), self.current)));
            self.current += 1;
            self.must_seek = true;
        }
        self.next_rows = Some(next_rows.into());
        Ok(self)
    }

    /// Reads the next row. Returns `false` after the last row.
    pub(super) fn read(&mut self, row: &mut RowBytes) -> Result<bool, OdgmError> {
        let Some(mut next_rows) = self.next_rows.take() else {
            return self.read_in_order(row, self.ranges.len());
        };
        let has_row = !next_rows.is_empty();
        // An object that has several of the elements has the same position in each of their ranges.
        while let Some(Reverse((mut first, range))) = next_rows.pop() {
            row.position.clone_from(&first.position);
            row.object.clone_from(&first.object);
            if self.read_after(&mut first, range)? {
                next_rows.push(Reverse((first, range)));
            }
            if (next_rows.peek()).is_none_or(|Reverse((next, _))| next.position != row.position) {
                break;
            }
        }
        self.next_rows = Some(next_rows);
        Ok(has_row)
    }

    /// Replaces a row by its successor in the range with this number.
    fn read_after(&mut self, row: &mut RowBytes, number: usize) -> Result<bool, OdgmError> {
        // After a row of the same range, the iterator is still there.
        if self.current != number {
            self.seek(&self.range(number).key_at(&row.position, self.is_reversed));
            self.rows.next_record()?;
        }
        (self.current, self.must_seek) = (number, false);
        let has_row = self.read_in_order(row, number + 1)?;
        if !has_row {
            self.current = self.ranges.len();
        }
        Ok(has_row)
    }

    /// Reads the next row in the current range or in a later one, before the range with the number
    /// `end`.
    fn read_in_order(&mut self, row: &mut RowBytes, end: usize) -> Result<bool, OdgmError> {
        let (ranges, is_reversed) = (self.ranges, self.is_reversed);
        while self.current < end {
            if take(&mut self.must_seek) {
                let keys = &self.range(self.current).keys;
                self.seek(if is_reversed { &keys.end } else { &keys.start });
            }
            let Some((key, value)) = self.rows.next_record()? else {
                self.current = ranges.len();
                break;
            };

            let key = &key[self.prefix.len()..];
            while self.current < end {
                let WantedRange { keys, head_bytes } = numbered(ranges, self.current, is_reversed);
                let (is_below, is_above) = (key < &keys.start[..], key >= &keys.end[..]);
                if !is_below && !is_above {
                    row.set(&key[*head_bytes..], value, is_reversed);
                    return Ok(true);
                }
                if is_above == is_reversed {
                    // In reverse, a seek can stop at the end of its range, which is excluded.
                    self.must_seek = key != keys.end;
                    break;
                }
                self.current += 1;
            }
        }
        Ok(false)
    }

    fn range(&self, number: usize) -> &'r WantedRange {
        numbered(self.ranges, number, self.is_reversed)
    }

    fn seek(&mut self, key: &[u8]) {
        self.rows.seek([&self.prefix[..], key].concat());
        read_meter::count(LOOKUP_BYTES);
        self.seeks += 1;
    }
}

fn numbered(ranges: &[WantedRange], number: usize, is_reversed: bool) -> &WantedRange {
    if is_reversed {
        &ranges[ranges.len() - 1 - number]
    } else {
        &ranges[number]
    }
}

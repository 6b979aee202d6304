//! Merges the sorted lists of the partitions into one sorted list. It does no I/O:
//! [`ListingMerge::step`] returns the next item, or the partitions whose next page the caller must
//! fetch first.
//!
//! If a partition has more items but its page is used up, the merge stops until the next page is
//! there. So it skips no item, however unevenly the items are distributed. Partitions that one host
//! reads together count as one.
//!
//! One slow partition can delay the merge. [`ListingMerge::trim`] limits what it keeps meanwhile to
//! the items of one page.

use std::collections::VecDeque;

use bytes::Bytes;
use oprc_types::wire::{ExportedObject, ObjectEntry, QueryMatch};

/// An item of a listing. Items of all partitions are in the order of their positions.
pub trait ListingItem {
    /// Orders the items.
    type Position: Clone + Ord;

    /// The item's position in the listing.
    fn position(&self) -> &Self::Position;

    /// Size of the values that a host has read for the item.
    fn value_bytes(&self) -> usize {
        0
    }

    /// Copies the parts that share the buffer of a host's answer. Otherwise one small item would
    /// keep the whole answer in memory.
    fn detach(&mut self) {}
}

impl ListingItem for ObjectEntry {
    type Position = String;

    fn position(&self) -> &String {
        &self.id
    }
}

impl ListingItem for ExportedObject {
    type Position = String;

    fn position(&self) -> &String {
        &self.id
    }

    fn value_bytes(&self) -> usize {
        self.id.len() + self.line.as_ref().map_or(0, Bytes::len)
    }
}

impl ListingItem for QueryMatch {
    type Position = Bytes;

    fn position(&self) -> &Bytes {
        &self.position
    }

    fn value_bytes(&self) -> usize {
        let returned: usize = self.fields.iter().map(|field| field.value.len()).sum();
        returned + self.omitted_bytes as usize
    }

    fn detach(&mut self) {
        self.position = Bytes::copy_from_slice(&self.position);
        for field in &mut self.fields {
            field.value = Bytes::copy_from_slice(&field.value);
        }
    }
}

/// The position in the list of one partition.
struct PartitionCursor<T: ListingItem> {
    /// Items of the current page that are not merged yet.
    items: VecDeque<T>,
    /// The partition has further pages that the merge may need.
    more: bool,
    /// The position of the last item of the current page.
    last: T::Position,
}

/// The state of a merge.
pub(super) struct ListingMerge<T: ListingItem> {
    cursors: Vec<PartitionCursor<T>>,
    /// [`Self::trim`] has dropped items.
    is_trimmed: bool,
}

/// The result of [`ListingMerge::step`].
#[derive(Debug, PartialEq)]
pub(super) enum MergeStep<T> {
    /// The next item.
    Item(T),
    /// The merge needs the next page of these partitions.
    Fetch(Vec<usize>),
    /// All items were returned.
    End,
}

/// A partition reported further items, but its page did not advance.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NoProgress;

impl<T: ListingItem> ListingMerge<T> {
    /// A merge of the lists of `partitions` partitions. It begins after the position `after`.
    pub(super) fn new(partitions: usize, after: &T::Position) -> Self {
        let mut merge = Self {
            cursors: Vec::with_capacity(partitions),
            is_trimmed: false,
        };
        for _ in 0..partitions {
            merge.add_partition(after.clone());
        }
        merge
    }

    /// Adds a partition whose list begins after the position `after`. Returns its number.
    pub(super) fn add_partition(&mut self, after: T::Position) -> usize {
        self.cursors.push(PartitionCursor {
            items: VecDeque::new(),
            more: true,
            last: after,
        });
        self.cursors.len() - 1
    }

    /// The position after which the next page of a partition begins.
    pub(super) fn after(&self, partition: usize) -> &T::Position {
        &self.cursors[partition].last
    }

    /// Adds the next page of a partition.
    ///
    /// # Errors
    /// [`NoProgress`] if the caller would fetch the same page forever.
    pub(super) fn add_page(
        &mut self,
        partition: usize,
        mut items: Vec<T>,
        more: bool,
    ) -> Result<(), NoProgress> {
        if self.cursors.len() > 1 {
            items.iter_mut().for_each(T::detach);
        }
        let cursor = &mut self.cursors[partition];
        match items.last() {
            Some(last) if *last.position() > cursor.last || !more => {
                cursor.last.clone_from(last.position());
            }
            None if !more => {}
            _ => return Err(NoProgress),
        }
        cursor.more = more;
        cursor.items.extend(items);
        Ok(())
    }

    /// Drops the waiting items that follow the first `items_max`, or that follow values of
    /// `bytes_max`. The caller must end the merge at these limits: later steps would skip the
    /// dropped items.
    pub(super) fn trim(&mut self, items_max: usize, bytes_max: usize) {
        let waiting = || self.cursors.iter().flat_map(|cursor| &cursor.items);
        let mut items = waiting().count();
        let mut bytes: usize = waiting().map(T::value_bytes).sum();
        while items > items_max || bytes >= bytes_max {
            let cursors = self.cursors.iter().enumerate();
            let last = cursors
                .filter_map(|(partition, cursor)| Some((partition, cursor.items.back()?)))
                .max_by_key(|&(_, item)| item.position());
            let Some((partition, item)) = last else {
                return;
            };
            items -= 1;
            bytes -= item.value_bytes();
            if items < items_max && bytes < bytes_max {
                return; // This item ends the page.
            }
            let cursor = &mut self.cursors[partition];
            cursor.items.pop_back();
            cursor.more = false;
            self.is_trimmed = true;
        }
    }

    /// Returns the next item, if all partitions that could contain it have a page.
    pub(super) fn step(&mut self) -> MergeStep<T> {
        let without_page: Vec<usize> = self
            .partitions_where(|cursor| cursor.more && cursor.items.is_empty())
            .collect();
        if !without_page.is_empty() {
            return MergeStep::Fetch(without_page);
        }
        let first = self
            .partitions_where(|cursor| !cursor.items.is_empty())
            .min_by(|&a, &b| {
                self.cursors[a].items[0]
                    .position()
                    .cmp(self.cursors[b].items[0].position())
            });
        let item = first.and_then(|partition| self.cursors[partition].items.pop_front());
        item.map_or(MergeStep::End, MergeStep::Item)
    }

    fn partitions_where(
        &self,
        condition: impl Fn(&PartitionCursor<T>) -> bool,
    ) -> impl Iterator<Item = usize> {
        let cursors = self.cursors.iter().enumerate();
        cursors
            .filter(move |(_, cursor)| condition(cursor))
            .map(|(partition, _)| partition)
    }

    /// Whether there are items after the returned ones.
    pub(super) fn more(&self) -> bool {
        let has_more = |cursor: &PartitionCursor<T>| cursor.more || !cursor.items.is_empty();
        self.is_trimmed || self.cursors.iter().any(has_more)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::wire::Tag;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn entry(id: &str) -> ObjectEntry {
        ObjectEntry {
            id: id.into(),
            tag: Tag {
                incarnation: 1,
                version: 1,
            },
        }
    }

    /// Merges partitions that return pages of up to `page_items` items.
    fn merge(
        partitions: &[BTreeSet<String>],
        page_items: usize,
        after: &str,
        limit: usize,
    ) -> (Vec<String>, bool) {
        let mut merge = ListingMerge::<ObjectEntry>::new(partitions.len(), &after.to_owned());
        let mut merged = Vec::new();
        while merged.len() < limit {
            match merge.step() {
                MergeStep::End => break,
                MergeStep::Item(item) => merged.push(item.id),
                MergeStep::Fetch(missing) => {
                    for partition in missing {
                        let after = merge.after(partition);
                        let mut rest = partitions[partition].iter().filter(|id| *id > after);
                        let items = rest.by_ref().take(page_items).map(|id| entry(id)).collect();
                        let more = rest.next().is_some();
                        merge.add_page(partition, items, more).unwrap();
                        merge.trim(limit - merged.len(), usize::MAX);
                    }
                }
            }
        }
        (merged, merge.more())
    }

    #[test]
    fn merge_waits_for_a_partition_with_more_items() {
        let mut merge = ListingMerge::<ObjectEntry>::new(2, &String::new());
        assert_eq!(merge.step(), MergeStep::Fetch(vec![0, 1]));
        merge.add_page(0, vec![entry("a")], true).unwrap();
        merge.add_page(1, vec![entry("d")], false).unwrap();
        assert_eq!(merge.step(), MergeStep::Item(entry("a")));
        // partition 0 may contain `b`, so `d` has to wait
        assert_eq!(merge.step(), MergeStep::Fetch(vec![0]));
        assert_eq!(merge.after(0), "a");
        merge.add_page(0, vec![entry("b")], false).unwrap();
        assert_eq!(merge.step(), MergeStep::Item(entry("b")));
        assert!(merge.more());
        assert_eq!(merge.step(), MergeStep::Item(entry("d")));
        assert!(!merge.more());
        assert_eq!(merge.step(), MergeStep::End);
    }

    #[test]
    fn page_that_does_not_advance_is_an_error() {
        let mut merge = ListingMerge::<ObjectEntry>::new(1, &"k".to_owned());
        assert_eq!(merge.add_page(0, vec![], true), Err(NoProgress));
        assert_eq!(merge.add_page(0, vec![entry("k")], true), Err(NoProgress));
        assert_eq!(merge.add_page(0, vec![], false), Ok(()));
        assert_eq!(merge.step(), MergeStep::End);
    }

    proptest! {
        #[test]
        fn pages_contain_every_item_once_in_order(
            ids in proptest::collection::btree_set("[a-c]{1,4}", 0..40),
            count in 1..6usize,
            page_items in 1..5usize,
            limit in 1..7usize,
        ) {
            let mut partitions = vec![BTreeSet::new(); count];
            for id in &ids {
                partitions[id.bytes().map(usize::from).sum::<usize>() % count].insert(id.clone());
            }
            let mut all: Vec<String> = Vec::new();
            loop {
                let after = all.last().cloned().unwrap_or_default();
                let (items, more) = merge(&partitions, page_items, &after, limit);
                prop_assert!(items.len() <= limit);
                prop_assert!(!more || items.len() == limit);
                all.extend(items);
                if !more {
                    break;
                }
            }
            prop_assert_eq!(all, ids.into_iter().collect::<Vec<_>>());
        }
    }
}

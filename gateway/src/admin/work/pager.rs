//! Fills a page of a listing from several partitions, in the order of their ids.
//!
//! The cursor is a partition and a position there, which only the host interprets. A page reads
//! each partition at most once, also if large items end the partition's answer early. This bounds
//! the work of a request.

use bytes::Bytes;
use oprc_types::id::PartitionId;
use oprc_types::limits::PAGE_BYTES_MAX;

use crate::error::Result;
use crate::http::{Listing, ListingKind, PageParams, other_listing, page_token};

/// What to read from one partition.
pub(super) struct PartitionRead {
    pub(super) partition: PartitionId,
    /// Only items after this position; empty for all.
    pub(super) after: Bytes,
    pub(super) limit: u32,
}

/// A page that is being filled. Call [`Self::next_read`] and [`Self::add`] in turn, then
/// [`Self::finish`].
pub(super) struct Pager<T> {
    limit: usize,
    /// The partitions that are left to read, the next one last.
    partitions: Vec<PartitionId>,
    /// The partition and position of the last item, on this page or on the one before.
    last: (PartitionId, Bytes),
    items: Vec<T>,
    bytes: usize,
    /// The page has ended before the listing.
    more: bool,
}

impl<T> Pager<T> {
    /// Begins the page that `params` select, of a listing over `partitions`.
    ///
    /// # Errors
    /// `invalid` for the limit or the cursor.
    pub(super) fn new(params: &PageParams, mut partitions: Vec<PartitionId>) -> Result<Self> {
        let mut last = (PartitionId::default(), Bytes::new());
        if let Some(cursor) = &params.cursor {
            let bytes = page_token::decode_position(ListingKind::Work, cursor)?;
            let (partition, position) = bytes.split_first_chunk().ok_or_else(other_listing)?;
            last = (
                PartitionId(u64::from_be_bytes(*partition)),
                position.to_vec().into(),
            );
        }
        partitions.retain(|partition| *partition >= last.0);
        partitions.sort_unstable_by(|one, other| other.cmp(one));
        Ok(Self {
            limit: params.limit()?,
            partitions,
            last,
            items: Vec::new(),
            bytes: 0,
            more: false,
        })
    }

    /// The next partition to read; `None` if the page is complete.
    pub(super) fn next_read(&mut self) -> Option<PartitionRead> {
        let partition = self.partitions.pop()?;
        self.more |= self.items.len() >= self.limit || self.bytes >= PAGE_BYTES_MAX;
        let after = (partition == self.last.0).then(|| self.last.1.clone());
        (!self.more).then(|| PartitionRead {
            partition,
            after: after.unwrap_or_default(),
            limit: (self.limit - self.items.len()) as u32,
        })
    }

    /// Adds the items of a partition, each with its position. `bytes` is the size of the answer,
    /// and `more` tells whether the partition has further items.
    pub(super) fn add(
        &mut self,
        partition: PartitionId,
        bytes: usize,
        more: bool,
        items: Vec<(Bytes, T)>,
    ) {
        for (position, item) in items {
            self.last = (partition, position);
            self.items.push(item);
        }
        self.bytes += bytes;
        self.more = more;
    }

    pub(super) fn finish(self) -> Listing<T> {
        let (partition, position) = &self.last;
        let position = [&partition.0.to_be_bytes()[..], position].concat();
        let has_next = self.more && !self.items.is_empty();
        let next = has_next.then(|| page_token::encode_position(ListingKind::Work, &position));
        Listing::with_cursor(self.items, next)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::query;

    /// A page of a listing in which partitions 1 and 3 have the items 1 to 3, and partition 2 has
    /// none.
    fn page(params: &str) -> Value {
        let params = query(params).unwrap();
        let mut pager = Pager::new(
            &params,
            vec![PartitionId(3), PartitionId(1), PartitionId(2)],
        )
        .unwrap();
        while let Some(read) = pager.next_read() {
            let first = read.after.first().map_or(1, |last| last + 1);
            let mut found = (first..=3).filter(|_| read.partition != PartitionId(2));
            let item = |n| (Bytes::from(vec![n]), 10 * read.partition.0 + u64::from(n));
            let items = found.by_ref().take(read.limit as usize).map(item).collect();
            pager.add(read.partition, 0, found.next().is_some(), items);
        }
        json!(pager.finish())
    }

    #[test]
    fn pages_of_any_size_contain_every_item_once() {
        for limit in 1..=7 {
            let mut pages = vec![page(&format!("limit={limit}"))];
            while let Some(next) = pages.last().unwrap()["next"].as_str() {
                pages.push(page(&format!("limit={limit}&cursor={next}")));
            }
            let items = pages
                .iter()
                .flat_map(|page| page["items"].as_array().unwrap());
            assert_eq!(
                items.cloned().collect::<Value>(),
                json!([11, 12, 13, 31, 32, 33])
            );
            assert_eq!(pages.len(), 6_usize.div_ceil(limit));
        }
    }
}

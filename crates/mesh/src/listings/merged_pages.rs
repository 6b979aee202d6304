//! Reads a page of a listing from all partitions of a grid: fetches the pages of the partitions
//! that the merge needs.

use futures::StreamExt as _;
use futures::stream;
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::limits::PAGE_BYTES_MAX;

use super::listing_merge::{ListingItem, ListingMerge, MergeStep, NoProgress};

/// Number of requests that a listing sends at the same time.
pub const PARALLEL_QUERIES_MAX: usize = 32;
/// Number of items that a listing requests from partitions in addition to twice their average
/// share, so that it rarely needs a second request.
const SPARE_ITEMS: usize = 8;
/// Rounds of requests for one merged page. A host ends its page early only after it has read much,
/// so this limits the total.
pub(super) const ROUNDS_MAX: usize = 32;

/// A page of items, from one host or merged.
pub struct ItemPage<T> {
    /// In the order of the listing.
    pub items: Vec<T>,
    /// There are further items after the last one.
    pub more: bool,
    /// The maximum age of the data; `None` if unknown.
    pub stale_ms: Option<u64>,
}

/// What one host has read from some partitions together.
pub struct PartialAnswer<A> {
    /// The partitions.
    pub partitions: Vec<PartitionId>,
    /// A page or a count of their objects.
    pub answer: A,
}

/// Merges the next `limit` items after a position. The page ends early if hosts have read values of
/// [`PAGE_BYTES_MAX`] for its items, or have ended many of their pages early. While it waits for a
/// host, it keeps only the items that can be in the page.
///
/// `sets` has each partition once. `fetch` gets a set, the position to begin after, and the maximum
/// of items. It returns a page of the set, or one for each part of a set that could not be read
/// together.
///
/// # Errors
/// Those of `fetch`; `internal` if the pages of a set do not advance.
pub async fn merge_pages<T, E, F>(
    mut sets: Vec<Vec<PartitionId>>,
    after: &T::Position,
    limit: usize,
    fetch: impl Fn(Vec<PartitionId>, T::Position, u32) -> F,
) -> Result<ItemPage<T>, E>
where
    T: ListingItem,
    E: From<Problem>,
    F: Future<Output = Result<Vec<PartialAnswer<ItemPage<T>>>, E>>,
{
    let partitions: usize = sets.iter().map(Vec::len).sum();
    let mut merge = ListingMerge::<T>::new(sets.len(), after);
    let mut staleness = Staleness::default();
    let mut merged = Vec::new();
    let mut value_bytes = 0;
    let mut rounds = 0;
    while merged.len() < limit && value_bytes < PAGE_BYTES_MAX {
        let missing = match merge.step() {
            MergeStep::End => break,
            MergeStep::Item(item) => {
                value_bytes += item.value_bytes();
                merged.push(item);
                continue;
            }
            // Each round yields an item, so the page is not empty.
            MergeStep::Fetch(_) if rounds == ROUNDS_MAX => break,
            MergeStep::Fetch(missing) => missing,
        };
        rounds += 1;
        let wanted = limit - merged.len();
        let share = |set: &[PartitionId]| match missing.len() {
            1 => wanted,
            _ => wanted.min(2 * wanted * set.len() / partitions + SPARE_ITEMS),
        };
        let mut queries = Vec::with_capacity(missing.len());
        for &set in &missing {
            let after = merge.after(set).clone();
            let parts = fetch(sets[set].clone(), after, share(&sets[set]) as u32);
            queries.push(async move { (set, parts.await) });
        }
        let mut answers = stream::iter(queries).buffer_unordered(PARALLEL_QUERIES_MAX);
        while let Some((set, parts)) = answers.next().await {
            let parts = parts?;
            for part in &parts {
                staleness.add(part.answer.stale_ms);
            }
            add_pages(&mut merge, &mut sets, set, parts)?;
            merge.trim(wanted, PAGE_BYTES_MAX - value_bytes);
        }
    }
    Ok(ItemPage {
        items: merged,
        more: merge.more(),
        stale_ms: staleness.stale_ms(),
    })
}

/// Adds the pages of a set to the merge. The first part replaces the set, and the others become new
/// sets.
fn add_pages<T: ListingItem>(
    merge: &mut ListingMerge<T>,
    sets: &mut Vec<Vec<PartitionId>>,
    set: usize,
    parts: Vec<PartialAnswer<ItemPage<T>>>,
) -> Result<(), Problem> {
    let after = merge.after(set).clone();
    for (number, PartialAnswer { partitions, answer }) in parts.into_iter().enumerate() {
        let part = if number == 0 {
            sets[set] = partitions;
            set
        } else {
            sets.push(partitions);
            merge.add_partition(after.clone())
        };
        merge
            .add_page(part, answer.items, answer.more)
            .map_err(|NoProgress| {
                let partitions = &sets[part];
                let detail =
                    format!("the listing of the partitions {partitions:?} does not advance");
                Problem::new(Code::Internal, detail)
            })?;
    }
    Ok(())
}

/// The age of data from several partitions: the maximum, or unknown if that of any partition is
/// unknown.
#[derive(Debug, Default)]
pub struct Staleness {
    oldest_ms: u64,
    known: usize,
    total: usize,
}

impl Staleness {
    /// Adds the age of one part.
    pub fn add(&mut self, stale_ms: Option<u64>) {
        self.total += 1;
        if let Some(ms) = stale_ms {
            self.known += 1;
            self.oldest_ms = self.oldest_ms.max(ms);
        }
    }

    /// The age of all parts together, in milliseconds.
    pub fn stale_ms(&self) -> Option<u64> {
        (self.total > 0 && self.known == self.total).then_some(self.oldest_ms)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::pending;
    use std::rc::Rc;

    use futures::FutureExt as _;

    use super::*;

    /// Its position, and the size of its values. All items share the size, so its references count
    /// them.
    struct Item(u64, Rc<usize>);

    impl ListingItem for Item {
        type Position = u64;

        fn position(&self) -> &u64 {
            &self.0
        }

        fn value_bytes(&self) -> usize {
            *self.1
        }
    }

    #[test]
    fn merge_keeps_one_page_while_it_waits_for_a_slow_partition() {
        for (bytes, kept) in [
            (0, 10),
            (PAGE_BYTES_MAX / 4, 4),
            (PAGE_BYTES_MAX / 4 - 1, 5),
        ] {
            let size = &Rc::new(bytes);
            let fetch = |partitions: Vec<PartitionId>, _, _| async move {
                if partitions == [PartitionId(1)] {
                    pending::<()>().await;
                }
                let answer = ItemPage {
                    items: vec![Item(partitions[0].0, size.clone())],
                    more: true,
                    stale_ms: None,
                };
                Ok::<_, Problem>(vec![PartialAnswer { partitions, answer }])
            };
            let sets = (1..=256)
                .map(|partition| vec![PartitionId(partition)])
                .collect();
            let mut page = Box::pin(merge_pages(sets, &0, 10, fetch));
            for _ in 0..256 {
                assert!(page.as_mut().now_or_never().is_none());
            }
            assert_eq!(Rc::strong_count(size) - 1, kept);
        }
    }

    #[test]
    fn listing_is_as_stale_as_its_oldest_part() {
        let stale_ms = |parts: &[Option<u64>]| {
            let mut staleness = Staleness::default();
            for part in parts {
                staleness.add(*part);
            }
            staleness.stale_ms()
        };
        assert_eq!(stale_ms(&[]), None);
        assert_eq!(stale_ms(&[Some(0), Some(40), Some(7)]), Some(40));
        assert_eq!(stale_ms(&[Some(0), None]), None);
    }
}

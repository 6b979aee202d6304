//! Sends a query to the partitions of a class with one request for each group.
//!
//! The catalog says which partitions share a group, but it may be out of date. So the host decides:
//! it reads the first partition of a request together with those that still share its group, and
//! names the others. These get a request of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use bytes::Bytes;
use oprc_types::catalog::Grid;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::wire::{ExportPage, QueryCount, QueryMatch, QueryObjects, QueryPage};

use super::merged_pages::{ItemPage, PartialAnswer, merge_pages};

/// The answer of a host that has read several partitions of one group.
pub trait QueryAnswer {
    /// See [`QueryPage::skipped`].
    fn skipped(&self) -> &[PartitionId];
}

impl QueryAnswer for QueryPage {
    fn skipped(&self) -> &[PartitionId] {
        &self.skipped
    }
}

impl QueryAnswer for QueryCount {
    fn skipped(&self) -> &[PartitionId] {
        &self.skipped
    }
}

impl QueryAnswer for ExportPage {
    fn skipped(&self) -> &[PartitionId] {
        &self.skipped
    }
}

/// The partitions of a grid that a query needs, in sets that one request can read. No set is empty.
pub fn partition_sets(grid: &Grid, query: &QueryObjects) -> Vec<Vec<PartitionId>> {
    if query.is_scan {
        let ids: BTreeSet<_> = grid.partitions.iter().map(|info| info.id).collect();
        return ids.into_iter().map(|id| vec![id]).collect();
    }

    let listed = query.listed.as_ref();
    let owners: Option<BTreeSet<_>> =
        listed.map(|listed| listed.items.iter().map(|it| it.partition).collect());
    let is_read = |partition| owners.as_ref().is_none_or(|all| all.contains(&partition));
    let mut sets: BTreeMap<GroupId, Vec<PartitionId>> = BTreeMap::new();
    for info in grid.partitions.iter().filter(|info| is_read(info.id)) {
        // The limits of a scan bound the time and the memory of one request only if it reads one
        // partition.
        sets.entry(info.group).or_default().push(info.id);
    }
    sets.into_values().collect()
}

/// Sends a query until hosts have read all of its partitions. Usually there is one answer.
///
/// `send` gets the partition whose host must receive the request, and the request.
///
/// # Errors
/// Those of `send`; `internal` if a host skips all partitions.
pub async fn read_partitions<A, E, F>(
    mut query: QueryObjects,
    send: impl Fn(PartitionId, QueryObjects) -> F,
) -> Result<Vec<PartialAnswer<A>>, E>
where
    A: QueryAnswer,
    E: From<Problem>,
    F: Future<Output = Result<A, E>>,
{
    let set = mem::take(&mut query.partitions);
    let send = move |first, partitions| {
        let query = QueryObjects {
            partitions,
            ..query.clone()
        };
        send(first, query)
    };
    read_set(set, send).await
}

/// Like [`read_partitions`], for any request. `send` gets the partition whose host must receive the
/// request, and all partitions that the request must name.
///
/// # Errors
/// Those of [`read_partitions`].
pub async fn read_set<A, E, F>(
    mut set: Vec<PartitionId>,
    send: impl Fn(PartitionId, Vec<PartitionId>) -> F,
) -> Result<Vec<PartialAnswer<A>>, E>
where
    A: QueryAnswer,
    E: From<Problem>,
    F: Future<Output = Result<A, E>>,
{
    let mut parts = Vec::new();
    while let Some(&first) = set.first() {
        let answer = send(first, set.clone()).await?;
        let (skipped, partitions): (Vec<PartitionId>, Vec<PartitionId>) = set
            .into_iter()
            .partition(|partition| answer.skipped().contains(partition));
        if partitions.is_empty() {
            let detail = format!("a host has read none of the partitions {skipped:?} for a query");
            return Err(Problem::new(Code::Internal, detail).into());
        }
        set = skipped;
        parts.push(PartialAnswer { partitions, answer });
    }
    Ok(parts)
}

/// Reads the next `limit` objects that a planned query finds after a position, in all of its
/// [`partition_sets`].
///
/// `send` is that of [`read_partitions`]. It must fail for a page that is not
/// [`QueryPage::is_built`].
///
/// # Errors
/// Those of [`read_partitions`] and [`merge_pages`].
pub async fn find_page<E, F>(
    plan: &QueryObjects,
    sets: Vec<Vec<PartitionId>>,
    after: &Bytes,
    limit: usize,
    send: impl Fn(PartitionId, QueryObjects) -> F + Copy,
) -> Result<ItemPage<QueryMatch>, E>
where
    E: From<Problem>,
    F: Future<Output = Result<QueryPage, E>>,
{
    let fetch = move |partitions, after, limit| {
        let query = QueryObjects {
            partitions,
            after,
            limit,
            ..plan.clone()
        };
        async move {
            let parts = read_partitions(query, send).await?;
            Ok(parts.into_iter().map(item_page).collect())
        }
    };
    merge_pages(sets, after, limit, fetch).await
}

fn item_page(part: PartialAnswer<QueryPage>) -> PartialAnswer<ItemPage<QueryMatch>> {
    PartialAnswer {
        partitions: part.partitions,
        answer: ItemPage {
            items: part.answer.items,
            more: part.answer.more,
            stale_ms: part.answer.stale_ms,
        },
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::cell::Cell;
    use std::future::ready;

    use oprc_types::catalog::PartitionInfo;
    use oprc_types::limits::PAGE_BYTES_MAX;
    use oprc_types::wire::Field;

    use super::*;
    use crate::listings::merged_pages::ROUNDS_MAX;

    const PARTITIONS: u64 = 4;
    const OBJECTS: u8 = 40;

    /// Hosts that return up to `items` objects at once. Object `n` has the position `[n]`, and the
    /// partition `n % PARTITIONS`. Their group is split into two before the request with the number
    /// `split_at`.
    struct Hosts {
        items: usize,
        value_bytes: usize,
        omitted_bytes: u32,
        split_at: usize,
        requests: Cell<usize>,
    }

    impl Hosts {
        fn new(items: usize, split_at: usize) -> Self {
            Self {
                items,
                value_bytes: 0,
                omitted_bytes: 0,
                split_at,
                requests: Cell::new(0),
            }
        }

        fn answer(&self, first: PartitionId, query: &QueryObjects) -> QueryPage {
            let is_split = self.requests.replace(self.requests.get() + 1) >= self.split_at;
            let partitions = query.partitions.iter().copied();
            let (read, skipped): (Vec<PartitionId>, Vec<PartitionId>) =
                partitions.partition(|partition| !is_split || partition.0 % 2 == first.0 % 2);
            let mut found = (0..OBJECTS)
                .filter(|n| {
                    read.contains(&PartitionId(u64::from(*n) % PARTITIONS))
                        && query.after < vec![*n]
                })
                .map(|n| QueryMatch {
                    position: vec![n].into(),
                    fields: vec![Field {
                        key: "k".into(),
                        value: vec![0_u8; self.value_bytes].into(),
                    }],
                    omitted_bytes: self.omitted_bytes,
                    ..QueryMatch::default()
                });
            let items = self.items.min(query.limit as usize);
            QueryPage {
                items: found.by_ref().take(items).collect(),
                more: found.next().is_some(),
                skipped,
                ..QueryPage::default()
            }
        }

        /// The objects of the first page, and whether more follow. The catalog does not know the
        /// split.
        async fn find(&self, limit: usize) -> (Vec<u8>, bool) {
            let send = |first, query| ready(Ok::<_, Problem>(self.answer(first, &query)));
            let sets = vec![(0..PARTITIONS).map(PartitionId).collect()];
            let page = find_page(&QueryObjects::default(), sets, &Bytes::new(), limit, send)
                .await
                .unwrap();
            let objects = page.items.iter().map(|found| found.position[0]);
            (objects.collect(), page.more)
        }
    }

    #[test]
    fn partitions_of_a_log_are_one_set_unless_they_are_scanned() {
        let partition = |(partition_id, group)| PartitionInfo {
            id: PartitionId(partition_id),
            group: GroupId(group),
            ..PartitionInfo::default()
        };
        let grid = Grid {
            partitions: [(1, 8), (2, 9), (3, 8), (4, 7)].map(partition).to_vec(),
            ..Grid::default()
        };
        let mut query = QueryObjects::default();
        assert_eq!(
            partition_sets(&grid, &query),
            [
                vec![PartitionId(4)],
                vec![PartitionId(1), PartitionId(3)],
                vec![PartitionId(2)]
            ]
        );
        query.is_scan = true;
        assert_eq!(
            partition_sets(&grid, &query),
            [1, 2, 3, 4].map(|id| [PartitionId(id)])
        );
    }

    #[tokio::test]
    async fn page_needs_one_request_for_each_log() {
        for (split_at, requests) in [(usize::MAX, 1), (0, 2)] {
            let hosts = Hosts::new(usize::MAX, split_at);
            assert_eq!(hosts.find(30).await, ((0..30).collect(), true));
            assert_eq!(hosts.requests.get(), requests);
        }
    }

    #[tokio::test]
    async fn split_between_two_requests_loses_and_repeats_no_object() {
        for split_at in 0..15 {
            let found = Hosts::new(3, split_at).find(100).await;
            assert_eq!(found, ((0..OBJECTS).collect(), false), "{split_at}");
        }
    }

    #[tokio::test]
    async fn page_ends_when_it_has_many_values() {
        for (value_bytes, items) in [(PAGE_BYTES_MAX / 2 - 1, 3), (PAGE_BYTES_MAX / 2, 2)] {
            let hosts = Hosts {
                value_bytes,
                ..Hosts::new(1, 0)
            };
            assert_eq!(hosts.find(9).await, ((0..items).collect(), true));
        }
    }

    #[tokio::test]
    async fn omitted_values_count_for_the_size_of_a_page() {
        let hosts = Hosts {
            omitted_bytes: PAGE_BYTES_MAX as u32 / 2,
            ..Hosts::new(1, usize::MAX)
        };
        assert_eq!(hosts.find(9).await, (vec![0, 1], true));
        assert_eq!(hosts.requests.get(), 2);
    }

    #[tokio::test]
    async fn page_ends_when_hosts_have_ended_many_pages_early() {
        let hosts = Hosts::new(1, usize::MAX);
        assert_eq!(
            hosts.find(99).await,
            ((0..ROUNDS_MAX as u8).collect(), true)
        );
        assert_eq!(hosts.requests.get(), ROUNDS_MAX);
    }

    #[tokio::test]
    async fn answers_are_freed_while_a_slow_log_is_awaited() {
        const GROUPS: u8 = 100;
        let buffers: Vec<Bytes> = (0..GROUPS)
            .map(|group| {
                [vec![0, group, 1, group], vec![0; PAGE_BYTES_MAX / 8]]
                    .concat()
                    .into()
            })
            .collect();
        // As after decoding, both objects of an answer share one buffer. The first is small, and
        // belongs to the page.
        let answer = |partition: u64| {
            let buffer = &buffers[partition as usize];
            let found = |position, value| QueryMatch {
                position,
                fields: vec![Field {
                    key: "k".into(),
                    value,
                }],
                ..QueryMatch::default()
            };
            let small = found(buffer.slice(..2), buffer.slice(4..5));
            let large = found(buffer.slice(2..4), buffer.slice(4..));
            QueryPage {
                items: vec![small, large],
                ..QueryPage::default()
            }
        };
        let (finish, slow) = tokio::sync::watch::channel(false);
        let send = |PartitionId(group), _| {
            let mut slow = slow.clone();
            async move {
                slow.wait_for(|is_done| *is_done || group != 0)
                    .await
                    .unwrap();
                Ok::<_, Problem>(answer(group))
            }
        };
        let sets = (0..GROUPS)
            .map(|group| vec![PartitionId(group.into())])
            .collect();
        let plan = QueryObjects::default();
        let start = Bytes::new();
        let mut page = Box::pin(find_page(&plan, sets, &start, 1_000, send));
        for _ in 0..GROUPS {
            assert!(futures::FutureExt::now_or_never(page.as_mut()).is_none());
        }
        assert!(buffers.iter().all(Bytes::is_unique));
        finish.send_replace(true);
        let page = page.await.unwrap();
        let positions: Vec<_> = page.items.iter().map(|found| &found.position[..]).collect();
        let small = (0..GROUPS).map(|group| [0, group]);
        let expected: Vec<_> = small.chain((0..8).map(|group| [1, group])).collect();
        assert_eq!(positions, expected);
        assert!(page.more);
    }

    #[tokio::test]
    async fn host_that_skips_all_partitions_is_an_error() {
        let query = QueryObjects {
            partitions: vec![PartitionId(1), PartitionId(2)],
            ..QueryObjects::default()
        };
        let send = |_, query: QueryObjects| {
            ready(Ok::<_, Problem>(QueryCount {
                skipped: query.partitions,
                ..QueryCount::default()
            }))
        };
        let problem = read_partitions(query, send).await.err().unwrap();
        assert_eq!(problem.kind(), Code::Internal);
    }
}

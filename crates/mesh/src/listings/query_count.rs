//! Counts and aggregates the objects that a query finds in all groups, in short steps.

use std::mem;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use oprc_types::error::Problem;
use oprc_types::id::PartitionId;
use oprc_types::indexes::Groups;
use oprc_types::wire::{QueryCount, QueryObjects};

use super::merged_pages::{PARALLEL_QUERIES_MAX, PartialAnswer, Staleness};
use super::query_fan_out::read_partitions;

/// The result of a count.
#[derive(Debug, PartialEq, Eq)]
pub struct Total {
    /// The number of objects.
    pub count: u64,
    /// There are more objects than were to be counted.
    pub more: bool,
}

/// Counts up to `most` objects that a planned query finds in its [`super::partition_sets`], and
/// adds their aggregates to `groups`. Returns the maximum age of the data in milliseconds, too.
///
/// `send` is that of [`read_partitions`]. It must fail for an answer that is not
/// [`QueryCount::is_built`].
///
/// # Errors
/// Those of [`read_partitions`] and [`Groups::add`].
pub(super) async fn count_matches<E, F>(
    plan: &QueryObjects,
    sets: Vec<Vec<PartitionId>>,
    most: u64,
    mut groups: Option<&mut Groups>,
    send: impl Fn(PartitionId, QueryObjects) -> F + Copy,
) -> Result<(Total, Option<u64>), E>
where
    E: From<Problem>,
    F: Future<Output = Result<QueryCount, E>>,
{
    let mut progress = CountProgress::new(sets, most);
    let mut staleness = Staleness::default();
    while let Some(CountStep { sets, limit }) = progress.step() {
        let queries: Vec<_> = sets
            .into_iter()
            .map(|(partitions, after)| {
                let query = QueryObjects {
                    partitions,
                    after,
                    limit,
                    ..plan.clone()
                };
                read_partitions(query, send)
            })
            .collect();
        let mut counts = stream::iter(queries).buffer_unordered(PARALLEL_QUERIES_MAX);
        while let Some(parts) = counts.next().await {
            for PartialAnswer { partitions, answer } in parts? {
                staleness.add(answer.stale_ms);
                if let Some(groups) = &mut groups {
                    (answer.groups.into_iter()).try_for_each(|totals| groups.add(totals))?;
                }
                let unfinished = answer.unfinished.map_or(partitions, |only| vec![only]);
                progress.add(unfinished, answer.count, answer.last);
            }
        }
    }
    Ok((progress.result(), staleness.stale_ms()))
}

/// A count over all partitions. It does no I/O.
struct CountProgress {
    counted: u64,
    most: u64,
    /// The sets of partitions that have more objects, with the position of the last counted one.
    unfinished: Vec<(Vec<PartitionId>, Bytes)>,
}

/// What to count next.
struct CountStep {
    /// The sets of partitions, and the positions to begin after.
    sets: Vec<(Vec<PartitionId>, Bytes)>,
    /// How many objects to count in each of them.
    limit: u32,
}

impl CountProgress {
    fn new(sets: Vec<Vec<PartitionId>>, most: u64) -> Self {
        let unfinished = sets
            .into_iter()
            .map(|partitions| (partitions, Bytes::new()))
            .collect();
        Self {
            counted: 0,
            most,
            unfinished,
        }
    }

    /// The next step; `None` at the end.
    fn step(&mut self) -> Option<CountStep> {
        let remaining = self.most.saturating_sub(self.counted);
        if remaining == 0 || self.unfinished.is_empty() {
            return None;
        }
        let limit = remaining.div_ceil(self.unfinished.len() as u64);
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        Some(CountStep {
            sets: mem::take(&mut self.unfinished),
            limit,
        })
    }

    /// Adds the result of some partitions. `last` is empty if they have no more objects.
    fn add(&mut self, partitions: Vec<PartitionId>, count: u64, last: Bytes) {
        self.counted += count;
        if !last.is_empty() {
            self.unfinished.push((partitions, last));
        }
    }

    fn result(self) -> Total {
        let more = self.counted > self.most || !self.unfinished.is_empty();
        Total {
            count: self.counted.min(self.most),
            more,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oprc_types::limits::{COUNT_STEP_MAX, QUERY_COUNT_MAX};

    /// Counts partitions with these numbers of objects, like hosts do. Returns the number of read
    /// rows, too.
    fn count(partitions: &[u64]) -> (Total, u64) {
        let sets = (0..partitions.len() as u64).map(|partition| vec![PartitionId(partition)]);
        let mut progress = CountProgress::new(sets.collect(), QUERY_COUNT_MAX);
        let mut rows = 0;
        while let Some(CountStep { sets, limit }) = progress.step() {
            for (partition_ids, after) in sets {
                let objects = partitions[partition_ids[0].0 as usize];
                let before = <[u8; 8]>::try_from(&after[..]).map_or(0, u64::from_be_bytes);
                let end = objects.min(before + u64::from(limit.min(COUNT_STEP_MAX)));
                rows += end - before;
                let more = end < objects;
                let last = if more {
                    Bytes::copy_from_slice(&end.to_be_bytes())
                } else {
                    Bytes::new()
                };
                progress.add(partition_ids, end - before, last);
            }
        }
        (progress.result(), rows)
    }

    #[test]
    fn count_is_exact_up_to_its_limit() {
        for partitions in [
            vec![QUERY_COUNT_MAX],
            vec![1, 0, QUERY_COUNT_MAX - 3, 2],
            vec![10_000; 10],
        ] {
            let exact = Total {
                count: QUERY_COUNT_MAX,
                more: false,
            };
            assert_eq!(
                count(&partitions),
                (exact, QUERY_COUNT_MAX),
                "{partitions:?}"
            );
            let one_more = [&partitions[..], &[1]].concat();
            let more = Total {
                count: QUERY_COUNT_MAX,
                more: true,
            };
            assert_eq!(count(&one_more).0, more, "{one_more:?}");
        }
        assert_eq!(
            count(&[0, 7, 5]),
            (
                Total {
                    count: 12,
                    more: false
                },
                12
            )
        );
        assert_eq!(
            count(&[]),
            (
                Total {
                    count: 0,
                    more: false
                },
                0
            )
        );
    }

    #[test]
    fn count_of_many_objects_reads_few_more_than_it_reports() {
        let (result, rows) = count(&[1_000_000; 256]);
        assert_eq!(
            result,
            Total {
                count: QUERY_COUNT_MAX,
                more: true
            }
        );
        assert!(rows < QUERY_COUNT_MAX + 256, "{rows}");
    }
}

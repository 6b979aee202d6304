//! `GET /classes/{class}/object-count?where=status=open`: counts the objects that a query finds. It
//! counts the rows of an index in all groups, in short steps, and ends at [`QUERY_COUNT_MAX`].

use std::mem;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{PARALLEL_QUERIES_MAX, PartialAnswer, Staleness, read_partitions};
use oprc_types::id::{ClassName, PartitionId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::limits::QUERY_COUNT_MAX;
use oprc_types::wire::{Consistency, CountObjects, QueryCount, QueryObjects};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::query::{ClassQuery, WhereParam, index_not_ready};
use crate::context::Context;
use crate::error::Result;
use crate::http::{ConsistencyParam, Json, Path, Query, with_staleness};

/// The number of objects that a query finds.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ObjectCount {
    pub count: u64,
    /// There are more objects: a request counts at most 100,000.
    pub more: bool,
}

/// Count objects
///
/// Counts up to 100,000 objects. Without `where`, those of the whole class.
#[utoipa::path(get, path = "/api/v1/classes/{class}/object-count", operation_id = "countObjects", params(WhereParam, ConsistencyParam),
    responses((status = 200, description = "The number.", body = ObjectCount, headers(("Oprc-Stale-Ms")))))]
pub(crate) async fn read(
    context: Context,
    Path(class): Path<ClassName>,
    Query(WhereParam { conditions }): Query<WhereParam>,
    Query(consistency): Query<ConsistencyParam>,
) -> Result<Response> {
    let (count, stale_ms) = count_objects(&context, &class, conditions, consistency.get()).await?;
    Ok(with_staleness(Json(count).into_response(), stale_ms))
}

/// Counts the objects of a class that meet all conditions. Returns the maximum age of the data,
/// too.
///
/// # Errors
/// `invalid` for a malformed condition or a scan beyond its limits, `unavailable` while the index
/// is being built.
pub(crate) async fn count_objects(
    context: &Context,
    class: &ClassName,
    conditions: Vec<String>,
    consistency: Option<Consistency>,
) -> Result<(ObjectCount, Option<u64>)> {
    let query = ObjectQuery {
        conditions,
        ..ObjectQuery::default()
    };
    let query = ClassQuery::plan(
        context,
        class,
        query,
        context.state.consistency(consistency),
    )
    .await?;
    let ClassQuery { plan, sets, .. } = query;
    let mut progress = CountProgress::new(sets);
    let mut staleness = Staleness::default();
    let send = |partition, query| count_in_group(context, class, partition, query);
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
                progress.add(partitions, answer.count, answer.last);
            }
        }
    }
    Ok((progress.result(), staleness.stale_ms()))
}

/// Counts in the group of `partition`.
async fn count_in_group(
    context: &Context,
    class: &ClassName,
    partition: PartitionId,
    query: QueryObjects,
) -> Result<QueryCount> {
    let target = Target::partition_read(class, partition, query.consistency());
    let operation = |revision| {
        CountObjects(QueryObjects {
            revision,
            ..query.clone()
        })
    };
    let counted = context.call(target, Idempotency::Safe, operation).await?;
    if !counted.is_built {
        return Err(index_not_ready(class, &query));
    }
    Ok(counted)
}

/// A count over all partitions. It does no I/O.
struct CountProgress {
    counted: u64,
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
    fn new(sets: Vec<Vec<PartitionId>>) -> Self {
        let unfinished = sets
            .into_iter()
            .map(|partitions| (partitions, Bytes::new()))
            .collect();
        Self {
            counted: 0,
            unfinished,
        }
    }

    /// The next step; `None` at the end.
    fn step(&mut self) -> Option<CountStep> {
        let remaining = QUERY_COUNT_MAX.saturating_sub(self.counted);
        if remaining == 0 || self.unfinished.is_empty() {
            return None;
        }
        let limit = remaining.div_ceil(self.unfinished.len() as u64) as u32;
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

    fn result(self) -> ObjectCount {
        let more = self.counted > QUERY_COUNT_MAX || !self.unfinished.is_empty();
        ObjectCount {
            count: self.counted.min(QUERY_COUNT_MAX),
            more,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oprc_types::limits::COUNT_STEP_MAX;

    /// Counts partitions with these numbers of objects, like hosts do. Returns the number of read
    /// rows, too.
    fn count(partitions: &[u64]) -> (ObjectCount, u64) {
        let sets = (0..partitions.len() as u64).map(|partition| vec![PartitionId(partition)]);
        let mut progress = CountProgress::new(sets.collect());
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
            let exact = ObjectCount {
                count: QUERY_COUNT_MAX,
                more: false,
            };
            assert_eq!(
                count(&partitions),
                (exact, QUERY_COUNT_MAX),
                "{partitions:?}"
            );
            let one_more = [&partitions[..], &[1]].concat();
            let more = ObjectCount {
                count: QUERY_COUNT_MAX,
                more: true,
            };
            assert_eq!(count(&one_more).0, more, "{one_more:?}");
        }
        assert_eq!(
            count(&[0, 7, 5]),
            (
                ObjectCount {
                    count: 12,
                    more: false
                },
                12
            )
        );
        assert_eq!(
            count(&[]),
            (
                ObjectCount {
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
            ObjectCount {
                count: QUERY_COUNT_MAX,
                more: true
            }
        );
        assert!(rows < QUERY_COUNT_MAX + 256, "{rows}");
    }
}

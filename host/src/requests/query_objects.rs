//! Queries of gateways and guests. One request reads all its partitions that share a log, with one confirmation of the
//! leadership and one snapshot.

use std::sync::Arc;

use oprc_odgm::{OdgmError, Partition, QueryReader};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{QueryCount, QueryObjects, QueryPage};
use tokio::time::Instant;

use super::read_object::{class_number, page_limit};
use crate::turn::TurnExecutor;
use crate::turn::read_consistency::confirm_read;

/// What a query has read from one log.
struct LogRead<T> {
    /// `None` if the index is not built, or a scan exceeds its limits.
    found: Option<T>,
    stale_ms: Option<u64>,
    skipped: Vec<u64>,
}

/// Reads a page of the objects that a query finds.
///
/// # Errors
/// Those of [`read_log`]; `invalid` for the page size.
pub(crate) async fn query_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryPage, Problem> {
    let limit = page_limit(query.limit)?;
    let page =
        move |reader: &QueryReader, class, query: &QueryObjects| reader.query(class, query, limit);
    let read = read_log(turns, query, deadline, page).await?;
    let is_built = read.found.is_some();
    let (items, more) = read.found.unwrap_or_default();
    Ok(QueryPage {
        items,
        more,
        stale_ms: read.stale_ms,
        is_built,
        skipped: read.skipped,
    })
}

/// Counts the objects that a query finds.
///
/// # Errors
/// Those of [`read_log`].
pub(crate) async fn count_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryCount, Problem> {
    let read = read_log(turns, query, deadline, QueryReader::count).await?;
    let is_built = read.found.is_some();
    let (count, last) = read.found.unwrap_or_default();
    Ok(QueryCount {
        count,
        last,
        stale_ms: read.stale_ms,
        is_built,
        skipped: read.skipped,
    })
}

/// Calls `read` with a snapshot of the query's first partition, and of the others that share its log. `read` also gets the
/// number of the class. It runs a second time if it turns out large.
///
/// # Errors
/// Those of [`class_number`], and of [`confirm_read`] for the first partition; `overloaded` if a scan or a large read gets
/// no thread in time.
async fn read_log<T: Send + 'static>(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
    read: impl Fn(&QueryReader, u64, &QueryObjects) -> Result<Option<T>, OdgmError>
    + Send
    + Sync
    + 'static,
) -> Result<LogRead<T>, Problem> {
    let Some((first, others)) = query.groups.split_first() else {
        let problem = Problem::new(Code::Invalid, "the query names no partition");
        return Err(problem.with_execution(Execution::NotRun));
    };
    let class = class_number(
        turns,
        &query.class,
        query.revision,
        query.class_id,
        deadline,
    )
    .await?;
    let partition = turns.locator.partition(*first)?;
    let permission = confirm_read(&partition, query.consistency()).await?;
    let local: Vec<Arc<Partition>> = others
        .iter()
        .filter(|_| !query.is_scan)
        .filter_map(|group| turns.locator.partition(*group).ok())
        .collect();
    let reader = partition.query_reader(&local, query.consistency());
    let mut skipped = others.to_vec();
    skipped.retain(|group| !reader.includes(*group));
    let reads = &turns.guests.objects.reads;
    let found = if query.is_scan {
        let name = query.class.clone();
        let scan = move || read(&reader, class, &query);
        reads.scan(&name, deadline, scan).await?
    } else {
        let page = || read(&reader, class, &query);
        reads.read(&query.class, deadline, page).await?
    };
    Ok(LogRead {
        found,
        stale_ms: permission.stale_ms,
        skipped,
    })
}

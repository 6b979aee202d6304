//! Queries of gateways and guests. One request reads all its partitions that share a group, with
//! one confirmation of the leadership and one snapshot.

use std::sync::Arc;

use oprc_odgm::{OdgmError, Partition, QueryReader};
use oprc_system::spawn_blocking;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, PartitionId};
use oprc_types::wire::{QueryCount, QueryObjects, QueryPage};
use tokio::time::{Instant, timeout_at};

use super::checks::{class_number, known_class, page_limit};
use crate::executor::TurnExecutor;
use crate::grid::read_consistency::confirm_read;

/// What a query has read from one log.
struct LogRead<T> {
    /// `None` if the index is not built, or a scan exceeds its limits.
    found: Option<T>,
    stale_ms: Option<u64>,
    skipped: Vec<PartitionId>,
}

/// Reads a page of the objects that a query finds.
///
/// # Errors
/// Those of [`read_group`]; `invalid` for the page size.
pub(crate) async fn query_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryPage, Problem> {
    let limit = page_limit(query.limit)?;
    let page =
        move |reader: &QueryReader, class, query: &QueryObjects| reader.query(class, query, limit);
    let read = read_group(turns, query, deadline, page).await?;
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
/// Those of [`read_group`].
pub(crate) async fn count_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryCount, Problem> {
    let read = read_group(turns, query, deadline, QueryReader::count).await?;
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

/// Calls `read` with a snapshot of the query's first partition, and of the others that share its
/// group. `read` also gets the number of the class.
///
/// # Errors
/// Those of [`class_number`], and of [`confirm_read`] for the first partition; `overloaded` if a
/// scan gets no thread in time.
async fn read_group<T: Send + 'static>(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
    read: impl Fn(&QueryReader, ClassId, &QueryObjects) -> Result<Option<T>, OdgmError> + Send + 'static,
) -> Result<LogRead<T>, Problem> {
    let Some((first, others)) = query.partitions.split_first() else {
        return Err(Problem::not_run(
            Code::Invalid,
            "the query names no partition",
        ));
    };
    let name = known_class(turns, &query.class, query.revision, deadline).await?;
    let class = class_number(turns, &name, query.class_id)?;
    let partition = turns.locator.partition(*first)?;
    let permission = confirm_read(&partition, query.consistency()).await?;
    let local: Vec<Arc<Partition>> = others
        .iter()
        .filter(|_| !query.is_scan)
        .filter_map(|partition_id| turns.locator.partition(*partition_id).ok())
        .collect();
    let reader = partition.query_reader(&local, query.consistency());
    let mut skipped = others.to_vec();
    skipped.retain(|partition_id| !reader.includes(*partition_id));
    let found = if query.is_scan {
        scan(turns, &name, deadline, move || read(&reader, class, &query)).await?
    } else {
        read(&reader, class, &query)?
    };
    Ok(LogRead {
        found,
        stale_ms: permission.stale_ms,
        skipped,
    })
}

/// Runs a query without an index on a blocking thread, because it can take seconds.
async fn scan<T: Send + 'static>(
    turns: &TurnExecutor,
    class: &ClassName,
    deadline: Instant,
    read: impl FnOnce() -> Result<T, OdgmError> + Send + 'static,
) -> Result<T, Problem> {
    let slot = timeout_at(deadline, turns.guests.objects.scans.wait(class)).await;
    let slot = slot.map_err(|_| {
        let detail = format!("too many queries scan {class} without an index");
        Problem::not_run(Code::Overloaded, detail)
            .hint("declare an index for the query in the manifest")
    })?;
    let scanned = spawn_blocking(move || {
        let _slot = slot; // the thread goes on if the caller gives up
        read()
    });
    let failed = |error| Problem::new(Code::Internal, format!("a scan of {class} failed: {error}"));
    Ok(scanned.await.map_err(failed)??)
}

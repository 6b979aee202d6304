//! Makes the preconditions under which a call runs only on an object that matches.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_types::catalog::STATE_VERSION_FIELD;

use crate::arguments::address::class_path;
use crate::client::{WalkItem, is_passing, retried};
use crate::commands::class::bulk_calls::{CHECKED_ID, RETRY_TIME};
use crate::commands::selection::{Matches, Selection};
use crate::failure::Result;

/// Checks that the conditions are valid, and that the cluster version is at least 33.
pub(super) async fn check(selection: &Selection<'_>) -> Result<()> {
    matching(selection, &[CHECKED_ID.to_owned()])
        .await
        .map(drop)
}

/// Returns those of the objects that match now, each with a value for `If-Match` that holds only as
/// long as the object matches.
///
/// The `ETag` is read before the conditions are checked. If the object still has the `ETag` at its
/// call, then it had the same fields during the check.
pub(super) async fn read(
    selection: &Selection<'_>,
    ids: Vec<String>,
    concurrency: usize,
) -> Result<BTreeMap<String, String>> {
    if !selection.has_conditions() {
        return Ok(ids.into_iter().map(|id| (id, "*".to_owned())).collect());
    }
    let reads = stream::iter(&ids).map(|id| etag(selection, id));
    let etags: Vec<_> = reads.buffer_unordered(concurrency).try_collect().await?;
    let mut etags: BTreeMap<_, _> = etags.into_iter().flatten().collect();
    let matches = matching(selection, &ids).await?.into_iter();
    Ok(matches
        .filter_map(|item| etags.remove_entry(&item.id))
        .collect())
}

/// The id with the `ETag` of its object. `None` if the object does not exist.
async fn etag(selection: &Selection<'_>, id: &str) -> Result<Option<(String, String)>> {
    let path = class_path(selection.class, &["objects", id, "fields"]);
    // The prefix keeps the response small, whatever the size of the object.
    let request = (selection.client.get(&path))
        .query("prefix", [STATE_VERSION_FIELD])
        .query("consistency", ["linearizable"]);
    match retried(RETRY_TIME, is_passing, || request.send()).await {
        Err(failure) if failure.code() == "not-found" => Ok(None),
        response => Ok(Some((id.to_owned(), response?.etag()?))),
    }
}

async fn matching(selection: &Selection<'_>, ids: &[String]) -> Result<Vec<WalkItem>> {
    let request = selection
        .query_by_ids(ids)
        .query("consistency", ["linearizable"]);
    let matches: Matches = retried(RETRY_TIME, is_passing, || request.read()).await?;
    Ok(matches.items)
}

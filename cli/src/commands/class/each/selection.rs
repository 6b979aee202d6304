//! Finds the objects that meet the conditions of the command.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_types::catalog::STATE_VERSION_FIELD;
use oprc_types::id::ClassName;
use oprc_types::limits::PAGE_ITEMS_MAX;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::arguments::address::class_path;
use crate::client::{Client, Walk, WalkItem, is_passing, retried};
use crate::commands::class::bulk_calls::{CHECKED_ID, RETRY_TIME};
use crate::failure::Result;

/// The conditions of the command.
pub(super) struct Selection<'a> {
    pub(super) client: &'a Client,
    pub(super) class: &'a ClassName,
    pub(super) conditions: &'a [String],
    pub(super) filter: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct Query<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    ids: Option<&'a [String]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<&'a RawValue>,
    limit: usize,
}

#[derive(Deserialize)]
struct Matches {
    items: Vec<WalkItem>,
}

impl<'a> Selection<'a> {
    /// Checks that the conditions are valid, and that the cluster version is at least 33.
    pub(super) async fn check(&self) -> Result<()> {
        self.matching(&[CHECKED_ID.to_owned()]).await.map(drop)
    }

    /// Whether an existing object can fail to match.
    pub(super) fn has_conditions(&self) -> bool {
        !self.conditions.is_empty() || self.filter.is_some()
    }

    /// Walks over the matches that follow the id `after`.
    pub(super) fn walk(&self, after: &str) -> Walk<'a> {
        Walk::new(self.client, self.class, self.conditions, self.query(None)).after_id(after)
    }

    /// Returns those of the objects that match now, each with a value for `If-Match` that holds
    /// only as long as the object matches.
    ///
    /// The `ETag` is read before the conditions are checked. If the object still has the `ETag` at
    /// its call, then it had the same fields during the check.
    pub(super) async fn preconditions(
        &self,
        ids: Vec<String>,
        concurrency: usize,
    ) -> Result<BTreeMap<String, String>> {
        if !self.has_conditions() {
            return Ok(ids.into_iter().map(|id| (id, "*".to_owned())).collect());
        }
        let reads = stream::iter(&ids).map(|id| self.etag(id));
        let etags: Vec<_> = reads.buffer_unordered(concurrency).try_collect().await?;
        let mut etags: BTreeMap<_, _> = etags.into_iter().flatten().collect();
        let matches = self.matching(&ids).await?.into_iter();
        Ok(matches
            .filter_map(|item| etags.remove_entry(&item.id))
            .collect())
    }

    /// The id with the `ETag` of its object. `None` if the object does not exist.
    async fn etag(&self, id: &str) -> Result<Option<(String, String)>> {
        let path = class_path(self.class, &["objects", id, "fields"]);
        // The prefix keeps the response small, whatever the size of the object.
        let request = (self.client.get(&path))
            .query("prefix", [STATE_VERSION_FIELD])
            .query("consistency", ["linearizable"]);
        match retried(RETRY_TIME, is_passing, || request.send()).await {
            Err(failure) if failure.code() == "not-found" => Ok(None),
            response => Ok(Some((id.to_owned(), response?.etag()?))),
        }
    }

    async fn matching(&self, ids: &[String]) -> Result<Vec<WalkItem>> {
        let request = (self.client.post(&class_path(self.class, &["query"])))
            .query("where", self.conditions)
            .query("consistency", ["linearizable"])
            .json(&self.query(Some(ids)));
        let matches: Matches = retried(RETRY_TIME, is_passing, || request.read()).await?;
        Ok(matches.items)
    }

    fn query<'q>(&'q self, ids: Option<&'q [String]>) -> Query<'q> {
        Query {
            ids,
            filter: self.filter,
            limit: PAGE_ITEMS_MAX,
        }
    }
}

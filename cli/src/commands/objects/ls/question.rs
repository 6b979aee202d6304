//! Sends the selection of `oprc ls` as an ordinary query or as a walk.

use oprc_types::id::ClassName;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::arguments::address::class_path;
use crate::client::{Client, Walk};
use crate::failure::Result;

/// The objects that the user has selected.
pub(super) struct Question<'a> {
    pub(super) client: &'a Client,
    pub(super) class: &'a ClassName,
    /// In the syntax of `--where`.
    pub(super) conditions: &'a [String],
    pub(super) filter: Option<&'a RawValue>,
}

/// A JSON query. The filter is not parsed, so its numbers keep all their digits.
#[derive(Serialize)]
struct Query<'a> {
    filter: Option<&'a RawValue>,
    #[serde(flatten)]
    members: &'a Value,
}

impl<'a> Question<'a> {
    /// Runs an ordinary query, which has the further `members` of this JSON object.
    pub(super) async fn query(&self, members: &Value) -> Result<Box<RawValue>> {
        let filter = self.filter;
        let request = (self.client.post(&class_path(self.class, &["query"])))
            .query("where", self.conditions)
            .json(&Query { filter, members });
        request.read().await
    }

    /// Begins a walk, whose query has the further `members` of this JSON object.
    pub(super) fn walk(&self, members: &Value) -> Walk<'a> {
        let filter = self.filter;
        let query = Query { filter, members };
        Walk::new(self.client, self.class, self.conditions, query)
    }

    /// Returns the result of a count or an aggregate, with or without an index.
    pub(super) async fn total(&self, members: &Value) -> Result<Box<RawValue>> {
        let walk = async { self.walk(members).finish().await };
        or_walk(self.query(members).await, walk).await
    }
}

/// Returns the result of an ordinary query. If that query was refused or ran out of time, returns
/// the result of `walk` instead. A malformed query fails in the first step of the walk.
pub(super) async fn or_walk<T>(
    queried: Result<T>,
    walk: impl Future<Output = Result<T>>,
) -> Result<T> {
    match queried {
        Err(refusal) if matches!(refusal.code(), "invalid" | "deadline") => match walk.await {
            // Before cluster version 33, a walk cannot have conditions.
            Err(failure) if failure.code() == "conflict" => Err(refusal),
            walked => walked,
        },
        queried => queried,
    }
}

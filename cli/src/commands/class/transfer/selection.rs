//! Finds and reads the objects of an export. An object can change between the step of the walk that
//! finds it and its read, so the conditions are then checked again.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use clap::Args;
use oprc_types::id::{ClassName, ObjectId};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::reader::{ObjectCopy, read_object, send_retried};
use crate::arguments::address::class_path;
use crate::client::{Client, Walk, WalkItem, parse_json};
use crate::failure::{Failure, Result};

/// How often an object is read, if it changes around each read.
const ATTEMPTS: usize = 5;

/// The conditions of an export.
#[derive(Debug, Args)]
pub(super) struct Selection {
    /// Only objects that meet the condition, as for `oprc ls`; can be repeated
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<String>,
    /// Only objects that match this filter in JSON, which can have $and, $or and $not
    #[arg(long, value_name = "JSON", value_parser = parse_filter)]
    filter: Option<Box<RawValue>>,
}

/// The query of a walk, or of one object.
#[derive(Serialize)]
struct Query<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    ids: Option<[&'a str; 1]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct Matches {
    items: Vec<WalkItem>,
}

impl Selection {
    /// A walk over the matching objects.
    pub(super) fn walk<'c>(&'c self, client: &'c Client, class: &'c ClassName) -> Walk<'c> {
        let query = Query {
            ids: None,
            filter: self.filter.as_deref(),
        };
        Walk::new(client, class, &self.conditions, query)
    }

    /// A part of a file name that differs for other conditions. It is empty without conditions.
    pub(super) fn name_suffix(&self) -> String {
        if self.is_everything() {
            return String::new();
        }
        let mut hasher = DefaultHasher::new();
        (&self.conditions, self.filter.as_deref().map(RawValue::get)).hash(&mut hasher);
        format!(".{:016x}", hasher.finish())
    }

    /// Reads an object that the walk has found. `None` if it is deleted or no longer matches.
    ///
    /// An object that changes around each of the [`ATTEMPTS`] is returned if it has matched both
    /// before and after the last read.
    pub(super) async fn read(
        &self,
        client: &Client,
        class: &ClassName,
        item: &WalkItem,
    ) -> Result<Option<ObjectCopy>> {
        let id = ObjectId::parse(&item.id).map_err(Failure::unexpected)?;
        let mut matching = item.version;
        let mut copy = None;
        for _ in 0..ATTEMPTS {
            copy = read_object(client, class, &id).await?;
            let Some(read) = &copy else { break };
            let is_read = |version: u64| version_in(&read.etag) == Some(version);
            if self.is_everything() || is_read(matching) {
                break;
            }
            match self.matching_version(client, class, &id).await? {
                None => return Ok(None),
                Some(version) if is_read(version) => break,
                Some(version) => matching = version,
            }
        }
        Ok(copy)
    }

    /// The current version of an object, if it matches.
    async fn matching_version(
        &self,
        client: &Client,
        class: &ClassName,
        id: &ObjectId,
    ) -> Result<Option<u64>> {
        let query = Query {
            ids: Some([id.as_str()]),
            filter: self.filter.as_deref(),
        };
        let request = client
            .post(&class_path(class, &["query"]))
            .query("where", &self.conditions)
            .json(&query);
        let matches: Matches = parse_json(&send_retried(&request).await?.body)?;
        Ok(matches.items.first().map(|item| item.version))
    }

    fn is_everything(&self) -> bool {
        self.conditions.is_empty() && self.filter.is_none()
    }
}

/// An `ETag` has the incarnation and then the version of its object, with a point between them.
fn version_in(etag: &str) -> Option<u64> {
    etag.trim_matches('"').split('.').nth(1)?.parse().ok()
}

fn parse_filter(text: &str) -> serde_json::Result<Box<RawValue>> {
    serde_json::from_str(text)
}

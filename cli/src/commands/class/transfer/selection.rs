//! Reads the selected objects of an export. An object can change between the step of the walk that
//! finds it and its read, so the conditions are then checked again.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use oprc_types::id::ObjectId;
use serde_json::value::RawValue;

use super::reader::{ObjectCopy, read_object, send_retried};
use crate::client::parse_json;
use crate::commands::selection::{Matches, Selection};
use crate::failure::{Failure, Result};

/// How often an object is read, if it changes around each read.
const ATTEMPTS: usize = 5;

/// A part of a file name that differs for other conditions. It is empty without conditions.
pub(super) fn name_suffix(selection: &Selection<'_>) -> String {
    if !selection.has_conditions() {
        return String::new();
    }
    let mut hasher = DefaultHasher::new();
    (selection.conditions, selection.filter.map(RawValue::get)).hash(&mut hasher);
    format!(".{:016x}", hasher.finish())
}

/// Reads an object that the export has found. `matching` is a version that has met the conditions.
/// `None` if the object is deleted or no longer matches.
///
/// An object that changes around each of the [`ATTEMPTS`] is returned if it has matched both
/// before and after the last read.
pub(super) async fn read_match(
    selection: &Selection<'_>,
    id: &str,
    mut matching: Option<u64>,
) -> Result<Option<ObjectCopy>> {
    let id = ObjectId::parse(id).map_err(Failure::unexpected)?;
    let mut copy = None;
    for _ in 0..ATTEMPTS {
        copy = read_object(selection.client, selection.class, &id).await?;
        let Some(read) = &copy else { break };
        let is_read = |version: u64| version_in(&read.etag) == Some(version);
        if !selection.has_conditions() || matching.is_some_and(is_read) {
            break;
        }
        match matching_version(selection, &id).await? {
            None => return Ok(None),
            Some(version) if is_read(version) => break,
            Some(version) => matching = Some(version),
        }
    }
    Ok(copy)
}

/// The current version of an object, if it matches.
async fn matching_version(selection: &Selection<'_>, id: &ObjectId) -> Result<Option<u64>> {
    let request = selection.query_by_ids(&[id.as_str().to_owned()]);
    let matches: Matches = parse_json(&send_retried(&request).await?.body)?;
    Ok(matches.items.first().map(|item| item.version))
}

/// An `ETag` has the incarnation and then the version of its object, with a point between them.
fn version_in(etag: &str) -> Option<u64> {
    etag.trim_matches('"').split('.').nth(1)?.parse().ok()
}

//! Reads the selected objects of an export. An object can change between the step of the walk that
//! finds it and its read, so the conditions are then checked again.

use std::collections::{BTreeMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use oprc_types::id::ObjectId;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::reader::{ObjectCopy, read_object, send_retried};
use crate::client::parse_json;
use crate::commands::selection::{Matches, Selection};
use crate::failure::{Failure, Result};

/// How often an object is read, if it changes around each read.
const ATTEMPTS: usize = 5;

/// A part of a file name that differs for other conditions, and for another `identity` of the
/// class.
pub(super) fn name_suffix(selection: &Selection<'_>, identity: Option<&str>) -> String {
    let mut hasher = DefaultHasher::new();
    let filter = selection.filter.map(RawValue::get);
    (identity, selection.conditions, filter).hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Returns the ids of the objects that match, and still have these `versions`. The export asks this
/// after its read, because an object that is deleted and created again repeats its versions.
pub(super) async fn still_matching(
    selection: &Selection<'_>,
    versions: &BTreeMap<String, u64>,
) -> Result<HashSet<String>> {
    let ids: Vec<_> = versions.keys().cloned().collect();
    let matches: Matches = parse_json(&send_retried(&selection.query_by_ids(&ids)).await?.body)?;
    let items = matches.items.into_iter();
    let unchanged = items.filter(|item| versions.get(&item.id) == Some(&item.version));
    Ok(unchanged.map(|item| item.id).collect())
}

/// Returns the id of an item of a page, unless the item is a line that the export can write.
/// `confirmed` is the result of [`still_matching`], if the export has conditions.
pub(super) fn id_to_read(
    item: &RawValue,
    confirmed: Option<&HashSet<String>>,
) -> Result<Option<String>> {
    #[derive(Deserialize)]
    struct Line {
        id: String,
    }

    let text = item.get().as_bytes();
    if text.starts_with(b"\"") {
        return parse_json(text).map(Some);
    }
    let Some(confirmed) = confirmed else {
        return Ok(None);
    };
    let Line { id } = parse_json(text)?;
    Ok((!confirmed.contains(&id)).then_some(id))
}

/// Reads an object that the export has found. `None` if the object is deleted or no longer matches.
///
/// An object that changes around each of the [`ATTEMPTS`] is returned if it has matched both
/// before and after the last read.
pub(super) async fn read_match(selection: &Selection<'_>, id: &str) -> Result<Option<ObjectCopy>> {
    let id = ObjectId::parse(id).map_err(Failure::unexpected)?;
    let mut copy = None;
    for _ in 0..ATTEMPTS {
        copy = read_object(selection.client, selection.class, &id).await?;
        let Some(read) = &copy else { break };
        if !selection.has_conditions() {
            break;
        }
        match matching_version(selection, &id).await? {
            None => return Ok(None),
            version if version == version_in(&read.etag) => break,
            Some(_) => {}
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn line_of_an_object_that_no_longer_matches_is_read_again() {
        let confirmed = HashSet::from(["a".to_owned()]);
        let id =
            |text, confirmed| id_to_read(serde_json::from_str(text).unwrap(), confirmed).unwrap();
        let [a, b] = [r#"{"id":"a","fields":{}}"#, r#"{"id":"b","fields":{}}"#];
        assert_eq!([id(a, Some(&confirmed)), id(b, None)], [None, None]);
        assert_eq!(id(b, Some(&confirmed)).as_deref(), Some("b"));
        assert_eq!(id(r#""a""#, Some(&confirmed)).as_deref(), Some("a"));
    }
}

//! Lists the objects of a class, ordered by id. It queries all partitions of the class's grid and
//! merges their lists.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, PartialAnswer, merge_pages};
use oprc_types::catalog::{CatalogView, Class, Grid};
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::json;
use oprc_types::limits::OBJECT_ID_BYTES_MAX;
use oprc_types::wire::{ListObjects, ObjectEntry, QueryMatch};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::object_json::FieldValue;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::Page;

/// The usual size of an [`ObjectSummary`] in JSON, without its id and its fields.
const ITEM_SYNTAX_BYTES: usize = 40;
/// The quotes, the colon and the comma of a field.
const FIELD_SYNTAX_BYTES: usize = 4;

/// An object in a listing.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ObjectSummary {
    pub id: String,
    /// The number of commits.
    pub version: u64,
    /// The requested fields that the object has; absent if the request names no fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<HashMap<String, FieldValue>>, nullable = false)]
    pub fields: Option<Box<RawValue>>,
    /// Requested fields that were too large for a listing. Absent since cluster version 33.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
}

impl From<ObjectEntry> for ObjectSummary {
    fn from(entry: ObjectEntry) -> Self {
        Self {
            id: entry.id,
            version: entry.tag.version,
            fields: None,
            omitted: Vec::new(),
        }
    }
}

/// Writes a [`crate::http::Listing`] of the objects that a query has found, each as an
/// [`ObjectSummary`]. Serde would need a buffer for the fields of each object, and would parse each
/// buffer again.
pub(crate) fn matches_json(items: &[QueryMatch], has_fields: bool, next: Option<&str>) -> Vec<u8> {
    let item_bytes = |found: &QueryMatch| {
        let fields = found.fields.iter();
        let fields = fields.map(|it| it.key.len() + it.value.len() + FIELD_SYNTAX_BYTES);
        ITEM_SYNTAX_BYTES + found.object.id.len() + fields.sum::<usize>()
    };
    let bytes = items.iter().map(item_bytes).sum::<usize>() + next.map_or(0, str::len);
    let mut out = Vec::with_capacity(bytes + ITEM_SYNTAX_BYTES);

    out.extend_from_slice(br#"{"items":["#);
    for (number, found) in items.iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        write_member(&mut out, r#"{"id":"#, &found.object.id);
        write_member(&mut out, r#","version":"#, &found.object.tag.version);
        if has_fields {
            out.extend_from_slice(br#","fields":"#);
            let pairs = found.fields.iter().map(|it| (&*it.key, &*it.value));
            json::write_fields(&mut out, pairs);
        }
        if !found.omitted.is_empty() {
            write_member(&mut out, r#","omitted":"#, &found.omitted);
        }
        out.push(b'}');
    }
    write_member(&mut out, r#"],"next":"#, &next);
    out.push(b'}');
    out
}

/// Writes the JSON text `before`, and then a string, a number or a list of strings.
fn write_member(out: &mut Vec<u8>, before: &str, value: &impl Serialize) {
    out.extend_from_slice(before.as_bytes());
    let written = serde_json::to_writer(out, value);
    debug_assert!(written.is_ok(), "these values always have a JSON form");
}

/// Reads a page of a class's objects from the cluster.
pub(crate) async fn fetch_page(
    context: &Context,
    class: &ClassName,
    page: &Page,
) -> Result<ItemPage<ObjectEntry>> {
    ObjectId::check_prefix(&page.prefix)?;
    page.check_after(OBJECT_ID_BYTES_MAX)?;
    let (view, deployed) = context.find_class(class).await?;
    let fetch = |partition_ids: Vec<PartitionId>, after, limit| {
        let query = ListObjects {
            session: None,
            class: class.to_string(),
            partition: partition_ids[0],
            prefix: page.prefix.clone(),
            after,
            limit,
            consistency: context.state.consistency(page.consistency) as i32,
            revision: 0,
            class_id: ClassId::NONE,
        };
        async move {
            let answer = list_partition(context, class, query).await?;
            Ok(vec![PartialAnswer {
                partitions: partition_ids,
                answer,
            }])
        }
    };
    let partitions = &grid_of(&view, &deployed)?.partitions;
    let sets = partitions.iter().map(|info| vec![info.id]).collect();
    drop(view);
    drop(deployed);
    merge_pages(sets, &page.after, page.limit, fetch).await
}

/// The grid that stores the objects of a class.
pub(crate) fn grid_of<'v>(view: &'v CatalogView, class: &Class) -> Result<&'v Grid> {
    view.grid(&class.grid).ok_or_else(|| {
        ApiError::new(
            Code::Internal,
            format!("the catalog has no grid {:?} for the class", class.grid),
        )
    })
}

async fn list_partition(
    context: &Context,
    class: &ClassName,
    query: ListObjects,
) -> Result<ItemPage<ObjectEntry>> {
    let target = Target::partition_read(class, query.partition, query.consistency());
    let operation = |revision| ListObjects {
        revision,
        ..query.clone()
    };
    let page = context.call(target, Idempotency::Safe, operation).await?;
    Ok(ItemPage {
        items: page.items,
        more: page.more,
        stale_ms: page.stale_ms,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::Field;

    use super::*;
    use crate::http::Listing;

    #[test]
    fn page_of_a_query_is_a_listing_of_summaries() {
        let mut first = QueryMatch {
            omitted: vec!["large".into()],
            ..QueryMatch::default()
        };
        first.object.id = "a\"b".into();
        first.object.tag.version = 3;
        let values = [("n", "1.10"), ("text", "plain")];
        first.fields.extend(values.map(|(key, value)| Field {
            key: key.into(),
            value: value.into(),
        }));
        let items = [first, QueryMatch::default()];

        let with_fields = concat!(
            r#"{"items":[{"id":"a\"b","version":3,"fields":{"n":1.10,"text":{"$text":"plain"}},"#,
            r#""omitted":["large"]},{"id":"","version":0,"fields":{}}],"next":"c"}"#
        );
        let without_fields = r#"{"items":[{"id":"","version":0}],"next":null}"#;
        for (written, expected) in [
            (matches_json(&items, true, Some("c")), with_fields),
            (matches_json(&items[1..], false, None), without_fields),
            (matches_json(&[], true, None), r#"{"items":[],"next":null}"#),
        ] {
            assert_eq!(str::from_utf8(&written).unwrap(), expected);
            let listing: Listing<ObjectSummary> = serde_json::from_slice(&written).unwrap();
            assert_eq!(serde_json::to_string(&listing).unwrap(), expected);
        }
    }
}

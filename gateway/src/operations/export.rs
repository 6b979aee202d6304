//! Pages of an export: whole objects in id order. The hosts write the lines, and the gateway merges
//! the pages of the groups without parsing them.

use std::collections::BTreeMap;

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{
    ItemPage, ListingItem as _, PartialAnswer, merge_pages, partition_sets, read_set,
};
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::json::write_string;
use oprc_types::limits::{OBJECT_ID_BYTES_MAX, PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::version::Feature;
use oprc_types::wire::{
    ExportObjects, ExportPage, ExportedObject, ListedObject, ListedObjects, QueryObjects,
};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::listing::{fetch_page, grid_of};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::Page;

/// A request for a page of an export.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExportRequest {
    /// The page begins after this id, such as `next` of the previous page.
    pub after_id: Option<String>,
    /// Only the objects with these ids, up to 1,000. An object that has another version than the
    /// one named here gets no line.
    pub versions: Option<BTreeMap<String, u64>>,
}

/// A page of an export.
#[derive(Deserialize, ToSchema)]
pub struct ExportListing<'a> {
    /// The objects in id order. Each item is either a line of an export, or an id as a string. Read
    /// an object with such an id by listing its fields with `exact`; it need not exist.
    #[serde(borrow)]
    #[schema(value_type = Vec<Value>)]
    pub items: Vec<&'a RawValue>,
    /// The number of timers and delayed messages that the methods of the objects with lines have
    /// set.
    pub timers: u64,
    /// `after_id` of the next page; null on the last page.
    #[schema(required)]
    pub next: Option<String>,
}

/// Reads a page of an export, and returns the JSON of its [`ExportListing`].
///
/// # Errors
/// `invalid` for an invalid id, or for too many ids. Those of [`Context::call`].
pub(crate) async fn export_page(
    context: &Context,
    class: &ClassName,
    request: ExportRequest,
) -> Result<Vec<u8>> {
    let wanted = Page {
        prefix: String::new(),
        after: request.after_id.unwrap_or_default(),
        limit: PAGE_ITEMS_MAX,
        consistency: None,
    };
    wanted.check_after(OBJECT_ID_BYTES_MAX)?;
    let versions = request.versions.as_ref();

    let (view, deployed) = context.find_class(class).await?;
    let listed = versions.map(|ids| locate(&view, &deployed, class, ids));
    let selection = QueryObjects {
        listed: listed.transpose()?.map(Box::new),
        ..QueryObjects::default()
    };
    let sets = partition_sets(grid_of(&view, &deployed)?, &selection);
    let has_lines = view.version().has(Feature::BulkTransfers);
    drop((view, deployed));

    let (items, more) = if has_lines {
        let plan = ExportObjects {
            class: class.to_string(),
            after: wanted.after,
            listed: selection.listed.map(|listed| *listed),
            consistency: context.state.consistency(None) as i32,
            ..ExportObjects::default()
        };
        let page = read_lines(context, class, &plan, sets).await?;
        (page.items, page.more)
    } else if let Some(versions) = versions {
        let ids = versions.keys().filter(|id| **id > wanted.after);
        (ids.cloned().map(ExportedObject::unread).collect(), false)
    } else {
        let page = fetch_page(context, class, &wanted).await?;
        let ids = page.items.into_iter().map(|entry| entry.id);
        (ids.map(ExportedObject::unread).collect(), page.more)
    };
    Ok(listing_json(&items, more, versions))
}

/// The objects of a request with their partitions, in id order.
fn locate(
    view: &CatalogView,
    class: &Class,
    name: &ClassName,
    versions: &BTreeMap<String, u64>,
) -> Result<ListedObjects> {
    if versions.len() > PAGE_ITEMS_MAX {
        let detail = format!("`versions` names more than {PAGE_ITEMS_MAX} objects");
        return Err(ApiError::invalid(detail));
    }
    let mut items = Vec::with_capacity(versions.len());
    for (rank, id) in (0..).zip(versions.keys()) {
        let owner = view.locate(class, name, &ObjectId::parse(id)?);
        items.extend(owner.map(|owner| ListedObject {
            id: id.clone(),
            partition: owner.id,
            rank,
        }));
    }
    Ok(ListedObjects { items })
}

/// Merges lines of about [`PAGE_BYTES_MAX`] from the `sets` of partitions.
async fn read_lines(
    context: &Context,
    class: &ClassName,
    plan: &ExportObjects,
    sets: Vec<Vec<PartitionId>>,
) -> Result<ItemPage<ExportedObject>> {
    let partition_count: usize = sets.iter().map(Vec::len).sum();
    let fetch = |set: Vec<PartitionId>, after: String, _| {
        // An eighth more than its average share, so that a set rarely needs a second request.
        let bytes = (PAGE_BYTES_MAX + PAGE_BYTES_MAX / 8) * set.len() / partition_count;
        let send = move |first, partitions| {
            let request = ExportObjects {
                partitions,
                after: after.clone(),
                bytes: bytes as u32,
                ..plan.clone()
            };
            read_group(context, class, first, request)
        };
        async move {
            let parts = read_set(set, send).await?;
            Ok::<_, ApiError>(parts.into_iter().map(item_page).collect())
        }
    };
    // Each item has at least one byte, so only the size ends the page.
    merge_pages(sets, &plan.after, PAGE_BYTES_MAX, fetch).await
}

async fn read_group(
    context: &Context,
    class: &ClassName,
    partition: PartitionId,
    request: ExportObjects,
) -> Result<ExportPage> {
    let target = Target::partition_read(class, partition, request.consistency());
    let operation = |revision| ExportObjects {
        revision,
        ..request.clone()
    };
    context.call(target, Idempotency::Safe, operation).await
}

fn item_page(part: PartialAnswer<ExportPage>) -> PartialAnswer<ItemPage<ExportedObject>> {
    PartialAnswer {
        partitions: part.partitions,
        answer: ItemPage {
            items: part.answer.items,
            more: part.answer.more,
            stale_ms: None,
        },
    }
}

/// Writes an [`ExportListing`].
fn listing_json(
    items: &[ExportedObject],
    more: bool,
    versions: Option<&BTreeMap<String, u64>>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(items.iter().map(|item| item.value_bytes() + 3).sum());
    let mut timers = 0;
    out.extend_from_slice(b"{\"items\":[");
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        let is_wanted = versions.is_none_or(|all| all.get(&item.id) == Some(&item.version));
        match &item.line {
            Some(line) if is_wanted => {
                out.extend_from_slice(line);
                timers += item.timers;
            }
            _ => write_string(&mut out, &item.id),
        }
    }
    out.extend_from_slice(format!("],\"timers\":{timers},\"next\":").as_bytes());
    match items.last() {
        Some(last) if more => write_string(&mut out, &last.id),
        _ => out.extend_from_slice(b"null"),
    }
    out.push(b'}');
    out
}

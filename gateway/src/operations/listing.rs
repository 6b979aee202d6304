//! Lists the objects of a class, ordered by id. It queries all partitions of the class's grid and
//! merges their lists.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_mesh::listings::{ItemPage, PartialAnswer, merge_pages};
use oprc_types::catalog::{CatalogView, Class, Grid};
use oprc_types::error::Code;
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::limits::OBJECT_ID_BYTES_MAX;
use oprc_types::wire::{ListObjects, ObjectEntry, QueryMatch};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::object_json::{FieldValue, field_map};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::Page;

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

impl ObjectSummary {
    /// An object that a query has found, with its fields if the query names some.
    pub(crate) fn of_match(found: QueryMatch, has_fields: bool) -> Result<Self> {
        let fields = has_fields.then(|| field_map(&found.fields)).transpose()?;
        Ok(Self {
            fields,
            omitted: found.omitted,
            ..found.object.into()
        })
    }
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

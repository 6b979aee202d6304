//! The indexes of a class with their states, for its description.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_mesh::listings::{PARALLEL_QUERIES_MAX, partition_sets, read_partitions};
use oprc_types::catalog::{CatalogView, Class, Grid, Index};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::wire::QueryObjects;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;

use crate::context::Context;
use crate::error::Result;
use crate::operations::listing::grid_of;
use crate::operations::query::query_group;

/// How long a description waits for partitions without a leader.
const TIMEOUT: Duration = Duration::from_secs(2);

/// An index of a class.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Index)]
pub struct IndexDocument {
    pub name: String,
    /// The fields that it orders objects by, as in the manifest.
    pub fields: Vec<String>,
    /// Those of the fields that it compares as times; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub times: Vec<String>,
    /// Those of the fields whose words it has, for searches; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub words: Vec<String>,
    /// Whether no two objects may have the same values in its fields.
    #[serde(default)]
    pub unique: bool,
    pub state: IndexState,
}

/// An index that the current version does not use. A deployment builds it or has left it behind,
/// or the previous version has used it.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = StandbyIndex)]
pub struct StandbyIndexDocument {
    pub index: IndexDocument,
    /// Whether it already refuses the writes of duplicates.
    pub enforced: bool,
    /// When it is dropped unless a deployment renews it, in milliseconds since the Unix epoch.
    pub until_ms: u64,
}

/// Whether queries can use an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum IndexState {
    /// All partitions have built it.
    Ready,
    /// Some partitions still build it, so queries fail.
    Building,
    /// Some partitions do not respond, or the caller can neither read nor deploy the class.
    #[serde(other)]
    Unknown,
}

/// The indexes of a class, and its standby indexes. Queries each of them in all partitions, unless
/// the caller can only call the class.
pub(super) async fn describe_indexes(
    context: &Context,
    view: &CatalogView,
    class: &Class,
) -> Result<(Vec<IndexDocument>, Vec<StandbyIndexDocument>)> {
    let name = ClassName::parse(&class.name)?;
    let grid = grid_of(view, class)?;
    let context = context.until(context.deadline.at.min(Instant::now() + TIMEOUT));
    let mut in_use = Vec::new();
    for index in &class.settings.indexes {
        let stored = class.stored_index(index.clone());
        in_use.push(describe_index(&context, &name, grid, stored).await);
    }

    let mut standby = Vec::new();
    for it in &class.standby_indexes {
        // The index of state versions has no fields, and no manifest declares it.
        if it.until_ms > now_ms() && !it.index.fields.is_empty() {
            standby.push(StandbyIndexDocument {
                index: describe_index(&context, &name, grid, it.index.clone()).await,
                enforced: it.is_enforced,
                until_ms: it.until_ms,
            });
        }
    }
    Ok((in_use, standby))
}

async fn describe_index(
    context: &Context,
    name: &ClassName,
    grid: &Grid,
    index: Index,
) -> IndexDocument {
    let state = if context.caller.can_inspect(name) {
        read_state(context, name, grid, &index).await
    } else {
        IndexState::Unknown
    };
    IndexDocument {
        name: index.name,
        fields: index.fields,
        times: index.times,
        words: index.words,
        unique: index.is_unique,
        state,
    }
}

async fn read_state(context: &Context, name: &ClassName, grid: &Grid, index: &Index) -> IndexState {
    let plan = QueryObjects {
        consistency: context.state.consistency(None) as i32,
        ..QueryObjects::of_index_state(name.to_string(), index.clone())
    };
    let send = |partition, query| query_group(context, name, partition, query);
    let mut queries = Vec::new();
    for partitions in partition_sets(grid, &plan) {
        let plan = plan.clone();
        queries.push(read_partitions(QueryObjects { partitions, ..plan }, send));
    }
    let mut answers = stream::iter(queries).buffer_unordered(PARALLEL_QUERIES_MAX);
    let mut state = IndexState::Ready;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(parts) if parts.iter().all(|part| part.answer.is_built) => {}
            Ok(_) => return IndexState::Building,
            Err(error) if error.problem().kind() == Code::DiskFull => return IndexState::Building,
            Err(_) => state = IndexState::Unknown,
        }
    }
    state
}

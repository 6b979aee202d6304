//! The indexes of a class with their states, for its description.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use oprc_mesh::listings::{PARALLEL_QUERIES_MAX, partition_sets, read_partitions};
use oprc_types::catalog::{CatalogView, Class, Grid, Index};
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
    pub state: IndexState,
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

/// The indexes of a class. Queries each of them in all partitions, unless the caller can only call
/// the class.
pub(super) async fn describe_indexes(
    context: &Context,
    view: &CatalogView,
    class: &Class,
) -> Result<Vec<IndexDocument>> {
    let name = ClassName::parse(&class.name)?;
    let grid = grid_of(view, class)?;
    let context = context.until(context.deadline.at.min(Instant::now() + TIMEOUT));
    let mut documents = Vec::new();
    for index in &class.settings.indexes {
        let state = if context.caller.can_inspect(&name) {
            read_state(&context, &name, grid, &class.stored_index(index.clone())).await
        } else {
            IndexState::Unknown
        };
        documents.push(IndexDocument {
            name: index.name.clone(),
            fields: index.fields.clone(),
            times: index.times.clone(),
            words: index.words.clone(),
            state,
        });
    }
    Ok(documents)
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

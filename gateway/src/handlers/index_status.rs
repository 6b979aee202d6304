//! The indexes of a class with their states, for its description.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream;
use oprc_mesh::listings::{PARALLEL_QUERIES_MAX, partition_sets, read_partitions};
use oprc_types::catalog::{Grid, Index};
use oprc_types::id::ClassName;
use oprc_types::wire::QueryObjects;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::Instant;

use crate::handlers::object_listing::grid_of;
use crate::handlers::object_query::query_log;
use crate::http::api_error::ApiError;
use crate::http::request_context::RequestContext;
use crate::shared_state::GatewayState;

/// How long a description waits for partitions without a leader.
const TIMEOUT: Duration = Duration::from_secs(2);

/// An index of a class.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Index")]
pub(crate) struct IndexDocument {
    name: String,
    /// The fields that it orders objects by, as in the manifest.
    fields: Vec<String>,
    /// Those of the fields that it compares as times; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    times: Vec<String>,
    state: IndexState,
}

/// Whether queries can use an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum IndexState {
    /// All partitions have built it.
    Ready,
    /// Some partitions still build it, so queries fail.
    Building,
    /// Some partitions do not respond, or the caller can neither read nor deploy the class.
    Unknown,
}

/// The indexes of a class. Queries each of them in all partitions, unless the caller can only call the class.
pub(crate) async fn describe_indexes(
    context: &RequestContext<'_>,
    name: &ClassName,
) -> Result<Vec<IndexDocument>, ApiError> {
    let (view, class) = context.state.find_class(name, context.deadline.at).await?;
    let grid = &grid_of(&view, &class)?.clone();
    let indexes = class.settings.indexes.clone();
    drop(view);
    drop(class);
    let deadline = context.deadline.at.min(Instant::now() + TIMEOUT);
    let caller = context.caller.name();
    let can_inspect = context.caller.can_inspect(name);
    let mut documents = Vec::with_capacity(indexes.len());
    for index in &indexes {
        let state = if can_inspect {
            read_state(context.state, caller, deadline, name, grid, index).await
        } else {
            IndexState::Unknown
        };
        documents.push(IndexDocument {
            name: index.name.clone(),
            fields: index.fields.clone(),
            times: index.times.clone(),
            state,
        });
    }
    Ok(documents)
}

async fn read_state(
    state: &GatewayState,
    caller: &str,
    deadline: Instant,
    name: &ClassName,
    grid: &Grid,
    index: &Index,
) -> IndexState {
    let plan = QueryObjects {
        class: name.as_str().to_owned(),
        index: index.clone(),
        limit: 1,
        consistency: state.consistency(None) as i32,
        ..QueryObjects::default()
    };
    let send = |group, query| query_log(state, caller, deadline, name, group, query);
    let queries: Vec<_> = partition_sets(grid, &plan)
        .into_iter()
        .map(|groups| {
            let query = QueryObjects {
                groups,
                ..plan.clone()
            };
            read_partitions(query, send)
        })
        .collect();
    let mut answers = stream::iter(queries).buffer_unordered(PARALLEL_QUERIES_MAX);
    let mut index_state = IndexState::Ready;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(parts) if parts.iter().all(|part| part.answer.is_built) => {}
            Ok(_) => return IndexState::Building,
            Err(_) => index_state = IndexState::Unknown,
        }
    }
    index_state
}

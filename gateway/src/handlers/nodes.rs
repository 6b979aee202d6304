//! `POST /cluster/nodes/{node}/{action}`: drains a host, returns it to service, or removes it from the
//! cluster.

use std::fmt;

use hyper::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{Node, NodeState};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op, SetHost};
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::change_catalog;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// An action on a host, named by the last segment of the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeAction {
    Drain,
    Undrain,
    Remove,
}

impl NodeAction {
    /// The action that a path segment names.
    pub(crate) fn parse(segment: &str) -> Option<Self> {
        match segment {
            "drain" => Some(Self::Drain),
            "undrain" => Some(Self::Undrain),
            "remove" => Some(Self::Remove),
            _ => None,
        }
    }

    /// The state that the host gets in the catalog, and its name in the response.
    const fn state(self) -> (NodeState, &'static str) {
        match self {
            Self::Drain => (NodeState::Draining, "draining"),
            Self::Undrain => (NodeState::Live, "live"),
            Self::Remove => (NodeState::Removed, "removed"),
        }
    }
}

impl fmt::Display for NodeAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Drain => "drain",
            Self::Undrain => "undrain",
            Self::Remove => "remove",
        })
    }
}

/// The new state of a host.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "NodeState")]
pub(crate) struct NodeStateDocument {
    id: String,
    /// The state in the catalog. `GET /api/v1/cluster` shows the progress, such as moved partitions.
    #[schemars(extend("enum" = ["draining", "live", "removed"]))]
    state: &'static str,
    /// False if the host had this state before the request.
    changed: bool,
}

/// `POST /cluster/nodes/{node}/{action}`. Responds once the catalog has the new state; the partitions move
/// later.
pub(crate) async fn change(
    context: &RequestContext<'_>,
    node: NodeId,
    action: NodeAction,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let (wanted, name) = action.state();
    // The reply of the catalog cannot tell this: an earlier attempt of this request may have made the change.
    let before = context.state.catalog().node(node).map(Node::state);
    let op = Op::SetHost(SetHost {
        node: node.0,
        state: wanted as i32,
    });
    let answer = change_catalog(context, op, context.deadline.at, Idempotency::Natural).await?;
    let Answer::HostSet(set) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(set.revision, None, context.deadline.at)
        .await
    {
        tracing::warn!(%node, "this gateway has not received the new state of the host yet");
    }
    Ok(json(
        StatusCode::OK,
        &NodeStateDocument {
            id: node.to_string(),
            state: name,
            changed: before != Some(wanted),
        },
    )?)
}

//! `/classes/{class}/deployments/{deployment}`: the state of a deployment with
//! `Prefer: respond-async`.
//!
//! The id names the host that runs the deployment, so that every gateway can ask it.

use std::fmt;

use axum::response::{IntoResponse, Response};
use oprc_mesh::cluster_client::Target;
use oprc_types::access::Action;
use oprc_types::catalog::NodeState;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{DeploymentState, DeploymentStatus, ReadDeployment};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::result::ProjectResult;
use crate::admin::requests::send;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, ProblemDocument, Result, problem_document};
use crate::http::{Json, Path, Segment};

/// Identifies a deployment: its host and its number there, each as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeploymentId {
    pub(super) host: NodeId,
    pub(super) number: u64,
}

impl Segment for DeploymentId {
    fn from_text(text: &str) -> Result<Self> {
        let id = u128::from_str_radix(text, 16).ok().map(|bits| Self {
            host: NodeId((bits >> 64) as u64),
            number: bits as u64,
        });
        id.filter(|id| id.to_string() == text).ok_or_else(|| {
            ApiError::invalid("this is not the id of a deployment")
                .hint("use member `id` or header `Location` of the response to the deployment with Prefer: respond-async")
        })
    }
}

impl fmt::Display for DeploymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:016x}", self.host, self.number)
    }
}

/// A deployment that runs without a request.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Deployment)]
pub struct DeploymentDocument {
    /// The id for `GET /api/v1/classes/{class}/deployments/{deployment}`, with any of its classes.
    pub id: String,
    /// `done`, `failed` and `lost` are final. A lost deployment may have taken effect: its host has
    /// restarted or was removed.
    #[schema(
        pattern = "^(waiting|compiling|distributing|indexing|trying-upgrade|trying-workflows|done|failed|lost)$"
    )]
    pub state: String,
    /// The time from the end of the upload until now, or until the end of the deployment. Absent if
    /// it is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elapsed_ms: Option<u64>,
    /// In the state `trying-upgrade`, the number of objects on which the upgrade hook has run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<u64>,
    /// In that state, the part of the partitions that are done, 0 to 100.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// What was deployed, in the state `done`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<ProjectResult>,
    /// The error in the states `failed` and `lost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ProblemDocument>)]
    pub problem: Option<Box<RawValue>>,
}

/// Read the state of a deployment with `Prefer: respond-async`
#[utoipa::path(get, path = "/api/v1/classes/{class}/deployments/{deployment}", operation_id = "readDeployment",
    responses((status = 200, description = "The state.", body = DeploymentDocument)))]
pub(crate) async fn read(
    context: Context,
    Path((class, id)): Path<(ClassName, DeploymentId)>,
) -> Result<Response> {
    // a gateway that has not found the cluster yet must not report the host as lost
    let catalog = context.load_catalog().await?;
    // any other host may still run the deployment, also if it is unreachable
    let host = catalog.node(id.host);
    let is_removed = host.is_none_or(|host| host.state() == NodeState::Removed);
    let op = ReadDeployment {
        class: class.to_string(),
        number: id.number,
    };
    let status = match send(&context, Target::Node(id.host), op).await {
        Ok(status) => status,
        Err(error) if error.problem().kind() != Code::Unavailable => return Err(error),
        Err(_) if is_removed => Box::new(DeploymentStatus {
            state: DeploymentState::Lost.into(),
            ..DeploymentStatus::default()
        }),
        Err(error) => {
            let hint = "the deployment may still run on its host: ask again, or deploy again";
            return Err(error.execution(Execution::Unknown).hint(hint));
        }
    };
    for other in &status.classes {
        context.check(Permission::InClass(
            Action::Deploy,
            &ClassName::parse(other)?,
        ))?;
    }
    Ok(respond(&context, &class, id, status).await)
}

/// Responds with the state. Reports `done` once this gateway knows the version, so that the
/// client's next call runs it.
pub(super) async fn respond(
    context: &Context,
    class: &ClassName,
    id: DeploymentId,
    mut status: Box<DeploymentStatus>,
) -> Response {
    if let Some(deployed) = &status.deployed {
        let cluster = &context.state.cluster;
        let deadline = context.deadline.at;
        let is_known = cluster.wait_for_revision(deployed.revision(), Some(id.host), deadline);
        if !is_known.await {
            status.deployed = None;
            status.set_state(DeploymentState::Distributing);
        }
    }
    let is_lost = status.state() == DeploymentState::Lost;
    let problem = status
        .problem
        .take()
        .or_else(|| is_lost.then(|| lost(id.host)));
    let deployed = status.deployed.as_ref();
    let subject = if is_lost {
        class.to_string()
    } else {
        status.classes.join(", ")
    };
    let document = DeploymentDocument {
        id: id.to_string(),
        state: status.state().as_str().to_owned(),
        elapsed_ms: (!is_lost).then_some(status.elapsed_ms),
        objects: status.trial.map(|trial| trial.objects),
        percent: status.trial.map(|trial| trial.percent),
        result: deployed.map(|it| ProjectResult::new(it, &context.caller)),
        problem: problem.and_then(|problem| problem_document(&problem.on("deploy", subject))),
    };
    Json(document).into_response()
}

fn lost(host: NodeId) -> Problem {
    let detail = format!("host {host}, which ran the deployment, has restarted or was removed");
    Problem::new(Code::Unavailable, detail)
        .with_execution(Execution::Unknown)
        .hint("deploy again: a deployment that has taken effect is not repeated")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_formatted_ids_parse() {
        let host = NodeId(0xab);
        let id = DeploymentId { host, number: 7 };
        let text = id.to_string();
        assert_eq!(DeploymentId::from_text(&text).ok(), Some(id));
        for invalid in ["", &text[1..], &format!("{text}0"), &text.to_uppercase()] {
            assert!(DeploymentId::from_text(invalid).is_err(), "{invalid}");
        }
    }
}

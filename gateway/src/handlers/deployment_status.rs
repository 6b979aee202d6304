//! `GET /classes/{class}/deployments/{id}`: the state of a deployment with `Prefer: respond-async`. The id names the host that
//! runs the deployment, so that every gateway can ask it.

use std::fmt;

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::catalog::NodeState;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{Answer, DeploymentState, DeploymentStatus, Op, ReadDeployment};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::handlers::async_invocations::into_accepted;
use crate::handlers::deploy_result::DeployResult;
use crate::http::api_error::{ApiError, ProblemDocument, problem_document};
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// Identifies a deployment: its host and its number there, each as 16 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DeploymentId {
    host: NodeId,
    number: u64,
}

impl DeploymentId {
    /// Parses a path segment.
    ///
    /// # Errors
    /// `invalid` for a text that no gateway can have returned.
    pub(crate) fn parse(segment: &str) -> Result<Self, ApiError> {
        let id = u128::from_str_radix(segment, 16).ok().map(|bits| Self {
            host: NodeId((bits >> 64) as u64),
            number: bits as u64,
        });
        id.filter(|id| id.to_string() == segment).ok_or_else(|| {
            ApiError::invalid("this is not the id of a deployment").hint(
                "use member `id` or header `Location` of the response to the deployment with Prefer: respond-async",
            )
        })
    }
}

impl fmt::Display for DeploymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:016x}", self.host, self.number)
    }
}

/// A deployment that runs without a request.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Deployment")]
pub(crate) struct DeploymentDocument<'a> {
    /// The id for `GET /api/v1/classes/{class}/deployments/{deployment}`.
    id: String,
    /// `done`, `failed` and `lost` are final. A lost deployment may have taken effect: its host has restarted or was removed.
    #[schemars(extend("enum" = ["waiting", "compiling", "distributing", "done", "failed", "lost"]))]
    state: &'static str,
    /// The time from the end of the upload until now, or until the end of the deployment. Absent if it is lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    elapsed_ms: Option<u64>,
    /// What was deployed, in the state `done`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "DeployResult<'static>")]
    result: Option<DeployResult<'a>>,
    /// In the state `done`, whether the class had this component and manifest already.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    unchanged: Option<bool>,
    /// The error in the states `failed` and `lost`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ProblemDocument<'static>")]
    problem: Option<Box<RawValue>>,
}

/// Responds to a deployment with 202 and the URL of its state.
pub(crate) async fn respond_accepted(
    context: &RequestContext<'_>,
    class: &ClassName,
    host: NodeId,
    status: Box<DeploymentStatus>,
) -> Result<ApiResponse, ApiError> {
    let number = status.number;
    let id = DeploymentId { host, number };
    let response = respond(context, class, id, status).await?;
    into_accepted(
        response,
        format!("/api/v1/classes/{class}/deployments/{id}"),
    )
}

/// `GET /classes/{class}/deployments/{id}`.
pub(crate) async fn read(
    context: &RequestContext<'_>,
    class: &ClassName,
    id: DeploymentId,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let deadline = context.deadline.at;
    // a gateway that has not found the cluster yet must not report the host as lost
    let catalog = context.state.load_catalog(deadline).await?;
    // any other host may still run the deployment, also if it is unreachable
    let is_removed = catalog
        .node(id.host)
        .is_none_or(|host| host.state() == NodeState::Removed);
    drop(catalog);
    let read = |_| {
        Op::ReadDeployment(ReadDeployment {
            class: class.as_str().to_owned(),
            number: id.number,
        })
    };
    let answer =
        context
            .state
            .call_admitted(Target::Node(id.host), deadline, Idempotency::Natural, read);
    let status = match answer.await {
        Ok(Answer::Deployment(status)) => status,
        Ok(_) => return Err(ApiError::unexpected_answer()),
        Err(error) if error.problem().kind() != Code::Unavailable => return Err(error),
        Err(_) if is_removed => Box::new(DeploymentStatus {
            state: DeploymentState::Lost.into(),
            ..DeploymentStatus::default()
        }),
        Err(error) => {
            return Err(error
                .execution(Execution::Unknown)
                .hint("the deployment may still run on its host: ask again, or deploy again"));
        }
    };
    respond(context, class, id, status).await
}

/// Responds with the state. Reports `done` once this gateway knows the version, so that the client's next call runs it.
async fn respond(
    context: &RequestContext<'_>,
    class: &ClassName,
    id: DeploymentId,
    mut status: Box<DeploymentStatus>,
) -> Result<ApiResponse, ApiError> {
    if let Some(deployed) = &status.deployed {
        let is_known =
            context
                .state
                .wait_for_revision(deployed.revision, Some(id.host), context.deadline.at);
        if !is_known.await {
            status.deployed = None;
            status.set_state(DeploymentState::Distributing);
        }
    }
    let is_lost = status.state() == DeploymentState::Lost;
    let problem = status.problem.take().or_else(|| is_lost.then(|| lost(id)));
    let problem = problem.map(|problem| problem.on("deploy", class));
    let build = move || {
        let deployed = status.deployed.as_ref();
        let document = DeploymentDocument {
            id: id.to_string(),
            state: status.state().as_str(),
            elapsed_ms: (!is_lost).then_some(status.elapsed_ms),
            result: deployed.map(DeployResult::new),
            unchanged: deployed.map(|deployed| deployed.unchanged),
            problem: problem.as_ref().and_then(problem_document),
        };
        Ok(json(StatusCode::OK, &document)?)
    };
    context.describe(build).await
}

fn lost(id: DeploymentId) -> Problem {
    let detail = format!(
        "host {}, which ran the deployment, has restarted or was removed",
        id.host
    );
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
        assert_eq!(DeploymentId::parse(&text).ok(), Some(id));
        for invalid in ["", &text[1..], &format!("{text}0"), &text.to_uppercase()] {
            assert!(DeploymentId::parse(invalid).is_err(), "{invalid}");
        }
    }
}

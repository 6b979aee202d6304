//! The verification of replicas: `POST /cluster/verify` demands one of each group, and `GET /cluster` has the results.

use futures::future::join_all;
use hyper::StatusCode;
use oprc_types::error::Code;
use oprc_types::id::NodeId;
use oprc_types::wire::{
    Answer, BeginVerification, Op, TrustedReplica, Verification, VerificationResult,
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::record;
use crate::http::api_error::ApiError;
use crate::http::request::path_params::parse_node;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// The verifications that were demanded. Each host begins a few at a time.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BegunVerifications")]
pub(crate) struct BegunVerificationsDocument {
    /// One for each Raft group with a leader and several replicas.
    items: Vec<BegunVerification>,
}

/// A verification that was demanded. It has ended when `verification.index` of the group in `GET /api/v1/cluster` is at
/// least `index`.
#[derive(Serialize, JsonSchema)]
struct BegunVerification {
    /// The id of the Raft group; 0 is that of the catalog.
    group: u64,
    /// The least index of the log entry after which the replicas are compared.
    index: u64,
}

/// The last verification of a group's replicas.
#[derive(Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "Verification")]
pub(crate) struct VerificationDocument {
    /// The index of the log entry after which the replicas were compared.
    index: u64,
    /// When it ended, in milliseconds since the Unix epoch.
    at_ms: u64,
    /// - `equal`: all replicas have the same state
    /// - `differs`: some differ from the majority or from the trusted host, and are rebuilt
    /// - `undecided`: replicas differ, and no majority has the same state
    /// - `incomplete`: the state of a replica is not known, and the others have the same
    #[schemars(extend("enum" = ["equal", "differs", "undecided", "incomplete"]))]
    result: &'static str,
    /// The hosts whose replicas differed from the right state. If the result is `undecided`, all whose state is known.
    differing: Vec<String>,
    /// The hosts that did not report the state of their replicas.
    silent: Vec<String>,
}

impl From<&Verification> for VerificationDocument {
    fn from(verification: &Verification) -> Self {
        let names = |nodes: Vec<NodeId>| nodes.iter().map(NodeId::to_string).collect();
        Self {
            index: verification.index,
            at_ms: verification.at_ms,
            result: match verification.result() {
                VerificationResult::Equal => "equal",
                VerificationResult::Differs => "differs",
                VerificationResult::Undecided => "undecided",
                VerificationResult::Incomplete => "incomplete",
            },
            differing: names(verification.differing()),
            silent: names(verification.silent()),
        }
    }
}

/// `POST /cluster/verify`. Each host verifies the groups that it leads. With a trusted replica, only its group is
/// verified.
pub(crate) async fn begin(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["group", "trusted"])?;
    let trusted = match (query.number("group")?, query.one("trusted")?) {
        (None, None) => None,
        (Some(group), Some(host)) => Some(TrustedReplica {
            group,
            node: parse_node(host)?.0,
        }),
        _ => {
            return Err(ApiError::invalid(
                "the query needs both `group` and `trusted`, or none of them",
            ));
        }
    };
    let mesh = &context.state.mesh;
    let hosts = context.state.live_hosts();
    if let Some(absent) = trusted
        .map(|trusted| NodeId(trusted.node))
        .filter(|host| !hosts.contains(host))
    {
        let detail = format!("no host {absent} is alive, so its replica cannot be trusted");
        return Err(ApiError::new(Code::Conflict, detail).hint("`oprc status` shows the hosts"));
    }
    let operation = Op::VerifyReplicas(BeginVerification { trusted });
    record(context, &operation).await?;
    let requests = hosts
        .iter()
        .map(|&node| mesh.call(node, operation.clone(), context.deadline.at));
    let mut items = Vec::new();
    let mut failure = None;
    for answer in join_all(requests).await {
        match answer {
            Ok(Answer::VerificationsBegun(begun)) => items.extend(begun.items),
            Ok(_) => return Err(ApiError::unexpected_answer()),
            Err(problem) => failure = Some(problem),
        }
    }
    // If a host fails, others soon lead its groups. So the failure of some hosts is no error.
    if let Some(problem) = failure.filter(|_| items.is_empty()) {
        return Err(problem.into());
    }
    items.sort_by_key(|item| item.group);
    let items = items.iter().map(|item| BegunVerification {
        group: item.group,
        index: item.index,
    });
    Ok(json(
        StatusCode::ACCEPTED,
        &BegunVerificationsDocument {
            items: items.collect(),
        },
    )?)
}

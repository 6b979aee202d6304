//! The verification of replicas: `POST /cluster/verify` demands one of each group, and
//! `GET /cluster` has the results.

use axum::http::StatusCode;
use oprc_types::error::Code;
use oprc_types::id::{GroupId, NodeId};
use oprc_types::wire::{BeginVerification, TrustedReplica, Verification, VerificationResult};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::{IntoParams, ToSchema};

use crate::admin::requests::ask_hosts;
use crate::audit::record;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Query, Segment};

/// The verifications that were demanded. Each host begins a few at a time.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = BegunVerifications)]
pub struct BegunVerificationsDocument {
    /// One for each Raft group with a leader and several replicas.
    pub items: Vec<BegunVerification>,
}

/// A verification that was demanded. It has ended when `verification.index` of the group in
/// `GET /api/v1/cluster` is at least `index`.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct BegunVerification {
    /// The id of the Raft group; 0 is that of the catalog.
    #[schema(value_type = u64)]
    pub group: GroupId,
    /// The least index of the log entry after which the replicas are compared.
    pub index: u64,
}

/// The last verification of a group's replicas.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Verification)]
pub struct VerificationDocument {
    /// The index of the log entry after which the replicas were compared.
    pub index: u64,
    /// When it ended, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// - `equal`: all replicas have the same state
    /// - `differs`: some differ from the majority or from the trusted host, and are rebuilt
    /// - `undecided`: replicas differ, and no majority has the same state
    /// - `incomplete`: the state of a replica is not known, and the others have the same
    #[schema(pattern = "^(equal|differs|undecided|incomplete)$")]
    pub result: String,
    /// The hosts whose replicas differed from the right state. If the result is `undecided`, all
    /// whose state is known.
    pub differing: Vec<String>,
    /// The hosts that did not report the state of their replicas.
    pub silent: Vec<String>,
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
            }
            .to_owned(),
            differing: names(verification.differing()),
            silent: names(verification.silent()),
        }
    }
}

/// The replica to trust. Both parameters are given, or none.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct VerifyParams {
    /// The host whose replica of `group` is right if no majority has the same state.
    #[param(pattern = "^[0-9A-Fa-f]{1,16}$")]
    trusted: Option<String>,
    /// The Raft group that `trusted` is about. Only this group is verified then.
    #[param(value_type = Option<u64>)]
    group: Option<GroupId>,
}

/// Verify that the replicas of each partition have the same state
///
/// Each host verifies the groups that it leads, a few at a time. The cluster's state has the
/// results.
#[utoipa::path(post, path = "/api/v1/cluster/verify", operation_id = "verifyReplicas", params(VerifyParams),
    responses((status = 202, description = "The verifications begin.", body = BegunVerificationsDocument)))]
pub(crate) async fn begin(
    context: Context,
    Query(params): Query<VerifyParams>,
) -> Result<(StatusCode, Json<BegunVerificationsDocument>)> {
    let hosts = context.state.require_live_hosts()?;
    let host = params.trusted.as_deref().map(NodeId::from_text);
    let trusted = match (params.group, host.transpose()?) {
        (None, None) => None,
        (Some(_), Some(host)) if !hosts.contains(&host) => {
            let detail = format!("no host {host} is alive, so its replica cannot be trusted");
            return Err(ApiError::new(Code::Conflict, detail).hint("`oprc status` shows the hosts"));
        }
        (Some(group), Some(NodeId(node))) => Some(TrustedReplica { group, node }),
        _ => {
            let detail = "the query needs both `group` and `trusted`, or none of them";
            return Err(ApiError::invalid(detail));
        }
    };
    let op = BeginVerification { trusted };
    record(&context, &op).await?;
    let mut begun = Vec::new();
    let mut failure = None;
    let timeout = context.deadline.at.duration_since(Instant::now());
    for (_, answer) in ask_hosts(&context, hosts, &op, timeout).await {
        match answer {
            Ok(answer) => begun.extend(answer.items),
            Err(problem) => failure = Some(problem),
        }
    }
    // If a host fails, others soon lead its groups. So the failure of some hosts is no error.
    if let Some(problem) = failure.filter(|_| begun.is_empty()) {
        return Err(problem.into());
    }
    begun.sort_by_key(|item| item.group);
    let items = begun.iter().map(|item| BegunVerification {
        group: item.group,
        index: item.index,
    });
    let items = items.collect();
    let document = BegunVerificationsDocument { items };
    Ok((StatusCode::ACCEPTED, Json(document)))
}

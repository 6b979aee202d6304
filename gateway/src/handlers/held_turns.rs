//! `/classes/{class}/held`: shows, retries and releases held turns. A turn that calls others holds its object
//! until it is finished.

use hyper::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{
    Answer, ChangeHeldTurn, HeldTurnAction, HeldTurnPage, HeldTurnStatus, ListHeldTurns, Op,
    WaitingCaller,
};
use prost::Message as _;
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::record;
use crate::handlers::page_json::Listing;
use crate::handlers::turn_effects::TurnEffectsDocument;
use crate::http::api_error::ApiError;
use crate::http::request::page_token::ListingKind;
use crate::http::request::query_params::{Page, Query};
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// A change of a held turn, named by the last segment of the path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldTurnChange {
    Retry,
    Release,
}

impl HeldTurnChange {
    /// The change that a path segment names.
    pub(crate) fn parse(segment: &str) -> Option<Self> {
        match segment {
            "retry" => Some(Self::Retry),
            "release" => Some(Self::Release),
            _ => None,
        }
    }
}

/// A turn that holds its object, because it called others.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "HeldTurn")]
pub(crate) struct HeldTurnDocument {
    object: String,
    method: String,
    /// The id of the call, or the client's `Idempotency-Key`.
    invocation: String,
    /// The authenticated client; null without authentication.
    caller: Option<String>,
    /// The turn or function that waits for this call.
    called_by: Option<WaitingCallerDocument>,
    /// Whether the turn runs for a message or an asynchronous call.
    is_message: bool,
    /// The version of the class whose code runs.
    class_version: u64,
    /// Milliseconds since the Unix epoch.
    held_since_ms: u64,
    /// `waiting`: runs again soon. `stuck`: waits for an operator.
    #[schemars(extend("enum" = ["running", "waiting", "stuck"]))]
    state: &'static str,
    /// Runs that did not finish the turn, since its host found it.
    failed_runs: u32,
    /// Why the last of them did not.
    problem: Option<HeldTurnProblemDocument>,
    /// Null in listings, and if the object waits for the decision of an atomic method.
    effects: Option<TurnEffectsDocument>,
}

/// A turn or function that waits for a call.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "WaitingCaller")]
struct WaitingCallerDocument {
    class: String,
    /// Null for a function.
    object: Option<String>,
}

/// Why a run did not finish its turn.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "HeldTurnProblem")]
struct HeldTurnProblemDocument {
    /// The error code, as in `Problem`.
    #[schemars(extend("enum" = crate::http::api_error::codes()))]
    code: &'static str,
    detail: String,
}

impl From<HeldTurnStatus> for HeldTurnDocument {
    fn from(turn: HeldTurnStatus) -> Self {
        let state = turn.state().as_str();
        let called_by =
            |WaitingCaller { class, object, .. }| WaitingCallerDocument { class, object };
        let problem = |problem: Problem| HeldTurnProblemDocument {
            code: problem.kind().as_str(),
            detail: problem.detail,
        };
        Self {
            object: turn.object,
            method: turn.method,
            invocation: turn.invocation,
            caller: Some(turn.caller).filter(|caller| !caller.is_empty()),
            called_by: turn.calling.map(called_by),
            is_message: turn.delivers_message,
            class_version: turn.class_version,
            held_since_ms: turn.begun_ms,
            state,
            failed_runs: turn.failed_runs,
            problem: turn.problem.map(problem),
            effects: turn.effects.map(TurnEffectsDocument::from),
        }
    }
}

/// A position in the listing: the Raft group of a partition, and an object there. As text `GROUP/OBJECT`, the group
/// in hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Position {
    group: u64,
    object: String,
}

impl Position {
    fn parse(text: &str) -> Option<Self> {
        let (group, object) = text.split_once('/')?;
        let group = u64::from_str_radix(group, 16).ok()?;
        Some(Self {
            group,
            object: ObjectId::parse(object).ok()?.as_str().to_owned(),
        })
    }

    fn text(&self) -> String {
        format!("{:x}/{}", self.group, self.object)
    }
}

/// `GET .../held`: ordered by partition, and by object in each.
pub(crate) async fn list(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<ApiResponse, ApiError> {
    let page = Page::parse(context.query(), ListingKind::HeldTurn)?;
    let mut after = match page.after.as_str() {
        "" => None,
        text => Some(
            Position::parse(text)
                .ok_or_else(|| ApiError::invalid("the cursor is not from this listing"))?,
        ),
    };
    let mut items: Vec<HeldTurnDocument> = Vec::new();
    let mut bytes = 0;
    let mut more = false;
    let first_group = after.as_ref().map_or(0, |after| after.group);
    for group in partition_groups(context, class)
        .await?
        .into_iter()
        .filter(|group| *group >= first_group)
    {
        if items.len() == page.limit || bytes >= PAGE_BYTES_MAX {
            more = true;
            break;
        }
        let after_here = after.as_ref().filter(|after| after.group == group);
        let request = ListHeldTurns {
            class: class.as_str().to_owned(),
            group,
            after: after_here.map_or_else(String::new, |after| after.object.clone()),
            limit: (page.limit - items.len()) as u32,
            object: None,
        };
        let answer = read(context, Target::Group(group), request).await?;
        let last = answer.items.last().map(|last| Position {
            group,
            object: last.object.clone(),
        });
        after = last.or(after);
        bytes += answer.encoded_len();
        items.extend(answer.items.into_iter().map(HeldTurnDocument::from));
        // The page is full, or the host has read its limit of large turns.
        if answer.more {
            more = true;
            break;
        }
    }
    let position = |_: &HeldTurnDocument| after.as_ref().map_or_else(String::new, Position::text);
    let page = Listing::page(ListingKind::HeldTurn, items, more, position);
    let encode = move || Ok(json(StatusCode::OK, &page)?);
    context.encode(bytes, encode).await
}

/// `GET .../held/{id}`.
pub(crate) async fn show(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let request = ListHeldTurns {
        class: class.as_str().to_owned(),
        object: Some(object.as_str().to_owned()),
        limit: 1,
        ..ListHeldTurns::default()
    };
    let found = read(context, Target::Object(class, object), request)
        .await?
        .items
        .pop();
    let held = found
        .ok_or_else(|| ApiError::new(Code::NotFound, format!("no turn holds {class}/{object}")))?;
    Ok(json(StatusCode::OK, &HeldTurnDocument::from(held))?)
}

async fn read(
    context: &RequestContext<'_>,
    target: Target<'_>,
    request: ListHeldTurns,
) -> Result<HeldTurnPage, ApiError> {
    let operation = |_| Op::ListHeldTurns(request.clone());
    let deadline = context.deadline.at;
    match context
        .state
        .call_admitted(target, deadline, Idempotency::Natural, operation)
        .await?
    {
        Answer::HeldTurns(page) => Ok(page),
        _ => Err(ApiError::unexpected_answer()),
    }
}

/// The Raft groups of the partitions that store the class's objects, in ascending order.
async fn partition_groups(
    context: &RequestContext<'_>,
    class: &ClassName,
) -> Result<Vec<u64>, ApiError> {
    let (view, deployed) = context.state.find_class(class, context.deadline.at).await?;
    let partitions = view
        .grid(&deployed.grid)
        .into_iter()
        .flat_map(|grid| &grid.partitions);
    let mut groups: Vec<u64> = partitions.map(|partition| partition.group).collect();
    groups.sort_unstable();
    Ok(groups)
}

/// `POST .../held/{id}/retry` and `.../release`. Returns the turn as it was before.
pub(crate) async fn change(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
    change: HeldTurnChange,
) -> Result<ApiResponse, ApiError> {
    let parameters: &[&str] = match change {
        HeldTurnChange::Retry => &["latest", "repeat_calls"],
        HeldTurnChange::Release => &[],
    };
    let query = Query::parse(context.query(), parameters)?;
    let action = match change {
        HeldTurnChange::Retry if query.flag("latest")? => HeldTurnAction::RetryLatest,
        HeldTurnChange::Retry => HeldTurnAction::Retry,
        HeldTurnChange::Release => HeldTurnAction::Release,
    };
    let request = ChangeHeldTurn {
        class: class.as_str().to_owned(),
        object: object.as_str().to_owned(),
        action: action as i32,
        repeats_calls: query.flag("repeat_calls")?,
    };
    let op = Op::ChangeHeldTurn(request);
    record(context, &op).await?;
    let operation = |_| op.clone();
    let target = Target::Object(class, object);
    // The rates of the class are for its callers, not for operators.
    let answer = context
        .state
        .call_admitted(target, context.deadline.at, Idempotency::Natural, operation)
        .await?;
    let Answer::HeldTurnChanged(held) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    Ok(json(StatusCode::OK, &HeldTurnDocument::from(*held))?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::HeldTurnState;

    use super::*;

    #[test]
    fn position_is_read_as_it_was_written() {
        let position = Position {
            group: 17,
            object: "a/b".into(),
        };
        assert_eq!(position.text(), "11/a/b");
        assert_eq!(Position::parse("11/a/b"), Some(position));
        for invalid in ["", "11", "x/a", "11/"] {
            assert_eq!(Position::parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn document_names_state_and_problem() {
        let held = HeldTurnStatus {
            object: "a".into(),
            state: HeldTurnState::Stuck as i32,
            problem: Some(Problem::new(Code::WallLimit, "too slow")),
            ..HeldTurnStatus::default()
        };
        let document = serde_json::to_value(HeldTurnDocument::from(held)).unwrap();
        assert_eq!(
            (&document["state"], &document["caller"]),
            (&"stuck".into(), &serde_json::Value::Null)
        );
        assert_eq!(document["problem"]["code"], "wall-limit");
    }
}

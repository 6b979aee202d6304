//! `/classes/{class}/held`: shows, retries and releases held turns. A turn that calls others holds its object until it is finished.

use oprc_mesh::cluster_client::Target;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    Answer, ChangeHeldTurn, HeldTurnAction, HeldTurnStatus, ListHeldTurns, Op, WaitingCaller,
};
use prost::Message as _;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::pager::Pager;
use super::turn_effects::TurnEffectsDocument;
use crate::admin::requests::send;
use crate::admin::text::non_empty;
use crate::audit::record;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query, other_listing};
use crate::rest::objects::listing::grid_of;
use crate::rest::objects::whole::ObjectPath;

type TurnResult = Result<Json<HeldTurnDocument>>;

/// A turn that holds its object, because it called others.
#[derive(Serialize, ToSchema)]
#[schema(as = HeldTurn)]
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
    #[schema(pattern = "^(running|waiting|stuck)$")]
    state: &'static str,
    /// Runs that did not finish the turn, since its host found it.
    failed_runs: u32,
    /// Why the last of them did not.
    problem: Option<HeldTurnProblemDocument>,
    /// Null in listings, and if the object waits for the decision of an atomic method.
    effects: Option<TurnEffectsDocument>,
}

/// A turn or function that waits for a call.
#[derive(Serialize, ToSchema)]
#[schema(as = WaitingCaller)]
struct WaitingCallerDocument {
    class: String,
    /// Null for a function.
    object: Option<String>,
}

/// Why a run did not finish its turn.
#[derive(Serialize, ToSchema)]
#[schema(as = HeldTurnProblem)]
struct HeldTurnProblemDocument {
    /// The error code, as in `Problem`.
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
            caller: non_empty(turn.caller),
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

/// List turns that hold objects of a class
///
/// A turn that calls others holds its object until it is finished, so that a failure in between cannot separate its own writes from what
/// it called. Usually that takes milliseconds. The turns are ordered by partition, and by object in each.
#[utoipa::path(get, path = "/api/v1/classes/{class}/held", operation_id = "listHeldTurns", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<HeldTurnDocument>)))]
pub(crate) async fn list(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<HeldTurnDocument>>> {
    let (view, deployed) = context.find_class(&class).await?;
    let partitions = grid_of(&view, &deployed)?.partitions.iter();
    let groups = partitions.map(|partition| partition.group).collect();
    let mut pager = Pager::new(ListingKind::HeldTurn, &page, groups)?;
    while let Some(read) = pager.next_read() {
        let op = Op::ListHeldTurns(ListHeldTurns {
            class: class.to_string(),
            group: read.group,
            after: String::from_utf8(read.after.into()).map_err(|_| other_listing())?,
            limit: read.limit,
            object: None,
        });
        let Answer::HeldTurns(found) = send(&context, Target::Group(read.group), op).await? else {
            return Err(ApiError::unexpected_answer());
        };
        let item = |turn: HeldTurnStatus| (turn.object.clone().into(), turn.into());
        let bytes = found.encoded_len();
        let items = found.items.into_iter().map(item).collect();
        pager.add(read.group, bytes, found.more, items);
    }
    Ok(Json(pager.finish()))
}

/// Show the turn that holds an object
#[utoipa::path(get, path = "/api/v1/classes/{class}/held/{id}", operation_id = "showHeldTurn",
    responses((status = 200, description = "The turn.", body = HeldTurnDocument)))]
pub(crate) async fn show(context: Context, Path((class, object)): ObjectPath) -> TurnResult {
    let op = Op::ListHeldTurns(ListHeldTurns {
        class: class.to_string(),
        object: Some(object.to_string()),
        limit: 1,
        ..ListHeldTurns::default()
    });
    let target = Target::Object(&class, &object);
    let Answer::HeldTurns(mut found) = send(&context, target, op).await? else {
        return Err(ApiError::unexpected_answer());
    };
    let not_held = || ApiError::new(Code::NotFound, format!("no turn holds {class}/{object}"));
    Ok(Json(found.items.pop().ok_or_else(not_held)?.into()))
}

/// How a held turn runs again.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RetryParams {
    /// Continue with the newest code of the class.
    latest: bool,
    /// Permit a run that makes calls again whose outcomes the called objects no longer store.
    repeat_calls: bool,
}

/// Run a held turn again now
///
/// A held turn runs again by itself, unless it is stuck. This starts the next run at once.
#[utoipa::path(post, path = "/api/v1/classes/{class}/held/{id}/retry", operation_id = "retryHeldTurn", params(RetryParams),
    responses((status = 200, description = "The turn as it was before.", body = HeldTurnDocument)))]
pub(crate) async fn retry(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(params): Query<RetryParams>,
) -> TurnResult {
    let action = if params.latest {
        HeldTurnAction::RetryLatest
    } else {
        HeldTurnAction::Retry
    };
    change(&context, &class, &object, action, params.repeat_calls).await
}

/// Give up a held turn
///
/// The call fails with `conflict`, also for later repetitions, and its own writes are dropped. What it called stands, and a dead letter
/// lists it.
#[utoipa::path(post, path = "/api/v1/classes/{class}/held/{id}/release", operation_id = "releaseHeldTurn",
    responses((status = 200, description = "The turn as it was before.", body = HeldTurnDocument)))]
pub(crate) async fn release(context: Context, Path((class, object)): ObjectPath) -> TurnResult {
    change(&context, &class, &object, HeldTurnAction::Release, false).await
}

async fn change(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    action: HeldTurnAction,
    repeats_calls: bool,
) -> TurnResult {
    let op = Op::ChangeHeldTurn(ChangeHeldTurn {
        class: class.to_string(),
        object: object.to_string(),
        action: action as i32,
        repeats_calls,
    });
    record(context, &op).await?;
    match send(context, Target::Object(class, object), op).await? {
        Answer::HeldTurnChanged(held) => Ok(Json(HeldTurnDocument::from(*held))),
        _ => Err(ApiError::unexpected_answer()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::HeldTurnState;

    use super::*;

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

//! `/classes/{class}/locks`: shows, retries and releases durable turns. A turn that calls others
//! locks its object until it is finished.

use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    ChangeObjectLock, ListObjectLocks, ObjectLockAction, ObjectLockStatus, WaitingCaller,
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

type TurnResult = Result<Json<ObjectLockDocument>>;

/// A turn that has locked its object, because it called others.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ObjectLock)]
pub struct ObjectLockDocument {
    pub object: String,
    pub method: String,
    /// The id of the call, or the client's `Idempotency-Key`.
    pub invocation: String,
    /// The authenticated client; null without authentication.
    pub caller: Option<String>,
    /// The turn or function that waits for this call.
    pub called_by: Option<WaitingCallerDocument>,
    /// Whether the turn runs for a message or an asynchronous call.
    pub is_message: bool,
    /// The version of the class whose code runs.
    pub class_version: u64,
    /// Milliseconds since the Unix epoch.
    pub held_since_ms: u64,
    /// `waiting`: runs again soon. `stuck`: waits for an operator.
    #[schema(pattern = "^(running|waiting|stuck)$")]
    pub state: String,
    /// Runs that did not finish the turn, since its host found it.
    pub failed_runs: u32,
    /// Why the last of them did not.
    pub problem: Option<ObjectLockProblemDocument>,
    /// Null in listings, and if the object waits for the decision of an atomic method.
    pub effects: Option<TurnEffectsDocument>,
}

/// A turn or function that waits for a call.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = WaitingCaller)]
pub struct WaitingCallerDocument {
    pub class: String,
    /// Null for a function.
    pub object: Option<String>,
}

/// Why a run did not finish its turn.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ObjectLockProblem)]
pub struct ObjectLockProblemDocument {
    /// The error code, as in `Problem`.
    pub code: String,
    pub detail: String,
}

impl From<ObjectLockStatus> for ObjectLockDocument {
    fn from(turn: ObjectLockStatus) -> Self {
        let state = turn.state().as_str().to_owned();
        let called_by =
            |WaitingCaller { class, object, .. }| WaitingCallerDocument { class, object };
        let problem = |problem: Problem| ObjectLockProblemDocument {
            code: problem.kind().as_str().to_owned(),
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

/// List turns that have locked objects of a class
///
/// A turn that calls others locks its object until it is finished, so that a failure in between
/// cannot separate its own writes from what it called. Usually that takes milliseconds. The turns
/// are ordered by partition, and by object in each.
#[utoipa::path(get, path = "/api/v1/classes/{class}/locks", operation_id = "listObjectLocks", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<ObjectLockDocument>)))]
pub(crate) async fn list(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<ObjectLockDocument>>> {
    let (view, deployed) = context.find_class(&class).await?;
    let partitions = grid_of(&view, &deployed)?.partitions.iter();
    let partition_ids = partitions.map(|partition| partition.id).collect();
    let mut pager = Pager::new(ListingKind::ObjectLock, &page, partition_ids)?;
    while let Some(read) = pager.next_read() {
        let op = ListObjectLocks {
            class: class.to_string(),
            partition: read.partition,
            after: String::from_utf8(read.after.into()).map_err(|_| other_listing())?,
            limit: read.limit,
            object: None,
        };
        let found = send(&context, Target::Partition(read.partition), op).await?;
        let item = |turn: ObjectLockStatus| (turn.object.clone().into(), turn.into());
        let bytes = found.encoded_len();
        let items = found.items.into_iter().map(item).collect();
        pager.add(read.partition, bytes, found.more, items);
    }
    Ok(Json(pager.finish()))
}

/// Show the turn that has locked an object
#[utoipa::path(get, path = "/api/v1/classes/{class}/locks/{id}", operation_id = "showObjectLock",
    responses((status = 200, description = "The turn.", body = ObjectLockDocument)))]
pub(crate) async fn show(context: Context, Path((class, object)): ObjectPath) -> TurnResult {
    let op = ListObjectLocks {
        class: class.to_string(),
        object: Some(object.to_string()),
        limit: 1,
        ..ListObjectLocks::default()
    };
    let target = Target::Object(&class, &object);
    let mut found = send(&context, target, op).await?;
    let not_locked = || ApiError::new(Code::NotFound, format!("no turn holds {class}/{object}"));
    Ok(Json(found.items.pop().ok_or_else(not_locked)?.into()))
}

/// How a durable turn runs again.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RetryParams {
    /// Continue with the newest code of the class.
    latest: bool,
    /// Permit a run that makes calls again whose outcomes the called objects no longer store.
    repeat_calls: bool,
}

/// Run a durable turn again now
///
/// A durable turn runs again by itself, unless it is stuck. This starts the next run at once.
#[utoipa::path(post, path = "/api/v1/classes/{class}/locks/{id}/retry", operation_id = "retryObjectLock", params(RetryParams),
    responses((status = 200, description = "The turn as it was before.", body = ObjectLockDocument)))]
pub(crate) async fn retry(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(params): Query<RetryParams>,
) -> TurnResult {
    let action = if params.latest {
        ObjectLockAction::RetryLatest
    } else {
        ObjectLockAction::Retry
    };
    change(&context, &class, &object, action, params.repeat_calls).await
}

/// Give up a durable turn
///
/// The call fails with `conflict`, also for later repetitions, and its own writes are dropped. What
/// it called stands, and a dead letter lists it.
#[utoipa::path(post, path = "/api/v1/classes/{class}/locks/{id}/release", operation_id = "releaseObjectLock",
    responses((status = 200, description = "The turn as it was before.", body = ObjectLockDocument)))]
pub(crate) async fn release(context: Context, Path((class, object)): ObjectPath) -> TurnResult {
    change(&context, &class, &object, ObjectLockAction::Release, false).await
}

async fn change(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    action: ObjectLockAction,
    repeats_calls: bool,
) -> TurnResult {
    let op = ChangeObjectLock {
        class: class.to_string(),
        object: object.to_string(),
        action: action as i32,
        repeats_calls,
    };
    record(context, &op).await?;
    let target = Target::Object(class, object);
    let lock = context
        .state
        .call(target, context.deadline.at, Idempotency::Idempotent, |_| {
            op.clone()
        })
        .await?;
    Ok(Json(ObjectLockDocument::from(*lock)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::ObjectLockState;

    use super::*;

    #[test]
    fn document_names_state_and_problem() {
        let lock = ObjectLockStatus {
            object: "a".into(),
            state: ObjectLockState::Stuck as i32,
            problem: Some(Problem::new(Code::WallLimit, "too slow")),
            ..ObjectLockStatus::default()
        };
        let document = serde_json::to_value(ObjectLockDocument::from(lock)).unwrap();
        assert_eq!(
            (&document["state"], &document["caller"]),
            (&"stuck".into(), &serde_json::Value::Null)
        );
        assert_eq!(document["problem"]["code"], "wall-limit");
    }
}

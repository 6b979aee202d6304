//! The five operations on work: list, show, cancel, retry and purge.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use oprc_types::wire::{ChangeWork, WorkChanged, WorkFilter, WorkKind, WorkVerb};
use serde::Deserialize;
use utoipa::IntoParams;

use super::documents::{WorkCount, WorkDocument};
use super::selection::{FilterParams, IdParams, Selection, no_such_work};
use crate::admin::requests::send_changes;
use crate::audit::record;
use crate::auth::Permission;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Listing, PageParams, Path, Query};

/// List the work of a class or of an object
///
/// The items are ordered by partition. A page can be short although `next` is set. The stored
/// outcomes of an object are listed with the kind `call` and the state `done` or `failed`.
#[utoipa::path(get, path = "/api/v1/classes/{class}/work", operation_id = "listWork", params(FilterParams, IdParams, PageParams),
    responses((status = 200, description = "A page.", body = Listing<WorkDocument>)))]
pub(crate) async fn list(
    context: Context,
    Path(class): Path<ClassName>,
    Query(filter): Query<FilterParams>,
    Query(ids): Query<IdParams>,
    Query(page): Query<PageParams>,
) -> Result<Json<Listing<WorkDocument>>> {
    let selection = Selection::new(&context, &class, &filter, ids.id).await?;
    let Listing { items, next } = selection.read(&context, &page, false).await?;
    let items = items.into_iter().map(|(_, work)| work.into()).collect();
    Ok(Json(Listing::with_cursor(items, next)))
}

/// Show an item of work
///
/// A workflow has its steps and the signals that it has not taken. A lock has its effects.
#[utoipa::path(get, path = "/api/v1/classes/{class}/work/{work}", operation_id = "showWork", params(FilterParams),
    responses((status = 200, description = "The item.", body = WorkDocument)))]
pub(crate) async fn show(
    context: Context,
    Path((class, id)): Path<(ClassName, String)>,
    Query(filter): Query<FilterParams>,
) -> Result<Json<WorkDocument>> {
    let selection = Selection::new(&context, &class, &filter, vec![id]).await?;
    let (_, work) = selection.read_one(&context, true).await?;
    Ok(Json(work.into()))
}

/// How to cancel.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct CancelParams {
    /// End a workflow without compensation, or release a lock.
    force: bool,
}

/// Cancel an item of work
///
/// A workflow runs on, and its next wait fails. A task replies `cancelled`, an asynchronous call
/// fails, and a timer is deleted. A lock is released: its call fails and its own writes are
/// dropped, but what it called stands, and a dead letter lists that. This needs the scope `admin`,
/// or with `kind=timer` the scope `write` for the class.
#[utoipa::path(post, path = "/api/v1/classes/{class}/work/{work}/cancel", operation_id = "cancelWork", params(FilterParams, CancelParams),
    responses((status = 204, description = "The cancellation is durable.")))]
pub(crate) async fn cancel(
    context: Context,
    Path((class, id)): Path<(ClassName, String)>,
    Query(filter): Query<FilterParams>,
    Query(params): Query<CancelParams>,
) -> Result<StatusCode> {
    // A timer is data of its object, so deleting it is a write, and no administration.
    let is_write = filter.kind == [WorkKind::Timer.as_str()];
    let permission = if is_write {
        Permission::InClass(Action::Write, &class)
    } else {
        Permission::Everywhere(Action::Admin)
    };
    context.caller.check(permission)?;

    let selection = Selection::new(&context, &class, &filter, vec![id]).await?;
    let filter = selection.filter.clone();
    let (partition, work) = selection.read_one(&context, false).await?;
    let op = ChangeWork {
        filter: WorkFilter {
            object: work.object,
            kinds: vec![work.kind],
            ..filter
        },
        partition,
        verb: WorkVerb::Cancel as i32,
        force: params.force,
        ..ChangeWork::default()
    };
    if !is_write {
        record(&context, &op).await?;
    }

    // It is not repeated, because another task or timer can have the same id by then.
    let target = Target::Partition(partition);
    let sent = context
        .state
        .call(target, context.deadline.at, Idempotency::None, |_| {
            op.clone()
        });
    match changed_count(&[sent.await?])? {
        0 => Err(no_such_work()),
        _ => Ok(StatusCode::NO_CONTENT),
    }
}

/// How the turn of a lock runs again. Both parameters need `object`.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RetryParams {
    /// Continue the lock of `object` with the newest code of the class.
    latest: bool,
    /// Let the lock of `object` make calls again whose outcomes the called objects no longer store.
    repeat_calls: bool,
}

/// Retry work now
///
/// Paused work continues, work that is retrying skips its back-off, and dead letters are delivered
/// again. A dead letter with `effects` is retried only if `id` names it, because that repeats them.
#[utoipa::path(post, path = "/api/v1/classes/{class}/work/retry", operation_id = "retryWork", params(FilterParams, IdParams, RetryParams),
    responses((status = 200, description = "The number of retried items.", body = WorkCount)))]
pub(crate) async fn retry(
    context: Context,
    Path(class): Path<ClassName>,
    Query(filter): Query<FilterParams>,
    Query(ids): Query<IdParams>,
    Query(params): Query<RetryParams>,
) -> Result<Json<WorkCount>> {
    let selection = Selection::new(&context, &class, &filter, ids.id).await?;
    if (params.latest || params.repeat_calls) && selection.filter.object.is_none() {
        let detail = "`latest` and `repeat_calls` are decisions about the lock of one object";
        return Err(ApiError::invalid(detail).hint("name the object"));
    }
    let op = ChangeWork {
        verb: WorkVerb::Retry as i32,
        uses_latest: params.latest,
        repeats_calls: params.repeat_calls,
        ..ChangeWork::default()
    };
    change(&context, selection, op).await
}

/// What to purge.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct PurgeParams {
    /// Instead, delete all messages, tasks and asynchronous calls that wait for the class. Timers,
    /// workflows that have begun, and the messages for locked objects remain. It takes no filter.
    queued: bool,
}

/// Delete dead letters and ended workflows
#[utoipa::path(post, path = "/api/v1/classes/{class}/work/purge", operation_id = "purgeWork", params(FilterParams, IdParams, PurgeParams),
    responses((status = 200, description = "The number of deleted items.", body = WorkCount)))]
pub(crate) async fn purge(
    context: Context,
    Path(class): Path<ClassName>,
    Query(filter): Query<FilterParams>,
    Query(ids): Query<IdParams>,
    Query(params): Query<PurgeParams>,
) -> Result<Json<WorkCount>> {
    if params.queued && (filter != FilterParams::default() || !ids.id.is_empty()) {
        let error = ApiError::invalid("only all queues of a class can be purged");
        return Err(error.hint("omit the object, kinds, states and ids, or cancel single items"));
    }
    let selection = Selection::new(&context, &class, &filter, ids.id).await?;
    let op = ChangeWork {
        verb: WorkVerb::Purge as i32,
        empties_queues: params.queued,
        ..ChangeWork::default()
    };
    change(&context, selection, op).await
}

/// Sends a verb to all partitions of a selection. The audit log gets one record for them.
async fn change(
    context: &Context,
    selection: Selection,
    mut op: ChangeWork,
) -> Result<Json<WorkCount>> {
    op.filter = selection.filter;
    record(context, &op).await?;

    let requests = selection.partitions.into_iter().map(|partition| {
        op.partition = partition;
        (Target::Partition(partition), op.clone())
    });
    let count = changed_count(&send_changes(context, requests.collect()).await?)?;
    match selection.unknown_class {
        Some(error) if count == 0 => Err(error),
        _ => Ok(Json(WorkCount { count })),
    }
}

/// Adds up the changed items.
///
/// # Errors
/// `conflict` if there are none, because the verb does not apply to an item that was named.
fn changed_count(answers: &[WorkChanged]) -> Result<u64> {
    let count: u64 = answers.iter().map(|answer| answer.count).sum();
    let refused = answers.iter().find(|answer| answer.refusal.is_some());
    let Some(refused) = refused.filter(|_| count == 0) else {
        return Ok(count);
    };

    let verbs: Vec<_> = refused.verbs().map(WorkVerb::as_str).collect();
    let hint = if verbs.is_empty() {
        "no verb applies to it now; `oprc work purge CLASS --queued` deletes all queued messages"
            .to_owned()
    } else {
        format!("you can {} it", verbs.join(" or "))
    };
    Err(ApiError::new(Code::Conflict, refused.refusal().to_owned()).hint(hint))
}

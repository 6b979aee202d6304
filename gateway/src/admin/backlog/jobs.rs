//! `.../tasks` and `.../workflows`: lists and cancels those that are unfinished, and shows the
//! steps of a workflow.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::{ClassName, FieldKey, ObjectId, PartitionId};
use oprc_types::wire::{CancelJob, Job, JobKind, JobRequest, ListJobs, ReadWorkflow};
use prost::Message as _;
use serde::Deserialize;
use utoipa::IntoParams;

use super::job_documents::{JobDocument, TimelineDocument};
use super::pager::Pager;
use crate::admin::requests::send;
use crate::audit::record;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Listing, ListingKind, PageParams, Path, Query};
use crate::rest::objects::listing::grid_of;
use crate::rest::objects::whole::ObjectPath;

type JobsResult = Result<Json<Listing<JobDocument>>>;

/// List the unfinished tasks of a class
#[utoipa::path(get, path = "/api/v1/classes/{class}/tasks", operation_id = "listClassTasks", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<JobDocument>)))]
pub(crate) async fn class_tasks(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> JobsResult {
    list(&context, &class, None, JobKind::Task, &page).await
}

/// List the unfinished tasks of an object
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/tasks", operation_id = "listObjectTasks", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<JobDocument>)))]
pub(crate) async fn tasks(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> JobsResult {
    list(&context, &class, Some(&object), JobKind::Task, &page).await
}

/// List the unfinished workflows of a class
#[utoipa::path(get, path = "/api/v1/classes/{class}/workflows", operation_id = "listClassWorkflows", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<JobDocument>)))]
pub(crate) async fn class_workflows(
    context: Context,
    Path(class): Path<ClassName>,
    Query(page): Query<PageParams>,
) -> JobsResult {
    list(&context, &class, None, JobKind::Workflow, &page).await
}

/// List the unfinished workflows of an object
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/workflows", operation_id = "listObjectWorkflows", params(PageParams),
    responses((status = 200, description = "A page.", body = Listing<JobDocument>)))]
pub(crate) async fn workflows(
    context: Context,
    Path((class, object)): ObjectPath,
    Query(page): Query<PageParams>,
) -> JobsResult {
    list(&context, &class, Some(&object), JobKind::Workflow, &page).await
}

async fn list(
    context: &Context,
    class: &ClassName,
    object: Option<&ObjectId>,
    kind: JobKind,
    page: &PageParams,
) -> JobsResult {
    let listing = match (kind, object) {
        (JobKind::Task, None) => ListingKind::ClassTask,
        (JobKind::Task, Some(_)) => ListingKind::ObjectTask,
        (JobKind::Workflow, None) => ListingKind::ClassWorkflow,
        (JobKind::Workflow, Some(_)) => ListingKind::ObjectWorkflow,
    };
    let (view, deployed) = context.find_class(class).await?;
    let partitions = grid_of(&view, &deployed)?.partitions.iter();
    let partition_ids = match object {
        Some(_) => vec![PartitionId::default()], // the object selects its partition
        None => partitions.map(|partition| partition.id).collect(),
    };
    let mut pager = Pager::new(listing, page, partition_ids)?;
    while let Some(read) = pager.next_read() {
        let op = ListJobs {
            kind: kind as i32,
            class: class.to_string(),
            object: object.map(ObjectId::to_string),
            partition: read.partition,
            after: read.after,
            limit: read.limit,
            revision: deployed.revision,
        };
        let target = object.map_or(Target::Partition(read.partition), |id| {
            Target::Object(class, id)
        });
        let found = send(context, target, op).await?;
        let item = |job: Job| (job.position.clone(), JobDocument::from(job));
        let bytes = found.encoded_len();
        let items = found.items.into_iter().map(item).collect();
        pager.add(read.partition, bytes, found.more, items);
    }
    Ok(Json(pager.finish()))
}

/// Show an unfinished workflow with its steps
#[utoipa::path(get, path = "/api/v1/classes/{class}/objects/{id}/workflows/{workflow}", operation_id = "showWorkflow",
    responses((status = 200, description = "The workflow.", body = TimelineDocument)))]
pub(crate) async fn show(
    context: Context,
    Path((class, object, id)): Path<(ClassName, ObjectId, FieldKey)>,
) -> Result<Json<TimelineDocument>> {
    let job = request(&context, &class, &object, JobKind::Workflow, id.as_str()).await?;
    let target = Target::Object(&class, &object);
    let timeline = send(&context, target, ReadWorkflow(job)).await?;
    Ok(Json((*timeline).into()))
}

/// Cancel a task
///
/// It is stopped, and its reply is the failure `cancelled`.
#[utoipa::path(post, path = "/api/v1/classes/{class}/objects/{id}/tasks/{task}/cancel", operation_id = "cancelTask",
    responses((status = 204, description = "The task has ended.")))]
pub(crate) async fn cancel_task(
    context: Context,
    Path((class, object, key)): Path<(ClassName, ObjectId, String)>,
) -> Result<StatusCode> {
    let job = request(&context, &class, &object, JobKind::Task, &key).await?;
    cancel(&context, Target::Object(&class, &object), job).await
}

/// How to cancel a workflow.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct CancelParams {
    /// End it without running its code, so without compensation. A dead letter can only be
    /// cancelled in this way.
    force: bool,
}

/// Cancel a workflow
///
/// The step that it waits for fails with `cancelled`. The workflow runs on until its code has
/// handled that.
#[utoipa::path(post, path = "/api/v1/classes/{class}/objects/{id}/workflows/{workflow}/cancel", operation_id = "cancelWorkflow",
    params(CancelParams), responses((status = 204, description = "The cancellation is durable.")))]
pub(crate) async fn cancel_workflow(
    context: Context,
    Path((class, object, id)): Path<(ClassName, ObjectId, FieldKey)>,
    Query(params): Query<CancelParams>,
) -> Result<StatusCode> {
    let mut job = request(&context, &class, &object, JobKind::Workflow, id.as_str()).await?;
    job.force = params.force;
    cancel(&context, Target::Object(&class, &object), job).await
}

async fn request(
    context: &Context,
    class: &ClassName,
    object: &ObjectId,
    kind: JobKind,
    name: &str,
) -> Result<JobRequest> {
    Ok(JobRequest {
        kind: kind as i32,
        class: class.to_string(),
        object: object.to_string(),
        name: name.to_owned(),
        force: false,
        revision: context.find_class(class).await?.1.revision,
    })
}

async fn cancel(context: &Context, target: Target<'_>, job: JobRequest) -> Result<StatusCode> {
    let op = CancelJob(job);
    record(context, &op).await?;
    // It is not repeated, because the reply to a cancelled task can start another task with the
    // same key.
    let state = &context.state;
    let deadline = context.deadline.at;
    state
        .call(target, deadline, Idempotency::None, |_| op.clone())
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
